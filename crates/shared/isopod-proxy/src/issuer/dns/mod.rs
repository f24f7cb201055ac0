//! Changes records through a zone's provider: the TXT record of a DNS-01 challenge, and the addresses of
//! a domain. The providers block, and run on threads of their own.

mod cloudflare;
mod command;
mod floating;
mod hetzner;
mod propagation;
mod rfc2136;
mod route53;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use isopod_aws::http::Http;
use isopod_base::units::parse_duration;
use isopod_dns::kinds;
use serde::de::DeserializeOwned;

pub use self::floating::FloatingProvider;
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
    has_failover: bool,
}

/// One value of a name.
#[derive(Clone, Debug)]
pub(super) struct Record {
    /// The full name, without a final dot.
    name: String,
    kind: Kind,
    /// It is base64url or an address, and so needs no escapes in any API.
    value: String,
}

/// The type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Txt,
    A,
    Aaaa,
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

    /// Returns the values of a name's own A or AAAA records.
    fn addresses(&self, zone: &str, name: &str, kind: Kind) -> Result<Vec<String>, Cause>;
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
        let has_failover = match settings.take("failover").as_deref() {
            Some("on") => true,
            Some("off") => false,
            Some(_) => return Err("failover must be on or off".into()),
            // A program for certificates may take an unknown verb for `cleanup`.
            None => kind != "command",
        };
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

        settings.finish(&kind)?;
        Ok(Self { zone, kind, api, propagation, has_failover })
    }

    /// Returns the lowercase zone.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// Returns the kind of provider, such as `cloudflare`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Reports whether the zone's address records may follow the health of the machines.
    pub fn has_failover(&self) -> bool {
        self.has_failover
    }

    /// Returns the addresses in a name's own records, after switching to the zone that holds them.
    pub async fn addresses(&mut self, name: &str) -> Result<Vec<IpAddr>, Cause> {
        self.find_zone(name).await?;
        let (Self { zone, api, .. }, name) = (self.clone(), name.to_owned());
        let list = move || -> Result<Vec<IpAddr>, Cause> {
            let mut values = api.addresses(&zone, &name, Kind::A)?;
            values.extend(api.addresses(&zone, &name, Kind::Aaaa)?);
            Ok(values.iter().map(|value| value.parse()).collect::<Result<_, _>>()?)
        };
        tokio::task::spawn_blocking(list).await?
    }

    /// Adds an address to a name that has others, with their TTL.
    pub async fn add_address(&self, name: &str, address: IpAddr) -> Result<(), Cause> {
        self.change(Record::of_address(name, address), Change::Add).await
    }

    /// Removes one of a name's addresses.
    pub async fn remove_address(&self, name: &str, address: IpAddr) -> Result<(), Cause> {
        self.change(Record::of_address(name, address), Change::Remove).await
    }

    /// Returns the provider of the longest zone that a host is in.
    pub fn for_host(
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

    /// Switches to the zone that really holds a name. A subdomain may be a zone of its own, and the
    /// name that the settings were given for may not be a zone at all.
    pub(super) async fn find_zone(&mut self, name: &str) -> Result<(), Cause> {
        if let Some(zone) = self.propagation.zone_of(name, &self.zone).await? {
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
        tracing::debug!(name = record.name, provider = self.kind, "{change:?} a record");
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
        let name = format!("_acme-challenge.{}", host.trim_start_matches("*."));
        Self { name, kind: Kind::Txt, value }
    }

    fn of_address(name: &str, address: IpAddr) -> Self {
        let kind = if address.is_ipv4() { Kind::A } else { Kind::Aaaa };
        Self { name: name.to_owned(), kind, value: address.to_string() }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns its value as a zone file has it.
    fn content(&self) -> String {
        if self.kind == Kind::Txt { format!("\"{}\"", self.value) } else { self.value.clone() }
    }

    /// Reports whether a provider's text is its value. An IPv6 address has many spellings.
    fn has_content(&self, text: &str) -> bool {
        match self.kind {
            Kind::Txt => text.trim_matches('"') == self.value,
            Kind::A | Kind::Aaaa => {
                text.parse::<IpAddr>().is_ok_and(|it| it.to_string() == self.value)
            }
        }
    }
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Txt => "TXT",
            Self::A => "A",
            Self::Aaaa => "AAAA",
        }
    }

    fn code(self) -> u16 {
        match self {
            Self::Txt => kinds::TXT,
            Self::A => kinds::A,
            Self::Aaaa => kinds::AAAA,
        }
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

    /// Fails if a line has not been read.
    fn finish(self, provider: &str) -> Result<(), String> {
        let unread = self.0.keys().next();
        unread.map_or(Ok(()), |name| Err(format!("the provider {provider} has no setting {name}")))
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
