//! The site's record. It holds secrets, so none of its types implements `Debug`.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use isopod_kube_cron::Timetable;
use isopod_restic::Location;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::channel::Channel;

/// The settings that all servers of a site share.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// A random text that tells this site from the one that a joining server was before.
    pub id: String,
    /// The backups, once they are set up.
    pub backups: Option<Backups>,
    /// The receivers of alerts and pings, by name.
    pub channels: BTreeMap<String, Channel>,
}

/// The place, times and retention of backups.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backups {
    /// A random text that is new with each change. Servers name it when they report their test.
    pub revision: String,
    /// The repository.
    pub access: Access,
    /// A cron expression, or `None` if isopod starts no backups.
    pub schedule: Option<String>,
    /// The IANA name of the schedule's time zone.
    pub time_zone: String,
    /// Whether a scheduled backup is restored as a trial.
    pub verifies: bool,
    /// Further keys of each server's `backup.yaml`.
    pub options: BTreeMap<String, Value>,
    /// The age limits that the user has chosen, by their keys. The others follow the schedule.
    #[serde(default)]
    pub chosen_ages: BTreeMap<String, Value>,
}

/// All that it takes to open a repository. This is the content of a recovery file.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Access {
    /// Its address, in restic's syntax.
    pub repository: String,
    /// The password that encrypts it.
    pub password: String,
    /// The storage's credentials, as environment variables.
    pub variables: BTreeMap<String, String>,
}

impl Backups {
    /// Returns the defaults: each night at 03:00 UTC, with no retention.
    pub fn new(access: Access) -> Self {
        Self {
            revision: String::new(),
            access,
            schedule: Some("0 3 * * *".to_owned()),
            time_zone: "UTC".to_owned(),
            verifies: false,
            options: BTreeMap::new(),
            chosen_ages: BTreeMap::new(),
        }
    }

    /// Parses the schedule.
    pub fn timetable(&self) -> Result<Option<Timetable>> {
        let Some(schedule) = &self.schedule else { return Ok(None) };
        let timetable = Timetable::parse_crontab(schedule, &self.time_zone)?;

        let now_s = crate::now_s();
        let (_, next) = timetable.around(now_s, now_s);
        ensure!(next.is_some(), "the schedule {schedule:?} never comes");
        Ok(Some(timetable))
    }

    /// Describes the schedule.
    pub fn times(&self) -> String {
        match &self.schedule {
            Some(schedule) => format!("at {schedule:?} {}", self.time_zone),
            None => "on request only".to_owned(),
        }
    }
}

impl Access {
    /// Checks all fields, and returns the repository's address, which prints without its login.
    pub fn location(&self) -> Result<Location> {
        let location: Location = self.repository.parse()?;
        ensure!(
            location.folder().is_none_or(|folder| folder.is_absolute()),
            "the repository {location} is a folder on the server, so its path must be absolute"
        );
        ensure!(!self.password.is_empty(), "the repository's password is empty");

        for (name, value) in &self.variables {
            ensure!(
                is_credential(name),
                "invalid variable {name:?}: expected AWS_*, RESTIC_REST_* or RESTIC_CACERT"
            );
            ensure!(
                !value.contains(|c: char| c == '\'' || c.is_control()),
                "the value of {name} has a single quote or a control character, which backup.env cannot hold"
            );
        }
        Ok(location)
    }
}

/// Root's processes get these variables, so a recovery file must not be able to set `PATH`.
pub(crate) fn is_credential(name: &str) -> bool {
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_word && ["AWS_", "RESTIC_REST_", "RESTIC_CACERT"].iter().any(|it| name.starts_with(it))
}
