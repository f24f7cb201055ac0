//! Waits for applied workloads, and prints where they can be reached.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use isopod_command::output::sanitize;
use isopod_kube_client::{Client, Object, Query, Resource};
use serde_json::Value;

use super::causes::{self, Kubectl, Narrator};
use super::manifests::label;
use crate::console::{stderr, stdout};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn wait(
    client: &Client,
    applied: &mut [(Resource, Value)],
    timeout: Duration,
    kubectl: Kubectl,
) -> Result<()> {
    let began = Instant::now();
    let mut narrator = Narrator::new(kubectl);
    for index in 0..applied.len() {
        let name = label(&applied[index].1);
        if !is_ready(&applied[index].1) {
            writeln!(stderr(), "Waiting for {name}")?;
        }
        while !is_ready(&applied[index].1) {
            let (resource, object) = &applied[index];
            if object.is_condition_true("Failed") || object["status"]["phase"] == "Failed" {
                bail!("{name} failed; {}", advice(client, object).await);
            }
            if began.elapsed() > timeout {
                let advice = advice(client, object).await;
                bail!("{name} is not ready after {} s; {advice}", timeout.as_secs());
            }

            tokio::time::sleep(POLL_INTERVAL).await;
            applied[index].1 = client.get(resource, &object.key()).await?;
            if narrator.is_due() {
                // The workload that holds up this one may come later in the folder.
                let waiting = unready(client, &applied[index..]).await;
                narrator.narrate(client, &Vec::from_iter(&waiting)).await;
            }
        }
    }
    Ok(())
}

/// Returns the present state of the objects that are not ready yet.
async fn unready(client: &Client, applied: &[(Resource, Value)]) -> Vec<Value> {
    let mut waiting = Vec::new();
    for (resource, object) in applied.iter().filter(|(_, object)| !is_ready(object)) {
        waiting.extend(client.get(resource, &object.key()).await.ok().filter(|it| !is_ready(it)));
    }
    waiting
}

/// Returns the command that explains an object, and its problems on further lines.
async fn advice(client: &Client, object: &Value) -> String {
    let findings = causes::diagnose(client, &[object]).await.findings;
    let problems =
        findings.iter().map(|it| format!("\n  {}: {}", it.object, sanitize(&it.problem)));
    let command = format!("isopod explain -n {} {}", object.namespace(), label(object));
    format!("run `{command}`{}", String::from_iter(problems))
}

pub(super) fn is_ready(object: &Value) -> bool {
    let (spec, status) = (&object["spec"], &object["status"]);
    let all_are = |count: &Value, fields: &[&str]| {
        status["observedGeneration"] == object["metadata"]["generation"]
            && fields.iter().all(|field| status[field].int() == count.int())
    };
    // Such a workload never replaces all of its pods by itself.
    let is_held = spec["paused"] == true
        || spec["updateStrategy"]["type"] == "OnDelete"
        || spec["updateStrategy"]["rollingUpdate"]["partition"].int() > 0;
    match (object["apiVersion"].text(), object["kind"].text()) {
        ("apps/v1", _) if is_held => true,
        ("apps/v1", "Deployment" | "StatefulSet") => {
            all_are(&spec["replicas"], &["replicas", "updatedReplicas", "availableReplicas"])
        }
        ("apps/v1", "ReplicaSet") | ("v1", "ReplicationController") => {
            all_are(&spec["replicas"], &["availableReplicas"])
        }
        ("apps/v1", "DaemonSet") => all_are(
            &status["desiredNumberScheduled"],
            &["updatedNumberScheduled", "numberAvailable"],
        ),
        ("batch/v1", "Job") => spec["suspend"] == true || object.is_condition_true("Complete"),
        ("v1", "Pod") => object.is_condition_true("Ready") || status["phase"] == "Succeeded",
        _ => true,
    }
}

pub(super) async fn print_urls(
    client: &Client,
    address: &str,
    applied: &[(Resource, Value)],
) -> Result<()> {
    // A user who may not list nodes still gets the other addresses.
    let nodes = client.list(&Resource::NODES, &Query::default()).await.unwrap_or_default();
    let node =
        nodes.first().map_or("NODE", |node| node["status"]["addresses"][0]["address"].text());
    let mut rows = Vec::new();
    for (resource, object) in applied
        .iter()
        .filter(|(resource, _)| [Resource::SERVICES, Resource::INGRESSES].contains(resource))
    {
        let object = client.get(resource, &object.key()).await?;
        rows.extend(urls(&object, node).into_iter().map(|url| (label(&object), url)));
    }
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
    writeln!(stdout(), "\nRunning on {address}")?;
    rows.iter().try_for_each(|(name, url)| Ok(writeln!(stdout(), "  {name:width$}  {url}")?))
}

pub(super) fn urls(object: &Value, node: &str) -> Vec<String> {
    let (spec, balancer) = (&object["spec"], &object["status"]["loadBalancer"]["ingress"][0]);
    let bracketed =
        |host: &str| if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let outside =
        bracketed(balancer["ip"].as_str().or(balancer["hostname"].as_str()).unwrap_or(node));
    if object["kind"] == "Ingress" {
        let url = |host: &Value, path: &Value| {
            let is_tls = spec["tls"].items().iter().any(|tls| tls["hosts"].items().contains(host))
                || host.is_string() && object.annotation("proxy.isopod.io/tls") == Some("auto");
            format!(
                "http{}://{}{}",
                if is_tls { "s" } else { "" },
                host.as_str().unwrap_or(&outside),
                path.as_str().unwrap_or("/")
            )
        };
        let rules = spec["rules"].items().iter();
        let routes = rules.flat_map(|rule| {
            rule["http"]["paths"].items().iter().map(|path| url(&rule["host"], &path["path"]))
        });
        return routes
            .chain(spec.get("defaultBackend").map(|_| url(&Value::Null, &Value::Null)))
            .collect();
    }
    let inside = " (inside the cluster)";
    let (host, field, scope) = match (spec["type"].text(), spec["clusterIP"].text()) {
        ("LoadBalancer", _) => (outside, "port", ""),
        ("NodePort", _) => (bracketed(node), "nodePort", ""),
        (_, "" | "None") => (format!("{}.{}", object.name(), object.namespace()), "port", inside),
        (_, ip) => (bracketed(ip), "port", inside),
    };
    let address = |port: &Value| format!("{host}:{}{}{scope}", port[field], protocol_suffix(port));
    spec["ports"].items().iter().map(address).collect()
}

/// Returns `/udp` or `/sctp` for a port of that protocol, and nothing for TCP.
pub(super) fn protocol_suffix(port: &Value) -> String {
    match port["protocol"].text() {
        "" | "TCP" => String::new(),
        other => format!("/{}", other.to_lowercase()),
    }
}
