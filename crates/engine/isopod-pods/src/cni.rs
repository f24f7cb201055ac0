//! Calls CNI plugins (specification 0.3 to 1.1) in place of the built-in network.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use isopod_engine::{Error, ErrorKind, Result};
use isopod_network::Subnet;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Sandbox, failed};

const OWN_DIRECTORY: &str = "/etc/isopod/cni/net.d";
const STANDARD_DIRECTORY: &str = "/etc/cni/net.d";

/// The network list that a sandbox was added to, and the last plugin's result. `DEL` needs both.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Attachment {
    list: Value,
    result: Value,
}

/// Reads the first configuration, by name, in `ISOPOD_CNI_CONF_DIR` or `/etc/isopod/cni/net.d`.
/// Podman and others leave files in `/etc/cni/net.d`, so it counts only if a plugin is required.
pub(crate) fn configured(is_required: bool) -> Result<Option<Attachment>> {
    let own = std::env::var_os("ISOPOD_CNI_CONF_DIR").unwrap_or_else(|| OWN_DIRECTORY.into());
    let is_configuration = |path: &PathBuf| {
        path.extension().is_some_and(|end| end == "conflist" || end == "conf" || end == "json")
    };
    let first_in = |directory: &Path| {
        let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
        files.map(|entry| entry.path()).filter(is_configuration).min()
    };
    let path = match first_in(own.as_ref()) {
        Some(path) => path,
        None if !is_required => return Ok(None),
        None => first_in(STANDARD_DIRECTORY.as_ref()).ok_or_else(|| {
            Error::new(ErrorKind::Conflict, format!("no CNI configuration in {STANDARD_DIRECTORY}"))
        })?,
    };
    let action = format!("read the CNI configuration {}", path.display());
    let bytes = std::fs::read(&path).map_err(failed(&action))?;
    let mut list: Value = serde_json::from_slice(&bytes).map_err(failed(&action))?;
    if list.get("plugins").is_none() {
        list = json!({"cniVersion": list["cniVersion"], "name": list["name"], "plugins": [list]});
    }
    let attachment = Attachment { list, result: Value::Null };
    let is_named = |plugin: &Value| plugin["type"].as_str().is_some_and(|name| !name.contains('/'));
    if attachment.plugins().is_empty() || !attachment.plugins().iter().all(is_named) {
        let message = format!("{action}: expected plugins, each with a file name as its \"type\"");
        return Err(Error::new(ErrorKind::InvalidParameter, message));
    }
    Ok(Some(attachment))
}

impl Attachment {
    fn plugins(&self) -> &[Value] {
        self.list["plugins"].as_array().map_or(&[], Vec::as_slice)
    }

    /// Runs `ADD` of each plugin and returns the pod's addresses.
    pub(crate) fn add(&mut self, sandbox: &Sandbox, netns: &Path) -> Result<Vec<Subnet>> {
        for plugin in self.plugins().to_vec() {
            self.result = self.call("ADD", &plugin, sandbox, netns)?;
        }
        let ips = self.result["ips"].as_array().into_iter().flatten();
        let addresses: Vec<_> = ips.filter_map(|ip| ip["address"].as_str()?.parse().ok()).collect();
        if addresses.is_empty() {
            return Err(Error::new(ErrorKind::Internal, "the CNI plugins assigned no address"));
        }
        Ok(addresses)
    }

    /// Runs `DEL` of each plugin, the last first. `netns` is empty if the namespace is gone.
    pub(crate) fn delete(&self, sandbox: &Sandbox, netns: &Path) -> Result<()> {
        let mut plugins = self.plugins().iter().rev();
        plugins.try_for_each(|plugin| self.call("DEL", plugin, sandbox, netns).map(drop))
    }

    fn call(&self, verb: &str, plugin: &Value, sandbox: &Sandbox, netns: &Path) -> Result<Value> {
        let name = plugin["type"].as_str().unwrap_or_default();
        let search =
            std::env::var_os("CNI_PATH").unwrap_or_else(|| "/opt/cni/bin:/usr/lib/cni".into());
        let mut programs = std::env::split_paths(&search).map(|directory| directory.join(name));
        let program = programs.find(|path| path.is_file()).ok_or_else(|| {
            let message = format!("CNI plugin {name:?} is not in {}", search.display());
            Error::new(ErrorKind::Internal, message)
        })?;
        let id = &sandbox.id;
        let pod = &sandbox.config;
        let arguments = format!(
            "IgnoreUnknown=1;K8S_POD_NAMESPACE={};K8S_POD_NAME={};K8S_POD_UID={};K8S_POD_INFRA_CONTAINER_ID={id}",
            pod.namespace, pod.name, pod.uid
        );

        tracing::debug!(sandbox = id, plugin = name, verb, "calling a CNI plugin");
        let action = format!("CNI plugin {name:?} failed ({verb})");
        let mut child = Command::new(program)
            .envs([("CNI_COMMAND", verb), ("CNI_CONTAINERID", id), ("CNI_IFNAME", "eth0")])
            .env("CNI_ARGS", arguments)
            .env("CNI_NETNS", netns)
            .env("CNI_PATH", &search)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(failed(&action))?;
        if let Some(mut input) = child.stdin.take() {
            // A plugin that exits without reading reports why below.
            let _ = input.write_all(self.input(plugin, sandbox).to_string().as_bytes());
        }
        let output = child.wait_with_output().map_err(failed(&action))?;
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if output.status.success() {
            return Ok(answer);
        }
        let printed = String::from_utf8_lossy(&output.stderr);
        let reason = answer["msg"].as_str().unwrap_or(printed.trim());
        Err(Error::new(ErrorKind::Internal, format!("{action}: {reason}")))
    }

    fn input(&self, plugin: &Value, sandbox: &Sandbox) -> Value {
        let mut input = plugin.clone();
        for key in ["cniVersion", "name"] {
            input[key] = self.list[key].clone();
        }
        if !self.result.is_null() {
            input["prevResult"] = self.result.clone();
        }
        if plugin["capabilities"]["portMappings"] == true {
            let ports = sandbox.config.ports.iter().map(|port| {
                let host = port.host_ip.map(|address| address.to_string()).unwrap_or_default();
                json!({"hostPort": port.host_port, "containerPort": port.container_port,
                       "protocol": port.protocol, "hostIP": host})
            });
            input["runtimeConfig"] = json!({"portMappings": Vec::from_iter(ports)});
        }
        input
    }
}
