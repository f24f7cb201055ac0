//! The work of the server that holds the Lease: it tells the issuer what the Ingresses need, and
//! publishes the outcomes. [`super::orders`] explains the marks with which users ask for renewals.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_auth::CERTIFICATES_NAMESPACE;
use isopod_kube_client::{Client, Key, Query, Resource, TypedInformer, WorkQueue};
use isopod_kube_ingress::{automatic_hosts, secret_text, wildcard_secrets};
use isopod_kube_types::core::Secret;
use isopod_kube_types::networking::Ingress;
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
    /// Whether the store has changed, so that the issuer must check every host again.
    is_stale: Arc<AtomicBool>,
    /// The outcomes so far, which the issuer adds to.
    orders: &'a Mutex<Orders>,
    /// The content of the ConfigMap, once it has been read.
    published: Option<Orders>,
    /// The Secrets of the wildcards that cover a host.
    wildcards: BTreeMap<Key, TypedInformer<Secret>>,
}

/// The changes of a Secret after which the issuer must check every host again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    Deletion,
    AnyChange,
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

/// Sets `is_stale` when a certificate is deleted or the DNS providers change. A new provider may
/// allow the order of a wildcard that has failed so far.
fn watch_store(
    client: &Client,
    queue: &WorkQueue<()>,
    is_stale: &Arc<AtomicBool>,
) -> [TypedInformer<()>; 2] {
    let watch = |query: Query, trigger: Trigger| {
        let informer = TypedInformer::start(client, &Resource::SECRETS, query, drop);
        let queue = queue.clone();
        let is_stale = Arc::clone(is_stale);
        informer.on_change(move |change| {
            if trigger == Trigger::AnyChange || change.new.is_none() {
                is_stale.store(true, Ordering::Relaxed);
                queue.add(());
            }
        });
        informer
    };
    [
        watch(Query::in_namespace(CERTIFICATES_NAMESPACE), Trigger::Deletion),
        watch(Query::named(&secrets::dns_providers_key()), Trigger::AnyChange),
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

    /// Sends the issuer the current demand, and publishes the orders if they have changed.
    async fn update(&mut self, hosts: Hosts, marks: &Marks) -> Result<(), Cause> {
        if self.published.is_none() {
            self.take_over(marks).await?;
        }
        lock(self.orders).retain(&hosts, marks);

        let supplied_wildcards = self.supplied_wildcards(&hosts).await;
        let retries = lock(self.orders).pending(marks);
        let demand = Demand { hosts, supplied_wildcards, retries };
        if self.is_stale.swap(false, Ordering::Relaxed) || self.has_changed(&demand) {
            self.demands.send_replace(Some(demand));
        }

        let orders = lock(self.orders).clone();
        if self.published.as_ref() != Some(&orders) {
            self.publish(orders).await?;
        }
        Ok(())
    }

    /// Returns whether a demand differs from the last one. Retries that have been completed since
    /// do not count as a difference.
    fn has_changed(&self, demand: &Demand) -> bool {
        self.demands.borrow().as_ref().is_none_or(|last| {
            last.hosts != demand.hosts
                || last.supplied_wildcards != demand.supplied_wildcards
                || demand.retries.iter().any(|(host, retry)| last.retries.get(host) != Some(retry))
        })
    }

    /// Continues from the orders that the previous leader published. If there are none, all current
    /// marks count as fulfilled: earlier versions acted on marks without publishing them.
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

    /// Returns, by host, the wildcard certificates that users have supplied in Secrets. If several
    /// Ingresses supply a valid one for a host, that of the oldest Ingress is used.
    async fn supplied_wildcards(&mut self, hosts: &Hosts) -> BTreeMap<String, Certificate> {
        let mut ingresses = ingress::served(self.context);
        ingresses.sort_by_key(|ingress| ingress.created());
        let offers = wildcard_offers(&ingresses, hosts);
        self.wildcards.retain(|key, _| offers.iter().any(|(_, secret)| secret == key));

        let mut supplied = BTreeMap::new();
        for (host, key) in offers {
            let Some(secret) = self.secret(key).await else { continue };
            let [chain, private_key] =
                ["tls.crt", "tls.key"].map(|name| secret_text(&secret, name).unwrap_or_default());
            let certificate =
                Certificate::new(Vec::from_iter(wildcard_of(&host)), chain, private_key);
            // The Ingress controller reports a Secret that cannot be used.
            if certificate.check_hosts().is_ok() {
                supplied.entry(host).or_insert(certificate);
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

/// Returns pairs of a host and a Secret with a wildcard certificate that the host may use.
/// `ingresses` must be sorted by age, because a host belongs to the oldest Ingress that names it.
///
/// Anyone can store a self-signed wildcard certificate. So a Secret of another namespace is offered
/// only to a host that has no ACME CA to order from.
fn wildcard_offers(ingresses: &[Arc<Ingress>], hosts: &Hosts) -> Vec<(String, Key)> {
    let mut owners = BTreeMap::new();
    for ingress in ingresses {
        for host in automatic_hosts(ingress) {
            owners.entry(host).or_insert(ingress.namespace());
        }
    }

    let mut offers = Vec::new();
    for (wildcard, secret) in ingresses.iter().flat_map(|ingress| wildcard_secrets(ingress)) {
        for (host, acme) in hosts {
            let is_own = owners.get(host).is_some_and(|owner| secret.namespace == *owner);
            if wildcard_of(host).as_ref() == Some(&wildcard) && (is_own || acme.is_none()) {
                offers.push((host.clone(), secret.clone()));
            }
        }
    }
    offers
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_wildcard_stops_only_the_orders_of_its_namespace() {
        let ingress = |namespace: &str, host: &str, secret: &str| {
            let path =
                json!({"pathType": "Prefix", "path": "/", "backend": {"service": {"name": "web"}}});
            let object = json!({
                "metadata": {"namespace": namespace, "annotations": {"proxy.isopod.io/tls": "auto"}},
                "spec": {
                    "rules": [{"host": host, "http": {"paths": [path]}}],
                    "tls": [{"hosts": ["*.x.org"], "secretName": secret}],
                },
            });
            Arc::new(Ingress::from_json(&object).unwrap())
        };
        let ingresses = [
            ingress("b", "b.x.org", ""),
            ingress("a", "a.x.org", "own"),
            ingress("a", "b.x.org", ""),
        ];

        for (acme, expected) in
            [(Some(AcmeOptions::new("https://ca")), "a.x.org"), (None, "a.x.org b.x.org")]
        {
            let hosts = Hosts::from(["a.x.org", "b.x.org"].map(|it| (it.to_owned(), acme.clone())));
            let offers = wildcard_offers(&ingresses, &hosts);
            assert_eq!(
                Vec::from_iter(offers.into_iter().map(|(host, _)| host)).join(" "),
                expected
            );
        }
    }
}
