//! Clusters of members in this process that speak over loopback.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stderr, reason = "what a test went through is for whoever reads its output")]

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use isopod_mvcc::{Command, KeyRange, LeaseGrant, PutRequest, RangeRequest, Request, State};
use isopod_store::{Membership, OpenError, Store, StoreConfig, StoreError, Trust};
use isopod_store_peers::{Address, PeerTls, Peers, TlsFiles, TlsOptions, find_cluster};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{Handle, Runtime};

/// The parts of a member in a test.
struct Node {
    name: String,
    dir: PathBuf,
    address: SocketAddr,
    /// Bound but not listening: keeps other tests off the port while the member is down.
    _reserved_port: TcpSocket,
    secure: bool,
    store: Option<(Store, Peers)>,
}

struct Cluster {
    runtime: Runtime,
    dir: TempDir,
    nodes: Vec<Node>,
    tls: fn(&Path) -> PeerTls,
    election: Duration,
}

fn plain(_: &Path) -> PeerTls {
    PeerTls::without_certificate().unwrap()
}

/// Opens a store. The connections of a stopped member may hold its data directory for a moment.
fn open(config: &StoreConfig) -> Store {
    let deadline = Instant::now() + Duration::from_secs(180);
    loop {
        match Store::open(config.clone()) {
            Err(OpenError::InUse { .. }) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(10));
            }
            opened => return opened.unwrap(),
        }
    }
}

impl Cluster {
    fn new(founders: usize, secure: bool, tls: fn(&Path) -> PeerTls) -> Self {
        Self::with_election(founders, secure, tls, Duration::from_millis(500))
    }

    /// Three members whose leader stays in office when it is starved.
    fn with_stable_leader() -> Self {
        Self::with_election(3, false, plain, Duration::from_secs(6))
    }

    fn with_election(
        founders: usize,
        secure: bool,
        tls: fn(&Path) -> PeerTls,
        election: Duration,
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
        let mut cluster =
            Self { runtime, dir: TempDir::new().unwrap(), nodes: Vec::new(), tls, election };
        let listeners: Vec<TcpListener> = (0..founders).map(|_| cluster.add(secure)).collect();
        for (number, listener) in listeners.into_iter().enumerate() {
            cluster.start(number, listener, None);
        }
        cluster
    }

    /// A member to be, with an address of its own.
    fn add(&mut self, secure: bool) -> TcpListener {
        let reserved_port = TcpSocket::new_v4().unwrap();
        reserved_port.set_reuseaddr(true).unwrap();
        reserved_port.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let address = reserved_port.local_addr().unwrap();
        let listener = self.runtime.block_on(TcpListener::bind(address)).unwrap();
        let name = format!("m{}", self.nodes.len());
        self.nodes.push(Node {
            dir: self.dir.path().join(&name),
            name,
            address,
            _reserved_port: reserved_port,
            secure,
            store: None,
        });
        listener
    }

    fn urls(&self, number: usize) -> Vec<String> {
        let node = &self.nodes[number];
        let scheme = if node.secure { "https" } else { "http" };
        vec![format!("{scheme}://{}", node.address)]
    }

    fn config(&self, number: usize) -> StoreConfig {
        let members = self.nodes.iter().enumerate();
        let node = &self.nodes[number];
        StoreConfig {
            name: node.name.clone(),
            peer_urls: self.urls(number),
            client_urls: vec![format!("http://client-of-{}", node.name)],
            initial_cluster: members.map(|(at, it)| (it.name.clone(), self.urls(at))).collect(),
            heartbeat: Duration::from_millis(50),
            election: self.election,
            compare_interval: Some(Duration::from_millis(200)),
            ..StoreConfig::new(&node.dir)
        }
    }

    fn start(&mut self, number: usize, listener: TcpListener, joins: Option<Membership>) {
        let handle: Handle = self.runtime.handle().clone();
        let peers = Peers::new(handle, (self.tls)(self.dir.path()));
        let config = StoreConfig { network: Arc::new(peers.clone()), joins, ..self.config(number) };
        let secure = self.nodes[number].secure;
        let store = open(&config);
        peers.serve(store.clone(), vec![(listener, secure)]);
        self.nodes[number].store = Some((store, peers));
    }

    fn stop(&mut self, number: usize) {
        let (store, peers) = self.nodes[number].store.take().unwrap();
        peers.close();
        store.shutdown();
    }

