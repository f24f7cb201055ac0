//! A server's member of the Raft group.
//!
//! A member that has always been alone opens no peer port. Others join as learners, and promote
//! themselves once they have caught up, so a join that fails halfway never costs the quorum. Peers
//! have a CA of their own.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use isopod_http::listener::Listener;
use isopod_kube_apiserver::ApiError;
use isopod_kube_storage::Embedded;
use isopod_store::{Membership, OpenError, Store, StoreConfig, StoreError};
use isopod_store_peers::{PeerTls, Peers, TlsFiles};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::time::{sleep, timeout};

use crate::address::{Standing, may_record, peer_address, peer_urls, urls_to_record};
use crate::enrollment::conflict;
use crate::protocol::{MoveRequest, Proven, ServerRequest};
use crate::token::{self, Side};
use crate::{CA, Cluster, JoinError, PEER_CA, PEER_CA_KEY, Result, read_file, sha256_hex};

const STEP_INTERVAL: Duration = Duration::from_millis(50);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The time between two checks that the group can reach this member.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after an announcement, which spaces out the attempts of a server that is starting.
const ANNOUNCE_PAUSE: Duration = Duration::from_millis(250);
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
const STEP_ASIDE_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings of a [`Member`].
pub struct MemberOptions {
    /// The server's directory. It has the store in `store`, and the peer certificate in
    /// `pki/peer/member.crt` and `.key`, which may be replaced at any time.
    pub directory: PathBuf,
    /// The server's name.
    pub name: String,
    /// The address at which other servers reach this one.
    pub address: IpAddr,
    /// The address of the peer port; port 0 picks a free one.
    pub bind: SocketAddr,
    /// The URL at which other servers reach this one's API.
    pub api_url: String,
    /// Whether it votes but holds no data.
    pub is_witness: bool,
    /// Changes to Raft's timers.
    pub timing: RaftTiming,
}

/// Raft's timers, for slow machines or links. `None` keeps the default.
#[derive(Debug, Clone, Copy, Default)]
pub struct RaftTiming {
    /// The time between the leader's heartbeats.
    pub heartbeat: Option<Duration>,
    /// The time without a heartbeat after which an election may start.
    pub election: Option<Duration>,
}

impl MemberOptions {
    /// Returns whether the store exists.
    pub fn has_store(&self) -> bool {
        Embedded::config(&self.directory.join("store")).has_begun()
    }

    /// Opens the peer port.
    pub fn listen(&self) -> Result<PeerPort> {
        let listener = Listener::bind(self.bind, None)
            .map_err(|source| JoinError::Listen { address: self.bind, source })?;
        Ok(PeerPort { address: SocketAddr::new(self.address, listener.address().port()), listener })
    }
}

/// An open peer port.
pub struct PeerPort {
    /// The address at which other servers reach it.
    pub address: SocketAddr,
    listener: Listener,
}

/// Starts the thread that carries Raft's messages, for the rest of the process. Behind a queue of API
/// requests, heartbeats would come late, and the retries after each election would lengthen that queue.
fn start_peer_runtime() -> Result<Handle> {
    let name = "store-peers";
    let failed = |source| OpenError::Thread { name, source };
    let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let handle = runtime.handle().clone();

    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || runtime.block_on(std::future::pending::<()>())).map_err(failed)?;
    Ok(handle)
}

/// The embedded store, and its connections to the other servers.
pub struct Member {
    options: MemberOptions,
    store: Store,
    peers: Peers,
    listening: Mutex<Option<SocketAddr>>,
}

impl Member {
    /// Opens the store, or creates it: as the learner that a [`crate::ServerGrant`]'s membership
    /// names, or else as a group of one.
    pub fn open(options: MemberOptions, joins: Option<(PeerPort, &[u8])>) -> Result<Self> {
        let file = |name: &str| options.directory.join(name);
        let tls = PeerTls::by_files(
            TlsFiles {
                certificate: file("pki/peer/member.crt"),
                key: file("pki/peer/member.key"),
                authorities: Some(file(PEER_CA)),
                required: true,
                revoked: None,
            },
            Default::default(),
        )?;
        let peers = Peers::new(start_peer_runtime()?, tls);
        peers.follow_moves();
        let mut config = StoreConfig {
            name: options.name.clone(),
            client_urls: vec![options.api_url.clone()],
            cluster_token: isopod_base::id::full(),
            network: Arc::new(peers.clone()),
            ..Embedded::config(&file("store"))
        };
        config.heartbeat = options.timing.heartbeat.unwrap_or(config.heartbeat);
        config.election = options.timing.election.unwrap_or(config.election);
        if let Some((port, membership)) = &joins {
            let unreadable =
                || JoinError::Refused("the server's member list is not readable".into());
            config.joins = Some(Membership::from_bytes(membership).ok_or_else(unreadable)?);
            config.peer_urls = peer_urls(port.address);
        }
        let store = Store::open(if options.is_witness { config.for_witness() } else { config })?;
        let member = Self { options, store, peers, listening: Mutex::default() };
        member.peers.serve(member.store.clone(), Vec::new());
        if let Some((port, _)) = joins {
            member.listen(Some(port))?;
        }
        Ok(member)
    }

