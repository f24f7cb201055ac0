//! Compares a running isopod with kube-apiserver.
//!
//! `cases/` holds requests (see [`script`]) and `answers/` the real server's answers, which
//! [`peers`] records. `known-differences.txt` lists the requests that we answer differently.

mod live;
mod peers;
mod script;

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use isopod_kube_kinds::Resource;

const SUITES: [&str; 5] = ["pods", "workloads", "network", "storage", "cluster"];

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/differential").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
fn answers_equal_the_recorded_ones() {
    compare(&live::Live::isopod(), &read("known-differences.txt"));
}

/// Runs every case. Exactly the `known` requests must differ from the recording.
fn compare(server: &dyn script::Server, known: &str) {
    let mut total = 0;
    let mut equal = 0;
    let mut failures = Vec::new();
    for suite in SUITES {
        let recorded = read(&format!("answers/{suite}.txt"));
        let recorded: HashMap<&str, &str> =
            recorded.split("\n\n").filter_map(|entry| entry.split_once('\n')).collect();
        for (id, ours) in script::run(&read(&format!("cases/{suite}.txt")), server) {
            let theirs = recorded.get(id.as_str()).map_or("not recorded", |text| text.trim_end());
            let is_known = known.lines().any(|line| line == id);
            total += 1;
            equal += usize::from(ours == theirs);
            if ours == theirs && is_known {
                failures.push(format!("{id}\nis equal now: remove it from known-differences.txt"));
            } else if ours != theirs && !is_known {
                failures.push(format!(
                    "{id}\n{}{}",
                    only("-", theirs, &ours),
                    only("+", &ours, theirs)
                ));
            }
        }
    }
    let failures = failures.join("\n");
    assert!(failures.is_empty(), "{equal} of {total} are equal; - recorded, + server\n{failures}");
}

/// Returns the lines of `text` that `other` lacks, each after `sign`.
fn only(sign: &str, text: &str, other: &str) -> String {
    let lines = text.lines().filter(|line| !other.lines().any(|own| own == *line));
    lines.map(|line| [sign, line, "\n"].concat()).collect()
}

#[test]
fn every_stored_kind_has_cases() {
    let cases = SUITES.map(|suite| read(&format!("cases/{suite}.txt"))).concat();
    for resource in Resource::all().iter().filter(|resource| resource.verbs.contains(&"watch")) {
        let start = format!("object {} {} ", resource.api_version, resource.kind);
        assert!(cases.contains(&start), "no case starts with {start:?}");
    }
}
