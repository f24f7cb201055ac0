//! The cases on isopod, and on dockerd to know that they are right.

use anyhow::Result;
use isopod_testkit::{is_root, peer, skip};

/// The default tests' share: one case for each major part.
const QUICK: &[&str] = &[
    "files/secret-in-a-task",
    "networks/ingress-port",
    "networks/not-attachable",
    "restarts/none",
    "services/invalid-specs",
    "swarm/limited-sockets-get-nothing",
    "swarm/with-leave",
    "updates/force",
];

fn run(test: &str, engine: &str, texts: &[&str]) -> Result<()> {
    if !is_root() || peer("docker").is_none() || engine == "dockerd" && peer(engine).is_none() {
        skip("swarm suite", "needs root and docker");
        return Ok(());
    }
    isopod_swarm_suite::run(test, engine, texts)
}

#[test]
fn isopod_passes() -> Result<()> {
    run("isopod_passes", "isopod", QUICK)
}

mod long {
    #[test]
    fn isopod_passes() -> anyhow::Result<()> {
        super::run("long::isopod_passes", "isopod", &[""])
    }
}

mod peers {
    #[test]
    fn dockerd_passes() -> anyhow::Result<()> {
        super::run("peers::dockerd_passes", "dockerd", &[""])
    }
}
