//! Waits until a zone's own name servers have a record. The CA asks once, and a failure counts
//! against its limits.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use isopod_dns::{Data, Query, Records, kinds};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::{Record, Settings};
use crate::Cause;

const DNS_PORT: u16 = 53;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(180);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const NAME_SERVERS_MAX: usize = 13;

#[derive(Clone)]
pub(super) struct Propagation {
    /// The servers to ask. `None` stands for those of the zone's NS records.
    servers: Option<Vec<String>>,
    /// The server to ask if the zone's cannot be found.
    pub(super) fallback: Option<String>,
    timeout: Duration,
    /// A further wait, for servers behind one address that are not all updated at once.
    delay: Duration,
}

impl Propagation {
    pub(super) fn parse(settings: &mut Settings) -> Result<Self, String> {
        let list = |text: String| match text.as_str() {
            "off" => Vec::new(),
            _ => crate::settings::items(&text).map(String::from).collect(),
        };
        Ok(Self {
            servers: settings.take("nameservers").map(list),
            fallback: None,
            timeout: settings.duration("propagation_timeout")?.unwrap_or(DEFAULT_TIMEOUT),
            delay: settings.duration("propagation_delay")?.unwrap_or_default(),
        })
    }

    /// Waits until each of the zone's servers has the record, and then for the further delay.
    pub(super) async fn wait(&self, zone: &str, record: &Record) -> Result<(), Cause> {
        let deadline = Instant::now() + self.timeout;
        for server in self.servers(zone).await? {
            loop {
                let (name, asked) = (server.clone(), record.clone());
                if spawn_blocking(move || has_record(&name, &asked)).await? {
                    break;
                }
                if Instant::now() >= deadline {
                    let timeout = self.timeout;
                    return Err(format!("{server} does not show it after {timeout:?}").into());
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        sleep(self.delay).await;
        Ok(())
    }

    /// Returns the zone that holds `name`, according to the first server of the `configured` zone.
    /// After `None`, the caller keeps the configured zone.
    ///
    /// The system's resolvers are asked only if the configured zone's servers cannot be found,
    /// since resolvers may show another zone than the CA sees.
    pub(super) async fn zone_of(
        &self,
        name: &str,
        configured: &str,
    ) -> Result<Option<String>, Cause> {
        // The configured name may not be a zone, and then has no NS records.
        let servers = self.servers(configured).await.ok();
        let name = name.to_owned();
        let search = move || {
            let candidates = match servers {
                Some(servers) => resolve(servers.first()?),
                None => isopod_dns::Settings::of_system().servers,
            };
            candidates.into_iter().find_map(|server| closest_zone(server, &name))
        };
        Ok(spawn_blocking(search).await?)
    }

    /// Returns the servers of the settings, or else those of the NS records, or else the fallback.
    async fn servers(&self, zone: &str) -> Result<Vec<String>, Cause> {
        if let Some(servers) = &self.servers {
            return Ok(servers.clone());
        }
        let name = zone.to_owned();
        let found = spawn_blocking(move || name_servers(&name)).await?;
        let servers = found.or_else(|| Some(vec![self.fallback.clone()?]));
        servers.ok_or_else(|| format!("{zone} has no NS records; set nameservers").into())
    }
}

/// Returns the addresses of `HOST` or `HOST:PORT`.
pub(super) fn addresses(server: &str) -> Result<Vec<SocketAddr>, Cause> {
    if let Ok(address) = server.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, DNS_PORT)]);
    }
    if let Ok(address) = server.parse() {
        return Ok(vec![address]);
    }
    let (host, port) = match server.split_once(':') {
        Some((host, port)) => (host, crate::settings::port(port)?),
        None => (server, DNS_PORT),
    };
    let found = isopod_dns::lookup(host).map_err(|error| format!("{host}: {error}"))?;
    Ok(found.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// Returns the addresses of a name server. A failure is logged, and gives none.
fn resolve(server: &str) -> Vec<SocketAddr> {
    addresses(server).unwrap_or_else(|error| {
        tracing::debug!(server, "cannot resolve a name server: {error}");
        Vec::new()
    })
}

/// Returns the names in a zone's NS records, from the first of the system's resolvers that has any.
fn name_servers(zone: &str) -> Option<Vec<String>> {
    isopod_dns::Settings::of_system().servers.into_iter().find_map(|resolver| {
        let names =
            ask(resolver, zone, kinds::NS)?.answers.into_iter().filter_map(|it| match it.data {
                Data::Name(name) if it.kind == kinds::NS => {
                    Some(name.trim_end_matches('.').to_owned())
                }
                _ => None,
            });
        Some(Vec::from_iter(names.take(NAME_SERVERS_MAX))).filter(|names| !names.is_empty())
    })
}

/// Returns the longest ending of a name for which a server has an SOA record, or a delegation. A
/// top-level domain is nobody's zone to change.
fn closest_zone(server: SocketAddr, name: &str) -> Option<String> {
    let is_zone = |candidate: &&str| {
        let Some(Records { answers, authorities, .. }) = ask(server, candidate, kinds::SOA) else {
            return false;
        };
        answers.iter().chain(&authorities).any(|record| {
            [kinds::SOA, kinds::NS].contains(&record.kind)
                && record.name.trim_end_matches('.').eq_ignore_ascii_case(candidate)
        })
    };
    let endings = std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1));
    endings.take_while(|ending| ending.contains('.')).find(is_zone).map(String::from)
}

/// Returns whether a server shows the record. One of its addresses is enough, since this machine
/// may lack IPv6.
fn has_record(server: &str, record: &Record) -> bool {
    let is_ours = |found: &isopod_dns::Record| match &found.data {
        Data::Text(pieces) => pieces.concat() == record.value,
        _ => false,
    };
    resolve(server).into_iter().any(|address| {
        ask(address, &record.name, kinds::TXT).is_some_and(|it| it.answers.iter().any(is_ours))
    })
}

/// Sends one query. A failure is only logged: a record that has not spread yet fails too, as a name
/// that does not exist, and the callers ask again or elsewhere.
fn ask(server: SocketAddr, name: &str, kind: u16) -> Option<Records> {
    Query::new(name, kind)
        .and_then(|query| isopod_dns::ask(server, &query, QUERY_TIMEOUT))
        .and_then(|answer| Records::read(&answer))
        .inspect_err(|error| tracing::debug!(%server, kind, "no records for {name}: {error}"))
        .ok()
}
