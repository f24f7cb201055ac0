//! Converts a container to the [`Instance`] by which releases and `isopod status` judge it. No IO.

use std::collections::BTreeSet;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_client::api::apps::verdict::{Check, Instance, State};
use isopod_docker_types::ContainerInspect;

/// The exit codes after SIGINT, SIGKILL and SIGTERM, with which `stop` ends a container.
const STOP_CODES: [i64; 3] = [130, 137, 143];

/// Returns a container's state, without its health check's output, which may hold secrets.
/// `stops` are the runs that a user is known to have stopped, each as `ID STARTED_AT`.
#[must_use]
pub fn instance_of(
    container: &ContainerInspect,
    stops: &BTreeSet<String>,
    now: Timestamp,
) -> Instance {
    let run = format!("{} {}", container.id, container.state.started_at);
    let check = match container.state.health.as_ref().map(|health| health.status.as_str()) {
        Some("healthy") => Check::Passing,
        Some("unhealthy") => Check::Failing(String::new()),
        Some("starting") => Check::Starting(String::new()),
        _ => Check::Absent,
    };
    Instance {
        name: container.name.trim_start_matches('/').to_owned(),
        id: container.id.clone(),
        state: state(container, stops.contains(&run), now),
        run,
        check,
        restarts: container.restart_count.try_into().unwrap_or(u32::MAX),
        ..Instance::default()
    }
}

fn state(container: &ContainerInspect, was_stopped: bool, now: Timestamp) -> State {
    let state = &container.state;
    // These policies restart a container even after a success, so it is down only if it was stopped.
    let policy = container.host_config.restart_policy.name.as_str();
    let is_kept_down = matches!(policy, "always" | "unless-stopped") && state.exit_code == 0;
    let was_signaled = STOP_CODES.contains(&state.exit_code) && !state.oom_killed;

    match state.status.as_str() {
        "restarting" => State::Restarting(state.exit_code),
        "running" | "paused" => {
            // Without a valid start time, the container does not count as recently started.
            let age = Timestamp::parse(&state.started_at).map(|time| time.elapsed_at(now));
            State::Running(age.unwrap_or(Duration::MAX))
        }
        "created" if state.exit_code == 0 => State::Stopped(None),
        _ if was_stopped || is_kept_down || was_signaled => State::Stopped(Some(state.exit_code)),
        _ => State::Exited(state.exit_code),
    }
}
