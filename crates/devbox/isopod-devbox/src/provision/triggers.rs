//! Triggers before and after a command.

use std::process::Command;

use anyhow::{Result, ensure};
use isopod_ssh::quote;
use isopod_vagrantfile::{text, texts};
use serde_json::{Value, json};

use super::shell;
use crate::guest::Guest;
use crate::project::Machine;
use crate::{host, ui};

pub(crate) fn fire(machine: &Machine<'_>, stage: &str, command: &str) -> Result<()> {
    for trigger in &machine.config.triggers {
        let is_ignored = texts(&trigger["ignore"]).iter().any(|name| name == command);
        if trigger["stage"] != stage
            || is_ignored
            || trigger["command"] != command && trigger["command"] != "all"
        {
            continue;
        }
        machine.say(&format!(
            "Running trigger {stage} {command}: {}",
            text(&trigger["name"]).unwrap_or_default()
        ));
        run(machine, trigger)?;
    }
    Ok(())
}

/// Carries out the parts of a trigger in Vagrant's order. `on_error` excuses only the scripts.
fn run(machine: &Machine<'_>, trigger: &Value) -> Result<()> {
    for message in ["info", "warn"].iter().filter_map(|name| text(&trigger[name])) {
        machine.say(&message);
    }
    if text(&trigger["abort"]).is_some() {
        let code = trigger["abort"].as_i64().unwrap_or(1);
        return Err(isopod_vagrantfile::Error::Exit(code as i32).into());
    }

    for script in [run_on_host, run_in_guest] {
        match script(machine, trigger) {
            Err(error) if trigger["on_error"] == "continue" => {
                ui::warn(&format!("{}: {error:#}", machine.name));
            }
            result => result?,
        }
    }

    if let Some(block) = trigger["ruby"].as_u64() {
        machine.project.file.call_back(block, &describe(machine)?)?;
    }
    Ok(())
}

fn run_on_host(machine: &Machine<'_>, trigger: &Value) -> Result<()> {
    let options = &trigger["run"];
    let script = text(&options["path"]).map(|path| quote(&machine.path(&path).to_string_lossy()));
    let Some(line) = text(&options["inline"]).or(script) else { return Ok(()) };

    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("{} {}", line.trim_end(), shell::arguments(options, quote)));
    command.current_dir(&machine.project.root);
    command.envs(machine.project.file.environment()?).envs(shell::environment(options));
    let code = host::masked_status(&machine.name, command)?;

    let accepted = texts(&trigger["exit_codes"]);
    let is_accepted =
        if accepted.is_empty() { code == 0 } else { accepted.contains(&code.to_string()) };
    ensure!(is_accepted, "a trigger exited with status {code}");
    Ok(())
}

fn run_in_guest(machine: &Machine<'_>, trigger: &Value) -> Result<()> {
    let options = &trigger["run_remote"];
    if !options.is_object() {
        return Ok(());
    }
    if machine.state()? == "not_created" {
        machine.say("The machine is not created, so the trigger's run_remote is skipped.");
        return Ok(());
    }
    shell::run(&Guest::connect(machine)?, options)
}

/// Returns what a `ruby` block can ask its machine.
fn describe(machine: &Machine<'_>) -> Result<Value> {
    let state = machine.state()?;
    let has_ssh = !machine.is_container() || machine.config.provider.get("has_ssh") == true;

    let mut ssh_info = Value::Null;
    if state == "running" && has_ssh {
        let target = machine.ssh_target()?;
        ssh_info = json!({
            "host": target.host,
            "port": target.port,
            "username": target.user,
            "private_key_path": machine.key_files()?,
        });
    }
    Ok(json!({
        "name": machine.name,
        "id": machine.id(),
        "state": state,
        "provider_name": machine.config.provider_name,
        "ssh_info": ssh_info,
    }))
}
