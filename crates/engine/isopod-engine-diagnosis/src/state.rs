//! From an inspected container to its problem, without IO.

use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::units::binary_size;
use serde_json::Value;

use crate::{name_of, text};

/// A container that was restarted this often, and has run for less than [`STABLE_AFTER`], is in a loop.
const LOOP_RESTARTS: i64 = 3;
const STABLE_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Cause {
    pub(crate) problem: String,
    pub(crate) advice: String,
    pub(crate) shows_log: bool,
    /// Whether nobody has tried to start the container.
    pub(crate) is_unstarted: bool,
}

fn cause(problem: impl Into<String>, advice: impl Into<String>) -> Cause {
    Cause { problem: problem.into(), advice: advice.into(), ..Cause::default() }
}

/// Returns a container's problem. `all` is the engine's list of containers.
pub(crate) fn diagnose(container: &Value, all: &[Value], now: Timestamp) -> Option<Cause> {
    let (state, name) = (&container["State"], text(&container["Name"]).trim_start_matches('/'));
    let restarts = container["RestartCount"].as_i64().unwrap_or(0);
    let uptime = Timestamp::parse(text(&state["StartedAt"])).map(|start| start.elapsed_at(now));
    let is_looping = restarts >= LOOP_RESTARTS && uptime.is_ok_and(|time| time < STABLE_AFTER);
    let with_log = |cause| Some(Cause { shows_log: true, ..cause });
    match text(&state["Status"]) {
        "created" | "exited" if !text(&state["Error"]).is_empty() => {
            Some(start_failure(container, all))
        }
        "created" => Some(Cause {
            is_unstarted: true,
            ..cause("it has not been started", format!("Run `isopod start {name}`."))
        }),
        "paused" => Some(cause("it is paused", format!("Run `isopod unpause {name}`."))),
        "dead" => {
            Some(cause("its removal failed", format!("Run `isopod rm --force {name}` again.")))
        }
        "restarting" => {
            let last = exit(container).unwrap_or_else(|| {
                let advice =
                    "Keep its process in the foreground, or use the restart policy on-failure.";
                cause("it exited with code 0", advice)
            });
            let problem =
                format!("it is in a restart loop (restarts: {restarts}): {}", last.problem);
            with_log(Cause { problem, ..last })
        }
        "exited" => exit(container).and_then(with_log),
        _ if is_looping => with_log(cause(
            format!("it is in a restart loop (restarts: {restarts})"),
            format!("The cause should be in `isopod logs {name}`."),
        )),
        _ if state["OOMKilled"] == true => {
            with_log(out_of_memory(container, "one of its processes"))
        }
        _ => health(container, name).and_then(with_log),
    }
}

fn start_failure(container: &Value, all: &[Value]) -> Cause {
    let error = text(&container["State"]["Error"]);
    let has = |parts: &[&str]| parts.iter().any(|part| error.contains(part));
    let advice = if has(&["port is already allocated", "address already in use"]) {
        port_advice(container, all)
    } else if has(&["executable file not found", "no such file or directory"]) {
        "Check that its command, the command's interpreter and the sources of its mounts exist."
            .into()
    } else if has(&["permission denied"]) {
        "Check that its command is executable, and that its user may run it.".into()
    } else {
        "Correct the setting that the message names, and create the container again.".into()
    };
    cause(format!("it cannot start: {error}"), advice)
}

fn port_advice(container: &Value, all: &[Value]) -> String {
    let bindings = container["HostConfig"]["PortBindings"].as_object().into_iter().flatten();
    let wanted = bindings.flat_map(|(_, list)| list.as_array().into_iter().flatten());
    let ports = Vec::from_iter(wanted.filter_map(|it| text(&it["HostPort"]).parse::<u16>().ok()));
    for other in all {
        let mut published =
            other["Ports"].as_array().into_iter().flatten().map(|it| &it["PublicPort"]);
        if let Some(port) = published.find(|port| ports.iter().any(|own| *port == own)) {
            let holder = name_of(other);
            return format!(
                "The container {holder} has port {port}. Stop it, or publish another port."
            );
        }
    }
    "No container has the port now. Find the program with `ss -lntup`, or publish another port."
        .into()
}

