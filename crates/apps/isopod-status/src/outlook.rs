//! The parts of `status` that warn before anything is down: disks, backups and certificates.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::units::{human_duration, human_size};
use isopod_client::{Client, Endpoint};
use isopod_command::output::ago;
use isopod_diagnosis::{Certificate, Usage};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::forecast::{History, Sample};
use crate::status::{Depth, Fault, Report, State, count};

/// The kubelet evicts pods from this use on.
const DISK_PERCENT_MAX: u64 = 90;
const DAY_S: i64 = 24 * 60 * 60;
/// Automatic renewal begins 30 days ahead, so by now it has been failing for a while.
const EXPIRY_NOTICE_S: i64 = 14 * DAY_S;
const BACKUP_FORMAT: u32 = 1;
/// The default of the backup's `max-age`, which earlier releases did not record.
const BACKUP_AGE_MAX_S: u64 = 48 * 60 * 60;
const LATE_BACKUP: &str = "late";
/// The start of the key of a service's data that no backup has. The backup itself is good.
pub(crate) const UNSAVED_DATA: &str = "data of ";

/// A file system, by a directory on it.
struct Disk<'a> {
    path: &'a Path,
    usage: Usage,
    /// The time until it is full, if that is near.
    time_left: Option<Duration>,
}

/// Reports the file systems that hold the data of the running parts.
pub(crate) fn disk(parts: &[Report], depth: Depth) -> Option<Report> {
    let mut devices = BTreeSet::new();
    let directories = parts.iter().flat_map(|part| &part.directories);
    let distinct =
        directories.filter(|path| path.metadata().is_ok_and(|it| devices.insert(it.dev())));

    let mut history = History::load();
    let mut disks = Vec::new();
    let mut has_new_sample = false;
    for (path, usage) in distinct.filter_map(|path| Some((path, Usage::of(path)?))) {
        let sample = Sample::now(usage.available_bytes);
        disks.push(Disk { path, usage, time_left: history.time_left(path, sample) });
        has_new_sample |= history.add(path, sample);
    }

    let mut report = disk_report(&disks)?;
    if depth == Depth::Monitor
        && has_new_sample
        && let Err(error) = history.save()
    {
        report.notes.push(format!("its growth cannot be recorded: {error:#}"));
    }
    Some(report)
}

fn disk_report(disks: &[Disk<'_>]) -> Option<Report> {
    let describe = |Disk { path, usage, time_left }: &Disk<'_>| {
        let free = human_size(usage.available_bytes);
        let forecast = time_left.map(|left| {
            format!(", and at this rate full in {}", human_duration(left).to_lowercase())
        });
        format!(
            "{} is {}% full, {free} free{}",
            path.display(),
            usage.percent(),
            forecast.unwrap_or_default()
        )
    };
    let summary = describe(disks.iter().max_by_key(|disk| disk.usage.percent())?);

    let is_filling =
        |it: &&Disk<'_>| it.usage.percent() >= DISK_PERCENT_MAX || it.time_left.is_some();
    let faults = disks.iter().filter(is_filling).map(|disk| {
        // A forecast that was announced must not stand in for the alert of a full disk.
        let kind = if disk.usage.percent() < DISK_PERCENT_MAX { "forecast of " } else { "" };
        let key = format!("{kind}{}", disk.path.display());
        Fault::new(key, format!("{}: isopod system df", describe(disk)))
    });
    let details = disks.iter().map(|Disk { path, usage, .. }| {
        json!({"path": path.to_string_lossy(), "percent": usage.percent(), "availableBytes": usage.available_bytes})
    });
    Some(Report::running("disk", summary, faults.collect(), details.collect()))
}

/// Reports the certificates of the proxy and of Ingresses.
pub(crate) fn certificates(
    parts: &[Report],
    of_proxy: anyhow::Result<Vec<Certificate>>,
) -> Option<Report> {
    let mut all = Vec::from_iter(parts.iter().flat_map(|part| part.certificates.clone()));
    match of_proxy {
        Ok(own) => all.extend(own),
        Err(error) => return Some(Report::new("certificates", State::Unknown, error.to_string())),
    }
    let now = Timestamp::now();
    let faults = all.iter().filter_map(|certificate| certificate_fault(certificate, now)).collect();
    let details = serde_json::to_value(&all).ok().filter(|_| !all.is_empty())?;
    Some(Report::running("certificates", count(all.len(), "certificate"), faults, details))
}

