//! Cloudflare's API, version 4. Its lists are filtered by exact name, so one page holds them.

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;

use super::{Api, Change, JsonApi, Record, Settings, TTL_S};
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
        // The API returns the name of an internationalized zone in Unicode.
        let is_decoded = |name: &str| zone.contains("xn--") && !name.is_ascii();
        let found = zones.into_iter().find(|item| item.name == zone || is_decoded(&item.name));
        Ok(found.ok_or_else(|| format!("the token sees no zone {zone}"))?.id)
    }

    /// Returns the records at the path `records` that have this name and value.
    fn find(&self, records: &str, record: &Record) -> Result<Vec<Item>, Cause> {
        let query = format!("{records}?type=TXT&name.exact={}&per_page=5000", record.name);
        let mut items: Vec<Item> = self.call("GET", &query, None)?;
        items.retain(|it| it.name == record.name && it.content.trim_matches('"') == record.value);
        Ok(items)
    }
}

impl Api for Cloudflare {
    fn change(&self, zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        let records = format!("/zones/{}/dns_records", self.zone_id(zone)?);
        let existing = self.find(&records, record)?;
        let write =
            |method, path: &str, body| self.call::<IgnoredAny>(method, path, body).map(drop);

        let written = match change {
            // Adding a record twice is an error here, and a CA repeats the value of a pending order.
            Change::Add if !existing.is_empty() => Ok(()),
            Change::Add => {
                let content = record.quoted_value();
                let body =
                    json!({"type": "TXT", "name": record.name, "content": content, "ttl": TTL_S});
                write("POST", &records, Some(body))
            }
            Change::Remove => existing
                .iter()
                .try_for_each(|item| write("DELETE", &format!("{records}/{}", item.id), None)),
        };
        written.or_else(|error| {
            change.confirm(error, self.find(&records, record).map(|items| !items.is_empty()))
        })
    }
}
