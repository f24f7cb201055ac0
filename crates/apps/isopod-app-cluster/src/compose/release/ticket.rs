//! The request that a server drive a release, and its output: a Secret in `kube-system`.
//!
//! It is in that namespace because a server acts on it with all rights.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use http::Method;
use isopod_client::api::apps::Transcript;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_types::Json;
use isopod_kube_types::core::Secret;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::sleep;

use super::super::document::{self, Slot};
use super::super::lock::QUICK_POLLS;
use super::super::warn;
use crate::console::{stderr, stdout};

pub(super) const NAMESPACE: &str = "kube-system";
/// The Secret's type, and the key of its label.
pub(super) const TYPE: &str = "isopod.io/release-ticket";
/// The label of a ticket that concerns data. Earlier servers watch only the other.
const DATA_LABEL: &str = "isopod.io/data-ticket";
pub(super) const NAME_PREFIX: &str = "isopod-release-";

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The time that the servers get to take a ticket. Those of an earlier version never do.
const PICKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which the client waits for a server that restarts.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);
const OUTPUT_MAX_BYTES: usize = 128 << 10;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Ticket {
    pub(super) project: String,
    pub(super) namespace: String,
    /// Whether a server has seen it.
    pub(super) is_taken: bool,
    /// The first of those, which drives it unless it dies. An earlier version drops this field.
    #[serde(default)]
    pub(super) taker: Option<String>,
    /// The number of lines that have made room for `lines`.
    dropped_lines: usize,
    lines: Vec<Line>,
    /// The exit code of the driver that has ended the transaction.
    pub(super) exit_code: Option<i32>,
    /// Whether it saves or restores data, which a server of an earlier version would leave out.
    #[serde(default)]
    pub(super) concerns_data: bool,
    /// The work, if that is not to drive a release.
    #[serde(default)]
    pub(super) job: Option<super::data_job::DataJob>,
}

