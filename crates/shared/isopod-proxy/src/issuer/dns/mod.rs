//! The DNS-01 challenge: publishes a TXT record through a zone's provider, and waits until the
//! zone's name servers have it. The providers block, and run on threads of their own.

mod cloudflare;
mod command;
mod hetzner;
mod propagation;
mod rfc2136;
mod route53;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use isopod_aws::http::Http;
use isopod_base::units::parse_duration;
use serde::de::DeserializeOwned;

use self::propagation::Propagation;
use crate::Cause;

/// Short, so that a resolver does not keep the record of a failed attempt.
const TTL_S: u32 = 60;
/// Hetzner's `conflict` and `locked`, which two orders of one zone can cause.
const CONFLICT_STATUSES: [u16; 2] = [409, 423];
const CONFLICT_RETRIES: u32 = 8;
const CONFLICT_WAIT: Duration = Duration::from_millis(500);
const KINDS: &str = "cloudflare, command, hetzner, rfc2136 or route53";

/// The way to change one zone. It holds secrets, and shows none.
#[derive(Clone)]
pub struct DnsProvider {
    zone: String,
    kind: String,
    api: Arc<dyn Api>,
    propagation: Propagation,
}

/// The TXT record of a challenge.
#[derive(Clone, Debug)]
pub(super) struct Record {
    /// The full name, without a final dot.
    name: String,
    /// It is base64url, and so needs no escapes in any API.
    value: String,
}

/// The record could not be published.
#[derive(Debug, thiserror::Error)]
#[error("cannot publish the TXT record {name} through {kind}")]
pub(super) struct DnsError {
    name: String,
    kind: String,
    source: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Add,
    Remove,
}

/// A provider's interface. A change leaves the name's other records alone.
trait Api: Send + Sync {
    fn change(&self, zone: &str, record: &Record, change: Change) -> Result<(), Cause>;
}

/// The lines `NAME=VALUE` that have not been read yet.
struct Settings(BTreeMap<String, String>);

impl DnsProvider {
    /// Reads a provider's settings. An error quotes no value, since any may be a secret.
    pub fn parse(zone: &str, text: &str) -> Result<Self, String> {
        let zone = crate::settings::domain(zone).filter(|zone| !zone.starts_with('*'));
        let zone = zone.ok_or("the zone is not a domain name")?;
        let mut settings = Settings::parse(text)?;

        let kind = settings.take("provider").unwrap_or_default();
        let mut propagation = Propagation::parse(&mut settings)?;
        let api: Arc<dyn Api> = match kind.as_str() {
            "cloudflare" => Arc::new(cloudflare::Cloudflare::parse(&mut settings)?),
            "command" => Arc::new(command::Program::parse(&mut settings)?),
            "hetzner" => Arc::new(hetzner::Hetzner::parse(&mut settings)?),
            "route53" => Arc::new(route53::Route53::parse(&mut settings)?),
            "rfc2136" => {
                let server = rfc2136::Server::parse(&mut settings)?;
                propagation.fallback = Some(server.address.clone());
                Arc::new(server)
            }
            _ => return Err(format!("provider must be {KINDS}")),
        };

        match settings.0.keys().next() {
            Some(name) => Err(format!("the provider {kind} has no setting {name}")),
            None => Ok(Self { zone, kind, api, propagation }),
        }
    }

    /// Returns the lowercase zone.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// Returns the kind of provider, such as `cloudflare`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Returns the provider of the longest zone that a host is in.
    pub(super) fn for_host(
        host: &str,
        settings: &BTreeMap<String, String>,
    ) -> Result<Option<Self>, String> {
        let mut zones = std::iter::successors(Some(host), |name| Some(name.split_once('.')?.1));
        let Some((zone, text)) = zones.find_map(|zone| settings.get_key_value(zone)) else {
            return Ok(None);
        };
        Self::parse(zone, text)
            .map(Some)
            .map_err(|why| format!("the DNS provider of {zone}: {why}"))
    }

    /// Switches to the zone that really holds a record. A subdomain may be a zone of its own, and the
    /// name that the settings were given for may not be a zone at all.
    pub(super) async fn find_zone(&mut self, record: &Record) -> Result<(), Cause> {
        if let Some(zone) = self.propagation.zone_of(&record.name, &self.zone).await? {
            self.zone = zone;
        }
        Ok(())
    }

