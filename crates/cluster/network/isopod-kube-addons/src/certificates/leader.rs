//! The work of the server that holds the Lease: it tells the issuer what the Ingresses need, and
//! publishes what comes of that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_auth::CERTIFICATES_NAMESPACE;
use isopod_kube_client::{Client, Key, Query, Resource, TypedInformer, WorkQueue};
use isopod_kube_ingress::{automatic_hosts, secret_text, wildcard_secrets};
use isopod_kube_types::core::Secret;
use isopod_kube_types::{Json, Kind, Meta};
use isopod_proxy::issuer::{self, AcmeOptions, Demand, Hosts, Outcome, wildcard_of};
use isopod_proxy::{Cause, Certificate};
use tokio::sync::watch;

use super::orders::{Marks, Orders};
use super::secrets::{self, SecretStore};
use super::wanted_hosts;
use crate::context::{Context, settle};
use crate::error::Error;
use crate::informers::decode;
use crate::ingress;

struct Leader<'a> {
    context: &'a Context,
    client: &'a Client,
    acme: Option<&'a AcmeOptions>,
    queue: &'a WorkQueue<()>,
    demands: watch::Sender<Option<Demand>>,
    /// Whether the store has changed in a way that gives every host a turn.
    is_stale: Arc<AtomicBool>,
    /// The outcomes so far, which the issuer adds to.
    orders: &'a Mutex<Orders>,
    /// The content of the ConfigMap, once it has been read.
    published: Option<Orders>,
    /// The Secrets of the wildcards that cover a host.
    wildcards: BTreeMap<Key, TypedInformer<Secret>>,
}

/// Runs the issuer until no Ingress asks for a certificate.
pub(super) async fn issue_while_needed(
    context: &Context,
    client: &Client,
    acme: Option<&AcmeOptions>,
    queue: &WorkQueue<()>,
) {
    let is_stale = Arc::new(AtomicBool::new(false));
    let _watches = watch_store(client, queue, &is_stale);

    let orders = Mutex::new(Orders::default());
    let report = |host: &str, outcome: &Outcome| {
        record_event(context, host, outcome);
        lock(&orders).record(host, outcome);
        queue.add(());
    };
    let clock = || Timestamp::now().seconds();
    let mut store = SecretStore { context, client };
    let (demands, receiver) = watch::channel(None);

    let mut leader = Leader {
        context,
        client,
        acme,
        queue,
        demands,
        is_stale,
        orders: &orders,
        published: None,
        wildcards: BTreeMap::new(),
    };
    tokio::select! {
        () = issuer::run(&mut store, receiver, &clock, &report) => {}
        () = leader.run() => {}
    }
}

/// Watches for a certificate that is deleted, and for a DNS provider that a wildcard may have lacked.
fn watch_store(
    client: &Client,
    queue: &WorkQueue<()>,
    is_stale: &Arc<AtomicBool>,
) -> [TypedInformer<()>; 2] {
    let watch = |query: Query, counts_updates: bool| {
        let informer = TypedInformer::start(client, &Resource::SECRETS, query, drop);
        let queue = queue.clone();
        let is_stale = Arc::clone(is_stale);
        informer.on_change(move |change| {
            if counts_updates || change.new.is_none() {
                is_stale.store(true, Ordering::Relaxed);
                queue.add(());
            }
        });
        informer
    };
    [
        watch(Query::in_namespace(CERTIFICATES_NAMESPACE), false),
        watch(Query::named(&secrets::dns_providers_key()), true),
    ]
}

