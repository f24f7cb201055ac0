//! Vagrant's command line: boxes, machines and provisioners.

mod boxes;
mod checksum;
mod cloud_init;
mod commands;
mod container;
mod disks;
mod folders;
mod guest;
mod host;
mod host_link;
mod ignition;
mod keys;
mod lifecycle;
mod network;
mod probes;
mod project;
mod provision;
mod qemu;
mod rsync;
mod services;
mod setup;
mod storage;
mod ui;

use std::ffi::OsString;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use isopod_command::{Group, Program, Request};

/// A flag without a short form.
const NONE: char = ' ';
/// The options before the command, which are the Vagrantfile's own.
static FILE_OPTIONS: OnceLock<Vec<String>> = OnceLock::new();
/// The rest of the command line. Vagrantfiles read both as `ARGV`.
static WORDS: OnceLock<Vec<String>> = OnceLock::new();

/// Runs `isopod devbox`, and returns its exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let mut words: Vec<_> =
        arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    if let [command, request] = words.as_slice()
        && command == services::COMMAND
    {
        return services::run(request)
            .map_err(|error| ui::print(&format!("{error:#}")))
            .map_or(1, |()| 0);
    }
    // These may stand anywhere before `--`. Output has no colours or terminal codes to turn off.
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let has_own_tty = words[..end].iter().any(|word| word == "ssh" || word == "docker-exec");
    let is_global = |word: &mut String| {
        ["--machine-readable", "--no-color", "--color", "--debug", "--timestamp"]
            .contains(&word.as_str())
            || !has_own_tty && ["--tty", "--no-tty"].contains(&word.as_str())
    };
    let global: Vec<_> = words.extract_if(..end, is_global).collect();
    ui::MACHINE_READABLE
        .store(global.iter().any(|word| word == "--machine-readable"), Ordering::Relaxed);
    if matches!(words.as_slice(), [word] if ["--version", "-v", "version"].contains(&word.as_str()))
    {
        // Tools parse this line to learn which commands they may use.
        ui::print(concat!("Vagrant 2.4.9 (isopod devbox ", env!("CARGO_PKG_VERSION"), ")"));
        return 0;
    }
    // As in `--nodes=3 up`. Other commands read no Vagrantfile that could take the options.
    let start = words.iter().position(|word| !word.starts_with('-')).filter(|start| {
        !["box", "global-status", "help", "init"].contains(&words[*start].as_str())
            && !words[..*start].iter().any(|word| word == "--help" || word == "-h")
    });
    FILE_OPTIONS.get_or_init(|| words.drain(..start.unwrap_or(0)).collect());

    let commands = commands::all();
    let program = Program {
        commands: commands.iter().map(|command| command.spec()).collect(),
        groups: &[
            Group { name: "box", summary: "Manage boxes" },
            Group { name: "snapshot", summary: "Manage snapshots" },
            Group { name: "fault", summary: "Inject faults" },
        ],
        usage_code: 1,
        ..Program::new("isopod devbox", "Run development machines from a Vagrantfile")
    };
    match program.select(WORDS.get_or_init(|| words)) {
        Ok(Request::Command { index, flags }) => {
            (commands[index].run)((), flags).map_or_else(report, |()| 0)
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => reply.print(),
    }
}

fn report(error: anyhow::Error) -> i32 {
    if let Some(isopod_vagrantfile::Error::Exit(code)) = error.downcast_ref() {
        return *code;
    }
    let message = isopod_base::chain(error.as_ref()).to_string();
    ui::record("", "error-exit", &["Vagrant::Errors::VagrantError", &ui::without_logins(&message)]);
    ui::warn(&format!("isopod: {message}"));
    1
}
