//! Clusters of several hosts under faults. The scripts are in `long/`, and need root.
//!
//! `ISOPOD_CHAOS_ROUNDS` (default 200) and `ISOPOD_CHAOS_SEED` (default 1) select the faults.

use std::process::Command;

use isopod_testkit::{Limited, is_root, isopod, peer, skip};

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

const HOSTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../../scripts/hosts.sh");
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/operations/long");

fn run(script: &str) -> Result {
    if !is_root() || peer("kubectl").is_none() {
        skip("cluster suite", "needs root and kubectl");
        return Ok(());
    }
    let mut command = Command::new("sh");
    command.args([HOSTS, "isolate", "sh", &format!("{SCRIPTS}/{script}")]);
    command.env("ISOPOD_BIN", isopod()).env("HOSTS_TMPFS", "1");
    let output = Limited::seconds(7200).output(&mut command)?;
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    Ok(())
}

#[test]
fn faults_and_a_restore_lose_no_acknowledged_write() -> Result {
    run("chaos.sh")
}

#[test]
fn a_lost_node_s_pods_move_and_never_run_twice() -> Result {
    run("lost-node.sh")
}

#[test]
fn an_upgrade_drops_no_connection() -> Result {
    run("upgrade.sh")
}