    fn restart(&mut self, number: usize) {
        let address = self.nodes[number].address;
        // The connections of before may hold the port for a moment.
        let listener = self.runtime.block_on(async {
            loop {
                let socket = TcpSocket::new_v4().unwrap();
                socket.set_reuseaddr(true).unwrap();
                match socket.bind(address).and_then(|()| socket.listen(16)) {
                    Ok(listener) => return listener,
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        });
        self.start(number, listener, None);
    }

    fn store(&self, number: usize) -> Store {
        self.nodes[number].store.as_ref().unwrap().0.clone()
    }

    fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }
}

/// Tries until it works: leaders come and go.
async fn insist<T, F: Future<Output = Result<T, StoreError>>>(work: impl Fn() -> F) -> T {
    loop {
        match work().await {
            Ok(done) => return done,
            Err(error) => eprintln!("tried again after: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn put(store: &Store, key: &str, value: &str) {
    insist(|| {
        let key = key.to_owned().into();
        let value = value.to_owned().into();
        let put = PutRequest { key, value, ..PutRequest::default() };
        store.propose(Command::internal(Request::Put(put)))
    })
    .await;
}

async fn get(store: &Store, key: &str) -> Option<Bytes> {
    insist(|| store.barrier()).await;
    let request = RangeRequest::new(KeyRange::single(Bytes::copy_from_slice(key.as_bytes())));
    let found = store.with_state(|state| state.range(&request)).unwrap();
    found.kvs.first().map(|kv| kv.value.clone())
}

#[test]
fn three_members_agree_and_survive_each_others_restarts() {
    let mut cluster = Cluster::new(3, false, plain);
    for round in 0..3 {
        for number in 0..3 {
            let key = format!("{round} {number}");
            let store = cluster.store(number);
            cluster.run(put(&store, &key, "value"));
            for reader in 0..3 {
                let found = cluster.run(get(&cluster.store(reader), &key));
                assert_eq!(found.as_deref(), Some(&b"value"[..]), "{key} at {reader}");
            }
        }
        cluster.stop(round);
        let other = cluster.store((round + 1) % 3);
        cluster.run(put(&other, &format!("without {round}"), "value"));
        cluster.restart(round);
        let found = cluster.run(get(&cluster.store(round), &format!("without {round}")));
        assert!(found.is_some());
    }
}

#[test]
fn leases_are_kept_alive_and_looked_at_through_every_member() {
    let cluster = Cluster::with_stable_leader();
    cluster.run(async {
        let first = cluster.store(0);
        first.wait_ready().await.unwrap();
        let grant = Request::LeaseGrant(LeaseGrant { id: 7, ttl: 600 });
        first.propose(Command::internal(grant)).await.unwrap();
        for number in 0..3 {
            let store = cluster.store(number);
            assert_eq!(insist(|| store.lease_keep_alive(7)).await, 600);
            let times = insist(|| store.lease_time_to_live(7)).await;
            assert!(times.granted == 600 && times.remaining > 500, "{times:?}");
            let gone = store.lease_keep_alive(8).await.unwrap_err();
            assert_eq!(gone, StoreError::State(isopod_mvcc::Error::LeaseNotFound(8)));
        }
    });
}

#[test]
fn a_member_joins_learns_everything_votes_and_leaves() {
    let mut cluster = Cluster::with_stable_leader();
    for number in 0..3 {
        let store = cluster.store(number);
        cluster.run(async {
            store.wait_ready().await.unwrap();
            insist(|| store.publish()).await;
        });
    }
    cluster.run(put(&cluster.store(1), "before", "1"));
    let listener = cluster.add(false);
    let urls = cluster.urls(3);
    let helper = cluster.store(2);
    let added = cluster.run(insist(|| helper.member_add(urls.clone(), true, 1)));
    let twice = cluster.run(helper.member_add(urls, false, 2)).unwrap_err();
    assert_eq!(twice, StoreError::PeerUrlExists);

    // The member that is asked for the list may not have applied the change yet.
    let first = cluster.store(0);
    cluster.run(insist(|| first.barrier()));
    let known = Address::parse(&cluster.urls(0)[0]).unwrap();
    let found = cluster.run(find_cluster(&[known], &plain(Path::new("")))).unwrap();
    assert_eq!(found.cluster_id, helper.membership().cluster_id);
    cluster.start(3, listener, Some(found));
    let joined = cluster.store(3);
    assert_eq!(joined.member_id(), added.id);
    cluster.run(async {
        joined.wait_ready().await.unwrap();
        assert!(joined.status().learner);
        assert_eq!(get(&joined, "before").await.as_deref(), Some(&b"1"[..]));
        insist(|| joined.publish()).await;
        insist(|| helper.member_promote(added.id)).await;
        assert_eq!(helper.member_promote(added.id).await, Err(StoreError::MemberNotLearner));
        get(&joined, "before").await;
        assert!(!joined.status().learner);
        put(&joined, "after", "2").await;

        insist(|| helper.member_remove(added.id)).await;
        assert_eq!(joined.failed().await, StoreError::Removed);
        assert_eq!(helper.member_remove(added.id).await, Err(StoreError::MemberNotFound));
        assert_eq!(get(&helper, "after").await.as_deref(), Some(&b"2"[..]));
    });
}

/// Writes a new authority, a certificate of it for 127.0.0.1, and one for another machine.
fn write_certificates(dir: &Path) {
    let authority_key = rcgen::KeyPair::generate().unwrap();
    let mut authority = rcgen::CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = authority.self_signed(&authority_key).unwrap();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let key = rcgen::KeyPair::generate().unwrap();
    let own = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let own = own.signed_by(&key, &issuer).unwrap();
    let other = rcgen::CertificateParams::new(vec!["192.0.2.1".to_owned()]).unwrap();
    std::fs::write(dir.join("other.pem"), other.signed_by(&key, &issuer).unwrap().pem()).unwrap();
    std::fs::write(dir.join("ca.pem"), certificate.pem()).unwrap();
    std::fs::write(dir.join("key.pem"), key.serialize_pem()).unwrap();
    std::fs::write(dir.join("cert.pem"), own.pem()).unwrap();
}

fn by_files(dir: &Path) -> PeerTls {
    with_options(dir, TlsOptions::default())
}

fn verifying_san(dir: &Path) -> PeerTls {
    with_options(dir, TlsOptions { verifies_client_san: true, ..TlsOptions::default() })
}

fn with_options(dir: &Path, options: TlsOptions) -> PeerTls {
    let certificate = dir.join("cert.pem");
    if !certificate.exists() {
        write_certificates(dir);
    }
    let key = dir.join("key.pem");
    let authorities = Some(dir.join("ca.pem"));
    PeerTls::by_files(
        TlsFiles { certificate, key, authorities, required: true, revoked: None },
        options,
    )
    .unwrap()
}

#[test]
fn certificates_are_replaced_without_a_restart() {
    let mut cluster = Cluster::new(3, true, by_files);
    cluster.run(put(&cluster.store(0), "first", "1"));
    // All of them, and nobody trusts the old authority any more.
    write_certificates(cluster.dir.path());
    cluster.stop(2);
    cluster.run(put(&cluster.store(0), "second", "2"));
    cluster.restart(2);
    let found = cluster.run(get(&cluster.store(2), "second"));
    assert_eq!(found.as_deref(), Some(&b"2"[..]));
}

#[test]
fn another_machines_certificate_is_refused_where_the_san_is_verified() {
    for (tls, is_admitted) in [(by_files as fn(&Path) -> PeerTls, true), (verifying_san, false)] {
        let cluster = Cluster::new(1, true, tls);
        cluster.run(put(&cluster.store(0), "ready", "1"));
        let known = [Address::parse(&cluster.urls(0)[0]).unwrap()];
        let dir = cluster.dir.path();
        assert!(cluster.run(find_cluster(&known, &tls(dir))).is_ok());

        let client_certificate = Some((dir.join("other.pem"), dir.join("key.pem")));
        let other = with_options(dir, TlsOptions { client_certificate, ..TlsOptions::default() });
        assert_eq!(cluster.run(find_cluster(&known, &other)).is_ok(), is_admitted);
    }
}

#[test]
fn strangers_are_refused() {
    let cluster = Cluster::new(1, true, by_files);
    let known = Address::parse(&cluster.urls(0)[0]).unwrap();
    let refused = cluster.run(find_cluster(&[known], &plain(Path::new(""))));
    assert!(refused.is_err());
}

#[test]
fn one_member_goes_on_alone_when_the_others_are_lost() {
    let mut cluster = Cluster::new(3, false, plain);
    cluster.run(put(&cluster.store(0), "kept", "1"));
    cluster.run(get(&cluster.store(2), "kept"));
    (0..3).for_each(|number| cluster.stop(number));
    let config = StoreConfig { force_new_cluster: true, ..StoreConfig::new(&cluster.nodes[2].dir) };
    let alone = open(&config);
    cluster.run(async {
        assert_eq!(get(&alone, "kept").await.as_deref(), Some(&b"1"[..]));
        put(&alone, "new", "2").await;
    });
    let membership = alone.membership();
    assert_eq!((membership.members.len(), membership.removed.len()), (1, 2));
}

#[test]
fn a_member_whose_data_differs_takes_that_of_the_others() {
    let mut cluster = Cluster::new(0, false, plain);
    let listeners: Vec<TcpListener> = (0..3).map(|_| cluster.add(false)).collect();
    for (number, listener) in listeners.into_iter().enumerate() {
        let value = if number == 1 { "wrong" } else { "right" };
        let put = PutRequest { key: "a".into(), value: value.into(), ..PutRequest::default() };
        let mut state = State::new();
        state.apply(1, 1, &Command::internal(Request::Put(put)));
        isopod_store::begin(&cluster.config(number), state).unwrap();
        cluster.start(number, listener, None);
    }
    cluster.run(async {
        let wrong = cluster.store(1);
        let mut trust = wrong.trust();
        let request = RangeRequest::new(KeyRange::single("a"));
        while wrong.with_state(|state| state.range(&request)).unwrap().kvs[0].value == "wrong" {
            trust.changed().await.unwrap();
        }
        trust.wait_for(|trust| *trust == Trust::Sound).await.unwrap();
        for number in 0..3 {
            let found = get(&cluster.store(number), "a").await;
            assert_eq!(found.as_deref(), Some(&b"right"[..]), "at {number}");
        }
    });
}

/// Passes connections on to `target`, and cuts each after so many bytes.
async fn cut_connections(listener: TcpListener, target: SocketAddr, bytes: u64) {
    loop {
        let (mut near, _) = listener.accept().await.unwrap();
        tokio::spawn(async move {
            let Ok(mut far) = TcpStream::connect(target).await else { return };
            let ((near_reader, mut near_writer), (mut far_reader, mut far_writer)) =
                (near.split(), far.split());
            let mut limited = near_reader.take(bytes);
            tokio::select! {
                _ = tokio::io::copy(&mut limited, &mut far_writer) => {}
                _ = tokio::io::copy(&mut far_reader, &mut near_writer) => {}
            }
        });
    }
}

#[test]
fn a_state_arrives_over_connections_that_break() {
    let mut cluster = Cluster::new(1, false, plain);
    let value = "v".repeat(200_000);
    for number in 0..20 {
        cluster.run(put(&cluster.store(0), &format!("key {number}"), &value));
    }
    let first = cluster.store(0);
    cluster.run(insist(|| first.publish()));
    let door = cluster.add(false);
    let urls = cluster.urls(1);
    cluster.run(insist(|| first.member_add(urls.clone(), true, 1)));
    let joins = cluster.store(0).membership().as_ref().clone();
    let listener = cluster.run(TcpListener::bind("127.0.0.1:0")).unwrap();
    // Enough for some blocks, and far too little for all.
    let target = listener.local_addr().unwrap();
    cluster.runtime.spawn(cut_connections(door, target, 1_000_000));
    cluster.start(1, listener, Some(joins));
    cluster.run(async {
        let joined = cluster.store(1);
        joined.wait_ready().await.unwrap();
        assert_eq!(get(&joined, "key 19").await.map(|value| value.len()), Some(200_000));
    });
}

#[test]
fn a_member_that_is_down_may_be_replaced() {
    let mut cluster = Cluster::new(4, false, plain);
    for number in 0..4 {
        let store = cluster.store(number);
        cluster.run(insist(|| store.publish()));
    }
    cluster.stop(3);
    let _unused = cluster.add(false);
    let urls = cluster.urls(4);
    cluster.run(async {
        let store = cluster.store(0);
        put(&store, "without it", "1").await;
        // Until it counts as down.
        tokio::time::sleep(Duration::from_secs(1)).await;
        // A starved member may count as down too for a while, and a timeout may hide a success.
        let added = insist(|| async {
            match store.member_add(urls.clone(), false, 1).await {
                Err(StoreError::MemberExists | StoreError::PeerUrlExists) => Ok(()),
                result => result.map(drop),
            }
        });
        tokio::time::timeout(Duration::from_secs(180), added).await.expect("the member is added");
        // Three of five.
        put(&store, "with another one", "2").await;
    });
}

#[test]
fn a_leader_steps_aside_before_it_stops() {
    let cluster = Cluster::with_stable_leader();
    cluster.run(async {
        put(&cluster.store(0), "first", "1").await;
        let leader = cluster.store(0).status().leader;
        let stores = (0..3).map(|number| cluster.store(number));
        let (leading, others): (Vec<_>, Vec<_>) = stores.partition(|it| it.member_id() == leader);
        let (leading, term) = (&leading[0], leading[0].term());
        others[0].step_aside().await.unwrap();
        assert_eq!((leading.status().leader, leading.term()), (leader, term));
        leading.step_aside().await.unwrap();
        // The status is updated just after the reply.
        insist(|| leading.barrier()).await;
        assert_ne!(leading.status().leader, leader);
        assert_eq!(leading.term(), term + 1);
        put(leading, "second", "2").await;
    });
}
