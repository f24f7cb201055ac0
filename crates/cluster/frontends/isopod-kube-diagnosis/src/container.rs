//! Why a container does not start, crashes, or fails its probes.

use isopod_diagnosis::{
    Cause, Listeners, Observation, Problem, format_error, program_cause, startup_cause,
    storage_cause,
};

use crate::model::{Container, ContainerStatus, Event, Pod, Probe, Terminated, Typed};
use crate::{Cluster, ContainerKey, Inspection};

/// A restarted container that has run this long has recovered.
const STABLE_AFTER_S: i64 = 60;
/// One restart may be a reboot of the node.
const LOOP_RESTARTS: i64 = 2;
/// The time that a probe's Event may take to arrive.
const EVENT_DELAY_S: i64 = 10;
/// For this long, a pod or a container that is not ready is taken to be starting.
pub(crate) const START_S: i64 = 60;

/// A container with its pod.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) pod: Typed<'a, Pod>,
    pub(crate) spec: &'a Container,
    pub(crate) status: &'a ContainerStatus,
}

impl Cluster {
    pub(crate) fn container(&self, pod: Typed<'_, Pod>, status: &ContainerStatus) -> Vec<Problem> {
        let unknown = Container::default();
        let spec = pod.all_containers().find(|spec| spec.name == status.name).unwrap_or(&unknown);
        let member = Member { pod, spec, status };
        let named = |cause: Cause| {
            let problem = format!("container {} {}", status.name, cause.problem);
            pod.object.problem(problem, cause.advice)
        };
        if let Some(cause) = start_failure(status) {
            return vec![named(cause)];
        }
        let crash = self.crash(member);
        if crash.is_none() && status.state.running.is_none() {
            return Vec::new();
        }

        let nothing = Observation::default();
        let seen = self.inspect(member).unwrap_or(&nothing);
        let failure = match crash {
            Some(exit) => Some(self.exit_cause(member, exit, seen.listeners.as_ref())),
            None => self.failing_probe(member, seen.listeners.as_ref()),
        };

        // The deeper causes come first: they explain the exit code or the probe.
        let has_failed = failure.is_some();
        let storage = storage_cause(&seen.log, &self.mounts(member, seen), has_failed);
        let variables = spec.variables(seen);
        let known = (!seen.lacks_variables).then_some(variables.as_slice());
        let gave_up = crash.is_some_and(|exit| (1..128).contains(&exit.exit_code));
        let startup = startup_cause(&seen.log, known, neighbour(&pod)).filter(|_| gave_up);
        let program = format_error(&seen.log).or_else(|| program_cause(&seen.log));
        let inner = program.filter(|_| has_failed).or(storage).or(startup);
        let mut problems = Vec::from_iter(inner.map(|cause| {
            pod.object
                .problem(format!("container {}: {}", status.name, cause.problem), cause.advice)
        }));
        problems.extend(self.connections(member, seen, has_failed));
        problems.extend(failure.map(named));
        if let Some(last) = problems.last_mut() {
            last.log.clone_from(&seen.log);
        }
        problems
    }

    /// Returns the evidence from a container that runs or has crashed.
    fn inspect(&self, member: Member<'_>) -> Option<&Observation> {
        let Member { pod, spec, status } = member;
        let has_crashed = self.crash(member).is_some();
        let id = status.container_id.rsplit('/').next().filter(|_| status.state.running.is_some());
        let mounts = spec.volume_mounts.iter().map(|mount| mount.mount_path.clone());
        let seems_healthy = status.ready && !has_crashed;
        let seen = self.observe(Inspection {
            seems_healthy,
            // Secrets are read only where there is a failure to explain.
            sources: if seems_healthy { Vec::new() } else { spec.variable_sources() },
            key: ContainerKey {
                namespace: pod.object.namespace().to_owned(),
                pod: pod.object.name().to_owned(),
                container: status.name.clone(),
            },
            is_previous: has_crashed && status.state.terminated.is_none(),
            running_id: id.map(str::to_owned),
            mounts: mounts.chain(["/".to_owned()]).collect(),
        })?;

        self.checks(&["logs"]);
        if !seen.usage.is_empty() {
            self.checks(&["free space on volumes"]);
        } else if id.is_some() && !spec.volume_mounts.is_empty() {
            self.skips("free space on volumes, which needs root on the pod's node");
        }
        Some(seen)
    }

    /// Returns the listening sockets of a pod. Its containers share them.
    pub(crate) fn listeners(&self, pod: Typed<'_, Pod>) -> Option<&Listeners> {
        let running = pod.status.container_statuses.iter().filter(|it| it.state.running.is_some());
        let mut members = running.filter_map(|status| {
            let spec = pod.all_containers().find(|spec| spec.name == status.name)?;
            Some(Member { pod, spec, status })
        });
        members.find_map(|member| self.inspect(member)?.listeners.as_ref())
    }