/// A line of the driver's output.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Line {
    Stdout(String),
    Stderr(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServerVersion {
    git_version: String,
}

impl Ticket {
    pub(super) fn new(project: &str, query: &Query) -> Self {
        Self { project: project.to_owned(), namespace: query.namespace.clone(), ..Self::default() }
    }

    /// Stores it. Returns `false` on another Kubernetes, and for a user without the right.
    pub(super) async fn file(&self, client: &Client, request_id: &str) -> Result<bool> {
        let version = client.send(Method::GET, "/version", &Value::Null).await?;
        if !ServerVersion::deserialize(version).is_ok_and(|it| it.git_version.ends_with("+isopod"))
        {
            return Ok(false);
        }

        let secret = self.encode(slot(request_id, ""))?;
        match client.create(&Resource::SECRETS, &secret).await {
            Ok(_) => Ok(true),
            Err(error) if error.code() == 403 => Ok(false),
            Err(error) => Err(error).context("cannot hand the release to the server"),
        }
    }

    fn encode(&self, mut slot: Slot<'_>) -> Result<Value> {
        if self.concerns_data {
            slot.label.0 = DATA_LABEL;
        }
        document::encode(&slot, self)
    }

    pub(super) async fn read(client: &Client, request_id: &str) -> Result<Option<Self>> {
        read_secret(client, request_id).await?.as_ref().map(document::decode).transpose()
    }

    /// Changes a stored ticket, if it still exists.
    pub(super) async fn update(
        client: &Client,
        request_id: &str,
        change: impl Fn(&mut Self),
    ) -> Result<()> {
        while let Some(stored) = read_secret(client, request_id).await? {
            let mut ticket = document::decode(&stored)?;
            change(&mut ticket);

            let slot = slot(request_id, &stored.metadata.resource_version);
            match client.update(&Resource::SECRETS, &ticket.encode(slot)?).await {
                Err(error) if error.is_conflict() || error.is_not_found() => {}
                updated => return Ok(updated.map(drop)?),
            }
        }
        Ok(())
    }

    /// Appends output. The last lines matter most, since they have the outcome.
    pub(super) fn append(&mut self, lines: &[Line]) {
        self.lines.extend_from_slice(lines);

        let mut bytes = 0;
        let fitting = self.lines.iter().rev().take_while(|line| {
            let (Line::Stdout(text) | Line::Stderr(text)) = line;
            bytes += text.len() + size_of::<Line>();
            bytes <= OUTPUT_MAX_BYTES
        });
        let surplus = self.lines.len() - fitting.count();
        self.lines.drain(..surplus);
        self.dropped_lines += surplus;
    }

    pub(super) fn transcript(&self) -> Transcript {
        let mut transcript = Transcript::default();
        for Line::Stdout(text) | Line::Stderr(text) in &self.lines {
            transcript.push(&format!("{text}\n"));
        }
        transcript
    }

    /// Returns the lines after the first `count`, and the number of all.
    pub(super) fn lines_after(&self, count: usize) -> (&[Line], usize) {
        let start = count.saturating_sub(self.dropped_lines).min(self.lines.len());
        (&self.lines[start..], self.dropped_lines + self.lines.len())
    }
}

/// Reports whether a server takes the ticket in time.
pub(super) async fn await_pickup(client: &Client, request_id: &str) -> bool {
    let began = Instant::now();
    let mut polls = QUICK_POLLS;
    while began.elapsed() < PICKUP_TIMEOUT {
        if matches!(Ticket::read(client, request_id).await, Ok(Some(ticket)) if ticket.is_taken) {
            return true;
        }
        sleep(polls.next_wait()).await;
    }
    false
}

/// Prints the output of the server's driver, and fails with its exit code.
pub(super) async fn follow(client: &Client, request_id: &str) -> Result<()> {
    let mut printed = 0;
    let mut failing_since = None;
    let mut polls = QUICK_POLLS;
    loop {
        sleep(polls.next_wait()).await;
        let ticket = match Ticket::read(client, request_id).await {
            Ok(Some(ticket)) => ticket,
            Ok(None) => return Ok(()),
            Err(error) => {
                let since = failing_since.get_or_insert_with(|| {
                    warn("the connection was lost: waiting for the server to finish the release");
                    Instant::now()
                });
                if since.elapsed() > OUTAGE_TIMEOUT {
                    return Err(
                        error.context("the release's outcome is unknown: see `isopod releases`")
                    );
                }
                sleep(RETRY_INTERVAL).await;
                continue;
            }
        };
        failing_since = None;

        let (new, total) = ticket.lines_after(printed);
        printed = total;
        // The outcome follows soon after the last line.
        if !new.is_empty() {
            polls.reset();
        }
        for line in new {
            // A closed stream must not hide the outcome.
            match line {
                Line::Stdout(text) => writeln!(stdout(), "{text}").ok(),
                Line::Stderr(text) => writeln!(stderr(), "{text}").ok(),
            };
        }

        if let Some(code) = ticket.exit_code {
            discard(client, request_id).await;
            return if code == 0 { Ok(()) } else { Err(crate::Exit(code).into()) };
        }
    }
}

/// Deletes a ticket. A server deletes one that stays.
pub(super) async fn discard(client: &Client, request_id: &str) {
    client.delete(&Resource::SECRETS, &slot(request_id, "").key, &Value::Null).await.ok();
}

async fn read_secret(client: &Client, request_id: &str) -> Result<Option<Secret>> {
    let found = client.find(&Resource::SECRETS, &slot(request_id, "").key).await?;
    Ok(found.as_ref().map(Secret::from_json).transpose()?)
}

fn slot<'a>(request_id: &str, revision: &'a str) -> Slot<'a> {
    let key = Key::new(NAMESPACE, &format!("{NAME_PREFIX}{request_id}"));
    Slot { key, kind: TYPE, label: (TYPE, "true"), revision }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_output_loses_its_oldest_lines_and_repeats_none() {
        let mut ticket = Ticket::default();
        ticket.append(&vec![Line::Stdout("x".repeat(OUTPUT_MAX_BYTES / 3)); 2]);
        let (_, printed) = ticket.lines_after(0);
        ticket
            .append(&[Line::Stdout("y".repeat(OUTPUT_MAX_BYTES / 2)), Line::Stderr("end".into())]);

        let (new, total) = ticket.lines_after(printed);
        assert_eq!((new.len(), total, ticket.dropped_lines), (2, 4, 1));
        assert_eq!(ticket.lines_after(0).0.len(), 3);
    }
}