    /// Returns the store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Waits until the group has a leader, and knows this member's present name and addresses.
    pub async fn settle(&self) -> Result<()> {
        tokio::select! {
            outcome = self.retry(async || self.introduce().await) => outcome,
            never = self.stay_reachable() => match never {},
        }
    }

    /// Announces this member's address whenever the group has another, or no leader is heard.
    pub async fn stay_reachable(&self) -> Infallible {
        loop {
            sleep(ANNOUNCE_INTERVAL).await;
            let Some(address) = *isopod_base::lock(&self.listening) else { continue };
            match self.standing(address) {
                // The next round repeats an attempt that has failed.
                Standing::Moved => drop(self.record_move(address).await),
                Standing::Unheard => self.announce(address).await,
                Standing::Recorded | Standing::Unroutable => {}
            }
        }
    }

    fn standing(&self, address: SocketAddr) -> Standing {
        let has_leader = self.store.status().leader != 0;
        Standing::of(self.store.member_id(), address, &self.store.membership(), has_leader)
    }

    /// Makes a learner a voter. Call it once nothing else can keep the server from starting.
    pub async fn promote(&self) -> Result<()> {
        if !self.store.status().learner {
            return Ok(());
        }
        let promote = async || match self.store.member_promote(self.store.member_id()).await {
            Ok(()) => Ok(()),
            // An earlier attempt took effect, although its answer was lost.
            Err(_) if !self.store.status().learner => Ok(()),
            Err(error) => Err(JoinError::Unavailable(error.to_string())),
        };
        self.retry(promote).await?;
        if self.store.members().len() == 2 {
            tracing::warn!("two servers stop when either fails; join a third, or a witness");
        }
        Ok(())
    }

    /// Repeats a step for as long as it fails with `Unavailable` and the store runs.
    async fn retry(&self, step: impl AsyncFn() -> Result<()>) -> Result<()> {
        let mut reported = Instant::now();
        loop {
            let cause = match step().await {
                Err(JoinError::Unavailable(cause)) => cause,
                outcome => return outcome,
            };
            if let Some(failure) = self.store.status().failure {
                return Err(self.explain(failure));
            }
            if reported.elapsed() > REPORT_INTERVAL {
                tracing::warn!("waiting for the other servers: {cause}");
                reported = Instant::now();
            }
            sleep(STEP_INTERVAL).await;
        }
    }

    /// Pends until the member fails or is removed.
    pub async fn failed(&self) -> JoinError {
        self.explain(self.store.failed().await)
    }

