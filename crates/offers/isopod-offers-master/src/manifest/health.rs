//! A task's health check, which runs as the readiness probe of its container.
//!
//! Mesos sends HTTP and TCP checks to the loopback address of the task's network. A probe of the
//! node cannot reach that, so the node's toolbox makes the request from within the container.

use isopod_kube_types::IntOrString;
use isopod_kube_types::core::{ExecAction, HTTPGetAction, Probe, TCPSocketAction};

use super::command::words;
use super::pod::literal;
use super::{Draft, Translation};
use crate::error::{Checked, FieldError, require};
use crate::messages::{
    CheckType, CommandInfo, Double, Environment, HealthCheckInfo, HttpCheck, IpProtocol, TcpCheck,
    Variable, VariableType,
};

/// isopod's engine mounts the toolbox of this image into each container of the pod.
const TOOLBOX_ANNOTATION: &str = "isopod.io/toolbox";
const TOOLBOX: &str = "/.isopod/isobox";

/// The timing of a health check, with Mesos' defaults. Times are whole seconds, as probes have them.
pub(crate) struct HealthCheck {
    delay: i64,
    interval: i64,
    timeout: i64,
    grace: i64,
    /// The consecutive failures that kill the task. Zero never does.
    pub(crate) failures: i64,
}

impl HealthCheck {
    pub(crate) fn new(info: &HealthCheckInfo) -> Self {
        let whole = |number: Option<Double>, default: f64| {
            number.map_or(default, |it| it.0).clamp(0.0, 1e6).ceil() as i64
        };
        Self {
            delay: whole(info.delay_seconds, 15.0),
            interval: whole(info.interval_seconds, 10.0).max(1),
            timeout: whole(info.timeout_seconds, 20.0).max(1),
            grace: whole(info.grace_period_seconds, 10.0),
            failures: whole(info.consecutive_failures, 3.0),
        }
    }

    /// Returns the running time after which a task that has never been healthy is unhealthy.
    pub(crate) fn first_verdict_ms(&self) -> i64 {
        let probing = self.interval * self.failures.max(1) + self.timeout.min(self.interval);
        (self.delay.max(self.grace) + probing) * 1000
    }
}

impl<'a> Translation<'a> {
    pub(super) fn add_probe(
        &mut self,
        info: &HealthCheckInfo,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let HealthCheckInfo {
            r#type,
            command,
            http,
            tcp,
            // `HealthCheck` reads these.
            delay_seconds: _,
            interval_seconds: _,
            timeout_seconds: _,
            grace_period_seconds: _,
            consecutive_failures: _,
        } = info;
        let command = command.as_ref().filter(|command| command.value.is_some());
        let action = match (r#type, command, http, tcp) {
            (CheckType::Command | CheckType::Absent, Some(command), ..) => {
                self.command_probe(command, draft).map_err(|error| error.within("command"))?
            }
            (CheckType::Http | CheckType::Absent, _, Some(http), _) => {
                self.http_probe(http, draft)?
            }
            (CheckType::Tcp | CheckType::Absent, .., Some(tcp)) => self.tcp_probe(tcp, draft)?,
            _ => {
                let problem = "it needs the command, http or tcp that its type names";
                return Err(FieldError::new("", problem));
            }
        };

        let check = HealthCheck::new(info);
        draft.container.readiness_probe = Some(Box::new(Probe {
            initial_delay_seconds: check.delay,
            period_seconds: check.interval,
            timeout_seconds: check.timeout,
            failure_threshold: check.failures.max(1),
            ..action
        }));
        Ok(())
    }

