//! From a container's state to its problem, without IO.

use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::units::binary_size;
use isopod_diagnosis::Cause;

use crate::container::Container;
use crate::{SCHEDULE_LABEL, dependencies};

/// A server that ends sooner than this has not been stopped by anyone.
const EARLY_EXIT: Duration = Duration::from_secs(3);

/// The problem that a container's state shows.
#[derive(Debug)]
pub(crate) struct Verdict {
    pub(crate) cause: Cause,
    /// Whether its program has run, so that the log may say more.
    pub(crate) shows_log: bool,
    /// Whether nobody has tried to start the container.
    pub(crate) is_unstarted: bool,
}

/// Returns the problem that a container's state shows, if any.
pub(crate) fn diagnose(
    container: &Container,
    all: &[Container],
    now: Timestamp,
) -> Option<Verdict> {
    let (state, name) = (&container.inspect.state, container.name());
    let restarts = container.inspect.restart_count;
    let plain = |cause| Verdict { cause, shows_log: false, is_unstarted: false };
    let with_log = |cause| Verdict { shows_log: true, ..plain(cause) };
    let advise_command = |problem: &str, verb: &str| {
        plain(Cause::new(problem, format!("Run `isopod {verb} {name}`.")))
    };

    match container.status() {
        "created" | "exited" if !state.error.is_empty() => {
            Some(plain(start_failure(container, all)))
        }
        "created" if container.label(SCHEDULE_LABEL).is_some() => None,
        "created" if dependencies::is_needless_job(container, all) => None,
        "created" => Some(Verdict {
            is_unstarted: true,
            ..advise_command("it has not been started", "start")
        }),
        "paused" => Some(advise_command("it is paused", "unpause")),
        "dead" => Some(advise_command("its removal failed", "rm --force")),
        // After a reboot, the engine starts it once the network and its dependencies are there.
        "restarting" if restarts == 0 && !container.has_exited_with_error() => {
            Some(plain(Cause::new(
                "it waits to be started by its restart policy",
                "If that lasts, the engine's log says what it waits for.",
            )))
        }
        "restarting" => {
            let last = exit(container).unwrap_or_else(|| {
                let advice =
                    "Keep its process in the foreground, or use the restart policy on-failure.";
                Cause::new("it exited with code 0", advice)
            });
            let problem =
                format!("it is in a restart loop (restarts: {restarts}): {}", last.problem);
            Some(with_log(Cause { problem, ..last }))
        }
        "exited" if state.exit_code == 0 && is_left_behind(container, all) => {
            Some(advise_command("it is stopped while the rest of its project runs", "start"))
        }
        "exited" => exit(container).or_else(|| early_exit(container)).map(with_log),
        _ if is_looping(container, now) => Some(with_log(Cause::new(
            format!("it is in a restart loop (restarts: {restarts})"),
            format!("The cause should be in `isopod logs {name}`."),
        ))),
        _ if state.oom_killed => Some(with_log(out_of_memory(container, "one of its processes"))),
        _ => health(container).map(with_log),
    }
}

/// Returns whether a service that is always meant to run has been stopped, and others of its project
/// have not. A server that is asked to stop often exits with 0, as a finished job does.
pub(crate) fn is_left_behind(container: &Container, all: &[Container]) -> bool {
    let policy = container.inspect.host_config.restart_policy.name.as_str();
    let is_sibling =
        |other: &&Container| other.project().is_some() && other.project() == container.project();

    container.status() == "exited"
        && ["always", "unless-stopped"].contains(&policy)
        && all.iter().filter(is_sibling).any(Container::is_running)
}

/// Returns whether a running container is only between two of its crashes.
pub(crate) fn is_looping(container: &Container, now: Timestamp) -> bool {
    container.instance(now).may_be_looping()
}

fn start_failure(container: &Container, all: &[Container]) -> Cause {
    let error = &container.inspect.state.error;
    let is_port_taken =
        error.contains("port is already allocated") || error.contains("address already in use");
    let advice = if is_port_taken {
        port_advice(container, all)
    } else if let Some(advice) = command_advice(error) {
        advice.into()
    } else {
        "Correct the setting that the message names, and create the container again.".into()
    };
    Cause::new(format!("it cannot start: {error}"), advice)
}

/// Returns the advice for an error of a container's start, if its command could not be run.
pub fn command_advice(error: &str) -> Option<&'static str> {
    if error.contains("executable file not found") || error.contains("no such file or directory") {
        Some(
            "Check that its command, the command's interpreter and the sources of its mounts exist.",
        )
    } else if error.contains("permission denied") {
        Some("Check that its command is executable, and that its user may run it.")
    } else {
        None
    }
}

