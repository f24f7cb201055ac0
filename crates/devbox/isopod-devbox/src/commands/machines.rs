//! Commands that change machines or work in them.

use std::io::IsTerminal;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_command::{Command, Flag, Operands, Parsed, boolean, list, text};
use isopod_ssh::Session;

use super::{Action, on_machines};
use crate::guest::Guest;
use crate::project::{Machine, Project};
use crate::provision::{self, Selection, triggers};
use crate::{NONE, folders, host, lifecycle, ui};

const WITH: &[Flag] =
    &[list("provision-with", NONE, "Run only the provisioners with these names or types")];
const PROVISION: &[Flag] = &[
    boolean("provision", NONE, "Run the provisioners again"),
    boolean("no-provision", NONE, "Run no provisioners"),
];
const FORCE: &[Flag] = &[boolean("force", 'f', "Do not ask or wait")];
const DESTROY: &[Flag] = &[
    boolean("graceful", 'g', "Shut the machines down first"),
    boolean("parallel", NONE, "Ignored: deleting takes no time"),
    boolean("no-parallel", NONE, "Delete one machine at a time (default)"),
];
const UP: &[Flag] = &[
    text(
        "provider",
        NONE,
        "qemu or docker; virtualbox and libvirt choose whose settings QEMU uses",
    ),
    boolean("parallel", NONE, "Boot machines at the same time (default)"),
    boolean("no-parallel", NONE, "Boot one machine at a time"),
    boolean("no-destroy-on-error", NONE, "Keep a machine that fails (default)"),
    boolean("destroy-on-error", NONE, "Delete a new machine that fails to boot"),
    boolean("install-provider", NONE, "Ignored: the providers are built in"),
    boolean("no-install-provider", NONE, "Ignored: the providers are built in"),
];

