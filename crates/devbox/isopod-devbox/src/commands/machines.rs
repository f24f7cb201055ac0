//! Commands that change machines or work in them.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_command::{Command, Flag, Operands, Parsed, boolean, list, text};
use isopod_ssh::quote;
use isopod_vagrantfile::texts;

use super::{Action, on_machines};
use crate::guest::Guest;
use crate::project::{Machine, Project};
use crate::provision::{self, Selection, triggers};
use crate::storage::{self, Owner};
use crate::{NONE, host, host_link, lifecycle, qemu, rsync, ui};

pub(super) const WITH: &[Flag] =
    &[list("provision-with", NONE, "Run only the provisioners with these names or types")];
pub(super) const FORCE: &[Flag] = &[boolean("force", 'f', "Do not ask or wait")];
const DESTROY: &[Flag] = &[
    boolean("graceful", 'g', "Shut the machines down first"),
    boolean("parallel", NONE, "Ignored: deleting takes no time"),
    boolean("no-parallel", NONE, "Delete one machine at a time (default)"),
];

pub(super) const COMMANDS: &[Action] = &[
    Command {
        flags: &[FORCE],
        ..on_machines(&["halt"], "Shut machines down", |(), flags| {
            each(&flags, "halt", &|machine| lifecycle::halt(machine, flags.on("force")))
        })
    },
    on_machines(&["suspend"], "Pause machines", |(), flags| {
        each(&flags, "suspend", &|machine| lifecycle::pause(machine, true))
    }),
    on_machines(&["resume"], "Continue paused machines", |(), flags| {
        each(&flags, "resume", &|machine| lifecycle::pause(machine, false))
    }),
    Command {
        flags: &[FORCE, DESTROY],
        ..on_machines(&["destroy"], "Stop and delete machines", |(), flags| destroy(&flags))
    },
    Command {
        flags: &[WITH],
        ..on_machines(&["provision"], "Run the provisioners", |(), flags| {
            let selection = Selection { forced: Some(true), only: only(&flags) };
            let project = Project::load(None, false)?;
            let machines = project.select(&flags.operands)?;
            selection.check(&machines)?;
            each_of(&machines, "provision", &|machine| {
                if machine.id().is_some() {
                    machine.validate().and_then(|()| provision::run(machine, &selection))
                } else {
                    Ok(())
                }
            })
        })
    },
    on_machines(&["rsync"], "Copy rsync folders to machines", |(), flags| {
        each(&flags, "rsync", &rsync::copy)
    }),
    on_machines(&["rsync-auto"], "Copy rsync folders whenever they change", |(), flags| {
        rsync::copy_on_change(&Project::load(None, false)?.select(&flags.operands)?)
    }),
    Command {
        usage: "[OPTIONS] [MACHINE] [-- [SSH_OPTION...] [COMMAND...]]",
        flags: &[&[
            text("command", 'c', "Run a command instead of a shell"),
            boolean("tty", 't', "Allocate a terminal"),
            boolean("no-tty", NONE, "Allocate no terminal"),
        ]],
        ..on_machines(&["ssh"], "Log in to a machine", |(), flags| ssh(&flags))
    },
    Command {
        usage: "SOURCE [DESTINATION] [MACHINE]",
        operands: Operands::Between(1, 3),
        ..on_machines(&["upload"], "Copy a file or directory to a machine", |(), flags| {
            let project = Project::load(None, false)?;
            let mut rest = flags.operands[1..].to_vec();
            let machine =
                project.single(rest.pop_if(|last| project.names.contains(last)).as_ref())?;
            provision::upload(
                &Guest::connect(&machine)?,
                Path::new(&flags.operands[0]),
                rest.first().map_or("~/", String::as_str),
            )
        })
    },
];

pub(super) fn only(flags: &Parsed) -> Vec<String> {
    flags
        .list("provision-with")
        .iter()
        .flat_map(|names| names.split(','))
        .map(str::to_owned)
        .collect()
}

