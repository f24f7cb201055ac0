//! `logs`.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::Method;
use isopod_base::units::parse_duration;
use isopod_command::output::stdout;
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_http::encode;
use isopod_kube_client::{Object, Resource};
use isopod_kube_inspect::Lines;
use serde_json::Value;

use crate::inspect::{default_container, find_pod, find_pods};
use crate::session::{CONNECTION, Session};
use crate::{Action, Failures};

pub(crate) static LOGS: Action = Action {
    names: &["logs"],
    usage: "POD [CONTAINER]\nTYPE/NAME\n-l SELECTOR",
    summary: "Print the log of a container",
    flags: &[
        CONNECTION,
        &[
            boolean("all-containers", ' ', "Print the logs of all containers of a pod"),
            boolean("all-pods", ' ', "Print the logs of all pods of a workload, with --prefix"),
            text("container", 'c', "Container (default: the pod's default one)"),
            boolean("follow", 'f', "Go on printing new lines"),
            text("limit-bytes", ' ', "Most bytes to print of each log"),
            boolean("prefix", ' ', "Begin each line with its pod and container"),
            boolean("previous", 'p', "Print the log from before the last restart"),
            text("selector", 'l', "Label selector of the pods"),
            text("since", ' ', "Print only lines newer than this, such as 5m"),
            text("since-time", ' ', "Print only lines after this time, in RFC 3339"),
            text("tail", ' ', "Number of last lines (default: all, or 10 with a selector)"),
            boolean("timestamps", ' ', "Begin each line with its time"),
        ],
    ],
    operands: Operands::AtMost(2),
    run: |(), flags| crate::run(flags, logs),
    ..Action::DEFAULT
};

async fn logs(session: Session) -> Result<()> {
    let flags = &session.flags;
    let query = query(flags)?;
    let named = flags.get("container").or(flags.operands.get(1).map(String::as_str));
    ensure!(
        named.is_none() || !flags.on("all-containers"),
        "--all-containers=true should not be specified with a container name"
    );

    let pods = match (flags.operands.first(), flags.given("selector")) {
        (None, true) => session.client.list(&Resource::PODS, &session.query()).await?,
        (Some(operand), false) if flags.on("all-pods") => find_pods(&session, operand).await?.1,
        (Some(operand), false) => vec![find_pod(&session, operand).await?.1],
        _ => anyhow::bail!("expected either POD, TYPE/NAME or a selector"),
    };
    if pods.is_empty() {
        crate::get::report_none(&session, true);
    }

    let mut sources = Vec::new();
    for pod in &pods {
        if flags.on("all-containers") || flags.on("all-pods") && named.is_none() {
            let lists = ["initContainers", "containers", "ephemeralContainers"];
            let containers = lists.iter().flat_map(|list| pod["spec"][list].items());
            sources.extend(containers.map(|container| (pod, container["name"].text())));
        } else {
            sources.push((pod, named.unwrap_or(default_container(pod))));
        }
    }

    let mut failures = Failures::default();
    for batch in sources.chunks(if flags.on("follow") { sources.len().max(1) } else { 1 }) {
        let prints = batch.iter().map(|(pod, container)| print(&session, pod, container, &query));
        for result in futures_util::future::join_all(prints).await {
            failures.note(result);
        }
    }
    failures.finish()
}

fn query(flags: &Parsed) -> Result<String> {
    let switches = ["follow", "previous", "timestamps"].map(|it| format!("{it}={}", flags.on(it)));
    let mut query = switches.join("&");

    let default_tail = flags.operands.is_empty().then_some("10");
    for (name, value) in [
        ("tailLines", flags.get("tail").or(default_tail).filter(|lines| *lines != "-1")),
        ("limitBytes", flags.get("limit-bytes").filter(|bytes| *bytes != "0")),
        ("sinceTime", flags.get("since-time")),
    ] {
        query.extend(value.map(|value| format!("&{name}={}", encode(value))));
    }
    if let Some(since) = flags.get("since") {
        let since = parse_duration(since).context("invalid --since")?;
        query += &format!("&sinceSeconds={}", since.as_secs().max(1));
    }
    Ok(query)
}

/// Returns the path of a container's log, to which parameters can be appended.
pub(crate) fn path(pod: &Value, container: &str) -> String {
    format!("{}/log?container={}", Resource::PODS.path(&pod.key()), encode(container))
}

/// Prints whole lines, so that those of several logs do not mix.
async fn print(session: &Session, pod: &Value, container: &str, query: &str) -> Result<()> {
    let prefix = if session.flags.on("prefix") || session.flags.on("all-pods") {
        format!("[pod/{}/{container}] ", pod.name())
    } else {
        String::new()
    };
    let path = format!("{}&{query}", path(pod, container));
    let mut lines = Lines::new(session.client.open(Method::GET, &path, Bytes::new()).await?);
    while let Some(line) = lines.next().await? {
        stdout().write_all(&[prefix.as_bytes(), &line].concat())?;
    }
    Ok(stdout().flush()?)
}
