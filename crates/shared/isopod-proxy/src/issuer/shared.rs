//! The things that the turns of all names share: the store, the state, and the resources that only
//! some may use at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use isopod_base::chain;
use tokio::sync::{Mutex as AsyncMutex, OwnedSemaphorePermit, Semaphore};

use super::{Clock, Hosts, Issued, State, Store};
use crate::{Cause, Challenge, lock};

/// The settings of each zone's DNS provider, or the reason why they cannot be read.
pub(super) type Providers = Result<BTreeMap<String, String>, String>;

pub(super) struct Shared<'a, S> {
    store: AsyncMutex<&'a mut S>,
    pub(super) state: Mutex<State>,
    clock: &'a Clock<'a>,
    providers: Mutex<Option<Providers>>,
    parallel_orders: usize,
    permits: Mutex<BTreeMap<Resource, Arc<Semaphore>>>,
    free_slots: Mutex<BTreeSet<usize>>,
    /// The CAs that have failed to give renewal information since the state was loaded.
    pub(super) silent: Mutex<BTreeSet<String>>,
}

/// Something that a turn may have to wait for. Those that are held together are acquired in this
/// order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resource {
    /// A name, for the length of its turn.
    Name(String),
    /// The private CA, so that only one is created.
    PrivateAuthority,
    /// A CA's renewal information, so that a CA which is down gets one request.
    RenewalInformation(String),
    /// The TXT record that a wildcard and its parent have in common.
    Record(String),
    /// One of the orders of a zone. Each zone has its own, since a record may take minutes to spread.
    Zone(String),
    /// One of the store's slots for a challenge.
    Slot,
    /// The account at a CA, so that the CA gets one account, and one request if it is down.
    Account(String),
}

/// A slot of the store, which is free again when this is dropped.
pub(super) struct Slot<'a> {
    pub(super) number: usize,
    free: &'a Mutex<BTreeSet<usize>>,
    _permit: OwnedSemaphorePermit,
}

impl<'a, S: Store> Shared<'a, S> {
    pub(super) fn new(store: &'a mut S, clock: &'a Clock<'a>) -> Self {
        let parallel_orders = store.parallel_orders().max(1);
        Self {
            store: AsyncMutex::new(store),
            state: Mutex::default(),
            clock,
            providers: Mutex::default(),
            parallel_orders,
            permits: Mutex::default(),
            free_slots: Mutex::new((0..parallel_orders).collect()),
            silent: Mutex::default(),
        }
    }

    /// Reads the state from the store. No turn may be under way.
    pub(super) async fn load(&self, hosts: &Hosts) -> Result<(), Cause> {
        let mut store = self.store.lock().await;
        let mut state = store.state().await?;
        if state.forget_others(hosts, self.now_s()) {
            store.save_state(&state).await?;
        }

        *lock(&self.state) = state;
        lock(&self.permits).clear();
        lock(&self.silent).clear();
        Ok(())
    }

    pub(super) fn now_s(&self) -> i64 {
        (self.clock)()
    }

    pub(super) async fn acquire(&self, resource: Resource) -> OwnedSemaphorePermit {
        let count = match resource {
            Resource::Zone(_) | Resource::Slot => self.parallel_orders,
            _ => 1,
        };
        let create = || Arc::new(Semaphore::new(count));
        let semaphore = Arc::clone(lock(&self.permits).entry(resource).or_insert_with(create));
        semaphore.acquire_owned().await.expect("it is never closed")
    }

    pub(super) async fn acquire_slot(&self) -> Slot<'_> {
        let permit = self.acquire(Resource::Slot).await;
        let number = lock(&self.free_slots).pop_first().expect("each permit has a slot");
        Slot { number, free: &self.free_slots, _permit: permit }
    }

    /// Returns the DNS providers, which are read once after each [`Self::forget_providers`].
    pub(super) async fn providers(&self) -> Providers {
        let mut store = self.store.lock().await;
        let known = lock(&self.providers).clone();
        if let Some(known) = known {
            return known;
        }

        let read = store.dns_providers().await.map_err(|error| chain(&*error).to_string());
        *lock(&self.providers) = Some(read.clone());
        read
    }

    pub(super) fn forget_providers(&self) {
        *lock(&self.providers) = None;
    }

    pub(super) async fn certificate(&self, host: &str) -> Result<Option<Issued>, Cause> {
        self.store.lock().await.certificate(host).await
    }

    pub(super) async fn save_certificate(&self, issued: &Issued) -> Result<(), Cause> {
        self.store.lock().await.save_certificate(issued).await
    }

    pub(super) async fn save_state(&self) -> Result<(), Cause> {
        // The copy is made under the store's lock, so that an older one cannot be written last.
        let mut store = self.store.lock().await;
        let state = lock(&self.state).clone();
        store.save_state(&state).await
    }

    /// Returns once every proxy answers a challenge. The others may use the store meanwhile.
    pub(super) async fn present(&self, slot: usize, challenge: Challenge) -> Result<(), Cause> {
        let mut store = self.store.lock().await;
        store.present_in(slot, Some(challenge.clone())).await?;
        let propagation = store.propagation(challenge);
        drop(store);
        propagation.await
    }

    pub(super) async fn withdraw(&self, slot: usize) -> Result<(), Cause> {
        self.store.lock().await.present_in(slot, None).await
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        lock(self.free).insert(self.number);
    }
}
