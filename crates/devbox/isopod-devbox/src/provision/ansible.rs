//! The `ansible` and `ansible_local` provisioners, and their generated inventory.

use std::fmt::Write;
use std::process::Command;

use anyhow::{Result, ensure};
use isopod_ssh::quote;
use isopod_vagrantfile::{Settings, text, texts};
use serde_json::Value;

use crate::guest::Guest;
use crate::host;
use crate::project::Machine;

pub(super) fn on_host(machine: &Machine<'_>, settings: &Settings) -> Result<()> {
    let mut hosts = Vec::new();
    for other in machine.project.select(&[])?.iter().filter(|other| other.state() == "running") {
        let (target, key) = (other.ssh_target()?, quote(&other.key_files()?[0].to_string_lossy()));
        let connection = format!(
            "ansible_host=127.0.0.1 ansible_port={} ansible_user={} ansible_ssh_private_key_file={key}",
            target.port,
            quote(&target.user)
        );
        hosts.push((other.name.clone(), connection));
    }
    let directory = machine.project.data.join("provisioners/ansible/inventory");
    host::write(&directory.join("vagrant_ansible_inventory"), &inventory(&hosts, settings)?)?;
    let ssh = format!(
        "-o UserKnownHostsFile=/dev/null -o IdentitiesOnly=yes {} -o ControlMaster=auto -o ControlPersist=60s",
        texts(settings.get("raw_ssh_args")).join(" ")
    );
    let mut shell = Command::new("sh");
    shell
        .arg("-c")
        .arg(script(machine, settings, &directory.to_string_lossy()))
        .current_dir(&machine.project.root);
    shell
        .envs(machine.project.file.environment()?)
        .env("ANSIBLE_HOST_KEY_CHECKING", "false")
        .env("ANSIBLE_SSH_ARGS", ssh);
    let code = host::status(&mut shell)?;
    ensure!(code == 0, "Ansible exited with status {code}");
    Ok(())
}

pub(super) fn in_guest(guest: &Guest<'_>, settings: &Settings) -> Result<()> {
    const INVENTORY: &str = "/tmp/vagrant_ansible_local_inventory";
    let hosts = [(guest.machine.name.clone(), "ansible_connection=local".to_owned())];
    guest.session.write_file(INVENTORY, &mut inventory(&hosts, settings)?.as_bytes())?;
    if settings.get("install") != false {
        let install = "(apt-get update && apt-get install -y ansible) || dnf install -y ansible-core || apk add ansible";
        guest.succeed(&format!("command -v ansible-playbook >/dev/null || {install}"), true)?;
    }
    let directory = settings.text("provisioning_path").unwrap_or_else(|| "/vagrant".to_owned());
    guest.succeed(
        &format!(
            "cd {} || exit\n{}",
            quote(&directory),
            script(guest.machine, settings, INVENTORY)
        ),
        false,
    )
}

/// Returns the shell commands that install roles and run the playbook.
fn script(machine: &Machine<'_>, settings: &Settings, generated: &str) -> String {
    let mut script = "set -e\n".to_owned();
    for (setting, variable) in
        [("config_file", "ANSIBLE_CONFIG"), ("galaxy_roles_path", "ANSIBLE_ROLES_PATH")]
    {
        script.extend(
            settings.text(setting).map(|path| format!("export {variable}={}\n", quote(&path))),
        );
    }
    script.extend(
        settings
            .text("galaxy_role_file")
            .map(|file| format!("ansible-galaxy install --role-file={}\n", quote(&file))),
    );
    let limit = Some(texts(settings.get("limit")).join(","))
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| machine.name.clone());
    let inventory = settings.text("inventory_path").unwrap_or_else(|| generated.to_owned());
    let mut flags = vec![format!("--limit={limit}"), format!("--inventory={inventory}")];
    for name in ["tags", "skip_tags", "start_at_task", "become_user", "vault_password_file"] {
        flags.extend(settings.text(name).map(|_| {
            format!("--{}={}", name.replace('_', "-"), texts(settings.get(name)).join(","))
        }));
    }
    for name in ["become", "ask_become_pass", "ask_vault_pass"] {
        flags.extend(settings.text(name).map(|_| format!("--{}", name.replace('_', "-"))));
    }
    flags.extend(settings.text("sudo").map(|_| "--become".to_owned()));
    flags.extend(
        settings
            .text("verbose")
            .map(|level| format!("-{}", "v".repeat(level.matches('v').count().max(1)))),
    );
    flags.extend(settings.text("extra_vars").map(|it| {
        format!(
            "--extra-vars={}{}",
            if it.starts_with('{') { "" } else { "@" },
            it.trim_start_matches('@')
        )
    }));
    let flags: Vec<_> =
        flags.iter().map(|flag| quote(flag)).chain(texts(settings.get("raw_arguments"))).collect();
    let program =
        settings.text("playbook_command").unwrap_or_else(|| "ansible-playbook".to_owned());
    format!(
        "{script}{program} {} {}",
        flags.join(" "),
        quote(&settings.text("playbook").unwrap_or_default())
    )
}

fn inventory(hosts: &[(String, String)], settings: &Settings) -> Result<String> {
    let assignments = |variables: &Value| match variables.as_object() {
        Some(table) => table
            .iter()
            .map(|(name, value)| {
                format!("{name}={}", text(value).unwrap_or_else(|| value.to_string()))
            })
            .collect(),
        None => texts(variables),
    };
    let mut inventory = "# Generated by isopod devbox\n\n".to_owned();
    for (name, connection) in hosts {
        writeln!(
            inventory,
            "{name} {connection} {}",
            assignments(&settings.get("host_vars")[name]).join(" ")
        )?;
    }
    for (group, members) in settings.get("groups").as_object().into_iter().flatten() {
        let is_known = |member: &String| {
            group.contains(':')
                || member.contains('[')
                || hosts.iter().any(|host| host.0 == *member)
        };
        let lines: Vec<_> = assignments(members).into_iter().filter(is_known).collect();
        writeln!(inventory, "\n[{group}]\n{}", lines.join("\n"))?;
    }
    Ok(inventory)
}
