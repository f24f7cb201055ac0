//! Runs the issuer on the data directory, beside the controller.

use std::collections::BTreeMap;

use isopod_base::times::Timestamp;
use isopod_proxy::issuer::{self, Demand, Issued, Outcome, Retry, State, Store};
use isopod_proxy::{Cause, Challenge};
use tokio::sync::{mpsc, oneshot, watch};

use crate::directory::Directory;

const PARALLEL_ORDERS: usize = 8;

/// The issuer's request to serve the stored certificates and these challenges. The sender learns
/// when they are in effect.
pub(crate) type Update = (Vec<Challenge>, oneshot::Sender<()>);

/// The reason for each host why it got no new certificate.
pub(crate) type Failures = BTreeMap<String, String>;

/// The controller's ends of the channels.
pub(crate) struct Link {
    /// The last demand. It stays while the issuer is paused.
    demand: Demand,
    /// `None` pauses the issuer, which keeps its back-off.
    sender: watch::Sender<Option<Demand>>,
    /// The requests that the issuer has not acted on yet.
    retries: watch::Sender<BTreeMap<String, Retry>>,
    last_serial: u64,
    pub(crate) failures: watch::Sender<Failures>,
    pub(crate) updates: mpsc::Receiver<Update>,
}

pub(crate) struct Issuer<'a> {
    store: FileStore<'a>,
    demands: watch::Receiver<Option<Demand>>,
    retries: watch::Sender<BTreeMap<String, Retry>>,
    failures: watch::Sender<Failures>,
}

struct FileStore<'a> {
    directory: &'a Directory,
    updates: mpsc::Sender<Update>,
    /// The pending ACME challenges, by the slot of their order among the parallel ones.
    challenges: BTreeMap<usize, Challenge>,
}

pub(crate) fn new(directory: &Directory) -> (Issuer<'_>, Link) {
    let (sender, updates) = mpsc::channel(1);
    let link = Link {
        demand: Demand::default(),
        sender: watch::Sender::default(),
        retries: watch::Sender::default(),
        last_serial: 0,
        failures: watch::Sender::default(),
        updates,
    };
    let issuer = Issuer {
        store: FileStore { directory, updates: sender, challenges: BTreeMap::new() },
        demands: link.sender.subscribe(),
        retries: link.retries.clone(),
        failures: link.failures.clone(),
    };
    (issuer, link)
}

impl Link {
    /// Gives the issuer its hosts, or with `None` pauses it.
    pub(crate) fn set_demand(&mut self, demand: Option<Demand>) {
        let was_paused = self.sender.borrow().is_none();
        let Some(demand) = demand else {
            if !was_paused {
                self.sender.send_replace(None);
            }
            return;
        };
        if !was_paused && demand == self.demand {
            return;
        }

        // A host's failure is forgotten when its settings change, since it was under the old ones.
        let is_unchanged = |host: &String| self.demand.hosts.get(host) == demand.hosts.get(host);
        self.failures.send_modify(|all| all.retain(|host, _| is_unchanged(host)));
        self.retries.send_modify(|all| all.retain(|host, _| demand.hosts.contains_key(host)));
        self.demand = demand;
        self.send();
    }

    /// Requests an immediate order for a host, as far as the CA's limits allow. With `replaces`, a
    /// certificate that is not due is replaced too.
    pub(crate) fn retry(&mut self, host: &str, replaces: bool) {
        self.last_serial += 1;
        let mark = self.last_serial.to_string();
        self.retries.send_modify(|retries| {
            let replaces = replaces || retries.get(host).is_some_and(|it| it.replaces);
            retries.insert(host.to_owned(), Retry::new(mark, replaces));
        });

        let is_paused = self.sender.borrow().is_none();
        if !is_paused {
            self.send();
        }
    }

    /// Returns the hosts whose retry has not ended.
    pub(crate) fn ordering(&self) -> Vec<String> {
        self.retries.borrow().keys().cloned().collect()
    }

    fn send(&self) {
        let mut demand = self.demand.clone();
        demand.retries.clone_from(&self.retries.borrow());
        self.sender.send_replace(Some(demand));
    }
}

impl Issuer<'_> {
    pub(crate) async fn run(self) {
        let Self { mut store, demands, retries, failures } = self;
        let report = |host: &str, outcome: &Outcome| {
            failures.send_modify(|failures| record(failures, host, outcome));
            // A request that has arrived during the turn is left for the next.
            retries.send_modify(|retries| {
                if retries.get(host) == outcome.retry.as_ref() {
                    retries.remove(host);
                }
            });
        };
        issuer::run(&mut store, demands, &|| Timestamp::now().seconds(), &report).await;
    }
}

/// Logs the outcome of a host's turn, and keeps its failure.
fn record(failures: &mut Failures, host: &str, outcome: &Outcome) {
    if outcome.is_issued {
        tracing::info!("issued a certificate for {host}");
    }

    let earlier = failures.remove(host);
    let Some(reason) = &outcome.failure else { return };
    if earlier.as_ref() != Some(reason) {
        tracing::warn!("no new certificate for {host}: {reason}");
    }
    failures.insert(host.to_owned(), reason.clone());
}

impl FileStore<'_> {
    async fn update_proxy(&self) -> Result<(), Cause> {
        let (done, confirmation) = oneshot::channel();
        self.updates.send((self.challenges.values().cloned().collect(), done)).await?;
        confirmation.await.map_err(|_| "the proxy is not serving".into())
    }
}

impl Store for FileStore<'_> {
    async fn state(&mut self) -> Result<State, Cause> {
        Ok(self.directory.state()?)
    }

    async fn save_state(&mut self, state: &State) -> Result<(), Cause> {
        Ok(self.directory.save_state(state)?)
    }

    async fn certificate(&mut self, host: &str) -> Result<Option<Issued>, Cause> {
        Ok(self.directory.certificate(host)?)
    }

    async fn save_certificate(&mut self, issued: &Issued) -> Result<(), Cause> {
        self.directory.save_certificate(issued)?;
        // This fails while the worker is down. It gets the stored certificates when it is back.
        self.update_proxy().await.ok();
        Ok(())
    }

    async fn present(&mut self, challenge: Option<Challenge>) -> Result<(), Cause> {
        self.present_in(0, challenge).await
    }

    fn parallel_orders(&self) -> usize {
        PARALLEL_ORDERS
    }

    async fn present_in(&mut self, slot: usize, challenge: Option<Challenge>) -> Result<(), Cause> {
        self.challenges.remove(&slot);
        self.challenges.extend(challenge.map(|challenge| (slot, challenge)));
        self.update_proxy().await
    }

    async fn dns_providers(&mut self) -> Result<BTreeMap<String, String>, Cause> {
        Ok(self.directory.authorities()?.dns_providers)
    }
}
