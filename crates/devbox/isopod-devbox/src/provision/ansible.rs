//! The `ansible` and `ansible_local` provisioners, and their generated inventory.

use std::fmt::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use isopod_ssh::quote;
use isopod_vagrantfile::{Settings, text, texts};
use serde_json::Value;

use crate::guest::Guest;
use crate::host;
use crate::project::{self, Machine};

const GALAXY_COMMAND: &str =
    "ansible-galaxy install --role-file=%{role_file} --roles-path=%{roles_path} --force";

pub(super) fn on_host(machine: &Machine<'_>, settings: &Settings) -> Result<()> {
    let mut hosts = Vec::new();
    for other in project::running(&machine.project.select(&[])?)? {
        let target = other.ssh_target()?;
        let key = quote(&other.key_files()?[0].to_string_lossy());
        let mut connection = format!("ansible_host=127.0.0.1 ansible_port={}", target.port);
        if settings.get("force_remote_user") != false {
            write!(connection, " ansible_user={}", quote(&target.user))?;
        }
        write!(connection, " ansible_ssh_private_key_file={key}")?;
        hosts.push((other.name.clone(), connection));
    }
    let directory = machine.project.data.join("provisioners/ansible/inventory");
    host::write(&directory.join("vagrant_ansible_inventory"), &inventory(&hosts, settings)?)?;

    let checks_host_keys = settings.get("host_key_checking") == true;
    let mut ssh = texts(settings.get("raw_ssh_args"));
    ssh.extend((!checks_host_keys).then(|| "-o UserKnownHostsFile=/dev/null".to_owned()));
    ssh.extend(
        (machine.config.ssh("keys_only") != false).then(|| "-o IdentitiesOnly=yes".to_owned()),
    );
    ssh.extend(
        (machine.config.ssh("forward_agent") == true).then(|| "-o ForwardAgent=yes".to_owned()),
    );
    ssh.push("-o ControlMaster=auto -o ControlPersist=60s".to_owned());

    // An inventory of the user's own knows neither the machine's key nor its user.
    let mut login = Vec::new();
    let user = machine.ssh_user();
    if settings.text("inventory_path").is_some() {
        for key in machine.key_files()? {
            ssh.push(format!("-i {}", quote(&key.to_string_lossy())));
        }
    }
    if settings.get("force_remote_user") == false {
        login.push(format!("--user={user}"));
    } else if settings.text("inventory_path").is_some() {
        login.push(format!("--extra-vars=ansible_user={user}"));
    }

    let root = &machine.project.root;
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(script(machine, settings, root, &directory.to_string_lossy(), login));
    shell.current_dir(root).envs(machine.project.file.environment()?);
    shell.env("ANSIBLE_HOST_KEY_CHECKING", checks_host_keys.to_string());
    shell.env("ANSIBLE_SSH_ARGS", ssh.join(" ")).env("PYTHONUNBUFFERED", "1");
    let code = host::masked_status(&machine.name, shell)?;
    ensure!(code == 0, "Ansible exited with status {code}");
    Ok(())
}

pub(super) fn in_guest(guest: &Guest<'_>, settings: &Settings) -> Result<()> {
    const INVENTORY: &str = "/tmp/vagrant_ansible_local_inventory";
    // As in Vagrant, the other machines are listed by name, whether or not they run.
    let host = |name: &String| {
        let connection = if *name == guest.machine.name { "ansible_connection=local" } else { "" };
        (name.clone(), connection.to_owned())
    };
    let hosts: Vec<_> = guest.machine.project.names.iter().map(host).collect();
    guest.session.write_file(INVENTORY, &mut inventory(&hosts, settings)?.as_bytes())?;
    if settings.get("install") != false {
        let install = "(apt-get update && apt-get install -y ansible) || dnf install -y ansible-core || apk add ansible";
        guest.succeed(&format!("command -v ansible-playbook >/dev/null || {install}"), true)?;
    }
    let directory = settings.text("provisioning_path").unwrap_or_else(|| "/vagrant".to_owned());
    let script = script(guest.machine, settings, Path::new(&directory), INVENTORY, Vec::new());
    guest.provision(&format!("cd {} || exit\n{script}", quote(&directory)), false)
}

