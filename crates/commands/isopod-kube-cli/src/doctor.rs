//! `isopod cluster doctor`: has each node probe the others, and names what is wrong.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{StreamExt, stream};
use http::Method;
use isopod_app_cluster::BlockedIngress;
use isopod_command::output::{sanitize, wants_json};
use isopod_command::{Parsed, text};
use isopod_kube_client::{Client, Config, Error, Key, Object, Query, Resource};
use isopod_kube_network::NodeView;
use isopod_kube_network::overlay::Member;
use isopod_kube_network::wireguard::public_key;
use isopod_kube_overlay::diagnosis::{Problem, diagnose, diagnose_wireguard};
use isopod_kube_overlay::probe::Path;
use isopod_kube_types::Meta;
use serde_json::{Value, json};

use crate::Action;
use crate::operations::volumes;

/// Longer than the slowest probe, in which every packet is lost.
const NODE_TIMEOUT: Duration = Duration::from_secs(45);
const PARALLEL_NODES: usize = 16;

pub(crate) static COMMAND: Action = Action {
    names: &["doctor"],
    summary: "Test the network between every pair of nodes",
    details: "Each node tries the others' TCP ports, and sends small and full-sized packets through \
              the pod network.\nExits with 1 if a port is blocked, an MTU is wrong, this machine's firewall blocks the Ingress, or a node lacks DRBD or its ports while a claim is replicated.",
    examples: &[("doctor", "Test this machine's cluster")],
    flags: &[&[
        text("context", ' ', "Context of the kubeconfig"),
        text("kubeconfig", ' ', "Path of the kubeconfig (default: $KUBECONFIG or ~/.kube/config)"),
        text("output", 'o', "Output format: json or table"),
    ]],
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

fn run(flags: &Parsed) -> Result<()> {
    let as_json = wants_json(flags)?;
    let config = Config::load(flags.get("kubeconfig").map(AsRef::as_ref), flags.get("context"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let Findings { nodes, paths, mut problems } = runtime.block_on(examine(&config))?;
    let blocked = runtime.block_on(BlockedIngress::find(&config))?;
    problems.extend(blocked.map(|BlockedIngress { message, advice }| Problem { message, advice }));
    let summary = match nodes {
        0 | 1 => "there is no second node, so no path to test".to_owned(),
        _ => format!("{paths} paths between {nodes} nodes work"),
    };
    let mut out = std::io::stdout().lock();
    if as_json {
        let errors = problems.iter().map(|it| ("error", &it.message, Some(&it.advice)));
        let checks = errors.chain(problems.is_empty().then_some(("ok", &summary, None))).map(
            |(status, message, advice)| json!({"check": "cluster", "status": status, "message": message, "advice": advice}),
        );
        writeln!(
            out,
            "{:#}",
            json!({"ok": problems.is_empty(), "checks": Vec::from_iter(checks)})
        )?;
    } else if problems.is_empty() {
        writeln!(out, "ok     {summary}")?;
    } else {
        for Problem { message, advice } in &problems {
            // Both may quote a node's answer.
            writeln!(out, "error  {}\n       fix: {}", sanitize(message), sanitize(advice))?;
        }
    }
    anyhow::ensure!(problems.is_empty(), "the cluster's network has faults");
    Ok(())
}

struct Findings {
    nodes: usize,
    /// The number of paths that were tested.
    paths: usize,
    problems: BTreeSet<Problem>,
}

async fn examine(config: &Config) -> Result<Findings> {
    let client = Client::new(config, "isopod-doctor")?;
    let mut nodes = nodes(&client).await?;
    nodes.retain(|node| Member::of(node).is_some());
    let mut replication = volumes::Findings::of_nodes(&client).await?;
    if nodes.len() < 2 {
        let problems = replication.errors().cloned().collect();
        return Ok(Findings { nodes: nodes.len(), paths: 0, problems });
    }

    let mut problems = BTreeSet::from_iter(diagnose_wireguard(&nodes));
    // The probes of a node that is cut off for want of a key would blame the firewall.
    let (with_key, without_key): (Vec<_>, Vec<_>) =
        nodes.into_iter().partition(|node| public_key(node).is_some());
    let (nodes, cut_off) = match with_key.is_empty() {
        true => (without_key, Vec::new()),
        false => (with_key, without_key),
    };

    let route = probe_route(&client).await?;
    let answers = stream::iter(&nodes).map(async |node| {
        let answer = tokio::time::timeout(NODE_TIMEOUT, ask(&client, config, node, &route)).await;
        (node.name(), answer.unwrap_or_else(|_| Err(anyhow::anyhow!("no answer"))))
    });

    let mut count = 0;
    for (node, answer) in answers.buffer_unordered(PARALLEL_NODES).collect::<Vec<_>>().await {
        match answer {
            Ok(mut paths) => {
                paths.retain(|path| cut_off.iter().all(|node| node.name() != path.node));
                count += paths.len();
                paths.iter_mut().for_each(|path| replication.take_port(node, path));
                problems.extend(paths.iter().flat_map(|path| diagnose(node, path)));
            }
            Err(error) => drop(problems.insert(Problem {
                message: format!("{node} did not run its probes: {error:#}"),
                advice: format!(
                    "check that isopod runs on {node}, and that its kubelet port is open. Behind NAT, it needs the default port, and servers with --flannel-backend wireguard-native --flannel-external-ip"
                ),
            })),
        }
    }
    problems.extend(replication.errors().cloned());
    replication.print_notes()?;
    Ok(Findings { nodes: nodes.len(), paths: count, problems })
}

/// Returns the request that makes a node run its probes, which names the ports to try.
async fn probe_route(client: &Client) -> Result<String> {
    let slice =
        match client.get(&Resource::ENDPOINT_SLICES, &Key::new("default", "kubernetes")).await {
            // The other ports can still be tried.
            Err(error) if matches!(error.code(), 403 | 404) => Value::Null,
            slice => slice.context("cannot read the addresses of the API")?,
        };

    let mut route = format!("/paths?api-port={}", slice["ports"][0]["port"]);
    route += &format!("&replication-port={}", volumes::PROBED_PORT);
    for endpoint in slice["endpoints"].items() {
        route += &format!("&api-address={}", endpoint["addresses"][0].text());
    }
    Ok(route)
}

async fn nodes(client: &Client) -> Result<Vec<Arc<NodeView>>> {
    let nodes = client.list(&Resource::NODES, &Query::default()).await?;
    Ok(nodes.iter().map(|node| Arc::new(NodeView::decode(node))).collect())
}

/// Asks through the API server. An agent's credentials may not do that, and go to the node itself.
async fn ask(client: &Client, config: &Config, node: &NodeView, route: &str) -> Result<Vec<Path>> {
    let proxied = format!("/api/v1/nodes/{}/proxy{route}", node.name());
    let answer: Result<Value, Error> = match client.send(Method::GET, &proxied, &Value::Null).await
    {
        Err(error) if error.code() == 403 && config.identity.is_some() => {
            let address = Member::of(node).map(|member| member.addresses[0]).ok_or(error)?;
            let port = node.kubelet_port().unwrap_or_default();
            let Config { ca, identity, .. } = config.clone();
            let server = format!("https://{}", SocketAddr::new(address, port));
            let direct = Config { server, ca, identity, ..Config::default() };
            Client::new(&direct, "isopod-doctor")?.send(Method::GET, route, &Value::Null).await
        }
        answer => answer,
    };
    Ok(serde_json::from_value(answer?["paths"].take())?)
}