/// Applies an action to each selected machine, under its lock and between its triggers.
pub(super) fn each(
    flags: &Parsed,
    command: &str,
    action: &dyn Fn(&Machine<'_>) -> Result<()>,
) -> Result<()> {
    let project = Project::load(None, false)?;
    let mut machines = project.select(&flags.operands)?;
    // A later machine may use an earlier one to its end.
    if matches!(command, "halt" | "destroy") {
        machines.reverse();
    }
    each_of(&machines, command, action)
}

/// Like [`each`], for machines that are selected already.
pub(super) fn each_of(
    machines: &[Machine<'_>],
    command: &str,
    action: &dyn Fn(&Machine<'_>) -> Result<()>,
) -> Result<()> {
    for machine in machines {
        let run = || {
            let _lock = machine.lock()?;
            triggers::fire(machine, "before", command)?;
            action(machine)?;
            triggers::fire(machine, "after", command)
        };
        run().context(machine.name.clone())?;
    }
    Ok(())
}

fn destroy(flags: &Parsed) -> Result<()> {
    if let Some(instance) = find_by_id(&flags.operands)? {
        let Owner { name, project, .. } = Owner::read(&instance)?;
        ui::say(&name, &format!("This machine belongs to {}.", project.display()));
        confirm(&name, flags)?;
        qemu::power_off(&instance)?;
        host_link::release(&instance)?;
        return storage::remove(&instance);
    }

    each(flags, "destroy", &|machine| {
        if machine.id().is_some() {
            confirm(&machine.name, flags)?;
        }
        lifecycle::halt(machine, !flags.on("graceful"))?;
        lifecycle::destroy(machine)
    })
}

/// Returns the machine with an id that `global-status` shows. Its project may no longer exist.
fn find_by_id(operands: &[String]) -> Result<Option<PathBuf>> {
    let [id] = operands else { return Ok(None) };
    let mut matches = storage::instances()?;
    matches.retain(|candidate| {
        id.len() >= 7 && candidate.file_name().unwrap_or_default().to_string_lossy().starts_with(id)
    });
    ensure!(matches.len() <= 1, "several machines have an id that begins with {id}");
    Ok(matches.pop())
}

fn confirm(name: &str, flags: &Parsed) -> Result<()> {
    if flags.on("force") {
        return Ok(());
    }
    ensure!(std::io::stdin().is_terminal(), "there is no terminal to ask on: use --force");
    ui::say(name, "Destroy this machine and its disks? [y/N]");
    let answer = std::io::stdin().lines().next().transpose()?.unwrap_or_default();
    ensure!(answer.trim().to_lowercase().starts_with('y'), "not destroyed");
    Ok(())
}

/// Returns the operands before `--` and those after it.
pub(super) fn split_operands(flags: &Parsed) -> (&[String], &[String]) {
    let words = crate::CommandLine::current().words.iter();
    let trailing = words.skip_while(|word| *word != "--").skip(1).count();
    flags.operands.split_at(flags.operands.len() - trailing)
}

fn ssh(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, true)?;
    let (names, trailing) = split_operands(flags);
    let machine = project.single(names.first())?;
    let has_terminal = flags.on("tty")
        || std::io::stdin().is_terminal() && std::io::stdout().is_terminal() && !flags.on("no-tty");
    let plain = (!trailing.is_empty()).then(|| trailing.join(" "));

    if machine.is_container() && machine.config.provider.get("has_ssh") != true {
        let id = machine.id().context("the container is not created")?;
        let mut exec = host::isopod()?;
        exec.args(["exec", if has_terminal { "-it" } else { "-i" }, &id, "sh"]);
        exec.args(
            flags
                .get("command")
                .or(plain.as_deref())
                .into_iter()
                .flat_map(|command| ["-c", command]),
        );
        return exit_with(host::status(&mut exec)?);
    }

    // A login shell finds what provisioners have put into /etc/profile.d.
    let command = flags.get("command").map(|command| {
        format!("sh -c {}", quote(&format!("exec {} -c {}", machine.login_shell(), quote(command))))
    });

    let config = &machine.config;
    let mut options = Vec::from_iter(
        texts(config.ssh("forward_env")).iter().map(|name| format!("-oSendEnv={name}")),
    );
    options.extend((config.ssh("forward_x11") == true).then(|| "-Y".to_owned()));
    // These often hold a command that replaces the shell, and would then precede ours.
    if command.is_none() && trailing.is_empty() {
        options.extend(texts(config.ssh("extra_args")));
    }
    if !options.is_empty() || trailing.first().is_some_and(|word| word.starts_with('-')) {
        options.extend((has_terminal && command.is_some()).then(|| "-t".to_owned()));
        return exit_with(openssh(&machine, &[&options, trailing, command.as_slice()].concat())?);
    }

    let session = machine.log_in(&machine.ssh_target()?)?;
    exit_with(session.interactive(command.or(plain).as_deref(), has_terminal)? as i32)
}

/// Runs OpenSSH, for the options that the built-in client lacks, such as tunnels.
fn openssh(machine: &Machine<'_>, arguments: &[String]) -> Result<i32> {
    let target = machine.ssh_target()?;
    let mut ssh = std::process::Command::new("ssh");
    ssh.args(machine.openssh_options()?)
        .args((machine.config.ssh("forward_agent") == true).then_some("-A"));
    host::status(ssh.arg(format!("{}@{}", target.user, target.host)).args(arguments))
}

pub(super) fn exit_with(status: i32) -> Result<()> {
    if status == 0 { Ok(()) } else { Err(isopod_vagrantfile::Error::Exit(status).into()) }
}
