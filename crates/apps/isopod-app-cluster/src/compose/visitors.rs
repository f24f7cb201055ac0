//! Keeps visitors away from a machine that is lost: its address leaves the domains' DNS records, and returns
//! once it works again.
//!
//! Only the addresses of the cluster's nodes are touched, and only one that was removed is ever added.

mod plan;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, stream};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_addons::orders;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::is_up;
use isopod_kube_operations::simulate::SIMULATED;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, Secret};
use isopod_kube_types::networking::Ingress;
use isopod_proxy::issuer::DnsProvider;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::plan::{Fitness, Plan, Probes};
pub use self::report::Reachability;
use super::document::{self, Slot};
use crate::gateway_api::http_routes;

/// The Lease of `kube-system` whose holder has the floating address.
pub const FLOATING_LEASE: &str = "isopod-floating-address";
/// Its annotation with the reason why the provider does not route that address.
pub const FLOATING_PROBLEM: &str = "isopod.io/problem";

const JOURNAL: &str = "isopod-withdrawn-addresses";
const INGRESS_PORTS: [u16; 2] = [443, 80];
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
const API_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time between two rounds, while an address is withdrawn. After a failure the pause doubles up to
/// this, since Hetzner allows 3,600 requests in an hour, and certificates need them too.
const ROUND_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The time for which the journal keeps an address whatever the listings say. Its removal may be under way.
const JOURNAL_MIN_S: i64 = 300;
const CONCURRENT_NAMES: usize = 8;

/// The addresses that must return to each name. An address is stored before it is removed.
#[derive(Default, Serialize, Deserialize)]
struct Journal {
    /// Each has the Unix time of its removal.
    withdrawn: BTreeMap<String, BTreeMap<IpAddr, i64>>,
    /// The first failure of the last round.
    problem: Option<String>,
    #[serde(skip)]
    revision: String,
}

/// The parts of the cluster that change slowly.
#[derive(Default)]
struct Survey {
    nodes: Vec<Node>,
    /// The names that may hold the domains' addresses.
    names: BTreeMap<String, DnsProvider>,
    has_withdrawn: bool,
}

/// A server's knowledge. Every server keeps it, so that a new leader need not begin to count.
#[derive(Default)]
struct View {
    survey: Survey,
    fitness: BTreeMap<IpAddr, Fitness>,
}

/// The last attempt to bring the records to a situation. The provider is not polled.
struct Round {
    fitness: BTreeMap<IpAddr, Fitness>,
    names: Vec<String>,
    end: Instant,
    pause: Duration,
}

/// Changes the records while `may_write` holds, which should be so on one server. One that is cut off cannot
/// write the journal, and so changes nothing.
pub async fn run_dns_failover(client: &Client, may_write: impl Fn() -> bool) -> Infallible {
    let view = Mutex::default();
    // Neither an election nor a slow provider may hold up the probes.
    tokio::select! {
        never = Box::pin(keep_surveying(client, &view)) => never,
        never = keep_probing(&view) => never,
        never = Box::pin(keep_records(client, &view, may_write)) => never,
    }
}

/// Reports whether a machine's Ingress takes a connection at any of its addresses, within a second.
pub async fn answers(addresses: &[IpAddr]) -> bool {
    let targets = addresses.iter().flat_map(|ip| INGRESS_PORTS.map(|it| SocketAddr::new(*ip, it)));
    let attempts = FuturesUnordered::from_iter(targets.map(TcpStream::connect));
    timeout(PROBE_INTERVAL, attempts.any(async |it| it.is_ok())).await.unwrap_or(false)
}

async fn keep_surveying(client: &Client, view: &Mutex<View>) -> Infallible {
    loop {
        match timeout(API_TIMEOUT, Survey::read(client)).await.context("no answer").flatten() {
            Ok(survey) => lock(view).survey = survey,
            // The server reports an outage of its own API.
            Err(error) => tracing::debug!("cannot read the domains and nodes: {error:#}"),
        }
        sleep(SURVEY_INTERVAL).await;
    }
}

