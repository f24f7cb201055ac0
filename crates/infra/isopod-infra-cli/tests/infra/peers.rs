//! Tests that need `tofu` on `PATH`, and for real providers a filesystem mirror that
//! `ISOPOD_PROVIDER_MIRROR` names. conda-forge has both.

use isopod_testkit::{is_root, peer, skip};

use crate::fixture::{Project, Tool};
use crate::{features, suites};

const PROVIDERS: &str = include_str!("../data/providers.tf");

fn tofu(test: &str) -> Option<Tool> {
    let tofu = peer("tofu").filter(|_| is_root()).map(Tool::Tofu);
    if tofu.is_none() {
        skip(test, "needs tofu, and root for its network namespace");
    }
    tofu
}

#[test]
fn opentofu_gives_the_recorded_values() {
    tofu("expressions").iter().for_each(suites::expressions);
}

#[test]
fn opentofu_gives_the_recorded_plans() {
    tofu("configurations").iter().for_each(suites::configurations);
}

#[test]
fn either_tool_continues_the_state_of_real_providers() {
    let Some(tofu) = tofu("providers") else { return };
    let Ok(mirror) = std::env::var("ISOPOD_PROVIDER_MIRROR") else {
        return skip("providers", "ISOPOD_PROVIDER_MIRROR is not set");
    };
    for [first, second] in [[Tool::Isopod, tofu.clone()], [tofu, Tool::Isopod]] {
        let mut project = Project::new(&first);
        std::os::unix::fs::symlink(&mirror, project.path("mirror")).unwrap();
        project.write("main.tf", PROVIDERS);
        for arguments in ["init", "apply -auto-approve", "plan -detailed-exitcode"] {
            project.ok(arguments);
        }
        project.tool = second;
        project.ok("plan -detailed-exitcode");
        std::fs::remove_file(project.path("out/file.txt")).unwrap();
        assert!(project.ok("apply -auto-approve").contains("1 added, 0 changed, 0 destroyed"));
        project.ok("destroy -auto-approve");
        assert!(!project.path("out/file.txt").exists());
    }
}

#[test]
fn either_tool_decrypts_the_state_of_the_other() {
    let Some(tofu) = tofu("encryption") else { return };
    let mut project = Project::with(features::ENCRYPTED);
    for (tool, value) in [(Tool::Isopod, "one"), (tofu, "two"), (Tool::Isopod, "three")] {
        project.tool = tool;
        let counts = if value == "one" { "1 added, 0 changed" } else { "0 added, 1 changed" };
        assert!(project.ok(&format!("apply -auto-approve -var secret={value}")).contains(counts));
    }
}
