//! All other members, as one member reaches them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use isopod_base::lock;
use isopod_store::{Membership, Network, Outgoing, Store};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::address::Address;
use crate::connection::{Hello, Purpose};
use crate::link::Link;
use crate::tls::PeerTls;
use crate::{accept, snapshot};

/// The network of a store's member. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Peers {
    inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    runtime: Handle,
    pub(crate) tls: PeerTls,
    /// The store, while it is served.
    store: watch::Sender<Option<Store>>,
    links: Mutex<Links>,
    /// The members, for connections that must end when one is removed.
    pub(crate) membership: watch::Sender<Arc<Membership>>,
    /// The address from which each member has last connected. `None` until [`Peers::follow_moves`].
    callers: Mutex<Option<BTreeMap<u64, IpAddr>>>,
}

#[derive(Debug, Default)]
struct Links {
    own_id: u64,
    by_id: BTreeMap<u64, Link>,
}

impl Peers {
    /// Connections are made and served on `runtime`.
    #[must_use]
    pub fn new(runtime: Handle, tls: PeerTls) -> Self {
        let inner = Inner {
            runtime,
            tls,
            store: watch::Sender::default(),
            links: Mutex::default(),
            membership: watch::Sender::default(),
            callers: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Also dials a member at the address from which it has called, when its recorded address does
    /// not answer. Members that have moved can then form the quorum that records their addresses.
    ///
    /// Use it only with verified certificates: the member's certificate must then name the new
    /// address.
    pub fn follow_moves(&self) {
        lock(&self.inner.callers).get_or_insert_default();
    }

    /// Connects to the other members on behalf of `store`, and accepts their connections on
    /// `listeners`. Each listener's flag says whether it uses TLS.
    pub fn serve(&self, store: Store, listeners: Vec<(TcpListener, bool)>) {
        let mut links = self.inner.links();
        links.own_id = store.member_id();
        // This comes first, since listeners and links end as soon as they find no store.
        self.inner.store.send_replace(Some(store));
        self.connect(&mut links);
        drop(links);

        for (listener, secure) in listeners {
            self.inner.runtime.spawn(accept::run(Arc::clone(&self.inner), listener, secure));
        }
    }

    /// Makes a link to each other member, and drops those that are not needed any more.
    fn connect(&self, links: &mut Links) {
        let membership = self.inner.membership.borrow().clone();
        let Links { own_id, by_id } = links;
        by_id.retain(|id, link| {
            membership.members.get(id).is_some_and(|member| member.peer_urls == link.urls)
        });

        for member in membership.members.values().filter(|member| member.id != *own_id) {
            by_id.entry(member.id).or_insert_with(|| {
                let inner = Arc::clone(&self.inner);
                Link::new(&self.inner.runtime, inner, member.id, member.peer_urls.clone())
            });
        }
    }

    /// Ends all connections, and forgets the store.
    pub fn close(&self) {
        self.inner.store.send_replace(None);
        self.inner.links().by_id.clear();
    }
}

impl Inner {
    fn links(&self) -> MutexGuard<'_, Links> {
        lock(&self.links)
    }

    pub(crate) fn store(&self) -> Option<Store> {
        self.store.borrow().clone()
    }

    /// Pends until the store is not served any more.
    pub(crate) async fn closed(&self) {
        let mut store = self.store.subscribe();
        // The sender is a field of `self`, so the channel cannot close.
        let _ = store.wait_for(Option::is_none).await;
    }

    /// Returns the opening message for a connection to member `to`, or `None` if no store is served.
    pub(crate) fn hello(&self, purpose: Purpose, to: u64) -> Option<Hello> {
        let cluster_id = self.membership.borrow().cluster_id;
        let from = self.store.borrow().as_ref()?.member_id();
        Some(Hello { purpose, cluster_id, from, to })
    }

    /// Notes the address from which a member has connected.
    pub(crate) fn note_caller(&self, id: u64, ip: IpAddr) {
        let is_member = self.membership.borrow().members.contains_key(&id);
        if is_member && let Some(callers) = lock(&self.callers).as_mut() {
            callers.insert(id, ip.to_canonical());
        }
    }

    /// Returns the addresses at which to dial a member: its valid peer URLs, and then, with
    /// [`Peers::follow_moves`], the address from which it has last connected.
    pub(crate) fn addresses(&self, id: u64) -> Vec<Address> {
        let caller = lock(&self.callers).as_ref().and_then(|callers| callers.get(&id).copied());
        let membership = self.membership.borrow();
        let urls = membership.members.get(&id).into_iter().flat_map(|member| &member.peer_urls);
        let mut addresses = Vec::new();
        for url in urls {
            match Address::parse(url) {
                Ok(address) => addresses.push(address),
                // This runs at every attempt to connect. The link warns if no address answers.
                Err(error) => {
                    tracing::debug!(peer = format!("{id:x}"), %error, "skipping a peer URL");
                }
            }
        }

        let moved = caller.and_then(|ip| Some(addresses.first()?.at(ip)));
        addresses.extend(moved.filter(|moved| !addresses.contains(moved)));
        addresses
    }
}

impl Network for Peers {
    fn members(&self, membership: &Arc<Membership>) {
        let mut links = self.inner.links();
        self.inner.membership.send_replace(Arc::clone(membership));
        // A link needs this member's id, which comes with the store. `serve` connects then.
        if self.inner.store.borrow().is_some() {
            self.connect(&mut links);
        }
    }

    fn send(&self, to: u64, message: Bytes) {
        let taken = self.inner.links().by_id.get(&to).is_some_and(|link| link.send(message));
        if !taken && let Some(store) = self.inner.store() {
            store.unreachable(to);
        }
    }

    fn send_snapshot(&self, to: u64, state: Outgoing) {
        self.inner.runtime.spawn(snapshot::send(Arc::clone(&self.inner), to, state));
    }
}
