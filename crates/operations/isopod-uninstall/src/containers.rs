//! Stops containers and pods, once the daemons have ended.
//!
//! A helper process opens the engine's data and does what the engine does when the host shuts down.
//! Stop signals, grace periods and preStop hooks thus apply, and restart policies bring the
//! containers back after a new installation. What that leaves, for example because the data is
//! damaged, is ended through the runtime's state.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_engine::{Config, Engine};
use isopod_pods::Pods;
use isopod_runtime::Runtime;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::files::entries;
use crate::installation::Installation;
use crate::phase::Step;
use crate::processes::Process;

/// The variable that makes `isopod uninstall` the helper. It holds an [`Order`].
const HELPER_VARIABLE: &str = "_ISOPOD_STOP_CONTAINERS";
/// The grace period of containers whose own is unknown.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// The time that a supervisor takes to write its container's last output.
const HELPER_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The engine whose containers the helper stops.
#[derive(Serialize, Deserialize)]
struct Order {
    data_root: PathBuf,
    exec_root: PathBuf,
    default_stop_timeout_s: Option<i64>,
}

/// Returns the IDs of the containers that the runtime knows. [`survey`] reports a failure to list them.
pub(crate) fn running(installation: &Installation) -> Vec<String> {
    let lists = installation.exec_root.iter().map(|root| Runtime::new(root.join("runtime")).list());
    lists.flatten().flatten().map(|(id, _)| id).collect()
}

/// Stops the containers gracefully.
pub(crate) fn survey(installation: &Installation) -> Result<Vec<Step>> {
    let Some(exec_root) = &installation.exec_root else { return Ok(Vec::new()) };
    let containers = Runtime::new(exec_root.join("runtime")).list()?.len();
    let pods = isopod_base::files::list(&exec_root.join("pods"))?.len();
    if containers + pods == 0 {
        return Ok(Vec::new());
    }

    let order = serde_json::to_string(&Order {
        data_root: installation.given_data_root.clone(),
        exec_root: exec_root.clone(),
        default_stop_timeout_s: installation.default_stop_timeout_s,
    })?;
    let journal = installation.data_root.join("journal");
    let stop = move || {
        // Opening the engine would create the data root, and kill its containers as orphans.
        ensure!(journal.is_dir(), "{} is missing", journal.display());
        run_helper(&order)
    };
    Ok(vec![Step::new(format!("stop containers ({containers}) and pods ({pods})"), stop)])
}

/// The engine's threads would repair the rules that are removed next, so it gets its own process.
fn run_helper(order: &str) -> Result<()> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").arg("uninstall").env(HELPER_VARIABLE, order).stdin(Stdio::null());
    let output = command.output().context("start the helper")?;

    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", complaint.trim().trim_start_matches("isopod: "));
    Ok(())
}

/// Does the helper's work, if this process is the helper.
pub(crate) fn run_if_helper() -> Option<Result<()>> {
    let order = std::env::var(HELPER_VARIABLE).ok()?;
    Some(serde_json::from_str(&order).map_err(Into::into).and_then(stop_gracefully))
}

fn stop_gracefully(order: Order) -> Result<()> {
    let mut config =
        Config { data_root: order.data_root, exec_root: order.exec_root, ..Config::for_host()? };
    if let Some(timeout_s) = order.default_stop_timeout_s {
        config.live.stop_timeout_s = timeout_s;
    }
    if config.rootless {
        isopod_engine::rootless::enter(&config.exec_root)?;
    }

    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let outcome = runtime.block_on(async {
        let engine = Engine::open_for_shutdown(config).await?;
        // The pods' name service answers while their containers end.
        let pods = Pods::open(Arc::clone(&engine))?;
        engine.tasks.stop_containers_for_shutdown().await;

        let stop = move || pods.list().iter().try_for_each(|sandbox| pods.stop(&sandbox.id));
        tokio::task::spawn_blocking(stop).await??;
        anyhow::Ok(())
    });
    runtime.shutdown_timeout(GRACE_PERIOD);
    outcome
}

/// Ends the containers that are left, and the processes that served them.
pub(crate) fn survey_remains(installation: &Installation) -> Result<Vec<Step>> {
    let Some(exec_root) = installation.exec_root.clone() else { return Ok(Vec::new()) };
    let runtime = Runtime::new(exec_root.join("runtime"));
    let left = runtime.list()?;
    if !left.is_empty() {
        // A container that has just ended is listed until its supervisor has cleaned up.
        let inits =
            left.iter().filter_map(|(_, container)| container.as_ref().ok()?.init().ok()?);
        let description = match inits.count() {
            0 => "delete the state of containers that have ended".to_owned(),
            count => format!("kill containers ({count})"),
        };
        return Ok(vec![Step::new(description, move || kill(&runtime))]);
    }

    let inits = Vec::from_iter(entries(&exec_root.join("pods")).iter().filter_map(|it| init(it)));
    let networks = exec_root.join("network");
    let serves_containers = |process: &Process| {
        // A rootless engine's port forwarders and its slirp4netns have their lock as standard input.
        let holds_lock = process.standard_input().is_some_and(|file| file.starts_with(&networks));
        let is_supervisor = process.exec_root().is_some_and(|root| root == exec_root);

        inits.contains(&(process.pid, process.start_ticks))
            || ((holds_lock || is_supervisor) && process.sees(&exec_root))
    };
    let step = |process: Process| {
        Step::new(format!("stop {process}"), move || process.stop(HELPER_GRACE_PERIOD))
    };
    Ok(Process::all().into_iter().filter(serves_containers).map(step).collect())
}

/// Returns the ID and the start time of a pod's init.
fn init(pod: &Path) -> Option<(i32, u64)> {
    let text = fs::read_to_string(pod.join("init")).ok()?;
    let (pid, start_ticks) = text.split_once(' ')?;
    Some((pid.parse().ok()?, start_ticks.parse().ok()?))
}

/// Sends SIGTERM to all containers, and deletes them and their cgroups after one grace period.
fn kill(runtime: &Runtime) -> Result<()> {
    let containers = runtime.list()?.into_iter().filter_map(|(_, container)| container.ok());
    let inits = Vec::from_iter(containers.filter_map(|it| Process::read(it.init().ok()??)));
    inits.iter().try_for_each(|init| init.signal(Signal::TERM))?;

    let deadline = Instant::now() + GRACE_PERIOD;
    for init in &inits {
        init.wait(deadline.saturating_duration_since(Instant::now()))?;
    }

    for (id, container) in runtime.list()? {
        let deleted = container.and_then(|container| container.delete(true));
        // Its supervisor deletes it too, at the same moment.
        if runtime.root().join(&id).exists() {
            deleted.with_context(|| format!("container {id}"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installation::PodRecords;

    #[test]
    fn an_unreadable_runtime_is_not_an_idle_one() {
        for name in ["runtime", "pods"] {
            let root = tempfile::tempdir().unwrap();
            let installation = Installation {
                given_data_root: root.path().into(),
                data_root: root.path().into(),
                owns_data_root: true,
                exec_root: Some(root.path().into()),
                socket: None,
                settings_directory: None,
                default_stop_timeout_s: None,
                is_default: false,
                is_rootless: false,
                clusters: Vec::new(),
                pods: PodRecords::default(),
            };
            assert!(survey(&installation).unwrap().is_empty());

            // Unlike a directory's mode, a loop of links stops root too.
            std::os::unix::fs::symlink(name, root.path().join(name)).unwrap();
            assert!(survey(&installation).is_err(), "{name}");
        }
    }
}
