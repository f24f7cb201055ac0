//! The `cluster` provisioner: machines with isopod's host OS form a Kubernetes cluster.
//!
//! The machines get a shared token and the first server's address through Ignition, and join by
//! themselves. Provisioning only waits for the node, and writes the kubeconfig.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_ssh::quote;
use isopod_vagrantfile::{Settings, texts};
use serde_json::{Value, json};

use crate::guest::Guest;
use crate::project::{Machine, Project};
use crate::{host, ignition, network, qemu};

const API_PORT: u16 = 6443;
const GUEST_KUBECONFIG: &str = "/var/lib/isopod/cluster/kubeconfig";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the path and contents of the guest's `server.yaml` or `agent.yaml`.
pub(crate) fn settings_file(machine: &Machine<'_>, options: &Settings) -> Result<(String, String)> {
    let own = address(machine)?;
    let first = match options.text("server") {
        Some(server) => server.parse().context("`server` is not an IPv4 address")?,
        None => address(servers(machine.project)?.first().context("no machine is a server")?)?,
    };
    let mut settings = json!({ "token": token(machine.project)?, "node-ip": own });
    if own == first {
        settings["cluster-init"] = true.into();
    } else {
        settings["server"] = format!("https://{first}:{API_PORT}").into();
    }
    for (name, value) in options.get("config").as_object().into_iter().flatten() {
        settings[name] = texts(value).into();
    }
    let role = if is_server(options) { "server" } else { "agent" };
    Ok((format!("/etc/isopod/{role}.yaml"), format!("{settings:#}")))
}

/// Waits until the machine's node is Ready, and writes the kubeconfig if it is a server.
pub(super) fn run(guest: &Guest<'_>, options: &Settings) -> Result<()> {
    let machine = guest.machine;
    ensure!(ignition::is_used(machine), "it needs a box from `isopod host build --box`");
    if is_server(options) {
        await_node(guest, machine)?;
        return write_kubeconfig(guest, options);
    }
    let servers = servers(machine.project)?;
    match servers.iter().find(|server| server.state() == "running") {
        Some(server) => await_node(&Guest::connect(server)?, machine),
        None => bail!("no server runs: start one, and this machine joins by itself"),
    }
}

fn is_server(options: &Settings) -> bool {
    options.text("role").is_none_or(|role| role == "server")
}

fn servers(project: &Project) -> Result<Vec<Machine<'_>>> {
    let mut machines = project.select(&[])?;
    machines.retain(|machine| {
        let mut provisioners = machine.config.provisioners.iter();
        provisioners.any(|it| it.kind == "cluster" && is_server(&it.settings))
    });
    Ok(machines)
}

fn address(machine: &Machine<'_>) -> Result<Ipv4Addr> {
    let address = network::interfaces(machine)?.first().map(|interface| interface.address);
    address.with_context(|| format!("{} needs a private_network", machine.name))
}

/// Returns the project's token, which the first machine to start creates.
fn token(project: &Project) -> Result<String> {
    let lock = File::open(&project.data)?;
    lock.lock()?;
    let file = project.data.join("cluster-token");
    if !file.exists() {
        host::write(&file, &isopod_base::id::full())?;
    }
    Ok(fs::read_to_string(file)?)
}

/// Asks a server about a machine's node until it is Ready.
fn await_node(server: &Guest<'_>, machine: &Machine<'_>) -> Result<()> {
    let config = &machine.config;
    let name = config.vm.text("hostname").unwrap_or_else(|| machine.name.clone()).to_lowercase();
    let limit = Duration::from_secs(config.vm.get("boot_timeout").as_u64().unwrap_or(300));
    let command = format!("isopod kubectl get node {} -o json", quote(&name));
    let started = Instant::now();
    while started.elapsed() < limit {
        let node: Value =
            serde_json::from_slice(&server.session.output(&command)?.stdout).unwrap_or_default();
        let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
        if conditions.any(|it| it["type"] == "Ready" && it["status"] == "True") {
            machine.say(&format!("The node {name} is Ready."));
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Guest::connect(machine)?.run("isopod-init status; tail -n 20 /var/log/isopod-*.log", true)?;
    bail!("the node {name} is not Ready after {} s", limit.as_secs())
}

/// Writes a kubeconfig with a context for each server whose API port is forwarded.
fn write_kubeconfig(guest: &Guest<'_>, options: &Settings) -> Result<()> {
    let machine = guest.machine;
    let (mut clusters, mut contexts) = (Vec::new(), Vec::new());
    let output = guest.session.output(&format!("cat {GUEST_KUBECONFIG}"))?;
    let own: Value = isopod_yaml::from_str(&String::from_utf8_lossy(&output.stdout))?;
    let ca = &own["clusters"][0]["cluster"]["certificate-authority-data"];
    ensure!(ca.is_string(), "cannot read {GUEST_KUBECONFIG} in the guest");
    for server in servers(machine.project)? {
        let Some(port) = qemu::host_port(&server.directory, API_PORT.into()) else { continue };
        let (name, url) = (&server.name, format!("https://127.0.0.1:{port}"));
        let cluster = json!({ "server": url, "certificate-authority-data": ca });
        clusters.push(json!({ "name": name, "cluster": cluster }));
        contexts.push(json!({ "name": name, "context": { "cluster": name, "user": "admin" } }));
    }
    let Some(first) = contexts.first() else {
        machine.say(&format!("Forward the guest's port {API_PORT} to get a kubeconfig."));
        return Ok(());
    };
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": first["name"],
        "contexts": contexts,
        "clusters": clusters,
        "users": [{ "name": "admin", "user": own["users"][0]["user"] }],
    });
    let path = options.text("kubeconfig").map(|path| machine.path(&path));
    let path = path.unwrap_or_else(|| machine.project.data.join("kubeconfig"));
    host::write(&path, &isopod_yaml::to_string(&kubeconfig)?)?;
    machine.say(&format!("To use the cluster: export KUBECONFIG={}", path.display()));
    Ok(())
}
