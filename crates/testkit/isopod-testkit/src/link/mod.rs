//! A faulty link between a client and a server, which draws its faults from a seed.
//!
//! Nothing fails more than twice in a row, so a client that repeats and resumes must finish.
//! Only [`FaultyLink::draw_empty_answers`] lets the link lie, and then an operation may fail.

mod answers;
mod bytes;
mod http;
mod sftp;

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// Any free port of loopback.
pub const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const FAILURES_IN_A_ROW_MAX: u32 = 2;
/// The seeds that run at a time. Their clients mostly wait to try again.
const LANES: usize = 10;

/// A relay, which stops accepting when it is dropped.
pub struct FaultyLink {
    address: SocketAddr,
    is_closed: Arc<AtomicBool>,
    shared: Arc<Shared>,
    /// Another link, between this one and the server.
    next_hop: Option<Box<Self>>,
}

/// The state that a link shares with its connections.
#[derive(Default)]
struct Shared {
    failure_count: AtomicUsize,
    has_empty_answers: AtomicBool,
}

/// The faults of one link.
trait Relay: Send + Sync + 'static {
    /// Serves a connection. An error ends it, which is one more fault for the client.
    fn relay(&self, client: TcpStream, server: SocketAddr) -> io::Result<()>;
}

/// The numbers of a seed, and the count of the failures that they have caused.
struct Draws {
    state: u64,
    shared: Arc<Shared>,
}

impl FaultyLink {
    /// Starts a link to a server of plain HTTP/1.1. It delays, throttles and cuts requests and
    /// answers, and answers with 429 or 5xx, both before and after the server has acted. It
    /// splits the listings of S3, GCS and registries into pages.
    pub fn start(server: SocketAddr, seed: u64) -> io::Result<Self> {
        let draws = Draws::new(seed);
        Self::listen(LOOPBACK, server, draws.shared.clone(), http::Requests::new(draws))
    }

    /// Starts a link for any protocol. It delays bytes, and cuts connections at any of them.
    pub fn of_bytes(server: SocketAddr, seed: u64) -> io::Result<Self> {
        let draws = Draws::new(seed);
        Self::listen(LOOPBACK, server, draws.shared.clone(), bytes::Cuts::new(draws))
    }

    /// Like [`Self::of_bytes`], for SFTP without SSH. It also splits directories into pages.
    pub fn of_sftp(server: SocketAddr, seed: u64) -> io::Result<Self> {
        let draws = Draws::new(seed);
        let directories = sftp::Directories(Mutex::new(draws.fork()));
        let next_hop = Self::listen(LOOPBACK, server, draws.shared.clone(), directories)?;

        let shared = draws.shared.clone();
        let mut link = Self::listen(LOOPBACK, next_hop.address, shared, bytes::Cuts::new(draws))?;
        link.next_hop = Some(Box::new(next_hop));
        Ok(link)
    }

    /// Starts a link at `address` that loses nothing. In each direction, its connections share
    /// 1 Mbit/s, and a byte takes 300 ms.
    pub fn slow(address: SocketAddr, server: SocketAddr) -> io::Result<Self> {
        Self::listen(address, server, Arc::default(), bytes::Slow::new())
    }

    fn listen(
        address: SocketAddr,
        server: SocketAddr,
        shared: Arc<Shared>,
        faults: impl Relay,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind(address)?;
        // Loopback's usual buffer would acknowledge megabytes that have yet to cross the link.
        rustix::net::sockopt::set_socket_recv_buffer_size(&listener, 128 << 10)?;
        let is_closed = Arc::new(AtomicBool::new(false));
        let address = listener.local_addr()?;
        let link = Self { address, is_closed: is_closed.clone(), shared, next_hop: None };

        let faults = Arc::new(faults);
        thread::spawn(move || {
            let is_open = |_: &TcpStream| !is_closed.load(Ordering::SeqCst);
            for client in listener.incoming().flatten().take_while(is_open) {
                let faults = faults.clone();
                thread::spawn(move || {
                    client.set_nodelay(true)?;
                    faults.relay(client, server)
                });
            }
        });
        Ok(link)
    }

    /// Returns the address for the client.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// From now on, some listings have no entries, and some successful answers to a GET no body.
    /// Over HTTP, the next answer for the same target is whole.
    pub fn draw_empty_answers(&self) {
        self.shared.has_empty_answers.store(true, Ordering::SeqCst);
    }

    /// Returns the number of failures that it has caused, by which a test knows that it met some.
    pub fn failure_count(&self) -> usize {
        self.shared.failure_count.load(Ordering::SeqCst)
    }
}

impl Drop for FaultyLink {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // This only wakes the thread that accepts.
        TcpStream::connect(self.address).ok();
        self.next_hop.take();
    }
}

impl Draws {
    fn new(seed: u64) -> Self {
        Self { state: seed, shared: Arc::default() }
    }

    /// Returns other numbers of the same seed.
    fn fork(&self) -> Self {
        Self { state: !self.state, shared: self.shared.clone() }
    }

    fn is_empty_answer(&mut self) -> bool {
        self.shared.has_empty_answers.load(Ordering::SeqCst) && self.below(6) == 0
    }

    /// Draws a number with Knuth's linear congruential generator, whose upper bits are the good ones.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % bound
    }

    fn count_failure(&self) {
        self.shared.failure_count.fetch_add(1, Ordering::SeqCst);
    }
}

/// Runs a test for each seed, on a thread that is named after it. The test returns the link that it
/// has used, and at least one link must have caused a failure.
pub fn for_seeds(seeds: Range<u64>, test: impl Fn(u64) -> FaultyLink + Sync) {
    let seeds = Mutex::new(seeds);
    let next_seed = || lock(&seeds).next();
    let failure_count = AtomicUsize::new(0);

    let run = |seed| {
        thread::scope(|scope| {
            let named = thread::Builder::new().name(format!("seed {seed}"));
            let work = || failure_count.fetch_add(test(seed).failure_count(), Ordering::SeqCst);
            named.spawn_scoped(scope, work).expect("a thread starts");
        });
    };
    thread::scope(|scope| {
        for _ in 0..LANES {
            scope.spawn(|| std::iter::from_fn(next_seed).for_each(run));
        }
    });
    assert!(failure_count.into_inner() > 0, "no link has caused a failure");
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
