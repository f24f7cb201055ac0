//! `compose logs` for a project on a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use http::{HeaderMap, Method};
use isopod_base::times::Timestamp;
use isopod_client::api::LogOptions;
use isopod_client::query;
use isopod_command::output::stdout;
use isopod_compose_executor::Labeled;
use isopod_diagnosis::{EXCERPT_SOURCE_LINES, Excerpt};
use isopod_docker_types::ContainerSummary;
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_operations::simulate::SIMULATED;
use isopod_kube_workload::{label_value, object_name};
use isopod_log_archive::{CUT_NOTICE, Line, Selection, header};

use super::compose::warn;
use super::{Deployed, PastValues};

const NO_RECORD: &str = "no record has the values to mask in them";
/// The longest line that is held back until it is whole.
const LINE_MAX: usize = 64 << 10;
/// The limit for the lines that an excerpt is taken from. The server cuts their end, so it is generous.
const EXCERPT_SOURCE_BYTES: usize = 4 << 20;
/// The interval at which `--follow` looks for pods that have started.
const NEW_POD_POLL: Duration = Duration::from_secs(1);
const NODE_TIMEOUT: Duration = Duration::from_secs(15);
/// The limit for one answer. A node sends up to 8 MiB for each service.
const ANSWER_BYTES_MAX: usize = 128 << 20;
/// The time for an answer's body, which may come through a slow tunnel.
const BODY_TIMEOUT: Duration = Duration::from_secs(45);

/// The part of a log to print.
#[derive(Clone, Copy, Default)]
struct Range {
    since: Option<Timestamp>,
    tail: Option<u64>,
}

/// The request of `compose logs`.
pub struct LogRequest<'a> {
    /// The services, or none for all.
    pub services: &'a [String],
    /// The number of the one replica to show.
    pub index: Option<i64>,
    /// The lines to show, as an engine takes them.
    pub options: &'a LogOptions,
    /// Whether the lines of removed pods come first.
    pub has_history: bool,
    /// Whether each line begins with its pod's name.
    pub has_prefix: bool,
}

/// Prints the logs of an application's pods.
pub async fn print(deployed: &Deployed, request: &LogRequest<'_>) -> Result<()> {
    let seconds = request.options.since.split('.').next().and_then(|it| it.parse::<i64>().ok());
    let range = Range {
        since: seconds.map(|seconds| Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000)),
        // As on the engine, anything but a count means all lines.
        tail: request.options.tail.parse().ok(),
    };

    if request.has_history {
        print_stored(deployed, request, range).await?;
    }

    let mut pods = select(deployed, request).await?;
    let width = pods.iter().map(|pod| pod.name().len()).max().unwrap_or(0);
    let show = async |pod: ContainerSummary, range: Range| {
        let prefix =
            if request.has_prefix { format!("{:width$}  | ", pod.id) } else { String::new() };
        let printed = print_one(deployed, request, &pod.id, range, &prefix).await;
        printed.map(|last| (pod.id, last))
    };

    pods.retain(|pod| pod.state != "pending");
    if !request.options.follow {
        for pod in pods {
            show(pod, range).await?;
        }
        return Ok(());
    }

    // The rest of each pod's log, or `None` while it is being followed.
    let mut rests = BTreeMap::from_iter(pods.iter().map(|pod| (pod.id.clone(), None)));
    let mut streams = FuturesUnordered::from_iter(pods.into_iter().map(|pod| show(pod, range)));
    loop {
        let pause = tokio::time::sleep(NEW_POD_POLL);
        tokio::pin!(pause);
        while let Some(ended) = tokio::select! {
            Some(ended) = streams.next() => Some(ended),
            () = &mut pause => None,
        } {
            let (name, rest) = ended?;
            rests.insert(name, Some(rest));
        }

        let pods = select(deployed, request).await?;
        if streams.is_empty() && pods.iter().all(|pod| pod.state == "exited") {
            return Ok(());
        }
        rests.retain(|name, rest| rest.is_none() || pods.iter().any(|pod| pod.id == *name));
        for pod in pods {
            let rest = match rests.get(&pod.id) {
                None if pod.state != "pending" => Range::default(),
                Some(Some(rest)) if pod.state == "running" => *rest,
                _ => continue,
            };
            rests.insert(pod.id.clone(), None);
            streams.push(show(pod, rest));
        }
    }
}