async fn keep_probing(view: &Mutex<View>) -> Infallible {
    let mut by_node = BTreeMap::<String, Probes>::new();
    loop {
        let began = Instant::now();
        let nodes = lock(view).survey.nodes.clone();
        let results = join_all(nodes.iter().map(async |it| answers(&addresses_of(it)).await)).await;
        by_node.retain(|name, _| nodes.iter().any(|node| node.name() == name));

        let mut all = BTreeMap::new();
        for (node, has_answered) in nodes.iter().zip(results) {
            let probes = by_node.entry(node.name().to_owned()).or_insert(Probes::NONE);
            probes.note(has_answered, began);

            let fitness = probes.judge(is_up(node), node.spec.unschedulable, Instant::now());
            // Machines behind one NAT share an address, which works while any of them does.
            for address in addresses_of(node) {
                let best = all.entry(address).or_insert(fitness);
                *best = fitness.max(*best);
            }
        }
        lock(view).fitness = all;
        sleep_until(began + PROBE_INTERVAL).await;
    }
}

async fn keep_records(
    client: &Client,
    view: &Mutex<View>,
    may_write: impl Fn() -> bool,
) -> Infallible {
    let mut last: Option<Round> = None;
    loop {
        sleep(PROBE_INTERVAL).await;
        let work = lock(view).work();
        let Some((providers, fitness)) = work.filter(|_| may_write()) else {
            last = None;
            continue;
        };

        let names = Vec::from_iter(providers.keys().cloned());
        let same = last.as_ref().filter(|it| it.fitness == fitness && it.names == names);
        if same.is_some_and(|it| it.end.elapsed() < it.pause) {
            continue;
        }

        // A round that breaks off may have withdrawn an address.
        lock(view).survey.has_withdrawn = true;
        let pause = match reconcile(client, &providers, &fitness).await {
            Ok(()) => ROUND_PAUSE_MAX,
            Err(error) => {
                tracing::warn!("cannot keep the domains' addresses: {error:#}");
                same.map_or(PROBE_INTERVAL, |it| ROUND_PAUSE_MAX.min(it.pause * 2))
            }
        };
        last = Some(Round { fitness, names, end: Instant::now(), pause });
    }
}

impl View {
    /// Returns the inputs of a round, unless every address is in its place.
    fn work(&self) -> Option<(BTreeMap<String, DnsProvider>, BTreeMap<IpAddr, Fitness>)> {
        let Self { survey, fitness } = self;
        let has_unfit = fitness.values().any(|it| matches!(it, Fitness::Down | Fitness::Cordoned));
        // Before the first probes, every address would pass for a stranger's.
        let is_probed = fitness.is_empty() == survey.nodes.is_empty();
        let is_due = is_probed && (has_unfit || survey.has_withdrawn);
        is_due.then(|| (survey.names.clone(), fitness.clone()))
    }
}

impl Survey {
    async fn read(client: &Client) -> Result<Self> {
        let providers = orders::dns_providers(client).await?;
        let journal = Journal::read(client).await?;
        let served = if providers.is_empty() { BTreeSet::new() } else { hosts(client).await? };

        let mut names = BTreeMap::new();
        for host in served.into_iter().chain(journal.withdrawn.keys().cloned()) {
            // Settings that cannot be read fail the host's certificate, which `status` reports.
            let Ok(Some(provider)) = DnsProvider::for_host(&host, &providers) else { continue };
            if provider.has_failover() {
                let own = plan::names_of(&host, provider.zone());
                names.extend(own.into_iter().map(|name| (name, provider.clone())));
            }
        }

        let nodes = if names.is_empty() { Vec::new() } else { real_nodes(client).await? };
        let has_withdrawn = !journal.withdrawn.is_empty() || journal.problem.is_some();
        Ok(Self { nodes, names, has_withdrawn })
    }
}