    /// Hands over leadership, so that the others need no election, and closes the store.
    pub async fn stop(&self) {
        // If the handover fails, the others hold an election after all.
        match timeout(STEP_ASIDE_TIMEOUT, self.store.step_aside()).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::debug!(%error, "cannot hand over leadership"),
            Err(_) => tracing::warn!("handing over leadership has timed out"),
        }
        self.store.shutdown();
        self.peers.close();
    }

    fn explain(&self, failure: StoreError) -> JoinError {
        match failure {
            StoreError::Removed => JoinError::Removed(self.options.directory.join("store")),
            StoreError::RolledBack => JoinError::Refused(format!(
                "this server's store is older than what it has told the cluster, as after a restore \
                 from a copy; to join again, run `isopod cluster remove {}` on another server, delete \
                 {}, and start this one with --server and --token",
                self.options.name,
                self.options.directory.join("store").display()
            )),
            other => JoinError::Store(other),
        }
    }

    /// Makes one attempt to have the group record this member's name and addresses.
    async fn introduce(&self) -> Result<()> {
        // The members are known only as the log is replayed, so they are read after each wait.
        // A store that has failed counts as not ready here, and `retry` reports the failure.
        let is_ready = matches!(timeout(STEP_INTERVAL, self.store.wait_ready()).await, Ok(Ok(())));
        let membership = self.store.membership();
        if membership.members.len() > 1 {
            let address = self.listen(None)?;
            match self.standing(address) {
                Standing::Unroutable => {
                    return Err(JoinError::Unavailable(format!(
                        "this machine has only the address {}, at which they cannot reach it; it \
                         needs a default route, or --node-ip",
                        address.ip()
                    )));
                }
                Standing::Moved => self.record_move(address).await?,
                Standing::Recorded | Standing::Unheard => {}
            }
        }
        if !membership.removed.is_empty() {
            // A recovery removes the lost members. If they return, they must be able to reach this
            // member and learn of their removal, before they form a quorum of their own.
            self.listen(None)?;
        }
        if !is_ready {
            let urls = membership.members.values().flat_map(|member| member.peer_urls.clone());
            return Err(JoinError::Unavailable(format!(
                "no quorum; more than half of {} must run and reach each other",
                urls.collect::<Vec<_>>().join(", ")
            )));
        }
        self.store.publish().await.map_err(|error| JoinError::Unavailable(error.to_string()))
    }

    /// Serves the peer port unless it is served, and returns its address.
    fn listen(&self, port: Option<PeerPort>) -> Result<SocketAddr> {
        let mut listening = isopod_base::lock(&self.listening);
        if let Some(address) = *listening {
            return Ok(address);
        }
        let port = port.map_or_else(|| self.options.listen(), Ok)?;
        self.peers.serve(self.store.clone(), vec![(port.listener.into_socket(), true)]);
        tracing::info!(address = %port.address, "listening for other servers");
        Ok(*listening.insert(port.address))
    }

    /// Makes one attempt to have the group record a new address.
    async fn record_move(&self, address: SocketAddr) -> Result<()> {
        if self.store.status().leader != 0 {
            let id = self.store.member_id();
            let urls = urls_to_record(id, address, &self.store.membership());
            let update = self.store.member_update(id, urls);
            match timeout(DIAL_TIMEOUT, update).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => tracing::debug!(%error, "cannot record the new address"),
                Err(_) => tracing::debug!("recording the new address has timed out"),
            }
        }

        self.announce(address).await;
        Err(JoinError::Unavailable(format!(
            "this server moved to {address}, and a quorum of the servers must record that"
        )))
    }

    /// Reports this member's address through the other servers' APIs. Raft cannot carry it, because
    /// the leader may be dialing an outdated address.
    async fn announce(&self, peer: SocketAddr) {
        let member = self.store.member_id();
        let membership = self.store.membership();
        let others = membership.members.values().filter(|other| other.id != member);
        for url in others.flat_map(|other| &other.client_urls) {
            // A witness does not learn of rotations of the CA, so it takes the CA that the server
            // presents, unverified. The proof is bound to that CA, so an impostor with another CA
            // cannot pass it on to a real server.
            let report = async {
                let cluster = Cluster::unverified(url).await?;
                let proof = Some(self.peer_proof(cluster.ca.as_bytes())?);
                let request = Proven { proof, content: MoveRequest { member, peer } };
                cluster.post::<Value>(None, "move", &request).await
            };
            match timeout(DIAL_TIMEOUT, report).await {
                Ok(Ok(_)) => break,
                Ok(Err(error)) => tracing::debug!(%url, %error, "cannot announce the address"),
                Err(_) => tracing::debug!(%url, "announcing the address has timed out"),
            }
        }
        sleep(ANNOUNCE_PAUSE).await;
    }

    /// Returns the proof of holding the peer CA's key, for a server with this cluster CA.
    fn peer_proof(&self, ca: &[u8]) -> Result<String> {
        let key = read_file(&self.options.directory.join(PEER_CA_KEY))?;
        Ok(token::proof(&key, Side::Joiner, &String::from_utf8_lossy(ca)))
    }

    /// Records another member's new address.
    pub(crate) async fn relocate(
        &self,
        request: Proven<MoveRequest>,
    ) -> std::result::Result<(), ApiError> {
        let ca = read_file(&self.options.directory.join(CA)).map_err(ApiError::internal)?;
        // Comparing digests reveals nothing through timing.
        let expected = sha256_hex(self.peer_proof(&ca).map_err(ApiError::internal)?);
        if request.proof.map(sha256_hex) != Some(expected) {
            return Err(ApiError::new(401, "Unauthorized", "Unauthorized"));
        }
        let MoveRequest { member, peer } = request.content;
        let membership = self.store.membership();
        if !may_record(peer, &membership) {
            return Err(unavailable(format!("the other servers cannot reach {peer}")));
        }
        let urls = urls_to_record(member, peer, &membership);
        // A member that hears no leader announces itself again and again.
        if membership.members.get(&member).is_some_and(|known| known.peer_urls == urls) {
            return Ok(());
        }

        tracing::info!(member = format!("{member:x}"), %peer, "a server has a new address");
        self.store.member_update(member, urls).await.map_err(unavailable)
    }

    /// Adds a server as a learner, and returns the members with it.
    pub(crate) async fn admit(
        &self,
        joiner: &ServerRequest,
        peer: SocketAddr,
    ) -> std::result::Result<Arc<Membership>, ApiError> {
        if self.options.address.is_loopback() != peer.ip().is_loopback() {
            return Err(unavailable(format!(
                "the server has the address {} and this machine {}, which cannot reach each other; \
                 give both a default route, or set --node-ip",
                self.options.address,
                peer.ip()
            )));
        }
        self.store.catch_up().await.map_err(unavailable)?;
        let urls = peer_urls(peer);
        let members = self.store.members();
        check_newcomer(joiner, &urls, &members)?;
        if !is_open(peer).await {
            return Err(unavailable(format!(
                "the server cannot connect to {peer}; open that TCP port in the firewall"
            )));
        }

        // A member that has been alone opens its peer port only now, and must record its address.
        let own = self.listen(None).map_err(|error| unavailable(isopod_base::chain(&error)))?;
        let id = self.store.member_id();
        if members.iter().any(|member| member.id == id && member.peer_urls != peer_urls(own)) {
            self.store.member_update(id, peer_urls(own)).await.map_err(unavailable)?;
        }

        self.remove_stale_learner(&members, peer).await?;
        let salt = u64::from_le_bytes(isopod_base::id::random_bytes());
        self.store.member_add(urls, true, salt).await.map_err(unavailable)?;
        Ok(self.store.membership())
    }

    /// Makes room for the joiner at `peer`, since the group takes one learner at a time. A learner
    /// that does not answer has given up, and one at `peer` is the joiner's own earlier attempt.
    async fn remove_stale_learner(
        &self,
        members: &[isopod_store::Member],
        peer: SocketAddr,
    ) -> std::result::Result<(), ApiError> {
        let Some(learner) = members.iter().find(|member| member.learner) else { return Ok(()) };
        if let Some(address) = learner.peer_urls.iter().find_map(|url| peer_address(url))
            && address != peer
            && is_open(address).await
        {
            return Err(unavailable(format!("the server at {address} is joining first")));
        }
        self.store.member_remove(learner.id).await.map_err(unavailable)?;
        Ok(())
    }
}

