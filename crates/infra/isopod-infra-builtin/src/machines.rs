//! `isopod_machine`: a virtual machine, run by `isopod devbox`.
//!
//! The machines of a working directory are one devbox project, so they share its private networks.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use isopod_base::files::replace;
use isopod_infra_model::{AttributeSchema as Attribute, Schema};
use isopod_infra_values::{Type, Value, json::encode};
use serde_json::{Value as Json, json};

use crate::{BuiltinError, text, with};

pub(crate) const KIND: &str = "isopod_machine";
/// The attribute with the value for `--host`. Each boot may get another port.
const SSH_ADDRESS: &str = "ssh_address";
/// The devbox project's directory. It is not in `.terraform`, which users delete freely.
const PROJECT: &str = ".isopod-machines";
/// The version of a machine's description, which `machines.rb` checks.
const FORMAT: u64 = 1;
const KUBECONFIG: &str = ".vagrant/kubeconfig";

pub(crate) fn schema() -> Schema {
    let attributes = [
        ("id", Attribute::computed(Type::String)),
        ("name", Attribute::required(Type::String)),
        ("box", Attribute::required(Type::String)),
        ("memory", Attribute::optional(Type::Number)),
        ("cpus", Attribute::optional(Type::Number)),
        ("address", Attribute::optional(Type::String)),
        ("ports", Attribute::optional(Type::list(Type::String))),
        ("ignition", Attribute::optional(Type::String)),
        ("cluster_server", Attribute::optional(Type::String)),
        ("cluster_role", Attribute::optional(Type::String)),
        ("kubeconfig", Attribute::computed(Type::String)),
        (SSH_ADDRESS, Attribute::computed(Type::String)),
        ("running", Attribute { computed: true, ..Attribute::optional(Type::Bool) }),
    ];
    Schema::new(attributes, [])
}

/// Returns the machine with its power state, or null if it is gone.
pub(crate) fn read(machine: &Value) -> Result<Value, BuiltinError> {
    let name = text(machine, "name");
    if !description_file(name)?.try_exists()? {
        return Ok(Value::Null(machine.ty()));
    }
    // An earlier release wrote no `.gitignore`.
    prepare_project(Path::new(PROJECT))?;
    let status = devbox(&["status", "--machine-readable", name])?;
    if status.contains(",state,not_created") {
        return Ok(Value::Null(machine.ty()));
    }
    let runs = status.contains(",state,running");
    let address = if runs { ssh_address(name)? } else { String::new() };
    Ok(with(machine, [("running", runs.into()), (SSH_ADDRESS, address.as_str().into())]))
}

/// Plans the address as unknown if the machine boots or halts.
pub(crate) fn plan_address(prior: &Value, planned: &Value) -> Value {
    let keeps_power = planned.get("running").equals(prior.get("running")) == Some(true);
    if keeps_power {
        return planned.clone();
    }
    with(planned, [(SSH_ADDRESS, Value::unknown_not_null(Type::String))])
}

/// Returns the machine as it is recorded if it fails to boot.
pub(crate) fn without_address(machine: &Value) -> Value {
    with(machine, [(SSH_ADDRESS, "".into())])
}

fn ssh_address(name: &str) -> Result<String, BuiltinError> {
    let config = devbox(&["ssh-config", name])?;
    let setting = |key: &str| {
        let value =
            config.lines().find_map(|line| line.trim().strip_prefix(key)?.strip_prefix(' '));
        value.ok_or_else(|| BuiltinError::Devbox(format!("ssh-config has no {key} for {name}")))
    };
    Ok(format!("ssh://{}@{}:{}", setting("User")?, setting("HostName")?, setting("Port")?))
}

/// Adds the machine to the project. [`set_running`] creates and boots it.
pub(crate) fn create(planned: &Value) -> Result<Value, BuiltinError> {
    let name = text(planned, "name");
    if !read(planned)?.is_null() {
        return Err(BuiltinError::MachineExists { name: name.to_string(), project: PROJECT });
    }
    let description = describe(planned)?.to_string();
    prepare_project(Path::new(PROJECT))?;
    replace(&Path::new(PROJECT).join("Vagrantfile"), include_bytes!("machines.rb"), 0o644)?;
    replace(&description_file(name)?, description.as_bytes(), 0o600)?;
    let kubeconfig = format!("{PROJECT}/{KUBECONFIG}");
    Ok(with(planned, [("id", name.into()), ("kubeconfig", kubeconfig.as_str().into())]))
}