impl Leader<'_> {
    async fn run(&mut self) {
        self.queue.add(());
        loop {
            self.queue.next().await;
            let (hosts, marks) = wanted_hosts(self.context, self.acme);
            let is_needed = !hosts.is_empty();

            let result = self.update(hosts, &marks).await;
            settle(self.queue, &(), "issue certificates", result.map_err(Error::Issuer));
            if !is_needed {
                return;
            }
        }
    }

    async fn update(&mut self, hosts: Hosts, marks: &Marks) -> Result<(), Cause> {
        if self.published.is_none() {
            self.take_over(marks).await?;
        }
        lock(self.orders).retain(&hosts, marks);

        let mut demand = Demand::default();
        demand.supplied_wildcards = self.supplied_wildcards(&hosts).await;
        demand.retries = lock(self.orders).pending(marks);
        demand.hosts = hosts;
        if self.is_stale.swap(false, Ordering::Relaxed) || self.is_news(&demand) {
            self.demands.send_replace(Some(demand));
        }

        let orders = lock(self.orders).clone();
        if self.published.as_ref() != Some(&orders) {
            self.publish(orders).await?;
        }
        Ok(())
    }

    /// Returns whether a demand asks for something else than the last. A request that has been
    /// answered since is no news.
    fn is_news(&self, demand: &Demand) -> bool {
        self.demands.borrow().as_ref().is_none_or(|last| {
            last.hosts != demand.hosts
                || last.supplied_wildcards != demand.supplied_wildcards
                || demand.retries.iter().any(|(host, retry)| last.retries.get(host) != Some(retry))
        })
    }

    /// Reads the last issuer's orders. An earlier version kept none, and has acted on every mark.
    async fn take_over(&mut self, marks: &Marks) -> Result<(), Cause> {
        self.published = Orders::read(self.client).await?;
        let orders = self.published.clone();
        let orders = orders.unwrap_or_else(|| Orders::new(marks.clone(), BTreeMap::new()));

        *lock(self.orders) = orders.clone();
        if self.published.is_none() {
            self.publish(orders).await?;
        }
        Ok(())
    }

    async fn publish(&mut self, orders: Orders) -> Result<(), Cause> {
        let store = SecretStore { context: self.context, client: self.client };
        store.publish(&Resource::CONFIG_MAPS, &orders.to_object().to_json()).await?;
        self.published = Some(orders);
        Ok(())
    }

    /// Returns the users' own certificates of the wildcards that cover some hosts. Among the
    /// Ingresses of one wildcard, the oldest chooses.
    async fn supplied_wildcards(&mut self, hosts: &Hosts) -> BTreeMap<String, Certificate> {
        let covering = BTreeSet::from_iter(hosts.keys().filter_map(|host| wildcard_of(host)));
        let mut ingresses = ingress::served(self.context);
        ingresses.sort_by_key(|ingress| ingress.created());
        let mut named = Vec::from_iter(ingresses.iter().flat_map(|it| wildcard_secrets(it)));
        named.retain(|(wildcard, _)| covering.contains(wildcard));
        self.wildcards.retain(|key, _| named.iter().any(|(_, secret)| secret == key));

        let mut supplied = BTreeMap::new();
        for (wildcard, key) in named {
            let Some(secret) = self.secret(key).await else { continue };
            let [chain, key] =
                ["tls.crt", "tls.key"].map(|name| secret_text(&secret, name).unwrap_or_default());
            let certificate = Certificate::new(vec![wildcard.clone()], chain, key);
            // The Ingress controller reports a Secret that cannot be used.
            if certificate.check_hosts().is_ok() {
                supplied.entry(wildcard).or_insert(certificate);
            }
        }
        supplied
    }

    /// Returns a Secret, and watches it from now on.
    async fn secret(&mut self, key: Key) -> Option<Arc<Secret>> {
        let informer = self.wildcards.entry(key.clone()).or_insert_with(|| {
            let query = Query::named(&key);
            let informer = TypedInformer::start(self.client, &Resource::SECRETS, query, decode);
            let queue = self.queue.clone();
            informer.on_change(move |_| queue.add(()));
            informer
        });
        informer.synced().await;
        informer.get(&key)
    }
}

fn record_event(context: &Context, host: &str, outcome: &Outcome) {
    if outcome.failure.is_none() && !outcome.is_issued {
        return;
    }
    for ingress in ingress::served(context) {
        if !automatic_hosts(&ingress).iter().any(|own| own == host) {
            continue;
        }
        match &outcome.failure {
            Some(reason) => {
                let message = format!("No new certificate for {host}: {reason}");
                context.events.warning(&ingress.reference(), "CertificateFailed", &message);
            }
            None => {
                let message = format!("Issued a certificate for {host}");
                context.events.normal(&ingress.reference(), "CertificateIssued", &message);
            }
        }
    }
}
