//! A container with its evidence, and the causes that need both. No IO.

use std::collections::BTreeSet;

use isopod_base::times::Timestamp;
use isopod_client::api::apps::verdict::Instance;
use isopod_diagnosis::{
    Cause, Mount, Observation, PortState, Problem, SHARED_MEMORY, closest, format_error,
    interpreter_cause, program_cause, startup_cause, storage_cause,
};
use isopod_docker_types::{ContainerInspect, MountPoint};

use crate::failures::SiteLog;
use crate::secrets::Secrets;
use crate::{
    DOMAIN_LABEL, ONE_OFF_LABEL, PROJECT_LABEL, SERVICE_LABEL, addresses, connections,
    dependencies, errors, fronts, logins, state,
};

const WEB_PORTS: [u16; 2] = [80, 443];
/// The exit codes after SIGINT and SIGTERM.
const STOP_REQUEST_CODES: [i64; 2] = [130, 143];

/// A container, and what was seen inside it.
#[derive(Debug, Default)]
pub(crate) struct Container {
    pub(crate) inspect: ContainerInspect,
    pub(crate) seen: Observation,
    /// Whether the engine refused the request for its log, as it does for some log drivers.
    pub(crate) is_log_unreadable: bool,
    /// The log that is searched: the last minutes if the container runs, or the end if it has failed.
    pub(crate) recent_log: Vec<String>,
    /// Its log at the times of failed requests. It is empty while its project's site works.
    pub(crate) site_log: SiteLog,
    /// The path and the first line of its command, if the kernel did not find a program for it.
    pub(crate) script: Option<(String, String)>,
    /// The project in its labels, also if it was run by hand and so is no part of that.
    pub(crate) labeled_project: Option<String>,
    /// The values that a report on it must not show.
    pub(crate) secrets: Secrets,
}

/// The problems of one container.
pub(crate) struct Diagnosis<'a> {
    pub(crate) problems: Vec<Problem>,
    /// The containers that it depends on and that have failed.
    pub(crate) culprits: Vec<&'a Container>,
}

impl Container {
    pub(crate) fn name(&self) -> &str {
        self.inspect.name.trim_start_matches('/')
    }

    pub(crate) fn label(&self, key: &str) -> Option<&str> {
        self.inspect.config.labels.get(key).map(String::as_str)
    }

    pub(crate) fn project(&self) -> Option<&str> {
        self.label(PROJECT_LABEL)
    }

    pub(crate) fn is_one_off(&self) -> bool {
        self.label(ONE_OFF_LABEL) == Some("True")
    }

    /// Returns whether the proxy sends it the requests for a domain.
    pub(crate) fn has_domain(&self) -> bool {
        self.label(DOMAIN_LABEL).is_some()
    }

    /// Returns the name by which the user's configuration knows it.
    pub(crate) fn host_name(&self) -> &str {
        self.label(SERVICE_LABEL).unwrap_or(self.name())
    }

    pub(crate) fn status(&self) -> &str {
        &self.inspect.state.status
    }

    pub(crate) fn is_running(&self) -> bool {
        self.status() == "running"
    }

    /// Returns whether its program chose to exit with an error. Codes from 128 on stand for signals.
    pub(crate) fn has_exited_with_error(&self) -> bool {
        (1..128).contains(&self.inspect.state.exit_code)
    }

    pub(crate) fn instance(&self, now: Timestamp) -> Instance {
        crate::instance_of(&self.inspect, &BTreeSet::new(), now)
    }

    pub(crate) fn variables(&self) -> Vec<(&str, &str)> {
        self.inspect.config.env.iter().filter_map(|it| it.split_once('=')).collect()
    }

