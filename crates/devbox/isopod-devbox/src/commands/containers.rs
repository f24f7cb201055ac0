//! The commands of the `docker` provider.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use isopod_command::{Command, Flag, Parsed, boolean, text};

use super::machines::{exit_with, split_operands};
use super::{Action, on_machines};
use crate::project::{Machine, Project};
use crate::{NONE, host, ui};

const PREFIX: &[Flag] = &[
    boolean("prefix", NONE, "Put the machine's name before each line (default)"),
    boolean("no-prefix", NONE, "Print lines as they are"),
];
const LOGS: &[Flag] = &[
    boolean("follow", NONE, "Keep printing new output"),
    boolean("no-follow", NONE, "Print the output so far (default)"),
];
const EXEC: &[Flag] = &[
    boolean("detach", NONE, "Run in the background"),
    boolean("no-detach", NONE, "Wait for the command (default)"),
    boolean("interactive", 'i', "Pass on standard input"),
    boolean("no-interactive", NONE, "Give the command no input (default)"),
    boolean("tty", 't', "Allocate a terminal"),
    boolean("no-tty", NONE, "Allocate no terminal (default)"),
    text("user", 'u', "Run as this user"),
];

pub(super) const COMMANDS: &[Action] = &[
    Command {
        flags: &[LOGS, PREFIX],
        ..on_machines(&["docker-logs"], "Print the output of containers", |(), flags| logs(&flags))
    },
    Command {
        usage: "[OPTIONS] [MACHINE...] -- COMMAND...",
        flags: &[EXEC, PREFIX],
        ..on_machines(&["docker-exec"], "Run a command in containers", |(), flags| exec(&flags))
    },
];

fn logs(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, true)?;
    let mut containers = Vec::new();
    for machine in project.select(&flags.operands)? {
        if machine.is_container() && machine.state()? != "not_created" {
            containers.push(machine);
        } else {
            machine.say("There is no container.");
        }
    }
    ensure!(!containers.is_empty(), "none of the machines has a container");

    let print = |machine: &Machine<'_>| {
        let mut command = host::isopod()?;
        command.arg("logs").args(flags.on("follow").then_some("--follow")).args(machine.id());
        exit_with(relay(machine, command, flags)?)
    };
    if !flags.on("follow") {
        return containers.iter().try_for_each(print);
    }
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            containers.iter().map(|container| scope.spawn(|| print(container))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().ok().context("a reader crashed")?)
    })
}

fn exec(flags: &Parsed) -> Result<()> {
    let (names, words) = split_operands(flags);
    ensure!(!words.is_empty(), "name a command after `--`, as in `docker-exec -- ls /`");
    let project = Project::load(None, true)?;
    let machines = if flags.on("tty") {
        vec![project.single(names.first())?]
    } else {
        project.select(names)?
    };

    for machine in &machines {
        if !machine.is_container() || !machine.is_running()? {
            machine.say("There is no running container.");
            continue;
        }

        let mut command = host::isopod()?;
        command.arg("exec");
        for name in ["detach", "interactive", "tty"].into_iter().filter(|name| flags.on(name)) {
            command.arg(format!("--{name}"));
        }
        command.args(flags.get("user").map(|user| format!("--user={user}")));
        command.args(machine.id()).args(words);

        if flags.on("tty") {
            return exit_with(host::status(&mut command)?);
        }
        let status = relay(machine, command, flags)?;
        ensure!(status == 0, "{}: the command exited with status {status}", machine.name);
    }
    Ok(())
}

/// Runs a program, prints the lines of both its streams, and returns its exit code.
fn relay(machine: &Machine<'_>, mut command: std::process::Command, flags: &Parsed) -> Result<i32> {
    let (reader, writer) = std::io::pipe()?;
    let errors = Stdio::from(writer.try_clone()?);
    let mut child = command.stdout(writer).stderr(errors).spawn()?;
    // The command holds the pipe's writing ends.
    drop(command);

    for line in BufReader::new(reader).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        if flags.on("no-prefix") {
            ui::print(&line);
        } else {
            machine.say(&line);
        }
    }
    Ok(child.wait()?.code().unwrap_or(255))
}