    pub(super) async fn publish(&self, record: Record) -> Result<(), DnsError> {
        let name = record.name.clone();
        let published = async {
            self.change(record.clone(), Change::Add).await?;
            self.propagation.wait(&self.zone, &record).await
        };
        published.await.map_err(|source| DnsError { name, kind: self.kind.clone(), source })
    }

    /// Removes a record. One that stays does no harm, so a failure is only logged.
    pub(super) async fn withdraw(&self, record: Record) {
        let name = record.name.clone();
        if let Err(error) = self.change(record, Change::Remove).await {
            tracing::warn!("cannot remove the TXT record {name}: {}", isopod_base::chain(&*error));
        }
    }

    async fn change(&self, record: Record, change: Change) -> Result<(), Cause> {
        let Self { zone, api, .. } = self.clone();
        tracing::debug!(name = record.name, provider = self.kind, "{change:?} a TXT record");
        tokio::task::spawn_blocking(move || api.change(&zone, &record, change)).await?
    }
}

impl fmt::Debug for DnsProvider {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "DnsProvider({}, {})", self.zone, self.kind)
    }
}

impl Change {
    /// Judges a write that has failed by whether the record exists now. A provider refuses a request
    /// that it has carried out, if that is repeated because its answer was lost.
    fn confirm(self, error: Cause, exists: Result<bool, Cause>) -> Result<(), Cause> {
        let is_done = exists.is_ok_and(|exists| exists == (self == Self::Add));
        if is_done { Ok(()) } else { Err(error) }
    }
}

impl Record {
    pub(super) fn new(host: &str, value: String) -> Self {
        Self { name: format!("_acme-challenge.{}", host.trim_start_matches("*.")), value }
    }

    fn quoted_value(&self) -> String {
        format!("\"{}\"", self.value)
    }
}

impl Settings {
    fn parse(text: &str) -> Result<Self, String> {
        let mut values = BTreeMap::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            // A secret that stands alone on its line may end in `=`, and must not pass for a name.
            let pair = line.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
            let is_name = |name: &str| name.bytes().all(|it| it.is_ascii_lowercase() || it == b'_');
            let pair = pair.filter(|(name, value)| is_name(name) && !value.is_empty());
            let (name, value) = pair.ok_or_else(|| format!("line {number} is not name=value"))?;
            if values.insert(name.to_owned(), value.to_owned()).is_some() {
                return Err(format!("line {number} repeats {name}"));
            }
        }
        Ok(Self(values))
    }

    fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    fn require(&mut self, name: &str) -> Result<String, String> {
        self.take(name).ok_or_else(|| format!("{name} is missing"))
    }

    fn duration(&mut self, name: &str) -> Result<Option<Duration>, String> {
        let Some(text) = self.take(name) else { return Ok(None) };
        match parse_duration(&text) {
            Ok(duration) if duration.as_secs() <= 3600 => Ok(Some(duration)),
            _ => Err(format!("{name} is not a duration of at most 1h")),
        }
    }

    fn endpoint(&mut self, usual: &str) -> String {
        self.take("endpoint").as_deref().unwrap_or(usual).trim_end_matches('/').to_owned()
    }
}

/// A JSON API with a bearer token.
struct JsonApi {
    endpoint: String,
    token: String,
}

impl JsonApi {
    fn parse(settings: &mut Settings, usual_endpoint: &str) -> Result<Self, String> {
        let token = settings.require("token")?;
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("token has a blank or a character outside ASCII".into());
        }
        Ok(Self { endpoint: settings.endpoint(usual_endpoint), token })
    }

    /// Sends a request. After 429, a server's error or a conflict with another change, it is repeated.
    fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: Option<serde_json::Value>,
    ) -> Result<T, Cause> {
        let headers = [
            ("authorization".to_owned(), format!("Bearer {}", self.token)),
            ("content-type".to_owned(), "application/json".to_owned()),
        ];
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let url = format!("{}{path}", self.endpoint);
        let http = Http::new(None, None, false)?;
        let send = || http.send(method, &url, &headers, body.as_bytes());

        let mut answer = send();
        for attempt in 1..=CONFLICT_RETRIES {
            if !answer.as_ref().is_ok_and(|it| CONFLICT_STATUSES.contains(&it.status)) {
                break;
            }
            std::thread::sleep(CONFLICT_WAIT * attempt);
            answer = send();
        }

        // An error page may echo the request.
        let hide = |error: Cause| error.to_string().replace(&self.token, "***").into();
        answer.and_then(|answer| answer.json()).map_err(hide)
    }
}

#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod tests;
