//! Explains why a container or a compose service is not healthy, from the Engine API.
//!
//! ```no_run
//! # async fn example(client: &isopod_client::Client) -> Result<(), isopod_client::ClientError> {
//! use isopod_engine_diagnosis::{Subject, explain};
//!
//! for finding in explain(client, &Subject::parse("compose/shop/web")).await?.unwrap_or_default() {
//!     println!("{}: {}", finding.object, finding.problem);
//! }
//! # Ok(()) }
//! ```

mod state;

use std::collections::{BTreeSet, VecDeque};

use isopod_base::times::Timestamp;
use isopod_client::api::LogOptions;
use isopod_client::{Client, ClientError, segment};
use serde_json::Value;

/// The label that holds a container's compose project.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";
const SERVICE_LABEL: &str = "com.docker.compose.service";
const DEPENDS_ON_LABEL: &str = "com.docker.compose.depends_on";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const LOG_LINES: usize = 10;
const LOG_LINE_CHARACTERS: usize = 500;

/// One cause of trouble. Its JSON form extends that of the cluster's findings.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Finding {
    /// The container that has it, as `container/shop-web-1`.
    pub object: String,
    /// The problem.
    pub problem: String,
    /// The next step for the user.
    pub advice: String,
    /// The last lines of the container's log, where they may show the cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log: Vec<String>,
}

/// The containers to explain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// `container/NAME`, by name or ID.
    Container(String),
    /// `compose/PROJECT` or `compose/PROJECT/SERVICE`.
    Compose(String, Option<String>),
    /// The name of a container, or else of a compose service or project.
    Name(String),
    /// Every container.
    All,
}

impl Subject {
    /// Parses an operand of `isopod explain`.
    #[must_use]
    pub fn parse(operand: &str) -> Self {
        match operand.split_once('/') {
            Some(("container", name)) => Self::Container(name.to_owned()),
            Some(("compose", path)) => match path.split_once('/') {
                Some((project, service)) => Self::Compose(project.into(), Some(service.into())),
                None => Self::Compose(path.into(), None),
            },
            _ => Self::Name(operand.to_owned()),
        }
    }

    /// Returns the matching entries of the engine's list of containers.
    #[must_use]
    pub fn select<'a>(&self, all: &'a [Value]) -> Vec<&'a Value> {
        let those =
            |test: &dyn Fn(&Value) -> bool| Vec::from_iter(all.iter().filter(|it| test(it)));
        let named = |name: &str| those(&|it| name_of(it) == name);
        let labelled = |key, value: &str| those(&|it| label(it, key) == Some(value));
        let by_id = |prefix: &str| {
            let found = those(&|it| text(&it["Id"]).starts_with(prefix));
            if found.len() == 1 && !prefix.is_empty() { found } else { Vec::new() }
        };
        let candidates = match self {
            Self::All => vec![those(&|_| true)],
            Self::Container(name) => vec![named(name), by_id(name)],
            Self::Compose(project, service) => vec![those(&|it| {
                label(it, PROJECT_LABEL) == Some(project)
                    && service.as_deref().is_none_or(|name| label(it, SERVICE_LABEL) == Some(name))
            })],
            Self::Name(name) => vec![
                named(name),
                labelled(SERVICE_LABEL, name),
                labelled(PROJECT_LABEL, name),
                by_id(name),
            ],
        };
        candidates.into_iter().find(|found| !found.is_empty()).unwrap_or_default()
    }
}

