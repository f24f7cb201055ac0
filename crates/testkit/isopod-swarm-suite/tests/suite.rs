//! The cases on isopod, and on dockerd to know that they are right.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use isopod_swarm_suite::{cases, compare_histories};
use isopod_testkit::harness::{self, Test};
use isopod_testkit::suite::script::Case;
use isopod_testkit::{is_root, peer, skip};

/// The default tests' share: one case for each major part. The others are `long`.
const QUICK: &[&str] = &[
    "files/secret-in-a-task",
    "networks/ingress-port",
    "networks/not-attachable",
    "restarts/none",
    "services/invalid-specs",
    "subnets/tasks",
    "swarm/limited-sockets-get-nothing",
    "swarm/with-leave",
    "updates/force",
];

fn run(test: &str, engine: &str, cases: &[Case]) -> Result<()> {
    if !is_root() || peer("docker").is_none() || engine == "dockerd" && peer(engine).is_none() {
        skip(test, "needs root and docker");
        return Ok(());
    }
    isopod_swarm_suite::run(test, engine, cases)
}

/// `ISOPOD_TEST_SEED` is the first seed, and `ISOPOD_TEST_SEEDS` their number.
fn histories_agree(test: &str) -> Result<()> {
    if !is_root() || ["docker", "dockerd", "python3"].iter().any(|name| peer(name).is_none()) {
        skip(test, "needs root, docker, dockerd and python3");
        return Ok(());
    }
    let number = |name, default| std::env::var(name).map_or(Ok(default), |text| text.parse());
    compare_histories(number("ISOPOD_TEST_SEED", 1)?, number("ISOPOD_TEST_SEEDS", 20)?)
}

fn main() -> Result<ExitCode> {
    let all = cases("isopod")?;
    for name in QUICK {
        ensure!(all.iter().any(|case| case.name == *name), "QUICK: no case is named {name}");
    }

    let mut tests = Vec::new();
    for mut case in all {
        if !QUICK.contains(&case.name.as_str()) {
            case.needs.push("long".into());
        }
        let name = case.test_name();
        tests.push(Test::new(name, move |test| run(test, "isopod", std::slice::from_ref(&case))));
    }
    tests.push(Test::new("peers::dockerd_passes", |test| run(test, "dockerd", &cases("dockerd")?)));
    tests.push(Test::new("peers::histories_agree", histories_agree));
    harness::run(tests)
}
