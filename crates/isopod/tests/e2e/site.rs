//! A site that is set up and run from a laptop: see `site/site.sh`.

use std::process::Command;

use isopod_testkit::{Limited, is_root, peer, skip, temp_dir};

use super::documentation::{prepare, repository};
use super::users::text;

fn run(scenario: &str) {
    let programs = ["busybox", "curl", "nft", "openssl", "python3", "ssh", "sudo"];
    if !is_root() || programs.into_iter().any(|program| peer(program).is_none()) {
        return skip(scenario, &format!("needs root, {}", programs.join(", ")));
    }
    let directory = temp_dir("site").expect("temporary directory");
    prepare(directory.path());

    let mut command = Command::new(repository().join("scripts/hosts.sh"));
    command.arg("isolate").arg(repository().join("crates/isopod/tests/e2e/site/site.sh"));
    command.arg(scenario).current_dir(directory.path()).env("ISOPOD_BIN", super::isopod());
    let output = Limited::seconds(1800).output(&mut command).expect("the script ends");
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn a_server_is_set_up_lost_and_recovered() {
    run("server");
}

mod long {
    #[test]
    fn a_server_is_installed_upgraded_and_taken_back() {
        super::run("upgrade");
    }

    #[test]
    fn a_cluster_shares_its_settings_and_alerts_once() {
        super::run("cluster");
    }

    #[test]
    fn the_schedule_saves_and_verifies_the_data_of_an_agent() {
        super::run("agent");
    }
}
