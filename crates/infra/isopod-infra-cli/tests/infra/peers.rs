//! Tests that need `tofu` on `PATH`, and for real providers a filesystem mirror that
//! `ISOPOD_PROVIDER_MIRROR` names. conda-forge has both.

mod aws;
mod backends;
pub(crate) mod servers;
mod wrappers;

use isopod_testkit::{NetworkSandbox, is_root, isopod, peer, skip};

use crate::fixture::{Project, Tool};
use crate::{features, ssh, suites};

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
fn opentofu_gives_the_recorded_results_of_provisioners() {
    let Some(tofu) = peer("tofu") else { return skip("connections", "needs tofu") };
    ssh::scenarios(&Tool::TofuInThisNetwork(tofu));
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
fn the_docker_provider_manages_objects_on_the_engine() {
    let Some(mirror) = std::env::var_os("ISOPOD_PROVIDER_MIRROR").filter(|_| is_root()) else {
        return skip("docker provider", "needs root and ISOPOD_PROVIDER_MIRROR");
    };
    let project = Project::with(
        r#"
        terraform {
          required_providers {
            docker = { source = "hashicorp/docker" }
          }
        }
        resource "docker_volume" "data" { name = "data" }
        resource "docker_network" "back" { name = "back" }
    "#,
    );
    std::os::unix::fs::symlink(mirror, project.path("mirror")).unwrap();
    let network = NetworkSandbox::new().unwrap();
    let host = format!("unix://{}", project.path("sock").display());
    let run = |arguments: &str| {
        let mut command = network.command(isopod());
        command.args(arguments.split(' ')).current_dir(project.path("."));
        command.envs([("ISOPOD_HOST", &host), ("DOCKER_HOST", &host)]);
        for (name, path) in [
            ("ISOPOD_DATA_ROOT", "data"),
            ("ISOPOD_EXEC_ROOT", "run"),
            ("TF_CLI_CONFIG_FILE", "cli.tfrc"),
            ("HOME", "."),
        ] {
            command.env(name, project.path(path));
        }
        Project::output(command)
    };
    let steps = [
        ("volume ls", "DRIVER"),
        ("infra init", "initialized"),
        ("infra apply -auto-approve", "2 added"),
        ("volume ls --quiet", "data"),
        ("infra plan", "No changes."),
        ("infra destroy -auto-approve", "2 destroyed"),
    ];
    let outputs = steps.map(|(arguments, _)| run(arguments));
    run("system shutdown");
    for ((arguments, expected), output) in steps.iter().zip(outputs) {
        assert!(
            output.stdout.contains(expected),
            "{arguments}: {}{}",
            output.stdout,
            output.stderr
        );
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

#[test]
fn a_provider_that_dies_or_is_interrupted_loses_no_other_result() {
    let Ok(mirror) = std::env::var("ISOPOD_PROVIDER_MIRROR") else {
        return skip("provider crash", "ISOPOD_PROVIDER_MIRROR is not set");
    };
    // The provisioner's parent is isopod, whose only other child is the provider.
    let kill_provider =
        "kill -KILL $(cat /proc/$PPID/task/*/children | tr ' ' '\\\\n' | grep -vx $$)";
    for (signal, error) in
        [(kill_provider, "Plugin did not respond"), ("kill -INT $PPID", "Operation interrupted")]
    {
        let project = Project::with(&format!(
            r#"
            resource "time_static" "first" {{}}
            resource "time_sleep" "slow" {{
              depends_on      = [time_static.first]
              create_duration = "1h"
            }}
            resource "terraform_data" "signal" {{
              depends_on = [time_static.first]
              provisioner "local-exec" {{ command = "sleep 3; {signal}" }}
            }}
        "#
        ));
        std::os::unix::fs::symlink(&mirror, project.path("mirror")).unwrap();
        project.ok("init");
        project.fails("apply -auto-approve", error);
        assert_eq!(project.ok("state list"), "terraform_data.signal\ntime_static.first\n");
        assert_eq!(
            project.ok("plan").contains("- time_sleep.slow (create)"),
            signal == kill_provider
        );
    }
}
