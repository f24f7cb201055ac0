//! The cases on isopod, and on dockerd to know that they are right.

use anyhow::Result;
use isopod_testkit::{is_root, peer, skip};

fn run(test: &str, engine: &str) -> Result<()> {
    if !is_root() || peer("docker").is_none() || engine == "dockerd" && peer(engine).is_none() {
        skip("swarm suite", "needs root and docker");
        return Ok(());
    }
    isopod_swarm_suite::run(test, engine)
}

#[test]
fn isopod_passes() -> Result<()> {
    run("isopod_passes", "isopod")
}

mod peers {
    #[test]
    fn dockerd_passes() -> anyhow::Result<()> {
        super::run("peers::dockerd_passes", "dockerd")
    }
}
