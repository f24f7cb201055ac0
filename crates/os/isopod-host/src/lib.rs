//! The command lines of `isopod host` and `ignition`.
//!
//! This crate joins provisioning, updates and init, and knows where the host keeps its state.
//!
//! ```
//! assert_eq!(isopod_host::main(vec!["host".into(), "--help".into()]), 0);
//! ```

mod access;
mod agent;
mod apply;
mod apt;
mod baseline;
mod bios;
mod boot;
mod build;
mod check;
mod cluster_step;
mod core_account;
mod data;
mod diff;
mod disk_image;
mod disk_links;
mod engine_storage;
mod esp;
mod firewall;
mod fsck;
mod getty;
mod host;
mod hostnamectl;
mod ignition;
mod image;
mod input;
mod journalctl;
mod lint;
mod mirror;
mod network;
mod nmcli;
mod packages;
mod platform;
mod podman;
mod preload;
mod problems;
mod rebuild;
mod recipe;
mod releases;
mod repair;
mod rescue;
mod reserve;
mod services;
mod settings;
mod status;
mod sudo;
mod systemctl;
mod timer;
mod timesync;
mod tmpfiles;
mod trust;
mod unit_files;
mod updates;
mod vagrant_box;
mod volumes;
mod watchdog;
mod workloads;
mod zram;

use std::ffi::OsString;
use std::io::Write;

use isopod_command::{Command, Program, Request};
use isopod_daemon::log::LevelFilter;

pub use ignition::ignition_main;
pub use status::examine;

type Action = Command<(), anyhow::Result<()>>;

const USAGE_CODE: i32 = 2;

/// An exit status that is a command's answer, and needs no message.
#[derive(Debug, thiserror::Error)]
#[error("exit status {0}")]
struct Exit(i32);

const COMMANDS: &[&Action] = &[
    &check::VALIDATE,
    &check::TRANSLATE,
    &apply::PLAN,
    &apply::APPLY,
    &status::STATUS,
    &updates::UPDATE,
    &updates::ROLLBACK,
    &repair::REPAIR,
    &mirror::MIRROR,
    &releases::INSTALL,
    &build::BUILD,
    &rebuild::REBUILD,
    &releases::KEYGEN,
    &releases::PUBLISH,
    &systemctl::SYSTEMCTL,
    &journalctl::JOURNALCTL,
    &podman::PODMAN,
    &nmcli::NMCLI,
    &hostnamectl::HOSTNAMECTL,
    &getty::AGETTY,
    &services::FLEETLOCK,
    &services::DISCOVER,
    &services::SSHD,
    &services::SSH_SESSION,
    &boot::BOOT,
    &agent::AGENT,
    &timer::TIMER,
    &timesync::TIMESYNC,
    &tmpfiles::TMPFILES,
    &disk_links::DISK_LINKS,
    &cluster_step::CLUSTER_STEP,
];

/// The commands that run for long, and so follow `isopod log-level`. That takes a thread, which
/// `ssh-session` must not have when it changes its user.
const DAEMONS: [&Action; 4] = [&agent::AGENT, &services::FLEETLOCK, &services::SSHD, &timer::TIMER];

/// Runs `isopod host`.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let program = Program {
        commands: COMMANDS.iter().map(|command| command.spec()).collect(),
        usage_code: USAGE_CODE,
        ..Program::new("isopod host", "Provision, install and update the container host OS")
    };
    match program.select(&words(arguments)) {
        Ok(Request::Command { index, flags }) => {
            // The squashfs library reports each of its steps as information.
            let is_build =
                [build::BUILD.names, rebuild::REBUILD.names].contains(&COMMANDS[index].names);
            let level = if is_build { LevelFilter::WARN } else { LevelFilter::INFO };
            if DAEMONS.iter().any(|daemon| daemon.names == COMMANDS[index].names) {
                // This logger stays when `finish` asks for one.
                isopod_daemon::log::to_stderr(level, false).follow_requests();
            }
            finish(level, || (COMMANDS[index].run)((), flags))
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => reply.print(),
    }
}

fn words(arguments: Vec<OsString>) -> Vec<String> {
    arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect()
}

/// Runs a command with logging, and returns its exit status.
fn finish(level: LevelFilter, command: impl FnOnce() -> anyhow::Result<()>) -> i32 {
    isopod_daemon::log::to_stderr(level, false);
    let Err(error) = command() else { return 0 };
    if let Some(Exit(code)) = error.downcast_ref() {
        return *code;
    }
    // Here and in `warn`, a failure to write to standard error has nowhere to be reported.
    if !isopod_command::output::is_broken_pipe(error.as_ref()) {
        writeln!(std::io::stderr(), "isopod: {}", isopod_base::chain(error.as_ref())).ok();
    }
    1
}

/// Writes a line to standard output.
fn say(line: impl std::fmt::Display) -> anyhow::Result<()> {
    Ok(writeln!(isopod_command::output::stdout(), "{line}")?)
}

/// Writes a warning to standard error.
fn warn(message: impl std::fmt::Display) {
    writeln!(std::io::stderr(), "Warning: {message}").ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_is_a_valid_line_of_its_command() {
        let program = Program {
            commands: COMMANDS.iter().map(|command| command.spec()).collect(),
            ..Program::new("isopod host", "")
        };
        for (own, command) in COMMANDS.iter().enumerate() {
            for (line, _) in command.examples {
                let words = Vec::from_iter(line.split(' ').map(String::from));
                let request = program.select(&words);
                assert!(
                    matches!(request, Ok(Request::Command { index, .. }) if index == own),
                    "{line}"
                );
            }
        }
    }
}
