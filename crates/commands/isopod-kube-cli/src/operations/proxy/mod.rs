//! `isopod cluster proxy`: the routes and the requests of the Ingress proxy on all nodes.

mod certificates;
mod maintenance;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::StreamExt;
use isopod_app_cluster::PathMasks;
use isopod_command::output::{align, print_json, sanitize, stderr, stdout, wants_json};
use isopod_command::{Flag, Group, Operands, Parsed, boolean, text, typed};
use isopod_kube_addons::IngressQuestion;
use isopod_kube_client::Client;
use isopod_kube_operations::status::Node;
use isopod_proxy::parent::{LogLine, LogPage, Overview, RouteOverview};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(super) use self::certificates::{AUTHORITY, CERTIFICATE, RENEW};
pub(super) use self::maintenance::MAINTENANCE;
use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, say};
use crate::Action;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const NODE_TIMEOUT: Duration = Duration::from_secs(30);
const CONCURRENT_NODES: usize = 16;
const DEFAULT_TAIL: usize = 100;

const HOST_FLAGS: &[Flag] =
    &[text("host", 'H', "Use the cluster of ssh://USER@HOST; --kubeconfig is then a path there")];

pub(crate) const GROUP: Group =
    Group { name: "proxy", summary: "Inspect and operate the Ingress proxy" };

pub(super) static LIST: Action = Action {
    names: &["proxy ls", "proxy list"],
    summary: "List the routes, with their backends and their share of errors on all nodes",
    examples: &[("proxy ls", "Show which routes have failed in the last five minutes")],
    flags: &[CONNECTION_FLAGS, HOST_FLAGS, OUTPUT_FLAGS],
    run: |(), flags| block_on(list(&flags)),
    ..Action::DEFAULT
};

