//! `--floating-address`: an address that follows a healthy server, on a shared link or through a
//! cloud's API.
//!
//! The holder of a Lease has it. Only a holder that has just renewed the Lease announces it. One that
//! cannot reach the API keeps it in silence: if the quorum is lost, its sites are the ones that are
//! left, and if it is only cut off, the new holder's announcements win.

mod routing;

use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_announce::Announcer;
use isopod_app_cluster::visitors::{FLOATING_LEASE, answers};
use isopod_base::times::Timestamp;
use isopod_command::{Flag, Parsed, list, text};
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_operations::objects;
use isopod_kube_overlay::floating::{self, Delivery};
use isopod_kube_types::coordination::Lease;
use isopod_kube_types::core::Node;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, MicroTime};
use tokio::time::{sleep, timeout};

use self::routing::Routing;
use crate::{children, component, process};

pub(crate) const FLAGS: &[Flag] = &[
    list(
        "floating-address",
        ' ',
        "Spare IP address of the servers' link, which follows a healthy one of them",
    )
    .named("ip"),
    text(
        "floating-provider",
        ' ',
        "Lines of name=value that route the floating address to this server: provider=hetzner with token and server_id; aws with region and instance_id; or command",
    )
    .named("file"),
];

const INTERVAL: Duration = Duration::from_secs(1);
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);
/// The time without a renewal after which another server takes the Lease. Each measures it on its
/// own clock.
const EXPIRY: Duration = Duration::from_secs(4);
/// The time for which the kernel keeps the address of a server that has stopped. It covers a restart.
const LIFETIME_S: u32 = 10;

/// A server's knowledge of the Lease after one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It is the holder, or has become that.
    Holder,
    Follower,
}

/// The Lease's version, as a follower has last seen it.
struct Sighting {
    revision: String,
    since: Instant,
    /// Whether the round before this one has reached the API. After an outage, the holder gets a
    /// round in which to renew.
    is_continuous: bool,
}

struct Candidate<'a> {
    client: &'a Client,
    node: String,
    addresses: Vec<IpAddr>,
    /// The address on which its Ingress must answer, unless that is disabled.
    ingress: Option<IpAddr>,
    sighting: Sighting,
    delivery: Delivery,
    routing: Option<Routing>,
}

/// Fails if the flag cannot work.
pub(crate) fn check(flags: &Parsed) -> Result<()> {
    let addresses = process::addresses(flags, "floating-address")?;
    let routing = Routing::from_flags(flags)?;
    ensure!(
        routing.is_none() || !addresses.is_empty(),
        "--floating-provider needs --floating-address"
    );
    for address in addresses {
        ensure!(
            children::has_node(flags) && !flags.on("witness"),
            "--floating-address needs a server that runs a node"
        );
        floating::check(address, delivery_of(routing.as_ref()))
            .with_context(|| format!("invalid --floating-address {address}"))?;
    }
    Ok(())
}

fn delivery_of(routing: Option<&Routing>) -> Delivery {
    if routing.is_some() { Delivery::Routed } else { Delivery::Announced }
}

/// Competes for the addresses for as long as the server runs. Returns at once if there are none.
pub(crate) async fn maintain(client: &Client, flags: &Parsed) -> Result<()> {
    let addresses = process::addresses(flags, "floating-address")?;
    if addresses.is_empty() {
        return Ok(());
    }
    let announcer = Announcer::open().context("--floating-address needs a packet socket")?;
    let has_ingress = !process::split(flags, "disable").iter().any(|name| name == "traefik");
    let routing = Routing::from_flags(flags)?;
    let delivery = delivery_of(routing.as_ref());
    let mut candidate = Candidate {
        delivery,
        routing,
        client,
        node: component::node_name(flags)?,
        addresses,
        ingress: component::node_ips(flags)?.first().copied().filter(|_| has_ingress),
        sighting: Sighting { revision: String::new(), since: Instant::now(), is_continuous: false },
    };

    let mut last = Standing::Follower;
    loop {
        let outcome = timeout(ROUND_TIMEOUT, candidate.compete()).await;
        let known = outcome.context("the API is slow").flatten();
        let known = known.inspect_err(|error| tracing::debug!("floating address: {error:#}")).ok();
        candidate.sighting.is_continuous = known.is_some();
        if let Some(standing) = known.filter(|standing| *standing != last) {
            tracing::info!(?standing, "the floating address has changed hands");
            last = standing;
        }

        for &address in &candidate.addresses {
            let applied = match (known, last) {
                // The provider may go on routing it to a server that has lost the Lease.
                _ if delivery == Delivery::Routed => floating::hold(address, delivery, LIFETIME_S),
                (Some(Standing::Holder), _) => floating::hold(address, delivery, LIFETIME_S)
                    .and_then(|()| floating::announce(&announcer, address)),
                (Some(Standing::Follower), _) => floating::release(address),
                (None, Standing::Holder) => floating::hold(address, delivery, LIFETIME_S),
                (None, Standing::Follower) => Ok(()),
            };
            if let Err(error) = applied {
                tracing::warn!(%address, "cannot set the floating address: {error}");
            }
        }
        if let Some(routing) = &mut candidate.routing {
            routing.step(known, &candidate.addresses).await;
        }
        sleep(INTERVAL).await;
    }
}

