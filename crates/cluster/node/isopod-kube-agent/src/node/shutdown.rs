//! Graceful node shutdown: systemd-logind delays the shutdown until the pods have stopped.
//!
//! It uses two of systemd's own programs, which end when the agent closes their pipes.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use isopod_kube_pods::Reason;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::agent::Agent;
use crate::describe;

const SIGNAL: &str = "type='signal',sender='org.freedesktop.login1',member='PrepareForShutdown'";
const RETRY_PAUSE: Duration = Duration::from_secs(60);

pub(crate) async fn await_shutdown(agent: Arc<Agent>) {
    while !agent.options.shutdown_grace_period.is_zero() {
        let Err(error) = follow_logind(&agent).await;
        let message = format!("Graceful node shutdown is unavailable: {error}");
        tracing::warn!("{message}");
        agent.node_event("Warning", "KubeletSetupFailed", &message);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn follow_logind(agent: &Agent) -> Result<std::convert::Infallible, String> {
    let mut monitor = spawn("busctl", &["--system", "--json=short", "--match", SIGNAL, "monitor"])?;
    let mut lines = BufReader::new(monitor.stdout.take().ok_or("busctl has no output")?).lines();
    let inhibit = || {
        spawn(
            "systemd-inhibit",
            &["--what=shutdown", "--mode=delay", "--who=isopod", "--why=Stopping pods", "cat"],
        )
    };
    let mut inhibitor = Some(inhibit()?);
    loop {
        let line = lines.next_line().await.map_err(describe)?.ok_or("busctl monitor has ended")?;
        let message: Value = serde_json::from_str(&line).unwrap_or_default();
        let (true, Some(begins)) =
            (message["member"] == "PrepareForShutdown", message["payload"]["data"][0].as_bool())
        else {
            continue;
        };
        agent.is_shutting_down.store(begins, Ordering::Relaxed);
        agent.node_changed.notify_one();
        if begins {
            agent.node_event("Normal", "Shutdown", "Shutdown manager detected shutdown event");
            stop_pods(agent).await;
            drop(inhibitor.take());
        } else if inhibitor.is_none() {
            inhibitor = Some(inhibit()?);
        }
    }
}

fn spawn(program: &str, arguments: &[&str]) -> Result<Child, String> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    command.spawn().map_err(|error| format!("run {program}: {error}"))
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
        tokio::time::timeout(share + Duration::from_secs(1), join_all(stops)).await.ok();
    }
}