    fn command_probe(&mut self, command: &CommandInfo, draft: &Draft<'a>) -> Checked<Probe> {
        let CommandInfo {
            value,
            shell,
            arguments,
            environment: Environment { variables },
            user,
            uris,
        } = command;
        if user.is_some() || !uris.is_empty() {
            self.ignore(
                "health_check.command.user and uris",
                "the check runs in the task's container",
            );
        }

        // A probe has no environment of its own, so `env` adds the check's to the task's.
        let mut line = Vec::new();
        if !variables.is_empty() {
            line.extend(self.mount_toolbox(draft).then(|| TOOLBOX.to_owned()));
            line.push("env".to_owned());
        }
        for Variable { name, value, r#type, secret: _ /* refused by its type */ } in variables {
            let problem = "a health check cannot have secrets; give them to the task";
            require(*r#type == VariableType::Value, "environment", problem)?;
            let is_name = !name.is_empty() && !name.starts_with('-') && !name.contains('=');
            require(is_name, "environment", "a variable has an invalid name")?;
            line.push(literal(&format!("{name}={value}")));
        }
        line.extend(words(value.as_deref().unwrap_or_default(), *shell, arguments));
        Ok(exec(line))
    }

    fn http_probe(&mut self, check: &HttpCheck, draft: &Draft<'a>) -> Checked<Probe> {
        let HttpCheck { port, path, scheme, statuses, protocol } = check;
        check_port("http.port", *port)?;
        let scheme = scheme.as_deref().unwrap_or("http").to_lowercase();
        require(matches!(&*scheme, "http" | "https"), "http.scheme", "expected http or https")?;
        if !statuses.is_empty() {
            self.ignore("health_check.http.statuses", "as in Mesos, 200 to 399 are healthy");
        }

        let path = format!("/{}", path.strip_prefix('/').unwrap_or(path));
        if !self.reaches_loopback(draft) {
            let action = HTTPGetAction {
                port: IntOrString::Int((*port).into()),
                path,
                scheme: Some(scheme.to_uppercase().as_str().into()),
                ..HTTPGetAction::default()
            };
            return Ok(Probe { http_get: Some(action.into()), ..Probe::default() });
        }
        let host = if *protocol == IpProtocol::V6 { "[::1]" } else { "127.0.0.1" };
        let url = literal(&format!("{scheme}://{host}:{port}{path}"));
        // Like Mesos' `curl -L -k`, this follows redirects and accepts any certificate.
        let line =
            [TOOLBOX, "wget", "-q", "-Y", "off", "--no-check-certificate", "-O", "/dev/null", &url];
        Ok(exec(line))
    }

    fn tcp_probe(&mut self, check: &TcpCheck, draft: &Draft<'a>) -> Checked<Probe> {
        let TcpCheck { port, protocol } = check;
        check_port("tcp.port", *port)?;
        if !self.reaches_loopback(draft) {
            let action =
                TCPSocketAction { port: IntOrString::Int((*port).into()), ..Default::default() };
            return Ok(Probe { tcp_socket: Some(action.into()), ..Probe::default() });
        }
        let host = if *protocol == IpProtocol::V6 { "::1" } else { "127.0.0.1" };
        Ok(exec([TOOLBOX, "nc", "-z", host, &port.to_string()]))
    }

    fn reaches_loopback(&mut self, draft: &Draft<'a>) -> bool {
        let has_toolbox = self.mount_toolbox(draft);
        if !has_toolbox {
            let reason = "the node has no toolbox, so the check goes to the pod's address";
            self.ignore("health_check: 127.0.0.1", reason);
        }
        has_toolbox
    }

    /// Makes [`TOOLBOX`] available in a container. Returns false if the node cannot.
    fn mount_toolbox(&mut self, draft: &Draft<'a>) -> bool {
        let features = self.site.node.features;
        let Some((image, _)) = self.site.node_image().filter(|_| features.has_toolbox) else {
            return false;
        };
        if draft.container.image != image {
            self.annotate(TOOLBOX_ANNOTATION, image);
        }
        true
    }
}

fn exec(words: impl IntoIterator<Item: Into<String>>) -> Probe {
    let command = words.into_iter().map(Into::into).collect();
    Probe { exec: Some(Box::new(ExecAction { command, ..Default::default() })), ..Probe::default() }
}

fn check_port(field: &str, port: u32) -> Checked<()> {
    require((1..=65_535).contains(&port), field, "expected a port from 1 to 65535")
}
