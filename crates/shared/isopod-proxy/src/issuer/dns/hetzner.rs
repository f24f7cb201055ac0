//! The zones and floating IPs of Hetzner's Cloud API. A change is an action, which ends some time after its request.

use std::net::IpAddr;
use std::time::Duration;

use isopod_base::Cidr;
use serde::Deserialize;
use serde_json::json;

use super::{Api, Change, JsonApi, Kind, Record, Settings, TTL_S};
use crate::Cause;

const ENDPOINT: &str = "https://api.hetzner.cloud/v1";
/// A project may send 3,600 requests in an hour.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLLS_MAX: usize = 60;
const PAGE_ITEMS: usize = 50;
const PAGES_MAX: usize = 20;

pub(super) struct Hetzner(JsonApi);

#[derive(Deserialize)]
struct Answer {
    action: Action,
}

#[derive(Deserialize)]
struct FloatingIps {
    floating_ips: Vec<FloatingIp>,
}

#[derive(Deserialize)]
struct FloatingIp {
    id: u64,
    /// An IPv4 address, or an IPv6 network.
    ip: String,
    server: Option<u64>,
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

    /// Routes a floating IP to a server, unless it leads there already.
    pub(super) fn assign(&self, address: IpAddr, server: u64) -> Result<(), Cause> {
        let found = self.floating_ip(address)?;
        if found.server == Some(server) {
            return Ok(());
        }
        let path = format!("/floating_ips/{}/actions/assign", found.id);
        self.wait_for(self.0.call::<Answer>("POST", &path, Some(json!({"server": server})))?.action)
    }

    fn floating_ip(&self, address: IpAddr) -> Result<FloatingIp, Cause> {
        let has_address =
            |it: &FloatingIp| Cidr::parse_or_host(&it.ip).is_ok_and(|net| net.contains(address));
        for page in 1..=PAGES_MAX {
            let path = format!("/floating_ips?page={page}&per_page={PAGE_ITEMS}");
            let FloatingIps { floating_ips } = self.0.call("GET", &path, None)?;
            let is_last = floating_ips.len() < PAGE_ITEMS;
            if let Some(found) = floating_ips.into_iter().find(has_address) {
                return Ok(found);
            }
            if is_last {
                break;
            }
        }
        Err(format!("the token's project has no floating IP {address}").into())
    }

    /// Returns a name's records of one type, if it has any.
    fn record_set(&self, zone: &str, name: &str, kind: Kind) -> Result<Option<RecordSet>, Cause> {
        let path = format!("/zones/{zone}/rrsets?name={name}&type={}", kind.name());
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

/// The API takes names relative to the zone, and `@` for its apex.
fn relative<'a>(name: &'a str, zone: &str) -> &'a str {
    let name = name.strip_suffix(zone).unwrap_or(name).trim_end_matches('.');
    if name.is_empty() { "@" } else { name }
}

impl Api for Hetzner {
    fn change(&self, zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        let name = relative(&record.name, zone);
        let list = || self.record_set(zone, name, record.kind);
        let records = json!([{"value": record.content()}]);
        let (verb, body) = match change {
            Change::Add => {
                // The API refuses any other TTL than that of the name's records.
                let ttl = list()?.map_or(Some(TTL_S), |set| set.ttl);
                ("add_records", json!({"ttl": ttl, "records": records}))
            }
            Change::Remove => ("remove_records", json!({"records": records})),
        };

        let path = format!("/zones/{zone}/rrsets/{name}/{}/actions/{verb}", record.kind.name());
        match self.0.call::<Answer>("POST", &path, Some(body)) {
            Ok(answer) => self.wait_for(answer.action),
            // A CA repeats the value of a pending order. The API has no code for this cause.
            Err(error) if error.to_string().contains("duplicate value") => Ok(()),
            Err(error) => {
                let has_value =
                    |set: RecordSet| set.records.iter().any(|it| record.has_content(&it.value));
                change.confirm(error, list().map(|set| set.is_some_and(has_value)))
            }
        }
    }

    fn addresses(&self, zone: &str, name: &str, kind: Kind) -> Result<Vec<String>, Cause> {
        let set = self.record_set(zone, relative(name, zone), kind)?;
        Ok(set.into_iter().flat_map(|set| set.records).map(|it| it.value).collect())
    }
}