/// Returns the lines of a project's present and removed pods as text for [`isopod_log_archive::parse`],
/// and a sentence for each node that did not answer. The nodes apply the period and the `regex`. The text
/// names the `services` as the project does, and still needs the mask of `values`.
pub async fn read(
    deployed: &Deployed,
    values: &PastValues,
    services: &BTreeSet<String>,
    [since, until]: [Option<Timestamp>; 2],
    regex: Option<&str>,
) -> Result<(Vec<u8>, Vec<String>)> {
    let parameters = query(&[
        ("sinceTime", &since.map(Timestamp::rfc3339).unwrap_or_default()),
        ("untilTime", &until.map(Timestamp::rfc3339_nanos).unwrap_or_default()),
        ("regex", regex.unwrap_or_default()),
        ("present", "true"),
        ("storedSinceTime", &values.since.rfc3339()),
    ]);
    let (stored, mut gaps) = read_stored(deployed, &parameters).await?;
    gaps.extend(values.gap(since));

    let names = BTreeMap::from_iter(services.iter().map(|name| (object_name(name), name)));
    let mut text = Vec::new();
    // The nodes have left out the stored lines before `since`, so earlier ones are those of present pods.
    let is_shown = |line: &Line<'_>| line.time < values.since || can_be_masked(line, values);
    for line in isopod_log_archive::parse(&stored)?.into_iter().filter(is_shown) {
        let service = names.get(line.service).map_or(line.service, |name| name.as_str());
        let stream = if line.is_stderr { "stderr" } else { "stdout" };
        write!(text, "{}{} {stream} ", header(service, line.container), line.time.rfc3339_nanos())?;
        text.extend([line.text, b"\n"].concat());
    }
    Ok((text, gaps))
}

fn can_be_masked(line: &Line<'_>, values: &PastValues) -> bool {
    values.covers([line.time.seconds(); 2]) || line.text == CUT_NOTICE.as_bytes()
}

/// Returns the nodes' answers to a query, and a sentence for each node that gave none.
async fn read_stored(deployed: &Deployed, parameters: &str) -> Result<(Vec<u8>, Vec<String>)> {
    let project = label_value(&deployed.name);
    let route = format!("logArchive/{}/{project}{parameters}", deployed.query.namespace);
    let (mut stored, mut gaps) = (Vec::new(), Vec::new());
    for (node, answer) in ask_nodes(&deployed.connection.client, &route).await? {
        match answer {
            Ok(text) => stored.extend(text),
            Err(error) => gaps.push(format!("the logs on {node} are missing: {error:#}")),
        }
    }
    Ok((stored, gaps))
}

/// Returns each node's name, and its answer on a route of its API.
pub(crate) async fn ask_nodes(
    client: &Client,
    route: &str,
) -> Result<Vec<(String, Result<Vec<u8>>)>> {
    let real = Query { labels: format!("!{SIMULATED}"), ..Query::default() };
    let nodes = client.list(&Resource::NODES, &real).await?;
    let answers = join_all(nodes.iter().map(|node| ask_node(client, node.name(), route))).await;
    Ok(nodes.iter().map(|node| node.name().to_owned()).zip(answers).collect())
}

/// Returns the body of a node's answer.
pub(crate) async fn ask_node(client: &Client, node: &str, route: &str) -> Result<Vec<u8>> {
    let path = format!("/api/v1/nodes/{node}/proxy/{route}");
    let response = client.request(Method::GET, &path, HeaderMap::new(), Bytes::new());
    let response = tokio::time::timeout(NODE_TIMEOUT, response).await??;

    let mut body = response.into_body();
    let deadline = tokio::time::Instant::now() + BODY_TIMEOUT;
    let mut bytes = Vec::new();
    while let Some(chunk) = tokio::time::timeout_at(deadline, body.chunk()).await?? {
        bytes.extend_from_slice(&chunk);
        ensure!(
            bytes.len() <= ANSWER_BYTES_MAX,
            "the answer is too large: choose a shorter period"
        );
    }
    Ok(bytes)
}