fn out_of_memory(container: &Value, victim: &str) -> Cause {
    match container["HostConfig"]["Memory"].as_u64().unwrap_or(0) {
        0 => cause(
            format!("{victim} was killed because the host ran out of memory"),
            "Free memory on the host, or limit other containers with --memory.",
        ),
        limit => cause(
            format!("{victim} was killed at the memory limit of {}", binary_size(limit)),
            "Raise the limit (--memory, or mem_limit in a compose file), or make the program use less.",
        ),
    }
}

/// Explains the last exit, unless it was a success.
fn exit(container: &Value) -> Option<Cause> {
    let code = container["State"]["ExitCode"].as_i64().filter(|code| *code != 0)?;
    if container["State"]["OOMKilled"] == true {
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
    Some(cause(format!("it exited with code {code}{meaning}"), advice))
}

fn health(container: &Value, name: &str) -> Option<Cause> {
    let health = &container["State"]["Health"];
    let last = health["Log"].as_array()?.last().filter(|last| last["ExitCode"] != 0)?;
    let summary = match text(&health["Status"]) {
        "unhealthy" => {
            format!("its health check has failed {} times in a row", health["FailingStreak"])
        }
        "starting" => "its health check has not passed yet".to_owned(),
        _ => return None,
    };
    let output = text(&last["Output"]).trim().lines().last().unwrap_or("no output");
    let test = container["Config"]["Healthcheck"]["Test"].as_array().map_or(&[][..], Vec::as_slice);
    let command = Vec::from_iter(test.iter().skip(1).map(text)).join(" ");
    Some(cause(
        format!("{summary}, last with code {}: {output}", last["ExitCode"]),
        format!("Run the check with `isopod exec {name}`: {command}"),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn states_have_their_causes() {
        let now = Timestamp::parse("2026-01-01T00:10:00Z").unwrap();
        let failed_check = json!([{"ExitCode": 7, "Output": "trying\nrefused\n"}]);
        for (state, restarts, expected) in [
            (json!({"Status": "running"}), 0, None),
            (json!({"Status": "exited", "ExitCode": 0}), 0, None),
            (json!({"Status": "running", "StartedAt": "2026-01-01T00:00:00Z"}), 9, None),
            (
                json!({"Status": "running", "StartedAt": "2026-01-01T00:09:50Z"}),
                9,
                Some("restart loop"),
            ),
            (
                json!({"Status": "restarting", "ExitCode": 0}),
                2,
                Some("(restarts: 2): it exited with code 0"),
            ),
            (json!({"Status": "exited", "ExitCode": 127}), 0, Some("not found")),
            (json!({"Status": "exited", "ExitCode": 137}), 0, Some("SIGKILL")),
            (
                json!({"Status": "exited", "ExitCode": 137, "OOMKilled": true}),
                0,
                Some("limit of 8MiB"),
            ),
            (json!({"Status": "running", "OOMKilled": true}), 0, Some("one of its processes")),
            (
                json!({"Status": "running", "Health": {"Status": "healthy", "Log": failed_check}}),
                0,
                None,
            ),
            (
                json!({"Status": "running", "Health": {"Status": "unhealthy", "FailingStreak": 4, "Log": failed_check}}),
                0,
                Some("4 times in a row, last with code 7: refused"),
            ),
        ] {
            let container = json!({"State": state, "RestartCount": restarts, "HostConfig": {"Memory": 8 << 20}});
            match (diagnose(&container, &[], now), expected) {
                (None, None) => {}
                (Some(cause), Some(part)) if cause.problem.contains(part) => {}
                (found, _) => panic!("{state}: {found:?}"),
            }
        }
    }
}