    /// Returns the exit from which a container has not recovered.
    fn crash<'a>(&self, member: Member<'a>) -> Option<&'a Terminated> {
        let Member { pod, spec, status } = member;
        if let Some(exit) = &status.state.terminated {
            let is_init =
                pod.status.init_container_statuses.iter().any(|it| it.name == status.name);
            let policy = if is_init { &spec.restart_policy } else { &pod.spec.restart_policy };
            return (exit.exit_code != 0 || policy == "Always" && !pod.has_ended()).then_some(exit);
        }

        let last = status.last_state.terminated.as_ref()?;
        let Some(running) = &status.state.running else {
            let waiting = status.state.waiting.as_ref()?;
            return (waiting.reason == "CrashLoopBackOff").then_some(last);
        };
        let uptime_s = self.now_s.saturating_sub(running.started_at.0);
        let is_unproven = match self.killing_probe(member, last) {
            // It has not recovered until it has outlived the probe's next verdict.
            Some((probe, _)) => uptime_s < probe.map_or(0, Probe::verdict_s) + STABLE_AFTER_S,
            None if last.reason == "OOMKilled" => uptime_s < STABLE_AFTER_S,
            None => status.restart_count >= LOOP_RESTARTS && uptime_s < STABLE_AFTER_S,
        };
        is_unproven.then_some(last)
    }

    /// Returns the probe that ended a run, with its last failure.
    fn killing_probe<'a>(
        &'a self,
        member: Member<'a>,
        exit: &Terminated,
    ) -> Option<(Option<&'a Probe>, &'a Event)> {
        // A program that dies by itself fails its probe too, so the node's verdict is needed.
        let killing = self.event_of(member, exit.started_at.0, |event| {
            event.reason == "Killing" && event.message.contains(" probe")
        })?;
        let (kind, probe) = match killing.message.contains("startup probe") {
            true => ("Startup", &member.spec.startup_probe),
            false => ("Liveness", &member.spec.liveness_probe),
        };
        let failure = self.probe_failure(member, kind, exit.started_at.0);
        Some((probe.as_ref(), failure.unwrap_or(killing)))
    }

    fn exit_cause(
        &self,
        member: Member<'_>,
        exit: &Terminated,
        sockets: Option<&Listeners>,
    ) -> Cause {
        if exit.reason == "OOMKilled" {
            let limit = member.spec.resources.limits.memory.as_ref();
            let limit = limit.map(|limit| format!(" at its limit of {limit}")).unwrap_or_default();
            return Cause::new(
                format!("ran out of memory{limit}"),
                "Raise its resources.limits.memory.",
            );
        }
        if let Some((probe, failure)) = self.killing_probe(member, exit) {
            let problem = format!("is killed by its probe: {}", failure.message);
            let advice = "Correct the probe's port and path. If the program starts slowly, add a \
                          startupProbe or give it more time.";
            return with_port(Cause::new(problem, advice), member, probe, sockets);
        }

        let previous = if member.status.state.terminated.is_none() { " --previous" } else { "" };
        let logs = self.logs_advice(member, previous);
        let meaning = match exit.exit_code {
            0 => {
                let advice = "Keep its command in the foreground, or use a Job.";
                return Cause::new("exits with code 0 and is restarted", advice);
            }
            126 => " (a command is not executable)",
            127 => " (a command was not found)",
            137 => " (SIGKILL)",
            139 => " (SIGSEGV)",
            _ => "",
        };
        Cause::new(format!("exited with code {}{meaning}", exit.exit_code), logs)
    }

    fn failing_probe(&self, member: Member<'_>, sockets: Option<&Listeners>) -> Option<Cause> {
        let Member { pod, spec, status } = member;
        let started_s = status.state.running.as_ref()?.started_at.0;
        let logs = self.logs_advice(member, "");

        if let Some(probe) = &spec.liveness_probe {
            let since_s = started_s.max(self.now_s - probe.period_seconds - EVENT_DELAY_S);
            if let Some(failure) = self.probe_failure(member, "Liveness", since_s) {
                let problem = format!("is about to be restarted: {}", failure.message);
                let cause = Cause::new(problem, format!("Check the probe's port and path. {logs}"));
                return Some(with_port(cause, member, Some(probe), sockets));
            }
        }
        if status.ready {
            return None;
        }
        let is_init = pod.spec.init_containers.iter().any(|init| init.name == spec.name);
        if is_init && spec.restart_policy != "Always" {
            return Some(Cause::new("is an init container that has not finished", logs));
        }

        // With the pod's sockets, a wrong port can be told from a slow start.
        let is_starting = spec.startup_probe.is_some()
            && self.now_s - started_s < START_S
            && self.probe_failure(member, "Readiness", started_s).is_none();
        if is_starting && sockets.is_none() {
            let advice = format!("If that lasts, check the startup probe's port and path. {logs}");
            return Some(Cause::new("is still starting", advice));
        }

        let probes = [("Readiness", &spec.readiness_probe), ("Startup", &spec.startup_probe)];
        let failing = probes.into_iter().find_map(|(kind, probe)| {
            Some((probe.as_ref(), self.probe_failure(member, kind, started_s)?))
        });
        let detail = failing.map(|(_, event)| format!(": {}", event.message)).unwrap_or_default();
        let advice = format!("Check the probe's port and path. {logs}");
        let probe = failing.map_or(spec.readiness_probe.as_ref(), |(probe, _)| probe);
        let cause = Cause::new(format!("runs but is not ready{detail}"), advice);
        Some(with_port(cause, member, probe, sockets))
    }

    fn probe_failure(&self, member: Member<'_>, kind: &str, since_s: i64) -> Option<&Event> {
        self.event_of(member, since_s, |it| {
            it.reason == "Unhealthy" && it.message.starts_with(kind)
        })
    }

    /// Returns a container's latest Event since a time that passes a test.
    fn event_of(
        &self,
        member: Member<'_>,
        since_s: i64,
        test: impl Fn(&Event) -> bool,
    ) -> Option<&Event> {
        let suffix = format!("{{{}}}", member.status.name);
        self.last_event(member.pod.object, |event| {
            let path = &event.involved_object.field_path;
            (path.is_empty() || path.ends_with(&suffix))
                && event.last_timestamp.0 >= since_s
                && test(event)
        })
    }

    fn logs_advice(&self, member: Member<'_>, flags: &str) -> String {
        let words = format!("logs {} -c {}{flags}", member.pod.object.name(), member.status.name);
        format!("Read {}.", self.kubectl(member.pod.object, &words))
    }
}