/// Prints the lines that have left the pods' own logs, which their nodes keep.
async fn print_stored(deployed: &Deployed, request: &LogRequest<'_>, range: Range) -> Result<()> {
    let values = match deployed.past_values().await {
        Ok(values) if values.has_record || values.earlier_s().is_some() => values,
        other => {
            let cause = other.map_or_else(|it| format!("{it:#}"), |_| NO_RECORD.to_owned());
            warn(format!("the logs of removed pods are withheld: {cause}"));
            return Ok(());
        }
    };
    let period = query(&[
        ("sinceTime", &range.since.map(Timestamp::rfc3339).unwrap_or_default()),
        ("storedSinceTime", &values.since.rfc3339()),
    ]);
    let (stored, gaps) = read_stored(deployed, &period).await?;
    gaps.into_iter().chain(values.gap(range.since)).for_each(warn);

    let selection = Selection {
        services: request.services.iter().map(|service| object_name(service)).collect(),
        since: range.since,
        until: None,
        tail: range.tail.and_then(|count| count.try_into().ok()),
    };
    let mut lines = isopod_log_archive::parse(&stored)?;
    lines.retain(|line| can_be_masked(line, &values));
    selection.apply(&mut lines);

    let width = lines.iter().map(|line| line.container.len()).max();
    let width = width.filter(|_| request.has_prefix);
    let mask = values.mask();
    for line in lines {
        let line = Line { text: &mask.apply(line.text), ..line };
        stdout().write_all(&line.render(width, request.options.timestamps))?;
    }
    Ok(())
}

async fn select(deployed: &Deployed, request: &LogRequest<'_>) -> Result<Vec<ContainerSummary>> {
    let index = request.index;
    let mut pods = deployed.containers().await?;
    pods.retain(|pod| {
        (request.services.is_empty() || request.services.iter().any(|name| name == pod.service()))
            && index.is_none_or(|index| i64::from(pod.number()) == index)
    });
    Ok(pods)
}

/// Prints a pod's log, and returns the range of the lines that may follow.
async fn print_one(
    deployed: &Deployed,
    request: &LogRequest<'_>,
    pod: &str,
    range: Range,
    prefix: &str,
) -> Result<Range> {
    let parameters = query(&[
        ("follow", if request.options.follow { "true" } else { "" }),
        ("sinceTime", &range.since.map(Timestamp::rfc3339).unwrap_or_default()),
        ("tailLines", &range.tail.map(|count| count.to_string()).unwrap_or_default()),
        ("timestamps", "true"),
    ]);
    let path = Resource::PODS.path(&Key::new(&deployed.query.namespace, pod));
    let path = format!("{path}/log{parameters}");
    let client = &deployed.connection.client;
    let mut body = match client.request(Method::GET, &path, HeaderMap::new(), Bytes::new()).await {
        // The pod is gone, or was deleted before its container started.
        Err(error) if matches!(error.code(), 400 | 404) => return Ok(range),
        answer => answer.with_context(|| format!("cannot read the log of {pod}"))?.into_body(),
    };

    let mut rest = range;
    let mut emit = |line: &[u8]| {
        let (time, text) = split_time(line);
        // The API takes whole seconds, so it repeats lines that were printed before.
        if time.zip(range.since).is_some_and(|(time, since)| time.nanos() < since.nanos()) {
            return Ok(());
        }
        if let Some(time) = time {
            rest = Range { since: Some(Timestamp::from_nanos(time.nanos() + 1)), tail: None };
        }
        let shown = if request.options.timestamps { line } else { text };
        let shown = shown.strip_suffix(b"\n").unwrap_or(shown);
        stdout().write_all(&[prefix.as_bytes(), shown, b"\n"].concat())
    };

    let mut pending = Vec::new();
    while let Some(chunk) = body.chunk().await? {
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            pending.extend_from_slice(part);
            if part.ends_with(b"\n") || pending.len() > LINE_MAX {
                emit(&std::mem::take(&mut pending))?;
            }
        }
    }
    if !pending.is_empty() {
        emit(&pending)?;
    }
    Ok(rest)
}

/// Returns the end of a pod's log, unless it is empty or cannot be read.
pub(super) async fn last_lines(client: &Client, pod: &Key) -> Option<String> {
    let range = format!("tailLines={EXCERPT_SOURCE_LINES}&limitBytes={EXCERPT_SOURCE_BYTES}");
    let path = format!("{}/log?{range}", Resource::PODS.path(pod));
    let response = client.request(Method::GET, &path, HeaderMap::new(), Bytes::new()).await.ok()?;
    let bytes = response.into_body().bytes().await.ok()?;
    let excerpt = Excerpt::of(&String::from_utf8_lossy(&bytes));
    (!excerpt.text.is_empty()).then_some(excerpt.text)
}

/// Splits the time off a line. The later parts of a long line have none.
fn split_time(line: &[u8]) -> (Option<Timestamp>, &[u8]) {
    let split = || {
        let blank = line.iter().position(|byte| *byte == b' ')?;
        let time = Timestamp::parse(str::from_utf8(&line[..blank]).ok()?).ok()?;
        Some((Some(time), &line[blank + 1..]))
    };
    split().unwrap_or((None, line))
}