fn certificate_fault(certificate: &Certificate, now: Timestamp) -> Option<Fault> {
    let seconds = |time: &Option<String>| Some(Timestamp::parse(time.as_ref()?).ok()?.seconds());
    let problem = match seconds(&certificate.not_after) {
        None => "has not been issued".to_owned(),
        Some(end_s) if end_s <= now.seconds() => "has expired".to_owned(),
        Some(end_s) => {
            // A certificate that lasts a few days is renewed with a third of its life left.
            let lifetime_s =
                seconds(&certificate.not_before).map_or(i64::MAX, |start_s| end_s - start_s);
            let left_s = end_s - now.seconds();
            if left_s >= EXPIRY_NOTICE_S.min(lifetime_s / 4) && certificate.error.is_none() {
                return None;
            }
            format!("expires in {}", count(usize::try_from(left_s / DAY_S).ok()?, "day"))
        }
    };
    let name = format!("{} ({})", certificate.domains.join(", "), certificate.source);
    let cause = certificate.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
    let fault = Fault::new(&name, format!("{name} {problem}{cause}"));
    Some(fault.of_incident(format!("certificate of {}", certificate.domains.join(", "))))
}

/// The file in which `isopod backup` records its last runs.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BackupRecord {
    version: u32,
    repository: String,
    last_success: Option<Run>,
    last_failure: Option<Run>,
    running: Option<Run>,
    last_verification: Option<Run>,
    max_age_seconds: Option<u64>,
    unsaved: Vec<Unsaved>,
}

/// The data that the last backup has found outside the volumes of a service.
#[derive(Debug, Deserialize)]
struct Unsaved {
    project: String,
    service: String,
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Run {
    time: String,
    message: String,
    pid: u32,
    passed: bool,
}

/// Returns the directory of the calling user's engine, where isopod keeps its own records.
pub(crate) fn data_root() -> PathBuf {
    let own = isopod_base::user_places::data_directory()
        .filter(|_| !rustix::process::geteuid().is_root());
    let named = std::env::var_os("ISOPOD_DATA_ROOT").filter(|path| !path.is_empty());
    named.map_or_else(|| own.unwrap_or_else(|| "/var/lib".into()).join("isopod"), PathBuf::from)
}

/// Reports a restore that has ended halfway, or else the last backup, if one was ever tried.
pub(crate) fn backup() -> Option<Report> {
    let Some(fault) = unfinished_restore(&data_root().join("backup")) else { return last_backup() };

    let (summary, mut faults, details) = match last_backup() {
        Some(Report { summary, faults, details, .. }) => (summary, faults, details),
        None => ("no success yet".to_owned(), Vec::new(), json!({})),
    };
    faults.push(fault);
    Some(Report::running("backup", summary, faults, details))
}

/// Its containers may be stopped, which looks like a user's choice.
fn unfinished_restore(directory: &Path) -> Option<Fault> {
    let mark = directory.join("restoring");
    let is_free =
        |lock| File::open(directory.join(lock)).is_ok_and(|it| it.try_lock_shared().is_ok());
    // A restore that runs holds one of these locks.
    let has_ended = mark.exists() && ["command", "lock"].into_iter().all(is_free);
    has_ended.then(|| {
        let line = format!("a restore is unfinished: run it again, or delete {}", mark.display());
        Fault::new("restore", line).of_incident("restore")
    })
}

fn last_backup() -> Option<Report> {
    let path = data_root().join("backup/status.json");
    let report = match std::fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
        Err(error) => Err(error.into()),
        Ok(bytes) => backup_report(&bytes, |pid| Path::new(&format!("/proc/{pid}")).exists()),
    };
    Some(report.unwrap_or_else(|error| {
        Report::new("backup", State::Unknown, format!("cannot read {}: {error}", path.display()))
    }))
}

