//! The suite of cases, against this registry and against Debian's docker-registry.

use isopod_testkit::Registry;

use crate::bench::Bench;
use crate::script::{cases, run};

const FILES: &[(&str, &str)] = &[
    ("blobs", include_str!("cases/blobs.txt")),
    ("uploads", include_str!("cases/uploads.txt")),
    ("manifests", include_str!("cases/manifests.txt")),
    ("lists", include_str!("cases/lists.txt")),
    ("referrers", include_str!("cases/referrers.txt")),
];

/// Runs all cases; `who` is the name that exceptions are made for.
fn run_all(address: &str, who: &str) {
    let mut count = 0;
    let mut failures = Vec::new();
    let mut excepted = 0;
    for (file, text) in FILES {
        for case in cases(text) {
            count += 1;
            if case.except.iter().any(|(name, _)| name == who) {
                excepted += 1;
                continue;
            }
            if let Err(error) = run(&case, address, count) {
                failures.push(format!("{file}: {}\n    {error}", case.name));
            }
        }
    }
    assert!(failures.is_empty(), "{} of {count}:\n{}", failures.len(), failures.join("\n"));
    assert!(count - excepted >= 40, "{count} cases, {excepted} excepted: the suite has shrunk");
}

#[test]
fn every_endpoint() {
    let bench = Bench::new();
    run_all(&bench.address, "isopod");
}

#[test]
fn every_endpoint_of_docker_registry() {
    let Some(registry) = Registry::open("every_endpoint_of_docker_registry") else { return };
    run_all(&registry.address, "docker-registry");
}