pub(super) const COMMANDS: &[Action] = &[
    Command {
        flags: &[UP, PROVISION, WITH],
        ..on_machines(&["up"], "Create, start and provision machines", |(), flags| up(&flags))
    },
    Command {
        flags: &[FORCE],
        ..on_machines(&["halt"], "Shut machines down", |(), flags| {
            each(&flags, "halt", &|it| lifecycle::halt(it, flags.on("force")))
        })
    },
    Command {
        flags: &[FORCE, PROVISION, WITH],
        ..on_machines(&["reload"], "Restart machines with the current Vagrantfile", |(), flags| {
            reload(&flags)
        })
    },
    on_machines(&["suspend"], "Pause machines", |(), flags| {
        each(&flags, "suspend", &|it| lifecycle::pause(it, true))
    }),
    on_machines(&["resume"], "Continue paused machines", |(), flags| {
        each(&flags, "resume", &|it| lifecycle::pause(it, false))
    }),
    Command {
        flags: &[FORCE, DESTROY],
        ..on_machines(&["destroy"], "Stop and delete machines", |(), flags| destroy(&flags))
    },
    Command {
        flags: &[WITH],
        ..on_machines(&["provision"], "Run the provisioners", |(), flags| {
            let selection = Selection { forced: Some(true), only: only(&flags) };
            each(&flags, "provision", &|it| {
                if it.id().is_some() {
                    it.validate().and_then(|()| provision::run(it, &selection))
                } else {
                    Ok(())
                }
            })
        })
    },
    on_machines(&["rsync"], "Copy rsync folders to machines", |(), flags| {
        each(&flags, "rsync", &folders::rsync)
    }),
    on_machines(&["rsync-auto"], "Copy rsync folders whenever they change", |(), flags| {
        folders::rsync_on_change(&Project::load(None, false)?.select(&flags.operands)?)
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

fn only(flags: &Parsed) -> Vec<String> {
    flags
        .list("provision-with")
        .iter()
        .flat_map(|names| names.split(','))
        .map(str::to_owned)
        .collect()
}

fn selection(flags: &Parsed) -> Selection {
    Selection {
        forced: if flags.on("no-provision") {
            Some(false)
        } else {
            flags.on("provision").then_some(true)
        },
        only: only(flags),
    }
}

/// Applies an action to each selected machine, under its lock and between its triggers.
fn each(flags: &Parsed, command: &str, action: &dyn Fn(&Machine<'_>) -> Result<()>) -> Result<()> {
    for machine in Project::load(None, false)?.select(&flags.operands)? {
        let run = || {
            let _lock = machine.lock()?;
            triggers::fire(&machine, "before", command)?;
            action(&machine)?;
            triggers::fire(&machine, "after", command)
        };
        run().context(machine.name.clone())?;
    }
    Ok(())
}

/// Boots machines in parallel, then provisions them in the order of their definition.
fn up(flags: &Parsed) -> Result<()> {
    let project = Project::load(flags.get("provider"), false)?;
    let mut names = Vec::new();
    for machine in project
        .select(&flags.operands)?
        .iter()
        .filter(|it| it.config.autostart || !flags.operands.is_empty())
    {
        machine.validate()?;
        note_ignored(machine);
        triggers::fire(machine, "before", "up")?;
        lifecycle::ensure_box(machine)?;
        names.push(machine.name.clone());
    }
    // A box that was just added may bring a Vagrantfile.
    let machines = names.iter().map(|name| project.machine(name)).collect::<Result<Vec<_>>>()?;
    let _locks = machines.iter().map(Machine::lock).collect::<Result<Vec<_>>>()?;
    let destroys = flags.on("destroy-on-error");
    for batch in machines.chunks(if flags.on("no-parallel") { 1 } else { 8 }) {
        std::thread::scope(|scope| {
            let boots: Vec<_> = batch
                .iter()
                .map(|it| scope.spawn(move || boot(it, destroys).context(it.name.clone())))
                .collect();
            boots.into_iter().try_for_each(|boot| boot.join().ok().context("a boot crashed")?)
        })?;
    }
    for machine in &machines {
        provision::run(machine, &selection(flags)).context(machine.name.clone())?;
        triggers::fire(machine, "after", "up")?;
        machine.config.vm.text("post_up_message").inspect(|message| machine.say(message));
    }
    Ok(())
}

fn boot(machine: &Machine<'_>, destroys_on_error: bool) -> Result<()> {
    let is_new = machine.id().is_none();
    let booted = lifecycle::boot(machine);
    if booted.is_err() && is_new && destroys_on_error {
        lifecycle::destroy(machine)?;
    }
    booted
}

fn note_ignored(machine: &Machine<'_>) {
    let config = &machine.config;
    let plugins =
        config.plugins.keys().filter(|name| *name != "disksize" && *name != "hostmanager");
    let mut ignored: Vec<_> = plugins.map(|name| format!("config.{name}")).collect();
    ignored.extend(
        config.networks.iter().map(|it| it.kind.clone()).filter(|kind| kind == "public_network"),
    );
    ignored.extend(
        config
            .triggers
            .iter()
            .filter(|it| it["type"] == "action" || it["type"] == "hook")
            .map(|it| format!("the trigger on {}", it["command"])),
    );
    if !ignored.is_empty() {
        ui::warn(&format!(
            "==> {}: These settings have no effect here: {}",
            machine.name,
            ignored.join(", ")
        ));
    }
}

fn reload(flags: &Parsed) -> Result<()> {
    each(flags, "reload", &|machine| {
        if machine.id().is_none() {
            machine.say("The machine is not created.");
            return Ok(());
        }
        machine.validate()?;
        lifecycle::halt(machine, flags.on("force"))?;
        lifecycle::boot(machine)?;
        provision::run(machine, &selection(flags))
    })
}

fn destroy(flags: &Parsed) -> Result<()> {
    each(flags, "destroy", &|machine| {
        if !flags.on("force") && machine.id().is_some() {
            ensure!(std::io::stdin().is_terminal(), "there is no terminal to ask on: use --force");
            machine.say("Destroy this machine and its disks? [y/N]");
            let answer = std::io::stdin().lines().next().transpose()?.unwrap_or_default();
            ensure!(answer.trim().to_lowercase().starts_with('y'), "not destroyed");
        }
        lifecycle::halt(machine, !flags.on("graceful"))?;
        lifecycle::destroy(machine)
    })
}

fn ssh(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, true)?;
    let words = crate::WORDS.get().into_iter().flatten();
    let (names, trailing) = flags
        .operands
        .split_at(flags.operands.len() - words.skip_while(|word| *word != "--").skip(1).count());
    let machine = project.single(names.first())?;
    if trailing.first().is_some_and(|word| word.starts_with('-')) {
        return exit_with(openssh(&machine, trailing, flags.get("command"))?);
    }
    let command = flags
        .get("command")
        .map(str::to_owned)
        .or((!trailing.is_empty()).then(|| trailing.join(" ")));
    let has_terminal = flags.on("tty")
        || std::io::stdin().is_terminal() && std::io::stdout().is_terminal() && !flags.on("no-tty");
    let status = if machine.is_container() && machine.config.provider.get("has_ssh") != true {
        let (id, mode) = (
            machine.id().context("the container is not created")?,
            if has_terminal { "-it" } else { "-i" },
        );
        host::status(
            host::isopod()?
                .args(["exec", mode, &id, "sh"])
                .args(command.iter().flat_map(|it| ["-c", it])),
        )?
    } else {
        Session::connect(&machine.ssh_target()?)?.interactive(command.as_deref(), has_terminal)?
            as i32
    };
    exit_with(status)
}

/// Runs OpenSSH, for the options that the built-in client lacks, such as tunnels.
fn openssh(machine: &Machine<'_>, options: &[String], command: Option<&str>) -> Result<i32> {
    let target = machine.ssh_target()?;
    let mut ssh = std::process::Command::new("ssh");
    ssh.args(folders::openssh_options(machine)?).arg(format!("{}@{}", target.user, target.host));
    host::status(ssh.args(options).args(command))
}

fn exit_with(status: i32) -> Result<()> {
    if status == 0 { Ok(()) } else { Err(isopod_vagrantfile::Error::Exit(status).into()) }
}
