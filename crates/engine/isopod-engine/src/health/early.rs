//! Early checks: additional health checks of a container that visitors or a release wait for.
//!
//! Docker runs the first check after a whole interval, which is 30 seconds by default. Early checks
//! run in the pauses between the regular ones, and only their successes count. So a container turns
//! healthy soon after it is ready, and unhealthy no sooner than under Docker.

use crate::NetworkMode;
use crate::container_store::Record;
use isopod_base::Backoff;
use isopod_diagnosis::listens_only_locally;
use std::path::Path;
use std::time::Duration;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The age up to which early checks go on after the regular ones have declared a container
/// unhealthy, as during a long migration.
pub(super) const UNHEALTHY_LIMIT: Duration = Duration::from_secs(600);

/// The progress of a container's early checks.
#[derive(Debug)]
pub(super) struct EarlyChecks {
    checks: u32,
    /// The successes in a row.
    successes: u32,
    /// The successes in a row that make the container healthy.
    needed_successes: u32,
    /// The container's process, if it may run a temporary server first.
    initializing_pid: Option<u32>,
}

impl EarlyChecks {
    /// Returns `None` for a container that is checked exactly as by Docker. Blocks briefly.
    pub(super) fn of(record: &Record, data_root: &Path) -> Option<Self> {
        let routed = Self { checks: 0, successes: 0, needed_successes: 1, initializing_pid: None };
        if has_route(record, data_root) {
            return Some(routed);
        }

        let initializing_pid =
            may_initialize_data(record).then_some(record.state.pid.unsigned_abs());
        // In a shared network namespace, the sockets of other programs hide a temporary server.
        let shares_network =
            matches!(record.host.network_mode, NetworkMode::Host | NetworkMode::Container(_));
        let may_hide_server = initializing_pid.is_some() && shares_network;
        if !record.is_of_release() || may_hide_server {
            return None;
        }

        // A container's dependents start once it is healthy, so it must keep passing for a second:
        // three checks, `LONGEST_PAUSE` apart.
        Some(Self { needed_successes: 3, initializing_pid, ..routed })
    }

    /// Returns the pause between the end of the last check and the next early one.
    pub(super) fn pause(&self) -> Duration {
        if self.successes > 0 {
            return LONGEST_PAUSE;
        }
        Backoff::doubled(FIRST_PAUSE, LONGEST_PAUSE, self.checks)
    }

    /// Takes a result into account. Returns whether it makes the container healthy. Blocks briefly.
    pub(super) fn note(&mut self, has_passed: bool) -> bool {
        self.checks = self.checks.saturating_add(1);
        // A temporary server listens only locally. If the sockets cannot be read, this success does
        // not count, and the regular checks decide.
        let is_temporary = |pid| listens_only_locally(pid).unwrap_or(true);
        let counts = has_passed && !self.initializing_pid.is_some_and(is_temporary);
        self.successes = if counts { self.successes + 1 } else { 0 };
        self.successes >= self.needed_successes
    }
}

/// Returns whether this is the first run of a container with a place for data. The images of
/// PostgreSQL and MySQL then run a temporary server for seconds, which passes the usual checks.
fn may_initialize_data(record: &Record) -> bool {
    let has_storage = !record.mounts.is_empty() || !record.host.tmpfs.is_empty();
    has_storage && record.state.finished_at.is_none()
}

/// Returns whether the container's labels ask isopod's proxy for a route.
fn has_route(record: &Record, data_root: &Path) -> bool {
    let label = |wanted: &str| {
        let mut labels = record.config.labels.iter();
        labels.find_map(|(name, value)| name.eq_ignore_ascii_case(wanted).then_some(value))
    };
    let enables_traefik =
        label("traefik.enable").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    label("isopod.proxy.domain").is_some() || (enables_traefik && reads_traefik_labels(data_root))
}

/// Returns whether the proxy stands in for Traefik. Without readable settings it does not.
fn reads_traefik_labels(data_root: &Path) -> bool {
    let Ok(bytes) = std::fs::read(data_root.join("proxy/settings.json")) else { return false };
    serde_json::from_slice::<serde_json::Value>(&bytes)
        .is_ok_and(|stored| stored.pointer("/settings/traefik-labels") == Some(&true.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_routes_and_releases_are_checked_early() {
        let root = tempfile::tempdir().expect("directory");
        let needed = |label: &str, value: &str, annotation: &str| {
            let mut record = Record::default();
            record.config.labels.insert(label.into(), value.into());
            record.host.annotations.insert(annotation.into(), "{}".into());
            EarlyChecks::of(&record, root.path()).map(|early| early.needed_successes)
        };

        assert_eq!(needed("com.docker.compose.project", "shop", "other"), None);
        assert_eq!(needed("io.isopod.compose.release", "{}", "other"), None);
        assert_eq!(needed("other", "", "io.isopod.compose.release"), Some(3));
        assert_eq!(needed("Isopod.Proxy.Domain", "a.test", "other"), Some(1));
        assert_eq!(needed("traefik.enable", "true", "other"), None);

        let settings = r#"{"version": 1, "settings": {"traefik-labels": true}}"#;
        std::fs::create_dir(root.path().join("proxy")).expect("creates");
        std::fs::write(root.path().join("proxy/settings.json"), settings).expect("writes");
        assert_eq!(needed("traefik.enable", "true", "other"), Some(1));
        assert_eq!(needed("traefik.enable", "false", "other"), None);
    }

    #[test]
    fn the_first_run_of_a_database_passes_early_only_if_its_sockets_are_known() {
        let root = tempfile::tempdir().expect("directory");
        let mut record = Record::default();
        record.host.annotations.insert("io.isopod.compose.release".into(), "{}".into());
        record.host.tmpfs.insert("/var/lib/mysql".into(), String::new());
        let mut early = EarlyChecks::of(&record, root.path()).expect("early checks");
        assert!((0..5).all(|_| !early.note(true)));

        record.host.network_mode = NetworkMode::Host;
        assert!(EarlyChecks::of(&record, root.path()).is_none());

        record.state.finished_at = Some(isopod_base::times::Timestamp::now());
        assert!(EarlyChecks::of(&record, root.path()).is_some());
    }

    #[test]
    fn a_failure_starts_the_count_again() {
        let mut early =
            EarlyChecks { checks: 0, successes: 0, needed_successes: 3, initializing_pid: None };
        let steps = [false, true, true, false, true, true, true]
            .map(|has_passed| (early.pause().as_millis(), early.note(has_passed)));
        let pauses = steps.map(|(pause_ms, _)| pause_ms);
        assert_eq!(pauses, [100, 200, 500, 500, 500, 500, 500]);
        assert_eq!(steps.iter().position(|(_, is_healthy)| *is_healthy), Some(6));
    }
}
