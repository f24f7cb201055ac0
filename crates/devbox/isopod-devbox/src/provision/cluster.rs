//! The `cluster` provisioner: machines with isopod's host OS form a Kubernetes cluster.
//!
//! The machines get a shared token and the first server's address through Ignition, and join by
//! themselves. Provisioning only waits for the node, and writes the kubeconfig.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_vagrantfile::{Settings, texts};
use isopod_vm::{Accelerator, Architecture};
use serde_json::{Value, json};

use crate::guest::Guest;
use crate::project::{Machine, Project};
use crate::{host, ignition, network, qemu};

const API_PORT: u16 = 6443;
const GUEST_KUBECONFIG: &str = "/var/lib/isopod/cluster/kubeconfig";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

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
    if is_server(options) && Accelerator::detect(Architecture::HOST) == Accelerator::Tcg {
        // An emulated machine stalls for seconds, which the default timers take for a failure.
        settings["etcd-arg"] = json!(["election-timeout=5000", "heartbeat-interval=500"]);
    }
    for (name, value) in options.get("config").as_object().into_iter().flatten() {
        settings[name] = texts(value).into();
    }
    let role = if is_server(options) { "server" } else { "agent" };
    Ok((format!("/etc/isopod/{role}.yaml"), format!("{settings:#}")))
}

/// Writes the kubeconfig if the machine is a server, and waits until its node is Ready.
pub(super) fn run(guest: &Guest<'_>, options: &Settings) -> Result<()> {
    let machine = guest.machine;
    ensure!(ignition::is_used(machine), "it needs a box from `isopod host build --box`");
    let mut path = machine.project.data.join("kubeconfig");
    if is_server(options) {
        let original = wait_for(guest, "the server has not started", &|| {
            let output = guest.session.output(&format!("cat {GUEST_KUBECONFIG}"))?;
            Ok((!output.stdout.is_empty()).then_some(output.stdout))
        })?;
        let original = isopod_yaml::from_str(&String::from_utf8(original)?)?;
        let text = isopod_yaml::to_string(&kubeconfig(machine.project, &original)?)?;
        host::write(&path, &text)?;
        if let Some(copy) = options.text("kubeconfig") {
            path = machine.path(&copy);
            host::write(&path, &text)?;
        }
    }
    ensure!(path.exists(), "no server is provisioned yet: define the servers first");
    let name = machine.config.vm.text("hostname").unwrap_or_else(|| machine.name.clone());
    let name = name.to_lowercase();
    let boot_id = guest.session.output("cat /proc/sys/kernel/random/boot_id")?.stdout;
    let boot_id = String::from_utf8(boot_id)?;
    wait_for(guest, &format!("the node {name} is not Ready"), &|| {
        Ok(is_ready(&path, &name, boot_id.trim())?.then(Vec::new))
    })?;
    machine.say("The node is Ready.");
    if is_server(options) {
        machine.say(&format!("To use the cluster: export KUBECONFIG={}", path.display()));
    }
    Ok(())
}

fn is_server(options: &Settings) -> bool {
    options.text("role").is_none_or(|role| role == "server")
}

fn servers(project: &Project) -> Result<Vec<Machine<'_>>> {
    let mut machines = project.select(&[])?;
    machines.retain(|machine| {
        let mut provisioners = machine.config.provisioners.iter();
        provisioners
            .any(|provisioner| provisioner.kind == "cluster" && is_server(&provisioner.settings))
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

/// Repeats an attempt until it has a result. After `boot_timeout` it shows the guest's logs.
fn wait_for(
    guest: &Guest<'_>,
    problem: &str,
    attempt: &dyn Fn() -> Result<Option<Vec<u8>>>,
) -> Result<Vec<u8>> {
    let limit_s = guest.machine.config.vm.get("boot_timeout").as_u64().unwrap_or(300);
    let started = Instant::now();
    while started.elapsed().as_secs() < limit_s {
        if let Some(result) = attempt()? {
            return Ok(result);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    // This only prints clues. The timeout is the error to report.
    guest.run("isopod-init status; tail -n 20 /var/log/isopod-*.log", true).ok();
    bail!("{problem} after {limit_s} s")
}

/// Asks from the host, because starting a client in an emulated guest takes a second.
fn is_ready(kubeconfig: &Path, node: &str, boot_id: &str) -> Result<bool> {
    let mut kubectl = host::isopod()?;
    kubectl.args(["kubectl", "get", "node", node, "-o", "json", "--kubeconfig"]).arg(kubeconfig);
    let node: Value = serde_json::from_slice(&kubectl.output()?.stdout).unwrap_or_default();
    let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
    // After a loss of power, the Node is still Ready from its previous boot.
    let is_current = node["status"]["nodeInfo"]["bootID"] == boot_id;
    Ok(is_current
        && conditions
            .any(|condition| condition["type"] == "Ready" && condition["status"] == "True"))
}

/// Returns a server's kubeconfig for use on the host, with a context for each server.
fn kubeconfig(project: &Project, original: &Value) -> Result<Value> {
    let mut names = Vec::new();
    let mut urls = Vec::new();
    for server in servers(project)? {
        if let Some(port) = qemu::host_port(&server.directory, API_PORT.into()) {
            urls.push(format!("https://127.0.0.1:{port}"));
            names.push(server.name);
        }
    }
    let first = names.first().with_context(|| format!("forward the guest's port {API_PORT}"))?;
    let cluster = |(name, url)| {
        json!({ "name": name, "cluster": {
            "server": url,
            "certificate-authority-data": original["clusters"][0]["cluster"]["certificate-authority-data"],
            // isopod's own clients fail over to the servers in this list.
            "extensions": [{ "name": "isopod.io/servers", "extension": { "urls": urls } }],
        }})
    };
    let context = |name| json!({ "name": name, "context": { "cluster": name, "user": "admin" } });
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": first,
        "contexts": names.iter().map(context).collect::<Value>(),
        "clusters": names.iter().zip(&urls).map(cluster).collect::<Value>(),
        "users": [{ "name": "admin", "user": original["users"][0]["user"] }],
    }))
}
