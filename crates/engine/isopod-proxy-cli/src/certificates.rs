//! Runs the issuer on the data directory, beside the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_proxy::issuer::{self, AcmeOptions, Hosts, Issued, Report, State, Store};
use isopod_proxy::{Cause, Challenge};
use tokio::sync::{mpsc, oneshot, watch};

use crate::directory::Directory;

/// The pause after the data directory could not be used.
const RETRY: Duration = Duration::from_secs(60);
const PARALLEL_ORDERS: usize = 8;

/// The issuer's request to serve the stored certificates and these challenges. The sender learns
/// when they are in effect.
pub(crate) type Update = (Vec<Challenge>, oneshot::Sender<()>);

/// The reason for each host why it got no new certificate.
pub(crate) type Failures = BTreeMap<String, String>;

/// The user's wish to have a host ordered at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Retry {
    replaces: bool,
    /// It tells a wish that arrives during a pass from the one that the pass fulfils.
    serial: u64,
}

/// The controller's ends of the channels.
pub(crate) struct Link {
    /// The hosts that need certificates. `None` pauses the issuer, which keeps its back-off.
    hosts: watch::Sender<Option<Hosts>>,
    retries: watch::Sender<BTreeMap<String, Retry>>,
    last_serial: u64,
    pub(crate) failures: watch::Sender<Failures>,
    pub(crate) updates: mpsc::Receiver<Update>,
}

pub(crate) struct Issuer<'a> {
    store: FileStore<'a>,
    hosts: watch::Receiver<Option<Hosts>>,
    retries: watch::Sender<BTreeMap<String, Retry>>,
    failures: watch::Sender<Failures>,
}

struct FileStore<'a> {
    directory: &'a Directory,
    updates: mpsc::Sender<Update>,
    /// By slot.
    challenges: BTreeMap<usize, Challenge>,
}

pub(crate) fn new(directory: &Directory) -> (Issuer<'_>, Link) {
    let (sender, updates) = mpsc::channel(1);
    let link = Link {
        hosts: watch::Sender::default(),
        retries: watch::Sender::default(),
        last_serial: 0,
        failures: watch::Sender::default(),
        updates,
    };
    let issuer = Issuer {
        store: FileStore { directory, updates: sender, challenges: BTreeMap::new() },
        hosts: link.hosts.subscribe(),
        retries: link.retries.clone(),
        failures: link.failures.clone(),
    };
    (issuer, link)
}

impl Link {
    pub(crate) fn set_hosts(&self, hosts: Option<Hosts>) {
        if *self.hosts.borrow() == hosts {
            return;
        }
        // A failure says nothing about other settings.
        if let (Some(old), Some(new)) = (&*self.hosts.borrow(), &hosts) {
            self.failures.send_modify(|all| all.retain(|host, _| old.get(host) == new.get(host)));
        }
        self.hosts.send_replace(hosts);
    }

    /// Has a host ordered at once, as far as the CA's limits allow.
    pub(crate) fn retry(&mut self, host: &str, replaces: bool) {
        self.last_serial += 1;
        let serial = self.last_serial;
        self.retries.send_modify(|retries| {
            let replaces = replaces || retries.get(host).is_some_and(|it| it.replaces);
            retries.insert(host.to_owned(), Retry { replaces, serial });
        });
    }

    /// Returns the hosts whose retry has not ended.
    pub(crate) fn ordering(&self) -> Vec<String> {
        self.retries.borrow().keys().cloned().collect()
    }
}

impl Issuer<'_> {
    pub(crate) async fn run(mut self) {
        let mut retries = self.retries.subscribe();
        loop {
            let wishes = retries.borrow_and_update().clone();
            let hosts = self.hosts.borrow_and_update().clone();
            let mut pause = Duration::MAX;
            if let Some(hosts) = hosts {
                // A CA that the user has withdrawn gets no further request.
                let mut later = self.hosts.clone();
                let is_withdrawn = |later: &Option<Hosts>| {
                    later
                        .as_ref()
                        .is_some_and(|it| !directories(it).is_superset(&directories(&hosts)))
                };
                pause = tokio::select! {
                    biased;
                    _ = later.wait_for(is_withdrawn) => continue,
                    pause = self.pass(&hosts, &wishes) => pause,
                };
            }

            tokio::select! {
                _ = self.hosts.changed() => {}
                _ = retries.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Makes one pass, and returns the time until the next.
    async fn pass(&mut self, hosts: &Hosts, wishes: &BTreeMap<String, Retry>) -> Duration {
        let (failures, pause) = match self.reconcile(hosts, wishes).await {
            Ok(report) => {
                for host in &report.issued {
                    tracing::info!("issued a certificate for {host}");
                }
                (report.failures, report.pause)
            }
            Err(error) => {
                let reason = isopod_base::chain(&*error).to_string();
                (hosts.keys().map(|host| (host.clone(), reason.clone())).collect(), RETRY)
            }
        };

        let earlier = self.failures.send_replace(failures.clone());
        for (host, reason) in failures.iter().filter(|(host, it)| earlier.get(*host) != Some(it)) {
            tracing::warn!("no new certificate for {host}: {reason}");
        }
        // Removing a wish must not start another pass.
        self.retries.send_if_modified(|retries| {
            retries.retain(|host, retry| wishes.get(host) != Some(retry));
            false
        });
        pause
    }

    async fn reconcile(
        &mut self,
        hosts: &Hosts,
        wishes: &BTreeMap<String, Retry>,
    ) -> Result<Report, Cause> {
        let clock = || Timestamp::now().seconds();
        for (host, retry) in wishes {
            issuer::retry(&mut self.store, host, retry.replaces, clock()).await?;
        }
        issuer::reconcile_hosts(&mut self.store, hosts, &clock).await
    }
}

fn directories(hosts: &Hosts) -> BTreeSet<&str> {
    hosts.values().flatten().flat_map(AcmeOptions::directories).collect()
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
        // A worker that is down gets it when it is back.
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