impl Probe {
    /// Returns the time from a container's start until a probe that always fails ends it.
    fn verdict_s(&self) -> i64 {
        let failures_s = self.period_seconds.saturating_mul(self.failure_threshold);
        self.initial_delay_seconds.saturating_add(failures_s)
    }
}

/// Names the others that share a container's network namespace.
fn neighbour(pod: &Pod) -> Option<&'static str> {
    if pod.spec.host_network {
        return Some("a program on the node's network");
    }
    (pod.all_containers().count() > 1).then_some("another container of the pod")
}

fn start_failure(status: &ContainerStatus) -> Option<Cause> {
    let waiting = status.state.waiting.as_ref();
    let (reason, message) = waiting.map_or(("", ""), |it| (&it.reason, &it.message));
    let exit = match reason {
        "CrashLoopBackOff" => &status.last_state.terminated,
        _ => &status.state.terminated,
    };
    let start_error = exit.as_ref().filter(|exit| exit.reason == "StartError");

    let (problem, advice) = match reason {
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => (
            "has an image that cannot be pulled",
            "Check its name and tag, and imagePullSecrets. An image built on the node needs \
             imagePullPolicy: IfNotPresent.",
        ),
        "CreateContainerConfigError" => {
            ("cannot be configured", "Create what is missing, or correct the pod's spec.")
        }
        _ if start_error.is_some() || reason.ends_with("Error") => {
            ("cannot start", "Check its command and its mounts.")
        }
        _ => return None,
    };
    let message = start_error.map_or(message, |exit| &exit.message);
    Some(Cause::new(format!("{problem}: {message}"), advice))
}

/// Sharpens the cause of a failing probe if nothing listens on its port.
fn with_port(
    cause: Cause,
    member: Member<'_>,
    probe: Option<&Probe>,
    sockets: Option<&Listeners>,
) -> Cause {
    let sharpened = || {
        let (probe, sockets) = (probe?, sockets?);
        let target = [&probe.http_get, &probe.tcp_socket, &probe.grpc].into_iter().flatten().next();
        let port = member.pod.resolve(target.filter(|it| it.host.is_empty())?.port.as_ref()?)?;
        let complaint = sockets.complaint("the pod", port)?;
        let problem = format!("{}; the probe uses port {port}, but {complaint}", cause.problem);
        Some(Cause::new(problem, sockets.advice(port, "the probe's port")))
    };
    sharpened().unwrap_or(cause)
}