/// Brings all names to their plans. The journal gets the first failure of a provider.
async fn reconcile(
    client: &Client,
    names: &BTreeMap<String, DnsProvider>,
    fitness: &BTreeMap<IpAddr, Fitness>,
) -> Result<()> {
    let mut journal = timeout(API_TIMEOUT, Journal::read(client)).await??;
    let make_plan = async |(name, mut provider): (String, DnsProvider)| -> Result<_> {
        let published = provider.addresses(&name).await.map_err(|error| anyhow!(error));
        let published = published.with_context(|| format!("cannot list the records of {name}"))?;
        let withdrawn = journal.withdrawn.get(&name).into_iter().flat_map(BTreeMap::keys);
        let plan = Plan::new(&published, &withdrawn.copied().collect(), fitness);
        Ok((name, provider, plan))
    };
    let planned = stream::iter(names.clone()).map(make_plan).buffer_unordered(CONCURRENT_NAMES);
    let (plans, mut problems) = partition(planned.collect().await);

    // The write also proves that this server has a quorum, and that no other has changed anything since.
    let now_s = Timestamp::now().seconds();
    if plans.iter().any(|(_, _, plan)| plan.has_changes()) {
        for (name, _, plan) in &plans {
            let entries = journal.withdrawn.entry(name.clone()).or_default();
            entries.extend(plan.remove.iter().map(|address| (*address, now_s)));
        }
        journal.save(client).await?;
    }

    let applied = stream::iter(plans).map(apply).buffer_unordered(CONCURRENT_NAMES);
    let (done, failures) = partition(applied.collect().await);
    problems.extend(failures);

    for (name, Plan { add, withdrawn, .. }) in done {
        journal.withdrawn.entry(name).or_default().retain(|address, time_s| {
            let is_recent = now_s - *time_s < JOURNAL_MIN_S && !add.contains(address);
            is_recent || withdrawn.contains(address)
        });
    }
    journal.problem = problems.into_iter().next();
    journal.save(client).await?;
    journal.problem.map_or(Ok(()), |problem| Err(anyhow!(problem)))
}

/// Changes a name's records. It adds first, so that the name always has an address.
async fn apply((name, provider, plan): (String, DnsProvider, Plan)) -> Result<(String, Plan)> {
    for &address in &plan.add {
        let added = provider.add_address(&name, address).await.map_err(|error| anyhow!(error));
        added.with_context(|| format!("cannot return {address} to {name}"))?;
        tracing::info!(name, %address, "an address has returned to DNS");
    }
    for &address in &plan.remove {
        let removed = provider.remove_address(&name, address).await.map_err(|error| anyhow!(error));
        removed.with_context(|| format!("cannot remove {address} from {name}"))?;
        tracing::info!(name, %address, "an address has left DNS");
    }
    Ok((name, plan))
}

fn partition<T>(results: Vec<Result<T>>) -> (Vec<T>, BTreeSet<String>) {
    let errors = results.iter().filter_map(|it| it.as_ref().err());
    let problems = errors.map(|error| format!("{error:#}")).collect();
    (results.into_iter().flatten().collect(), problems)
}

impl Journal {
    async fn read(client: &Client) -> Result<Self> {
        let found = objects::find::<Secret>(client, &Key::new("kube-system", JOURNAL)).await?;
        let Some(secret) = found else { return Ok(Self::default()) };
        let revision = secret.metadata.resource_version.clone();
        Ok(Self { revision, ..document::decode(&secret)? })
    }

    /// Stores it, unless another server has done so since it was read.
    async fn save(&mut self, client: &Client) -> Result<()> {
        self.withdrawn.retain(|_, addresses| !addresses.is_empty());
        let slot = Slot {
            key: Key::new("kube-system", JOURNAL),
            kind: "isopod.io/withdrawn-addresses",
            label: ("app.kubernetes.io/managed-by", "isopod"),
            revision: &self.revision,
        };
        let secret = document::encode(&slot, self)?;
        let written = match self.revision.is_empty() {
            true => timeout(API_TIMEOUT, client.create(&Resource::SECRETS, &secret)).await??,
            false => timeout(API_TIMEOUT, client.update(&Resource::SECRETS, &secret)).await??,
        };
        self.revision = objects::decode::<Secret>(&written)?.metadata.resource_version;
        Ok(())
    }
}

/// Returns the hosts of all Ingresses and HTTPRoutes.
async fn hosts(client: &Client) -> Result<BTreeSet<String>> {
    let ingresses: Vec<Ingress> = objects::list(client, &Query::default()).await?;
    let rules = ingresses.into_iter().flat_map(|it| it.spec.rules).map(|rule| rule.host);
    let routes = http_routes(client).await?.into_iter().flat_map(|it| it.spec.hostnames);
    Ok(rules.chain(routes).filter(|host| !host.is_empty()).collect())
}

async fn real_nodes(client: &Client) -> Result<Vec<Node>> {
    let real = Query { labels: format!("!{SIMULATED}"), ..Query::default() };
    Ok(objects::list(client, &real).await?)
}

/// Returns a node's internal and external addresses. Its other entries are names.
fn addresses_of(node: &Node) -> Vec<IpAddr> {
    node.status.addresses.iter().filter_map(|it| it.address.parse().ok()).collect()
}
