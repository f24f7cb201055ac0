//! The cases on `isopod server`, each as a test.

mod debian;
mod mock;
mod peers;

use std::process::ExitCode;

use anyhow::Result;
use isopod_cluster_suite::{Suite, hosts};
use isopod_testkit::harness::{self, Test};
use isopod_testkit::suite::script::Case;
use isopod_testkit::{is_root, skip};

fn main() -> Result<ExitCode> {
    let mut tests = Vec::new();
    for case in isopod_cluster_suite::cases()? {
        if !case.has_need("standalone") {
            tests.push(as_root(case.test_name(), case, on_one_node));
        }
    }
    for case in hosts::cases()? {
        tests.push(as_root(format!("hosts::{}", case.test_name()), case, hosts::run));
    }
    tests.extend(debian::tests()?);
    tests.extend(peers::tests());
    harness::run(tests)
}

fn as_root(name: String, case: Case, run: fn(&str, &Case) -> Result<()>) -> Test {
    Test::new(name, move |test| {
        if !is_root() {
            skip(test, "needs root");
            return Ok(());
        }
        if case.has_need("linux-6.3") && kernel_version()? < [6, 3] {
            skip(test, "needs Linux 6.3");
            return Ok(());
        }
        if case.has_need("user-mode-linux") && std::env::var_os("USER_MODE_LINUX").is_none() {
            skip(test, "needs USER_MODE_LINUX: see hosts/replicas-uml.sh");
            return Ok(());
        }
        run(test, &case)
    })
}

/// Returns the major and minor version of the running kernel.
fn kernel_version() -> Result<[u32; 2]> {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let mut numbers = release.split(|character: char| !character.is_ascii_digit());
    let mut next = || numbers.next().unwrap_or_default().parse();
    Ok([next()?, next()?])
}

fn on_one_node(test: &str, case: &Case) -> Result<()> {
    Suite {
        test,
        start: include_str!("start.sh"),
        cases: std::slice::from_ref(case),
        environment: &[("RUNTIME", "engine")],
        background: mock::serve,
    }
    .run()
}