/// Returns the problems of a subject's containers and of the services that they depend on, or
/// `None` if no container matches.
///
/// # Errors
/// The engine cannot be reached.
pub async fn explain(
    client: &Client,
    subject: &Subject,
) -> Result<Option<Vec<Finding>>, ClientError> {
    let all: Vec<Value> = client.get("/containers/json?all=1").await?;
    let mut queue = VecDeque::from(subject.select(&all));
    if queue.is_empty() && *subject != Subject::All {
        return Ok(None);
    }
    let (mut seen, mut findings) = (BTreeSet::new(), Vec::new());
    while let Some(listed) = queue.pop_front() {
        let id = text(&listed["Id"]);
        if !seen.insert(id) {
            continue;
        }
        let container: Value = match client.get(&format!("/containers/{}/json", segment(id))).await
        {
            Err(error) if error.is_not_found() => continue,
            other => other?,
        };
        let object = format!("container/{}", name_of(listed));
        let failed = failed_dependencies(listed, &all);
        let own = state::diagnose(&container, &all, Timestamp::now());
        // The failure of a dependency says why a container was never started.
        if let Some(cause) = own.filter(|cause| failed.is_empty() || !cause.is_unstarted) {
            let log = if cause.shows_log { last_lines(client, id).await } else { Vec::new() };
            let (object, problem, advice) = (object.clone(), cause.problem, cause.advice);
            findings.push(Finding { object, problem, advice, log });
        }
        for (problem, culprit) in failed {
            let advice = "Fix that service first, then run `isopod up` again.".to_owned();
            findings.push(Finding { object: object.clone(), problem, advice, log: Vec::new() });
            queue.extend(culprit);
        }
    }
    Ok(Some(findings))
}

/// Describes each dependency that does not meet its condition, with the container at fault.
fn failed_dependencies<'a>(
    container: &Value,
    all: &'a [Value],
) -> Vec<(String, Option<&'a Value>)> {
    let entries = label(container, DEPENDS_ON_LABEL).unwrap_or_default().split(',');
    let check = |entry: &str| {
        let mut parts = entry.split(':');
        let (service, condition) = (parts.next()?, parts.next()?);
        let members = Vec::from_iter(all.iter().filter(|it| {
            label(it, PROJECT_LABEL) == label(container, PROJECT_LABEL)
                && label(it, SERVICE_LABEL) == Some(service)
                && label(it, ONE_OFF_LABEL) != Some("True")
        }));
        if members.is_empty() {
            let is_blocked = container["State"] == "created";
            return is_blocked
                .then(|| (format!("it depends on {service}, which has no container"), None));
        }
        members.into_iter().find_map(|member| {
            let status = text(&member["Status"]);
            let trouble = match (text(&member["State"]), condition) {
                ("exited", "service_healthy") => "has exited",
                ("exited", _) if status.starts_with("Exited (0)") => return None,
                ("exited" | "dead", _) => "has failed",
                ("restarting", _) => "keeps restarting",
                ("created", _) => "has not been started",
                _ if status.contains("(unhealthy)") => "is unhealthy",
                _ => return None,
            };
            Some((format!("it depends on {service}, which {trouble}"), Some(member)))
        })
    };
    // A project that was stopped as a whole has no failed dependencies.
    let was_stopped = container["State"] == "exited"
        && ["Exited (0)", "Exited (143)"]
            .iter()
            .any(|it| text(&container["Status"]).starts_with(it));
    entries.filter(|_| !was_stopped).filter_map(check).collect()
}

/// Returns the end of a container's log, or nothing if its driver cannot be read.
async fn last_lines(client: &Client, id: &str) -> Vec<String> {
    let options = LogOptions { tail: LOG_LINES.to_string(), ..LogOptions::default() };
    let mut bytes = Vec::new();
    if let Ok(mut output) = client.containers().logs(id, &options).await {
        while let Ok(Some((_, piece))) = output.next().await {
            bytes.extend_from_slice(&piece);
        }
    }
    let shorten = |line: &str| line.chars().take(LOG_LINE_CHARACTERS).collect();
    String::from_utf8_lossy(&bytes).lines().map(shorten).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the name of an entry of the engine's list of containers.
#[must_use]
pub fn name_of(listed: &Value) -> &str {
    let names = listed["Names"].as_array().into_iter().flatten();
    // The other names are those of links.
    names
        .filter_map(|name| text(name).strip_prefix('/'))
        .find(|it| !it.contains('/'))
        .unwrap_or_default()
}

fn label<'a>(listed: &'a Value, key: &str) -> Option<&'a str> {
    listed["Labels"][key].as_str()
}
