//! The zones of Hetzner's Cloud API. A change is an action, which ends some time after its request.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use super::{Api, Change, JsonApi, Record, Settings, TTL_S};
use crate::Cause;

const ENDPOINT: &str = "https://api.hetzner.cloud/v1";
/// A project may send 3,600 requests in an hour.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLLS_MAX: usize = 60;

pub(super) struct Hetzner(JsonApi);

#[derive(Deserialize)]
struct Answer {
    action: Action,
}

#[derive(Deserialize)]
struct RecordSets {
    rrsets: Vec<RecordSet>,
}

#[derive(Deserialize)]
struct RecordSet {
    /// `None` stands for the zone's default.
    ttl: Option<u32>,
    #[serde(default)]
    records: Vec<Value>,
}

#[derive(Deserialize)]
struct Value {
    value: String,
}

#[derive(Deserialize)]
struct Action {
    id: u64,
    status: Status,
    error: Option<Problem>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Running,
    Success,
    Error,
}

#[derive(Deserialize)]
struct Problem {
    message: String,
}

impl Hetzner {
    pub(super) fn parse(settings: &mut Settings) -> Result<Self, String> {
        JsonApi::parse(settings, ENDPOINT).map(Self)
    }

    /// Returns a name's TXT records, if it has any.
    fn record_set(&self, zone: &str, name: &str) -> Result<Option<RecordSet>, Cause> {
        let path = format!("/zones/{zone}/rrsets?name={name}&type=TXT");
        let RecordSets { rrsets } = self.0.call("GET", &path, None)?;
        Ok(rrsets.into_iter().next())
    }

    /// Polls an action until it has ended.
    fn wait_for(&self, mut action: Action) -> Result<(), Cause> {
        for _ in 0..POLLS_MAX {
            if !matches!(action.status, Status::Running) {
                break;
            }
            std::thread::sleep(POLL_INTERVAL);
            action = self.0.call::<Answer>("GET", &format!("/actions/{}", action.id), None)?.action;
        }

        match action.status {
            Status::Success => Ok(()),
            Status::Error => {
                let message = action.error.map(|problem| problem.message);
                Err(message.unwrap_or_else(|| "the action failed".to_owned()).into())
            }
            Status::Running => Err(format!("action {} does not end", action.id).into()),
        }
    }
}

impl Api for Hetzner {
    fn change(&self, zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        // The API takes names relative to the zone, and `@` for its apex.
        let name = record.name.strip_suffix(zone).unwrap_or(&record.name).trim_end_matches('.');
        let name = if name.is_empty() { "@" } else { name };
        let records = json!([{"value": record.quoted_value()}]);
        let (verb, body) = match change {
            Change::Add => {
                // The API refuses any other TTL than that of the name's records.
                let ttl = self.record_set(zone, name)?.map_or(Some(TTL_S), |set| set.ttl);
                ("add_records", json!({"ttl": ttl, "records": records}))
            }
            Change::Remove => ("remove_records", json!({"records": records})),
        };

        let path = format!("/zones/{zone}/rrsets/{name}/TXT/actions/{verb}");
        match self.0.call::<Answer>("POST", &path, Some(body)) {
            Ok(answer) => self.wait_for(answer.action),
            // A CA repeats the value of a pending order. The API has no code for this cause.
            Err(error) if error.to_string().contains("duplicate value") => Ok(()),
            Err(error) => {
                let value = record.quoted_value();
                let has_value = |set: RecordSet| set.records.iter().any(|it| it.value == value);
                let set = self.record_set(zone, name);
                change.confirm(error, set.map(|set| set.is_some_and(has_value)))
            }
        }
    }
}
