//! A task's health check, which runs as the readiness probe of its container.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use super::command::words;
use crate::message::Fields;

/// A HealthCheck with Mesos' defaults. Times are whole seconds, as probes have them.
pub(crate) struct HealthCheck<'a> {
    check: &'a Value,
    delay: i64,
    interval: i64,
    timeout: i64,
    grace: i64,
    /// The consecutive failures that kill the task. Zero never does.
    pub(crate) failures: i64,
}

impl<'a> HealthCheck<'a> {
    pub(crate) fn new(check: &'a Value) -> Option<Self> {
        let seconds = |field: &str, default: f64| {
            check[field].number().unwrap_or(default).clamp(0.0, 1e6).ceil() as i64
        };
        (!check.is_null()).then(|| Self {
            check,
            delay: seconds("delay_seconds", 15.0),
            interval: seconds("interval_seconds", 10.0).max(1),
            timeout: seconds("timeout_seconds", 20.0).max(1),
            grace: seconds("grace_period_seconds", 10.0),
            failures: seconds("consecutive_failures", 3.0),
        })
    }

    /// Returns the running time after which a task that has never been healthy is unhealthy.
    pub(crate) fn first_verdict_ms(&self) -> i64 {
        (self.delay.max(self.grace)
            + self.interval * self.failures.max(1)
            + self.timeout.min(self.interval))
            * 1000
    }

    pub(super) fn probe(&self) -> Result<Value, String> {
        let mut probe = json!({"initialDelaySeconds": self.delay, "periodSeconds": self.interval,
            "timeoutSeconds": self.timeout, "failureThreshold": self.failures.max(1)});
        let (http, tcp) = (&self.check["http"], &self.check["tcp"]);
        match (self.check["type"].text(), words(&self.check["command"])) {
            ("COMMAND" | "", Some(words)) => probe["exec"] = json!({"command": words}),
            ("HTTP" | "", _) if !http.is_null() => {
                let scheme = http["scheme"].as_str().unwrap_or("http").to_uppercase();
                probe["httpGet"] = json!({"port": http["port"], "path": http["path"].as_str().unwrap_or("/"), "scheme": scheme});
            }
            ("TCP" | "", _) if !tcp.is_null() => probe["tcpSocket"] = json!({"port": tcp["port"]}),
            _ => {
                return Err(
                    "health_check: it needs the command, http or tcp that its type names".into()
                );
            }
        }
        Ok(probe)
    }
}