/// Boots or halts a machine, and returns it with its address. A new one is booted in any case,
/// because that creates its disk.
pub(crate) fn set_running(machine: &Value, is_new: bool) -> Result<Value, BuiltinError> {
    let name = text(machine, "name");
    let runs = machine.get("running").as_bool() == Some(true);
    if runs || is_new {
        devbox(&["up", name])?;
    }
    if !runs {
        devbox(&["halt", name])?;
        return Ok(without_address(machine));
    }
    Ok(with(machine, [(SSH_ADDRESS, ssh_address(name)?.as_str().into())]))
}

pub(crate) fn delete(machine: &Value) -> Result<(), BuiltinError> {
    let name = text(machine, "name");
    if description_file(name)?.try_exists()? {
        devbox(&["destroy", "--force", name])?;
        fs::remove_file(description_file(name)?)?;
    }
    Ok(())
}

/// Creates the project's directory, and keeps its keys and disks out of Git.
fn prepare_project(directory: &Path) -> Result<(), BuiltinError> {
    fs::create_dir_all(directory)?;
    let file = directory.join(".gitignore");
    if !file.try_exists()? {
        replace(&file, b"*\n", 0o644)?;
    }
    Ok(())
}

fn description_file(name: &str) -> Result<PathBuf, BuiltinError> {
    let is_label = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if !is_label || name.is_empty() || name.starts_with('-') {
        return Err(BuiltinError::MachineName(name.to_string()));
    }
    Ok(Path::new(PROJECT).join(format!("{name}.json")))
}

/// Returns the document that `machines.rb` reads.
fn describe(planned: &Value) -> Result<Json, BuiltinError> {
    let mut description: Json = serde_json::from_str(&encode(&planned.unknown_as_null()))?;
    description["format"] = json!(FORMAT);
    let file = Path::new(text(planned, "box"));
    // `box` is a file or a box's name. Anything else than a file that can be inspected is passed on
    // as a name, and devbox fails if it finds no such box.
    if file.is_file() {
        // Boxes are stored by name for all of a user's projects, so the name is derived from the
        // file's absolute path.
        let file = file.canonicalize()?;
        let digest = isopod_base::Digest::sha256(file.as_os_str().as_encoded_bytes());
        description["box"] = json!(format!("infra-{}", &digest.hex()[..12]));
        description["box_url"] = json!(file.to_string_lossy());
    }
    let ports = planned.get("ports").items().unwrap_or_default().iter().map(|port| {
        let port = port.as_str().unwrap_or_default();
        parse_ports(port).ok_or_else(|| BuiltinError::MachinePort(port.to_string()))
    });
    description["ports"] = json!(ports.collect::<Result<Vec<_>, _>>()?);
    Ok(description)
}

/// Parses `HOST:GUEST`.
fn parse_ports(text: &str) -> Option<(u16, u16)> {
    let (host, guest) = text.split_once(':')?;
    Some((host.parse().ok()?, guest.parse().ok()?))
}

/// Runs `isopod devbox` in the project, and returns its standard output.
fn devbox(arguments: &[&str]) -> Result<String, BuiltinError> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0("isopod").arg("devbox").args(arguments).env("VAGRANT_CWD", PROJECT);
    command.env_remove("VAGRANT_VAGRANTFILE").env_remove("VAGRANT_DOTFILE_PATH");
    let output = command.stdin(Stdio::null()).output()?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr);
        return Err(BuiltinError::Devbox(message.trim().trim_start_matches("isopod: ").into()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn git_ignores_the_whole_project() {
        let directory = tempfile::tempdir().unwrap();
        let project = directory.path().join(PROJECT);
        prepare_project(&project).unwrap();
        assert_eq!(fs::read_to_string(project.join(".gitignore")).unwrap(), "*\n");
    }
}
