//! Cloudflare's API, version 4. Its lists are filtered by exact name, so one page holds them.

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;

use super::{Api, Change, JsonApi, Kind, Record, Settings, TTL_S};
use crate::Cause;

const ENDPOINT: &str = "https://api.cloudflare.com/client/v4";

pub(super) struct Cloudflare {
    api: JsonApi,
    /// It spares the token the permission to list zones.
    zone_id: Option<String>,
}

#[derive(Deserialize)]
struct Envelope<T> {
    result: Option<T>,
    #[serde(default)]
    errors: Vec<Problem>,
}

#[derive(Deserialize)]
struct Problem {
    message: String,
}

/// A zone or a record.
#[derive(Deserialize)]
struct Item {
    id: String,
    name: String,
    #[serde(default)]
    content: String,
    ttl: Option<u32>,
    /// Whether visitors reach the address through Cloudflare, and never learn it.
    #[serde(default)]
    proxied: bool,
}

impl Cloudflare {
    pub(super) fn parse(settings: &mut Settings) -> Result<Self, String> {
        Ok(Self { api: JsonApi::parse(settings, ENDPOINT)?, zone_id: settings.take("zone_id") })
    }

    fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: Option<serde_json::Value>,
    ) -> Result<T, Cause> {
        let Envelope { result, errors } = self.api.call(method, path, body)?;
        match errors.into_iter().next() {
            Some(problem) => Err(problem.message.into()),
            None => result.ok_or_else(|| "the answer has no result".into()),
        }
    }

    fn zone_id(&self, zone: &str) -> Result<String, Cause> {
        if let Some(id) = &self.zone_id {
            return Ok(id.clone());
        }
        let zones: Vec<Item> =
            self.call("GET", &format!("/zones?name={zone}&per_page=50"), None)?;
        let found = zones.into_iter().find(|item| is_name(&item.name, zone));
        Ok(found.ok_or_else(|| format!("the token sees no zone {zone}"))?.id)
    }

    /// Returns the records at the path `records` that have this name and type.
    fn list(&self, records: &str, name: &str, kind: Kind) -> Result<Vec<Item>, Cause> {
        let query = format!("{records}?type={}&name.exact={name}&per_page=5000", kind.name());
        let mut items: Vec<Item> = self.call("GET", &query, None)?;
        items.retain(|it| is_name(&it.name, name));
        Ok(items)
    }
}

/// The API returns an internationalized name in Unicode.
fn is_name(returned: &str, asked: &str) -> bool {
    returned == asked || (asked.contains("xn--") && !returned.is_ascii())
}

impl Api for Cloudflare {
    fn change(&self, zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        let records = format!("/zones/{}/dns_records", self.zone_id(zone)?);
        let list = || self.list(&records, &record.name, record.kind);
        let is_same = |item: &Item| record.has_content(&item.content);
        let write =
            |method, path: &str, body| self.call::<IgnoredAny>(method, path, body).map(drop);

        let (existing, others): (Vec<Item>, Vec<Item>) = list()?.into_iter().partition(is_same);
        let written = match change {
            // Adding a record twice is an error here, and a CA repeats the value of a pending order.
            Change::Add if !existing.is_empty() => Ok(()),
            Change::Add => {
                let ttl = others.iter().find_map(|it| it.ttl).unwrap_or(TTL_S);
                let mut body = json!({"type": record.kind.name(), "name": record.name,
                    "content": record.content(), "ttl": ttl});
                if others.iter().any(|it| it.proxied) {
                    body["proxied"] = true.into();
                }
                write("POST", &records, Some(body))
            }
            Change::Remove => existing
                .iter()
                .try_for_each(|item| write("DELETE", &format!("{records}/{}", item.id), None)),
        };
        written.or_else(|error| change.confirm(error, list().map(|all| all.iter().any(is_same))))
    }

    fn addresses(&self, zone: &str, name: &str, kind: Kind) -> Result<Vec<String>, Cause> {
        let records = format!("/zones/{}/dns_records", self.zone_id(zone)?);
        Ok(self.list(&records, name, kind)?.into_iter().map(|item| item.content).collect())
    }
}