impl Candidate<'_> {
    async fn compete(&mut self) -> Result<Standing> {
        let key = Key::new("kube-system", FLOATING_LEASE);
        let found: Option<Lease> = objects::find(self.client, &key).await?;
        let is_new = found.is_none();
        let mut lease = found.unwrap_or_else(|| Lease {
            metadata: ObjectMeta::named(&key.namespace, &key.name),
            ..Lease::default()
        });

        let is_own = lease.spec.holder_identity.as_ref() == Some(&self.node);
        let has_expired = self.sighting.note(&lease.metadata.resource_version, Instant::now());
        if !is_own && !is_new && !has_expired {
            return Ok(Standing::Follower);
        }
        // An unhealthy holder lets the Lease expire, and keeps the address until another takes it.
        let has_news = self.routing.as_ref().is_some_and(|it| it.report(&mut lease));
        let must_report = is_own && has_news;
        if !must_report && !self.is_healthy().await? {
            return Ok(if is_own { Standing::Holder } else { Standing::Follower });
        }

        lease.spec.holder_identity = Some(self.node.clone());
        lease.spec.lease_duration_seconds = Some(EXPIRY.as_secs().cast_signed());
        let now_us = i64::try_from(Timestamp::now().nanos() / 1000).unwrap_or_default();
        lease.spec.renew_time = Some(MicroTime::from_micros(now_us));
        let written = match is_new {
            true => self.client.create(&Resource::LEASES, &lease.to_json()).await,
            false => self.client.update(&Resource::LEASES, &lease.to_json()).await,
        };
        Ok(written.map(|_| Standing::Holder)?)
    }

    async fn is_healthy(&self) -> Result<bool> {
        let node: Option<Node> = objects::find(self.client, &Key::new("", &self.node)).await?;
        let can_hold = self.addresses.iter().all(|it| floating::check(*it, self.delivery).is_ok());
        let can_route = self.routing.as_ref().is_none_or(|it| !it.has_just_failed());
        if !can_hold || !can_route || node.is_none_or(|node| node.spec.unschedulable) {
            return Ok(false);
        }

        let Some(address) = self.ingress else { return Ok(true) };
        Ok(answers(&[address]).await)
    }
}

impl Sighting {
    /// Notes the Lease's present version, and returns whether it has expired.
    fn note(&mut self, revision: &str, now: Instant) -> bool {
        if self.revision != revision {
            revision.clone_into(&mut self.revision);
            self.since = now;
        }
        self.is_continuous && now - self.since >= EXPIRY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_expires_only_while_the_holder_could_renew_it() {
        let start = Instant::now();
        let mut sighting = Sighting { revision: String::new(), since: start, is_continuous: true };
        for (revision, time_s, is_continuous, has_expired) in [
            ("1", 10, true, false),
            ("1", 13, true, false),
            ("2", 14, true, false),
            ("2", 30, false, false),
            ("2", 31, true, true),
            ("3", 32, true, false),
        ] {
            sighting.is_continuous = is_continuous;
            let now = start + Duration::from_secs(time_s);
            assert_eq!(sighting.note(revision, now), has_expired, "at {time_s} s");
        }
    }
}