/// Returns the shell commands that install roles and run the playbook in `directory`.
fn script(
    machine: &Machine<'_>,
    settings: &Settings,
    directory: &Path,
    generated: &str,
    mut flags: Vec<String>,
) -> String {
    let quote_path = |path: &Path| quote(&directory.join(path).to_string_lossy());
    let playbook = settings.text("playbook").unwrap_or_default();
    let mut script = "set -e\n".to_owned();
    for (setting, variable) in
        [("config_file", "ANSIBLE_CONFIG"), ("galaxy_roles_path", "ANSIBLE_ROLES_PATH")]
    {
        script.extend(
            settings
                .text(setting)
                .map(|path| format!("export {variable}={}\n", quote_path(path.as_ref()))),
        );
    }

    if let Some(file) = settings.text("galaxy_role_file") {
        let beside_playbook = Path::new(&playbook).with_file_name("roles");
        let roles = settings.text("galaxy_roles_path").map_or(beside_playbook, Into::into);
        let command = settings.text("galaxy_command").unwrap_or_else(|| GALAXY_COMMAND.to_owned());
        script += &command
            .replace("%{role_file}", &quote_path(file.as_ref()))
            .replace("%{roles_path}", &quote_path(&roles));
        script += "\n";
    }

    let limit = Some(texts(settings.get("limit")).join(","))
        .filter(|text| !text.is_empty())
        .unwrap_or_else(|| machine.name.clone());
    let inventory = settings.text("inventory_path").unwrap_or_else(|| generated.to_owned());
    flags.extend([format!("--limit={limit}"), format!("--inventory={inventory}")]);
    for name in ["tags", "skip_tags", "start_at_task", "become_user", "vault_password_file"] {
        flags.extend(settings.text(name).map(|_| {
            format!("--{}={}", name.replace('_', "-"), texts(settings.get(name)).join(","))
        }));
    }
    for name in ["become", "ask_become_pass", "ask_vault_pass"] {
        flags.extend(settings.text(name).map(|_| format!("--{}", name.replace('_', "-"))));
    }
    flags.extend(
        settings
            .text("verbose")
            .filter(|level| !level.is_empty())
            .map(|level| format!("-{}", "v".repeat(level.matches('v').count().max(1)))),
    );
    flags.extend(settings.text("extra_vars").map(|variables| {
        format!(
            "--extra-vars={}{}",
            if variables.starts_with('{') { "" } else { "@" },
            variables.trim_start_matches('@')
        )
    }));
    let flags: Vec<_> =
        flags.iter().map(|flag| quote(flag)).chain(texts(settings.get("raw_arguments"))).collect();
    let program =
        settings.text("playbook_command").unwrap_or_else(|| "ansible-playbook".to_owned());
    format!("{script}{program} {} {}", flags.join(" "), quote(&playbook))
}

fn inventory(hosts: &[(String, String)], settings: &Settings) -> Result<String> {
    let assignments = |variables: &Value| -> Vec<String> {
        match variables.as_object() {
            Some(table) => table
                .iter()
                .map(|(name, value)| {
                    format!("{name}={}", text(value).unwrap_or_else(|| value.to_string()))
                })
                .collect(),
            None => texts(variables),
        }
    };
    let mut inventory = "# Generated by isopod devbox\n\n".to_owned();
    for (name, connection) in hosts {
        let variables = &settings.get("host_vars")[name];
        // Blanks separate the variables on a host's line.
        let protect = |assignment: String| match assignment.split_once('=') {
            Some((name, value))
                if variables.is_object()
                    && value.contains(' ')
                    && !value.starts_with(['"', '\'']) =>
            {
                format!("{name}={}", quote(value))
            }
            _ => assignment,
        };
        let variables = Vec::from_iter(assignments(variables).into_iter().map(protect));
        writeln!(inventory, "{name} {connection} {}", variables.join(" "))?;
    }
    for (group, members) in settings.get("groups").as_object().into_iter().flatten() {
        let is_known = |member: &String| {
            group.contains(':')
                || member.contains('[')
                || hosts.iter().any(|host| host.0 == *member)
        };
        let listed = members.as_str().map_or_else(
            || assignments(members),
            |line| line.split_whitespace().map(str::to_owned).collect(),
        );
        let lines: Vec<_> = listed.into_iter().filter(is_known).collect();
        writeln!(inventory, "\n[{group}]\n{}", lines.join("\n"))?;
    }
    Ok(inventory)
}