/// Returns the time of the last complete backup, in seconds since the epoch.
pub(crate) fn last_backup_s() -> Option<i64> {
    let record = BackupRecord::deserialize(&backup()?.details).ok()?;
    Timestamp::parse(&record.last_success?.time).ok().map(Timestamp::seconds)
}

/// Returns the failure of the last backup of an engine, from its `/info`. A backup is of all its
/// applications, and only its own machine has the record.
pub(crate) fn failed_backup(client: &Client, info: &Value) -> Option<Fault> {
    let is_local = matches!(client.endpoint, Endpoint::Unix(_));
    if !is_local || Path::new(info["DockerRootDir"].as_str()?) != data_root() {
        return None;
    }
    let mut faults = backup()?.faults.into_iter();
    faults.find(|fault| fault.key != LATE_BACKUP && !fault.key.starts_with(UNSAVED_DATA))
}

fn backup_report(bytes: &[u8], is_alive: impl Fn(u32) -> bool) -> anyhow::Result<Report> {
    let details: Value = serde_json::from_slice(bytes)?;
    let record = BackupRecord::deserialize(&details)?;
    anyhow::ensure!(record.version <= BACKUP_FORMAT, "it was written by a newer isopod");

    let when = |run: &Run| match Timestamp::parse(&run.time) {
        Ok(time) => ago(time).to_lowercase(),
        Err(_) => run.time.clone(),
    };
    let mut summary = match &record.last_success {
        Some(run) => format!("last success {}, to {}", when(run), record.repository),
        None => "no success yet".to_owned(),
    };
    let killed = record.running.as_ref().filter(|run| !is_alive(run.pid));
    let line =
        killed.map(|run| format!("the backup that began {} was killed", when(run))).or_else(|| {
            let run = record.last_failure.as_ref()?;
            Some(format!("the last backup failed {}: {}", when(run), run.message))
        });
    let mut faults = Vec::from_iter(line.map(|it| Fault::new("last", it).of_incident("backup")));

    match &record.last_verification {
        Some(run) if run.passed => summary += &format!("; verified {}", when(run)),
        Some(run) => {
            let line = format!("the last verification failed {}: {}", when(run), run.message);
            faults.push(Fault::new("verification", line).of_incident("verification"));
        }
        None => {}
    }

    // A timer that has stopped leaves no failure behind.
    let max_age_s = record.max_age_seconds.unwrap_or(BACKUP_AGE_MAX_S);
    let is_late = |run: &&Run| {
        let age = Timestamp::parse(&run.time).map(|time| time.elapsed_at(Timestamp::now()));
        max_age_s > 0 && age.is_ok_and(|age| age.as_secs() > max_age_s)
    };
    if let Some(run) = record.last_success.as_ref().filter(is_late) {
        let advice = "check its schedule, or raise max-age where you have set the schedule";
        let line = format!("the last complete backup was {}: {advice}", when(run));
        faults.push(Fault::new(LATE_BACKUP, line).of_incident("backup"));
    }

    for Unsaved { project, service, message } in record.unsaved {
        let fault = Fault::new(format!("{UNSAVED_DATA}{project}/{service}"), message);
        faults.push(fault.of_incident(format!("{UNSAVED_DATA}{project}")));
    }
    Ok(Report::running("backup", summary, faults, details))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_is_unfinished_once_its_process_has_ended() {
        let directory = tempfile::tempdir().unwrap();
        let create = |name| File::create(directory.path().join(name)).unwrap();
        let (command, _turn) = (create("command"), create("lock"));
        assert!(unfinished_restore(directory.path()).is_none());

        create("restoring");
        command.lock().unwrap();
        assert!(unfinished_restore(directory.path()).is_none());
        command.unlock().unwrap();
        assert!(unfinished_restore(directory.path()).is_some());
    }

    #[test]
    fn a_filling_disk_is_degraded() {
        for (used_bytes, used_inodes, expected) in
            [(80, 0, State::Running), (900, 0, State::Degraded), (1, 950, State::Degraded)]
        {
            let usage = Usage {
                used_bytes,
                available_bytes: 100,
                used_inodes,
                available_inodes: 100,
                ..Usage::default()
            };
            let disk = Disk { path: Path::new("/d"), usage, time_left: None };
            assert_eq!(disk_report(&[disk]).map(|it| it.state), Some(expected));
        }
    }

    #[test]
    fn a_disk_that_will_soon_be_full_is_degraded() {
        let usage = Usage { used_bytes: 1000, available_bytes: 1000, ..Usage::default() };
        let disk =
            Disk { path: Path::new("/d"), usage, time_left: Some(Duration::from_secs(50 * 3600)) };
        let report = disk_report(&[disk]).expect("a report");
        assert_eq!(report.faults[0].key, "forecast of /d");
        assert_eq!(
            report.notes,
            ["/d is 50% full, 1kB free, and at this rate full in 2 days: isopod system df"]
        );
    }

    #[test]
    fn a_certificate_is_reported_when_its_renewal_is_overdue() {
        let now = Timestamp::parse("2026-03-10T00:00:00Z").expect("a time");
        for (start, end, expected) in [
            ("01-01", Some("04-01"), None),
            ("01-01", Some("03-15"), Some("a.test (proxy) expires in 5 days")),
            ("03-09", Some("03-15"), None),
            ("01-01", Some("03-01"), Some("a.test (proxy) has expired")),
            ("01-01", None, Some("a.test (proxy) has not been issued")),
        ] {
            let time = |day: &str| format!("2026-{day}T00:00:00Z");
            let certificate = Certificate {
                source: "proxy".into(),
                domains: vec!["a.test".into()],
                not_before: Some(time(start)),
                not_after: end.map(time),
                ..Certificate::default()
            };
            assert_eq!(certificate_fault(&certificate, now).map(|it| it.line).as_deref(), expected);
        }
    }

    #[test]
    fn a_failed_renewal_is_reported_at_once_with_its_reason() {
        let certificate = Certificate {
            source: "proxy".into(),
            domains: vec!["a.test".into()],
            not_after: Some("2026-04-08T00:00:00Z".into()),
            error: Some("port 80 is closed".into()),
            ..Certificate::default()
        };
        let now = Timestamp::parse("2026-03-10T00:00:00Z").expect("a time");

        let line = certificate_fault(&certificate, now).map(|it| it.line);
        assert_eq!(line.as_deref(), Some("a.test (proxy) expires in 29 days: port 80 is closed"));
    }

    #[test]
    fn a_late_backup_is_degraded() {
        for (age_days, max_age_s, expected) in [
            (1, None, State::Running),
            (3, None, State::Degraded),
            (3, Some(7 * DAY_S), State::Running),
            (1, Some(3600), State::Degraded),
            (90, Some(0), State::Running),
        ] {
            let seconds = Timestamp::now().seconds() - age_days * DAY_S;
            let time = Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000).rfc3339();
            let record = json!({"lastSuccess": {"time": time}, "maxAgeSeconds": max_age_s});

            let report = backup_report(record.to_string().as_bytes(), |_| true);
            assert_eq!(report.ok().map(|it| it.state), Some(expected), "{record}");
        }
    }

    #[test]
    fn a_failed_or_killed_backup_is_degraded() {
        for (record, expected) in [
            (
                r#"{"version": 1, "lastSuccess": {}, "lastFailure": null, "running": {"pid": 1}}"#,
                Some(State::Running),
            ),
            (
                r#"{"version": 1, "lastSuccess": {}, "lastFailure": {"message": "full"}}"#,
                Some(State::Degraded),
            ),
            (r#"{"version": 1, "running": {"pid": 2}}"#, Some(State::Degraded)),
            (r#"{"version": 1, "lastVerification": {"passed": true}}"#, Some(State::Running)),
            (r#"{"version": 1, "lastVerification": {"passed": false}}"#, Some(State::Degraded)),
            (r#"{"version": 2}"#, None),
            ("{", None),
        ] {
            let report = backup_report(record.as_bytes(), |pid| pid == 1);
            assert_eq!(report.ok().map(|it| it.state), expected, "{record}");
        }
    }
}