pub(super) static LOGS: Action = Action {
    names: &["proxy logs"],
    usage: "[OPTIONS] [DOMAIN|NAMESPACE|NAMESPACE/INGRESS...]",
    summary: "Show the requests to Ingresses on all nodes",
    details: "Failures are always logged. A node with --ingress-access-log logs every request. Queries are left out, since they may hold secrets.",
    examples: &[
        ("proxy logs --errors", "Show why requests have failed"),
        ("proxy logs -f -o json shop.example.com", "Follow one domain"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        HOST_FLAGS,
        OUTPUT_FLAGS,
        &[
            boolean("errors", ' ', "Show only requests with a status from 500 on"),
            boolean("follow", 'f', "Go on showing new requests"),
            typed("tail", 'n', "uint", "Number of earlier requests to show (default 100)"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| block_on(logs(&flags)),
    ..Action::DEFAULT
};

/// The nodes that are asked.
struct Nodes {
    client: Client,
    names: Vec<String>,
    /// Those that have failed to answer. Each is reported once.
    silent: BTreeSet<String>,
}

impl Nodes {
    async fn find(client: Client) -> Result<Self> {
        let nodes = Node::list(&client).await?.into_iter().filter(|node| !node.simulated);
        Ok(Self { names: nodes.map(|node| node.name).collect(), client, silent: BTreeSet::new() })
    }

    /// Returns the answers by node. It fails only if there is none.
    async fn ask<T: DeserializeOwned>(
        &mut self,
        question: impl Fn(&str) -> IngressQuestion,
    ) -> Result<BTreeMap<String, T>> {
        let ask = async |name: &String| -> Result<T> {
            let question = serde_json::to_string(&question(name))?;
            let question = isopod_base::percent::encode_query(question);
            let path = format!("/api/v1/nodes/{name}/proxy/ingress?question={question}");
            let answer = self.client.get_as(&path, "application/json");
            Ok(serde_json::from_value(tokio::time::timeout(NODE_TIMEOUT, answer).await??)?)
        };
        let asked = futures_util::stream::iter(&self.names).map(ask);
        let results: Vec<Result<T>> = asked.buffered(CONCURRENT_NODES).collect().await;

        let mut answers = BTreeMap::new();
        for (name, result) in self.names.iter().zip(results) {
            match result {
                Ok(answer) => drop(answers.insert(name.clone(), answer)),
                Err(error) if self.silent.insert(name.clone()) => {
                    warn(&format!("node {name} is left out: {error:#}"))?;
                }
                Err(_) => {}
            }
        }
        ensure!(!answers.is_empty(), "no node has answered; see `isopod cluster status`");
        Ok(answers)
    }
}

async fn connect(flags: &Parsed) -> Result<Client> {
    if flags.given("host") {
        isopod_app_cluster::connect_by_host(flags).await
    } else {
        super::connect(flags)
    }
}

async fn list(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let mut nodes = Nodes::find(connect(flags).await?).await?;
    let overviews = nodes.ask::<Overview>(|_| IngressQuestion::Routes).await?;

    let mut totals = BTreeMap::new();
    let mut warnings = Vec::new();
    let mut masks = PathMasks::default();
    for (node, overview) in overviews {
        warnings.extend(overview.limits.iter().map(|limit| format!("on node {node}, {limit}")));
        for mut route in overview.routes {
            for text in route.fault.iter_mut().chain(&mut route.failing_path) {
                masks.conceal(&nodes.client, &route.name, text).await;
            }
            let fault = route.fault.iter();
            warnings
                .extend(fault.map(|it| format!("{} is down on node {node}: {it}", route.place)));

            let key = (route.place.clone(), route.name.clone());
            let blank = || RouteOverview { requests: 0, errors: 0, ..route.clone() };
            let total = totals.entry(key).or_insert_with(blank);
            total.requests = total.requests.saturating_add(route.requests);
            total.errors = total.errors.saturating_add(route.errors);
            total.fault = total.fault.take().or(route.fault);
            total.failing_path = total.failing_path.take().or(route.failing_path);
        }
    }

    if is_json {
        print_json(&serde_json::to_value(Vec::from_iter(totals.values()))?)?;
    } else {
        let rows = String::from_iter(totals.values().map(row));
        stdout()
            .write_all(align(&format!("ROUTE\tINGRESS\tBACKENDS\tERRORS\n{rows}")).as_bytes())?;
    }
    warnings.iter().try_for_each(|warning| warn(warning))
}

fn row(route: &RouteOverview) -> String {
    let backends = match (&route.own_answer, &route.backends[..]) {
        (Some(answer), _) => answer.clone(),
        (None, []) => "none".into(),
        (None, backends) => Vec::from_iter(backends.iter().map(ToString::to_string)).join(","),
    };
    let errors = match route.requests {
        0 => "-".into(),
        count => format!("{}% of {count}", route.errors.saturating_mul(100).div_ceil(count)),
    };
    [&route.place, &route.name, &backends, &errors].map(|cell| sanitize(cell)).join("\t") + "\n"
}

async fn logs(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let mut tail =
        flags.int("tail").and_then(|it| usize::try_from(it).ok()).unwrap_or(DEFAULT_TAIL);
    let has_filter = flags.on("errors") || !flags.operands.is_empty();
    let first_lines = if has_filter { usize::MAX } else { tail };

    let mut nodes = Nodes::find(connect(flags).await?).await?;
    let mut cursors = BTreeMap::new();
    loop {
        let question = |node: &str| IngressQuestion::Logs {
            after: cursors.get(node).copied(),
            tail: first_lines,
        };
        let pages = nodes.ask::<LogPage>(question).await?;

        let lines = pages.values().flat_map(|page| &page.lines);
        let mut shown = LogLine::select(lines, flags.on("errors"), &flags.operands);
        shown.sort_by(|(left, _), (right, _)| left.time.cmp(&right.time));
        let last = shown[shown.len().saturating_sub(tail)..].iter().map(|(_, json)| *json);
        let concealed = conceal(&nodes.client, last).await?;
        for (line, json) in LogLine::select(&concealed, false, &[]) {
            if is_json {
                writeln!(stdout(), "{json}")?;
            } else {
                say(&line.to_string())?;
            }
        }
        if !flags.on("follow") {
            let is_empty = pages.values().all(|page| page.lines.is_empty());
            if is_empty && !is_json && tail > 0 {
                let hint = "Others are logged only with ingress-access-log in server.yaml";
                writeln!(stderr(), "No failed request is logged. {hint}.")?;
            }
            return Ok(());
        }

        cursors.extend(pages.iter().map(|(node, page)| (node.clone(), page.end)));
        tail = usize::MAX;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns lines of the log without stored values, which the proxy does not know.
async fn conceal(client: &Client, lines: impl Iterator<Item = &String>) -> Result<Vec<String>> {
    let mut masks = PathMasks::default();
    let mut concealed = Vec::new();
    for json in lines {
        let line: Value = serde_json::from_str(json)?;
        let mut masked = line.clone();
        for field in ["path", "referrer"] {
            if let Some(Value::String(text)) = masked.get_mut(field) {
                masks.conceal(client, line["route"].as_str().unwrap_or_default(), text).await;
            }
        }
        concealed.push(if masked == line { json.clone() } else { masked.to_string() });
    }
    Ok(concealed)
}

fn warn(warning: &str) -> Result<()> {
    Ok(writeln!(stderr(), "WARNING: {}", sanitize(warning))?)
}
