//! The first-boot configuration of a box that reads Ignition from QEMU's fw_cfg.
//!
//! Such a guest has no password, and reboots by itself for updates. So its key, name and private
//! addresses are not set over SSH. They go into the configuration, which outlasts a reboot.

use std::path::PathBuf;

use anyhow::{Context, Result};
use isopod_vagrantfile::{Settings, text};
use serde_json::{Value, json};

use crate::project::Machine;
use crate::provision::cluster;
use crate::{host, network};

/// The name in fw_cfg that Fedora CoreOS and isopod's host OS read.
pub(crate) const FIRMWARE_FILE: &str = "opt/com.coreos/config";
const FILE_NAME: &str = "config.ign";

/// Tells whether a created machine's box or Vagrantfile asks for Ignition.
pub(crate) fn is_used(machine: &Machine<'_>) -> bool {
    // A container has no box. For a VM, `qemu::hardware` reads the same file, and reports an error.
    let metadata = host::read_json(&machine.directory.join("box/metadata.json"));
    metadata.is_ok_and(|metadata| metadata["ignition"] == true)
        || machine.config.provisioners.iter().any(|provisioner| provisioner.kind == "ignition")
}

/// Writes the machine's configuration, and returns its path.
pub(crate) fn write(machine: &Machine<'_>) -> Result<PathBuf> {
    let config = &machine.config;
    let hostname = config.vm.text("hostname").unwrap_or_else(|| machine.name.clone());
    let mut files = vec![file("/etc/hostname", &hostname, 0o644)];
    let mut children = Vec::new();
    for provisioner in &config.provisioners {
        let context =
            || format!("the {} provisioner at {} failed", provisioner.kind, provisioner.location);
        match provisioner.kind.as_str() {
            "ignition" => {
                let child = translate(machine, &provisioner.settings).with_context(context)?;
                children.push(json!({ "source": data_url(&child) }));
            }
            "cluster" => {
                let (path, settings) =
                    cluster::settings_file(machine, &provisioner.settings).with_context(context)?;
                files.push(file(&path, &settings, 0o600));
            }
            _ => {}
        }
    }

    let user = text(config.ssh("username")).unwrap_or_else(|| "core".to_owned());
    let document = json!({
        "ignition": { "version": "3.3.0", "config": { "merge": children } },
        "passwd": { "users": [{ "name": user, "sshAuthorizedKeys": [machine.own_key()?.public] }] },
        "storage": { "files": files },
        "systemd": { "units": [network_unit(machine)?] },
    });
    let path = machine.directory.join(FILE_NAME);
    host::write(&path, &document.to_string())?;
    Ok(path)
}

/// Returns a provisioner's Butane or Ignition as Ignition JSON.
fn translate(machine: &Machine<'_>, settings: &Settings) -> Result<String> {
    let inline = machine.directory.join("inline.bu");
    host::write(&inline, &settings.text("inline").unwrap_or_default())?;
    let path = settings.text("path").map_or(inline, |path| machine.path(&path));
    let mut command = host::isopod()?;
    command.args(["host", "translate", "--files-dir"]).arg(&machine.project.root).arg(path);
    host::output(&mut command)
}

/// Returns a unit that sets the private addresses at each boot.
fn network_unit(machine: &Machine<'_>) -> Result<Value> {
    let mut contents = "[Unit]\nBefore=isopod-server.service isopod-agent.service\n\
        [Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
        .to_owned();
    for interface in
        network::interfaces(machine)?.iter().filter(|interface| interface.is_configured)
    {
        // In a unit, `$$` is a dollar sign.
        contents += &format!(
            "ExecStart=/bin/sh -ec 'nic=$$(grep -l {} /sys/class/net/*/address | cut -d/ -f5); \
             ip link set $$nic up; ip addr replace {}/{} dev $$nic'\n",
            interface.mac, interface.address, interface.prefix
        );
    }
    contents += "[Install]\nWantedBy=multi-user.target\n";
    Ok(json!({ "name": "devbox-network.service", "enabled": true, "contents": contents }))
}

/// Returns an entry of Ignition's `storage.files`. A line feed is appended to `contents`.
pub(crate) fn file(path: &str, contents: &str, mode: u32) -> Value {
    let source = data_url(&format!("{contents}\n"));
    json!({ "path": path, "mode": mode, "overwrite": true, "contents": { "source": source } })
}

fn data_url(text: &str) -> String {
    format!("data:,{}", isopod_http::encode(text))
}
