//! The cases on several hosts, by tier.

use anyhow::Result;
use isopod_testkit::{is_root, peer, skip};

fn run(test: &str, tier: Option<&str>) -> Result<()> {
    if !is_root() || peer("kubectl").is_none() {
        skip("cluster suite", "needs root and kubectl");
        return Ok(());
    }
    isopod_cluster_suite::hosts::run(test, tier)
}

#[test]
fn cases_pass() -> Result<()> {
    run("hosts::cases_pass", None)
}

mod long {
    #[test]
    fn cases_pass() -> anyhow::Result<()> {
        super::run("hosts::long::cases_pass", Some("long"))
    }
}

mod peers {
    #[test]
    fn cases_pass() -> anyhow::Result<()> {
        super::run("hosts::peers::cases_pass", Some("peers"))
    }
}
