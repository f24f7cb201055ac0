//! Graceful node shutdown: systemd-logind delays the shutdown until the pods have stopped.
//!
//! It uses two of systemd's own programs, which end when the agent closes their pipes.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use isopod_kube_pods::Reason;
use isopod_kube_types::core::EventType;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::agent::Agent;
use crate::describe;

const SIGNAL: &str = "type='signal',sender='org.freedesktop.login1',member='PrepareForShutdown'";
const RETRY_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("run {program}")]
    Spawn { program: &'static str, source: std::io::Error },
    #[error("busctl monitor has ended")]
    MonitorEnded,
    #[error(transparent)]
    Read(#[from] std::io::Error),
}

/// A line of `busctl --json=short monitor`, for a signal with one boolean argument.
#[derive(Deserialize)]
struct BusMessage {
    member: String,
    payload: Payload,
}

#[derive(Deserialize)]
struct Payload {
    data: [bool; 1],
}

/// Returns whether a shutdown begins or is cancelled, if the line says either.
fn shutdown_begins(line: &str) -> Option<bool> {
    let BusMessage { member, payload: Payload { data: [begins] } } =
        serde_json::from_str(line).ok()?;
    (member == "PrepareForShutdown").then_some(begins)
}

pub(crate) async fn await_shutdown(agent: Arc<Agent>) {
    while !agent.options.shutdown_grace_period.is_zero() {
        let Err(error) = follow_logind(&agent).await;
        let message = format!("Graceful node shutdown is unavailable: {}", describe(&error));
        tracing::warn!("{message}");
        agent.node_event(EventType::Warning, "KubeletSetupFailed", &message);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn follow_logind(agent: &Agent) -> Result<std::convert::Infallible, Error> {
    let mut monitor = spawn("busctl", &["--system", "--json=short", "--match", SIGNAL, "monitor"])?;
    let mut lines = BufReader::new(monitor.stdout.take().ok_or(Error::MonitorEnded)?).lines();
    let inhibit = || {
        spawn(
            "systemd-inhibit",
            &["--what=shutdown", "--mode=delay", "--who=isopod", "--why=Stopping pods", "cat"],
        )
    };

    let mut inhibitor = Some(inhibit()?);
    loop {
        let line = lines.next_line().await?.ok_or(Error::MonitorEnded)?;
        let Some(begins) = shutdown_begins(&line) else { continue };

        agent.is_shutting_down.store(begins, Ordering::Relaxed);
        agent.node_changed.notify_one();
        if begins {
            agent.node_event(
                EventType::Normal,
                "Shutdown",
                "Shutdown manager detected shutdown event",
            );
            stop_pods(agent).await;
            drop(inhibitor.take());
        } else if inhibitor.is_none() {
            inhibitor = Some(inhibit()?);
        }
    }
}

fn spawn(program: &'static str, arguments: &[&str]) -> Result<Child, Error> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    command.spawn().map_err(|source| Error::Spawn { program, source })
}

/// Stops the ordinary pods in two thirds of the grace period, and the critical ones in the rest.
async fn stop_pods(agent: &Agent) {
    let period = agent.options.shutdown_grace_period;
    let mut workers = agent.all_workers();
    workers.retain(|worker| worker.allocation().is_some());
    let (critical, ordinary): (Vec<_>, Vec<_>) =
        workers.into_iter().partition(|worker| worker.pod().is_critical());

    let reserve = if critical.is_empty() { Duration::ZERO } else { period / 3 };
    for (group, share) in [(ordinary, period - reserve), (critical, reserve)] {
        let stops = group.iter().map(|worker| {
            let why = Reason::new(
                "Terminated",
                "Pod was terminated in response to imminent node shutdown.",
            );
            worker.evict(
                why,
                worker.pod().grace_period_s().min(share.as_secs().cast_signed()),
                true,
            )
        });
        if tokio::time::timeout(share + Duration::from_secs(1), join_all(stops)).await.is_err() {
            tracing::warn!(?share, "pods have not stopped within their share of the shutdown");
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_loginds_signal_counts() {
        for (member, data, expected) in [
            ("PrepareForShutdown", "[true]", Some(true)),
            ("PrepareForShutdown", "[false]", Some(false)),
            ("PrepareForSleep", "[true]", None),
            ("NameLost", r#"[":1.7"]"#, None),
        ] {
            let line = format!(
                r#"{{"type":"signal","member":"{member}","payload":{{"type":"b","data":{data}}}}}"#
            );
            assert_eq!(super::shutdown_begins(&line), expected, "{line}");
        }
    }
}