    /// Names the owner of the network namespace that it shares.
    fn neighbour(&self) -> Option<&'static str> {
        match self.inspect.host_config.network_mode.as_str() {
            "host" => Some("a program on the host's network"),
            mode => {
                mode.starts_with("container:").then_some("the container whose network it joins")
            }
        }
    }

    /// Returns a cause as a problem of this container.
    pub(crate) fn has(&self, cause: Cause) -> Problem {
        cause.of(format!("container/{}", self.name()))
    }

    /// Returns the host's address and port, and the container's port, of each TCP binding.
    pub(crate) fn published(&self) -> Vec<(&str, u16, u16)> {
        // A port that the engine chooses is known only while the container runs.
        let ports = match self.is_running() {
            true => &self.inspect.network_settings.ports,
            false => &self.inspect.host_config.port_bindings,
        };
        // UDP bindings, and host ports that are not chosen yet, do not parse and are left out.
        let bindings =
            ports.iter().flat_map(|(port, list)| list.iter().flatten().map(move |it| (port, it)));
        bindings
            .filter_map(|(port, binding)| {
                let inside = port.strip_suffix("/tcp").unwrap_or(port).parse().ok()?;
                Some((binding.host_ip.as_str(), binding.host_port.parse().ok()?, inside))
            })
            .collect()
    }

    /// Returns its problems, with the deepest cause first.
    pub(crate) fn diagnose<'a>(&self, all: &'a [Self], now: Timestamp) -> Diagnosis<'a> {
        let failed = dependencies::failed(self, all);
        // The failure of a dependency says why a container was never started.
        let verdict =
            state::diagnose(self, all, now).filter(|it| failed.is_empty() || !it.is_unstarted);
        let has_failed = verdict.as_ref().is_some_and(|verdict| verdict.shows_log);

        // The deeper causes come first: they explain the exit code or the health check.
        let mut causes: Vec<Cause> = Vec::new();
        if verdict.is_some()
            && let Some((path, line)) = &self.script
        {
            causes.extend(interpreter_cause(path, line));
        }
        let was_stopped =
            self.status() == "exited" && STOP_REQUEST_CODES.contains(&self.inspect.state.exit_code);
        if (has_failed && !was_stopped) || self.is_running() {
            self.add_observed_causes(&mut causes, all, has_failed);
        }
        // A mount may hide a missing command. If `script` is set, only the interpreter is missing.
        let error = &self.inspect.state.error;
        let is_command_missing = self.script.is_none() && error.contains("no such file");
        if verdict.is_some() && is_command_missing {
            causes.extend(storage_cause(std::slice::from_ref(error), &self.mounts(), true));
        }
        causes.extend(verdict.as_ref().map(|verdict| verdict.cause.clone()));

        let mut problems = Vec::from_iter(causes.into_iter().map(|cause| self.has(cause)));
        let shows_log = has_failed || verdict.is_none();
        if shows_log && let Some(last) = problems.last_mut() {
            last.log.clone_from(&self.seen.log);
        }
        let advice = "Fix that service first, then run `isopod up` again.";
        problems.extend(failed.iter().map(|(problem, _)| self.has(Cause::new(problem, advice))));
        Diagnosis {
            problems,
            culprits: failed.iter().filter_map(|(_, culprit)| *culprit).collect(),
        }
    }

    /// Adds the causes that its log, its connections and its sockets show.
    fn add_observed_causes(&self, causes: &mut Vec<Cause>, all: &[Self], has_failed: bool) {
        if has_failed {
            causes.extend(format_error(&self.seen.log));
        }
        let is_unexplained = has_failed && causes.is_empty();
        let program = if is_unexplained { program_cause(&self.recent_log) } else { None };
        causes.extend(program.or_else(|| self.logged_cause(has_failed)));

        causes.extend(self.connection_causes(all, has_failed));
        causes.extend(self.unserved_port());
    }

    /// Returns the first cause in its log or its mounts: storage, start-up, then known errors.
    fn logged_cause(&self, has_failed: bool) -> Option<Cause> {
        let log = &self.seen.log;
        if let Some(cause) = storage_cause(log, &self.mounts(), has_failed) {
            return Some(cause);
        }

        let gave_up = has_failed && self.has_exited_with_error();
        if gave_up
            && let Some(cause) = startup_cause(log, Some(&self.variables()), self.neighbour())
        {
            return Some(cause);
        }

        if self.is_running() {
            errors::while_serving(self)
        } else if gave_up {
            errors::known(log, &self.secrets)
        } else {
            None
        }
    }

    fn connection_causes(&self, all: &[Self], has_failed: bool) -> Vec<Cause> {
        let mut causes = connections::diagnose(self, all, has_failed);
        // A wrong host name also causes refused logins, so logins count only if the names are right.
        if causes.is_empty() {
            causes.extend(logins::diagnose(self, all));
        }
        if self.is_running() {
            causes.extend(addresses::stale(self, all));
        }
        if causes.is_empty() {
            causes.extend(fronts::upstream_cause(self, all));
        }
        causes
    }

    /// Reports a published port that leads to no socket.
    pub(crate) fn unserved_port(&self) -> Option<Cause> {
        let (sockets, published) = (self.seen.listeners.as_ref()?, self.published());
        let is_loopback = |port: u16| matches!(sockets.state(port), PortState::Loopback(_));
        // Many files publish a port that is not in use yet, such as 443 beside 80.
        let is_served = published.iter().any(|(.., port)| sockets.state(*port) == PortState::Open);
        // But 433 beside an unpublished socket on 443 is a typo.
        let is_mistyped = |port: u16| {
            let mut missed = WEB_PORTS.into_iter().filter(|web| {
                sockets.state(*web) == PortState::Open && published.iter().all(|(.., it)| it != web)
            });
            sockets.state(port) == PortState::Closed
                && missed
                    .any(|web| closest(&port.to_string(), [web.to_string().as_str()]).is_some())
        };

        let (_, outside, inside) = published
            .iter()
            .find(|(.., port)| !is_served || is_loopback(*port) || is_mistyped(*port))?;
        self.closed_port(&format!("the published port {outside}"), *inside)
    }

    /// Says why a port accepts no connection from `source`.
    pub(crate) fn closed_port(&self, source: &str, port: u16) -> Option<Cause> {
        let sockets = self.seen.listeners.as_ref()?;
        let complaint = sockets.complaint("the container", port)?;
        let problem = format!("{source} leads to port {port}, but {complaint}");
        Some(Cause::new(problem, sockets.advice(port, "the container's side of the mapping")))
    }

    /// Returns its file systems, with the root.
    pub(crate) fn mounts(&self) -> Vec<Mount> {
        let config = &self.inspect.host_config;
        let root = Mount {
            path: "/".into(),
            label: "its root file system".into(),
            is_read_only: config.readonly_rootfs,
            read_only_advice: "Mount a volume or a tmpfs there, or remove read_only.".into(),
            full_advice: "`isopod system df` shows what uses the disk.".into(),
            ..Mount::default()
        };
        let tmpfs = Vec::from_iter(config.tmpfs.iter().map(|(path, options)| MountPoint {
            kind: "tmpfs".into(),
            destination: path.clone(),
            rw: !options.split(',').any(|option| option == "ro"),
            ..MountPoint::default()
        }));

        let mut mounts = vec![root];
        mounts.extend(self.inspect.mounts.iter().chain(&tmpfs).map(describe));
        if mounts.iter().all(|mount| mount.path != SHARED_MEMORY) {
            mounts.push(Mount {
                path: SHARED_MEMORY.into(),
                label: "its shared memory".into(),
                full_advice: "Raise --shm-size, or shm_size in a compose file.".into(),
                ..Mount::default()
            });
        }
        for mount in &mut mounts {
            mount.usage = self.seen.usage.get(&mount.path).copied();
            mount.is_empty = self.seen.empty_mounts.contains(&mount.path);
        }
        mounts
    }
}

fn describe(point: &MountPoint) -> Mount {
    let (label, full_advice) = match point.kind.as_str() {
        "volume" => (
            format!("the volume {}", point.name),
            "Give it more space, or delete data through its program. Never delete a database's files by hand.",
        ),
        "tmpfs" => ("the tmpfs".to_owned(), "Raise its size option, or use a volume."),
        _ => {
            (format!("the host's {}", point.source), "Free space on that file system of the host.")
        }
    };
    Mount {
        path: point.destination.clone(),
        label,
        is_read_only: !point.rw,
        read_only_advice: "Remove `ro` from the mount, or write elsewhere.".into(),
        full_advice: full_advice.into(),
        ..Mount::default()
    }
}
