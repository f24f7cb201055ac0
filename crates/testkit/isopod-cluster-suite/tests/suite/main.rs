//! The cases on `isopod server`.

mod hosts;
mod mock;
mod peers;

use anyhow::Result;
use isopod_cluster_suite::Suite;
use isopod_testkit::{is_root, peer, skip};

#[test]
fn isopod_passes() -> Result<()> {
    if !is_root() || peer("kubectl").is_none() {
        skip("cluster suite", "needs root and kubectl");
        return Ok(());
    }
    let start = include_str!("start.sh");
    Suite {
        test: "isopod_passes",
        start,
        topics: &[],
        environment: &[("RUNTIME", "engine")],
        background: mock::serve,
    }
    .run()
}