fn port_advice(container: &Container, all: &[Container]) -> String {
    let wanted = container.inspect.host_config.port_bindings.values().flatten().flatten();
    let ports = Vec::from_iter(wanted.map(|binding| &binding.host_port));
    for other in all.iter().filter(|other| other.is_running()) {
        let mut published = other.inspect.network_settings.ports.values().flatten().flatten();
        if let Some(binding) = published.find(|binding| ports.contains(&&binding.host_port)) {
            let (holder, port) = (other.name(), &binding.host_port);
            return format!(
                "The container {holder} has port {port}. Stop it, or publish another port."
            );
        }
    }
    "No container has the port now. Find the program with `ss -lntup`, or publish another port."
        .into()
}

fn out_of_memory(container: &Container, victim: &str) -> Cause {
    match u64::try_from(container.inspect.host_config.resources.memory).unwrap_or(0) {
        0 => Cause::new(
            format!("{victim} was killed because the host ran out of memory"),
            "Free memory on the host, or limit other containers with --memory.",
        ),
        limit => Cause::new(
            format!("{victim} was killed at the memory limit of {}", binary_size(limit)),
            "Raise the limit (--memory, or mem_limit in a compose file), or make the program use less.",
        ),
    }
}

/// Explains the last exit, unless it was a success.
fn exit(container: &Container) -> Option<Cause> {
    let state = &container.inspect.state;
    let code = state.exit_code;
    if code == 0 {
        return None;
    }
    if state.oom_killed {
        return Some(out_of_memory(container, "it"));
    }
    let (meaning, advice) = match code {
        126 => {
            (" (a command is not executable)", "Check the command's mode and the container's user.")
        }
        127 => (
            " (a command was not found)",
            "Check the command, and that the image has it and its libraries.",
        ),
        130 | 143 => (" (it was asked to stop)", "Start it again if that was not intended."),
        132 => (" (SIGILL)", "The program may be built for a newer CPU."),
        134 => (" (SIGABRT)", "The program aborted itself; its log should say why."),
        137 => (
            " (SIGKILL)",
            "It was killed, or ignored its stop signal. If so, handle SIGTERM or run it with --init.",
        ),
        139 => (" (SIGSEGV)", "The program crashed. Check that it matches the image's C library."),
        _ => ("", "The program itself failed; its log should say why."),
    };
    Some(Cause::new(format!("it exited with code {code}{meaning}"), advice))
}

/// Explains the success of a container that was meant to keep running, since it publishes a port
/// or has a domain.
fn early_exit(container: &Container) -> Option<Cause> {
    let state = &container.inspect.state;
    let start = Timestamp::parse(&state.started_at).ok()?;
    let runtime = start.elapsed_at(Timestamp::parse(&state.finished_at).ok()?);
    let purpose = match container.published().is_empty() {
        false => "publishes a port",
        true if container.has_domain() => "has a domain",
        true => return None,
    };

    (runtime < EARLY_EXIT).then(|| {
        Cause::new(
            format!("it {purpose}, but exited at once with code 0"),
            "A container ends with its command. Keep the server in the foreground, as nginx does with \
             -g 'daemon off;'.",
        )
    })
}

/// Returns the health check as a command line for a shell.
fn check_command(container: &Container) -> String {
    let test = container.inspect.config.healthcheck.iter().flat_map(|check| &check.test);
    let mut test = test.map(String::as_str);

    // The first word is the kind of the check, `CMD` or `CMD-SHELL`.
    let mut words = if test.next() == Some("CMD-SHELL") { vec!["sh", "-c"] } else { Vec::new() };
    words.extend(test);
    Vec::from_iter(words.into_iter().map(isopod_diagnosis::quote)).join(" ")
}

/// Explains a health check whose last run failed, unless the container is still healthy.
fn health(container: &Container) -> Option<Cause> {
    let health = container.inspect.state.health.as_ref()?;
    let last = health.log.last().filter(|last| last.exit_code != 0)?;
    let summary = match health.status.as_str() {
        "unhealthy" => {
            format!("its health check has failed {} times in a row", health.failing_streak)
        }
        "starting" => "its health check has not passed yet".to_owned(),
        _ => return None,
    };
    let output = last.output.trim().lines().last().unwrap_or("no output");

    let command = check_command(container);

    // For a missing program, the runtime says "executable file not found", and a shell exits with 127.
    let is_missing = output.contains("executable file not found")
        || (last.exit_code == 127 && output.ends_with("not found"));
    let advice = match is_missing {
        true => {
            "The image lacks the check's program. Install it there, or check with one that it has."
                .to_owned()
        }
        false => format!("Run the check yourself: `isopod exec {} {command}`.", container.name()),
    };
    Some(Cause::new(format!("{summary}, last with code {}: {output}", last.exit_code), advice))
}
