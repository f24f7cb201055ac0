//! Commands that describe a project, and `init`.

use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_command::{Command, Operands, Parsed, boolean, text};
use serde_json::json;

use super::{Action, on_machines};
use crate::inventory::{self, Machine, Record};
use crate::project::Project;
use crate::{NONE, container, host, qemu, ui};

pub(super) const COMMANDS: &[Action] = &[
    Command {
        usage: "[OPTIONS] [BOX [URL]]",
        operands: Operands::AtMost(2),
        flags: &[&[
            boolean("force", 'f', "Replace an existing Vagrantfile"),
            boolean("minimal", 'm', "Write no comments (default)"),
        ]],
        ..on_machines(&["init"], "Create a Vagrantfile", |(), flags| init(&flags))
    },
    on_machines(&["status"], "Show the state of this project's machines", |(), flags| {
        status(&flags)
    }),
    Command {
        flags: &[&[boolean("prune", NONE, "Forget machines that no longer exist")]],
        ..on_machines(&["global-status"], "Show the machines of all projects", |(), flags| {
            global_status(&flags)
        })
    },
    Command {
        flags: &[&[boolean("ignore-provider", 'p', "Do not check provider settings")]],
        ..on_machines(&["validate"], "Check the Vagrantfile", |(), flags| {
            let project = Project::load(None, false)?;
            for machine in project.select(&flags.operands)? {
                if flags.on("ignore-provider") {
                    machine.refuse(machine.config.problems(&project.root))?;
                } else {
                    machine.validate()?;
                }
                super::up::note_ignored(&machine);
            }
            ui::print("Vagrantfile validated successfully.");
            Ok(())
        })
    },
    Command {
        flags: &[&[
            text("format", 'o', "Output format: json"),
            text("provider", NONE, "Apply this provider's blocks"),
        ]],
        ..on_machines(&["config"], "Print the merged configuration", |(), flags| {
            ensure!(
                flags.get("format").is_none_or(|format| format == "json"),
                "the only format is json"
            );
            let project = Project::load(flags.get("provider"), true)?;
            let machines: Vec<_> = project
                .select(&flags.operands)?
                .iter()
                .map(|machine| machine.config.summary())
                .collect();
            ui::print(&format!("{:#}", json!({ "machines": machines })));
            Ok(())
        })
    },
    Command {
        flags: &[&[text("host", NONE, "Name the host differently")]],
        ..on_machines(&["ssh-config"], "Print OpenSSH configuration for machines", |(), flags| {
            ssh_config(&flags)
        })
    },
    Command {
        flags: &[&[text("guest", NONE, "Print only the host port for this guest port")]],
        ..on_machines(&["port"], "Show a machine's forwarded ports", |(), flags| port(&flags))
    },
    Command {
        flags: &[&[
            boolean("usable", NONE, "Fail unless the provider can run machines here"),
            boolean("install", NONE, "Ignored: the providers are built in"),
        ]],
        ..on_machines(&["provider"], "Print a machine's provider", |(), flags| provider(&flags))
    },
];

fn init(flags: &Parsed) -> Result<()> {
    ensure!(
        flags.on("force") || !Path::new("Vagrantfile").exists(),
        "a Vagrantfile exists: use --force to replace it"
    );
    let mut content = "Vagrant.configure(\"2\") do |config|\n".to_owned();
    for (setting, value) in [
        ("box", flags.operands.first().map(String::as_str).or(Some("base"))),
        ("box_url", flags.operands.get(1).map(String::as_str)),
    ] {
        content.extend(value.map(|value| {
            format!("  config.vm.{setting} = {}\n", json!(value).to_string().replace('#', "\\#"))
        }));
    }
    std::fs::write("Vagrantfile", content + "end\n")?;
    ui::print("Created a Vagrantfile. Start the machine with `isopod devbox up`.");
    Ok(())
}

fn status(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, false)?;
    let machines = project.select(&flags.operands)?;
    ui::print("Current machine states:\n");
    for machine in machines {
        let state = machine.state().context(machine.name.clone())?;
        let provider = machine.provider();
        let words = state.replace('_', " ");
        for (kind, value) in
            [("provider-name", provider), ("state", state), ("state-human-short", &words)]
        {
            ui::record(&machine.name, kind, &[value]);
        }
        ui::print(&format!("{:25} {words} ({provider})", machine.name));
    }
    Ok(())
}

fn global_status(flags: &Parsed) -> Result<()> {
    ui::print(&format!("{:16} {:8} {:12} {:40} id", "name", "provider", "state", "directory"));
    for Machine { name, provider, state, project, record } in inventory::list()? {
        let start = format!("{name:16} {provider:8} {state:12}");
        match record {
            Record::Instance(id) => ui::print(&format!("{start} {project:40} {id:.7}")),
            Record::Index(file) if state == "not_created" && flags.on("prune") => {
                std::fs::remove_file(file)?;
            }
            Record::Index(_) => ui::print(&format!("{start} {project}")),
        }
    }
    Ok(())
}

fn ssh_config(flags: &Parsed) -> Result<()> {
    for machine in Project::load(None, true)?.select(&flags.operands)? {
        let target = machine.ssh_target()?;
        let alias = flags.get("host").unwrap_or(&machine.name);
        let mut text = format!(
            "Host {alias}\n  HostName {}\n  User {}\n  Port {}\n",
            target.host, target.user, target.port
        );
        text += "  UserKnownHostsFile /dev/null\n  StrictHostKeyChecking no\n  PasswordAuthentication no\n";
        let key = machine.key_files()?[0].display().to_string();
        writeln!(
            text,
            "  IdentityFile {}",
            if key.contains(' ') { format!("\"{key}\"") } else { key }
        )?;
        if machine.config.ssh("keys_only") != false {
            text += "  IdentitiesOnly yes\n";
        }
        text += "  LogLevel FATAL\n";
        for (setting, option) in [("forward_agent", "ForwardAgent"), ("forward_x11", "ForwardX11")]
        {
            if machine.config.ssh(setting) == true {
                writeln!(text, "  {option} yes")?;
            }
        }
        ui::record(&machine.name, "ssh-config", &[&text]);
        ui::print(&text);
    }
    Ok(())
}

fn port(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, true)?;
    let machine = project.single(flags.operands.first())?;
    ensure!(
        matches!(machine.state()?, "running" | "paused"),
        "{} is not running: start it with `up`",
        machine.name
    );

    let mut pairs = if machine.is_container() {
        container::ports(&machine.directory)?
    } else {
        let state = qemu::recorded(&machine.directory)?;
        let pairs = state["ports"].as_array().into_iter().flatten();
        pairs.map(|pair| [pair[0].to_string(), pair[1].to_string()]).collect()
    };
    pairs.retain(|[guest, _]| flags.get("guest").is_none_or(|wanted| wanted == guest));
    ensure!(!pairs.is_empty(), "no such port is forwarded");
    for [guest, host] in pairs {
        ui::record(&machine.name, "forwarded_port", &[&guest, &host]);
        ui::print(&if flags.given("guest") {
            host
        } else {
            format!("{guest:>6} (guest) => {host} (host)")
        });
    }
    Ok(())
}

fn provider(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, true)?;
    let machine = project.single(flags.operands.first())?;
    ui::record(&machine.name, "provider-name", &[machine.provider()]);
    ui::print(machine.provider());

    if flags.on("usable") && machine.is_container() {
        host::output(host::isopod()?.arg("info"))?;
    } else if flags.on("usable") {
        let qemu = format!("qemu-system-{}", std::env::consts::ARCH);
        host::output(std::process::Command::new(qemu).arg("--version"))?;
    }
    Ok(())
}