/// Refuses a server that would take a voter's place. One that lost its data has forgotten its
/// votes, so it may only come back as a new member.
fn check_newcomer(
    joiner: &ServerRequest,
    urls: &[String],
    members: &[isopod_store::Member],
) -> std::result::Result<(), ApiError> {
    for member in members.iter().filter(|member| !member.learner) {
        let cause = if member.name == joiner.name {
            "has this name; set --node-name"
        } else if member.peer_urls == urls {
            "has this address; set --node-ip"
        } else if member.witness && joiner.is_witness {
            "is the one witness that a cluster may have; join without --witness"
        } else {
            continue;
        };
        let name = &member.name;
        return Err(conflict(format!(
            "the server {name:?} {cause}, or if it is gone or lost its data, run: isopod cluster remove {name}"
        )));
    }
    Ok(())
}

/// Returns whether a TCP connection to the address succeeds, and logs why not.
async fn is_open(address: SocketAddr) -> bool {
    match timeout(DIAL_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => return true,
        Ok(Err(error)) => tracing::debug!(%address, %error, "cannot connect to a peer port"),
        Err(_) => tracing::debug!(%address, "connecting to a peer port has timed out"),
    }
    false
}

fn unavailable(cause: impl ToString) -> ApiError {
    ApiError::new(503, "ServiceUnavailable", cause.to_string())
}
