//! A faulty link between a client and a server of plain HTTP/1.1, which draws its faults from a seed.
//!
//! It delays, throttles and cuts requests and answers, and answers with 429 or 5xx, both before and
//! after the server has acted. No request fails more than twice in a row, so a client that repeats
//! and resumes must finish.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

const FAILURES_IN_A_ROW_MAX: u32 = 2;
const STATUSES: [u16; 5] = [429, 500, 502, 503, 522];
/// The number of pieces in which a slow answer arrives.
const SLOW_PIECES: usize = 8;
const TLS_HANDSHAKE: u8 = 0x16;

/// A relay on loopback, which stops accepting when it is dropped.
pub struct FaultyLink {
    address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    server: SocketAddr,
    draws: Mutex<Draws>,
    is_closed: AtomicBool,
}

#[derive(Default)]
struct Draws {
    state: u64,
    /// The failures in a row, by method and path.
    streaks: HashMap<String, u32>,
    failure_count: usize,
}

/// The fate of one request.
#[derive(Clone, Copy)]
enum Fate {
    Passed,
    /// The answer comes late, and in pieces with this pause before each.
    Slow(Duration),
    /// The link answers with this status, and the server sees nothing.
    Refused(u16),
    /// The connection ends, and the server sees nothing.
    Dropped,
    /// The server acts, and the link answers with this status.
    Masked(u16),
    /// The server acts, and only so many hundredths of its answer arrive.
    Cut(usize),
}

impl FaultyLink {
    /// Starts a link to a server.
    pub fn start(server: SocketAddr, seed: u64) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let draws = Mutex::new(Draws { state: seed, ..Draws::default() });
        let shared = Arc::new(Shared { server, draws, is_closed: AtomicBool::new(false) });
        let link = Self { address: listener.local_addr()?, shared: shared.clone() };

        thread::spawn(move || {
            let is_open = |_: &TcpStream| !shared.is_closed.load(Ordering::SeqCst);
            for client in listener.incoming().flatten().take_while(is_open) {
                let shared = shared.clone();
                // An error ends the connection, which is one more fault for the client.
                thread::spawn(move || shared.relay(client));
            }
        });
        Ok(link)
    }

    /// Returns the address for the client.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the number of requests that it has made fail, by which a test knows that it met some.
    pub fn failure_count(&self) -> usize {
        self.shared.draws().failure_count
    }
}

impl Drop for FaultyLink {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::SeqCst);
        // This only wakes the thread that accepts.
        TcpStream::connect(self.address).ok();
    }
}

impl Shared {
    fn draws(&self) -> MutexGuard<'_, Draws> {
        self.draws.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves one request, and ends the connection.
    fn relay(&self, mut client: TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut input = BufReader::new(client.try_clone()?);
        match input.fill_buf()?.first() {
            None => return Ok(()),
            // A registry's client tries TLS first.
            Some(&TLS_HANDSHAKE) => return client.write_all(&refusal(400)),
            Some(_) => {}
        }
        let (name, request) = read_request(&mut input)?;

        let fate = self.draws().fate(name);
        let forward = || {
            let mut server = TcpStream::connect(self.server)?;
            server.write_all(&request)?;
            let mut answer = Vec::new();
            server.read_to_end(&mut answer).map(|_| answer)
        };
        match fate {
            Fate::Passed => client.write_all(&forward()?),
            Fate::Slow(pause) => {
                let answer = forward()?;
                answer.chunks(answer.len() / SLOW_PIECES + 1).try_for_each(|piece| {
                    thread::sleep(pause);
                    client.write_all(piece)
                })
            }
            Fate::Refused(status) => client.write_all(&refusal(status)),
            Fate::Dropped => Ok(()),
            Fate::Masked(status) => forward().and_then(|_| client.write_all(&refusal(status))),
            Fate::Cut(hundredths) => {
                let answer = forward()?;
                client.write_all(&answer[..answer.len() * hundredths / 100])
            }
        }
    }
}

impl Draws {
    fn fate(&mut self, request: String) -> Fate {
        let status = STATUSES[self.below(STATUSES.len())];
        let fate = match self.below(12) {
            0 => Fate::Refused(status),
            1 => Fate::Dropped,
            2 => Fate::Masked(status),
            3 => Fate::Cut(self.below(100)),
            4 => Fate::Slow(Duration::from_millis(self.below(4) as u64)),
            _ => Fate::Passed,
        };

        let streak = self.streaks.entry(request).or_default();
        if matches!(fate, Fate::Passed | Fate::Slow(_)) || *streak == FAILURES_IN_A_ROW_MAX {
            *streak = 0;
            return if let Fate::Slow(_) = fate { fate } else { Fate::Passed };
        }
        *streak += 1;
        self.failure_count += 1;
        fate
    }

    /// Draws a number with Knuth's linear congruential generator, whose upper bits are the good ones.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % bound
    }
}

/// Returns a request's method and path, and its bytes, which ask the server to close afterwards.
fn read_request(input: &mut impl BufRead) -> io::Result<(String, Vec<u8>)> {
    let lines =
        input.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head = lines.collect::<io::Result<Vec<_>>>()?;
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    input.read_exact(&mut body)?;

    let line = head.first().ok_or(io::ErrorKind::UnexpectedEof)?;
    let name = line.split('?').next().unwrap_or_default().to_owned();
    let head = format!("{}\r\nconnection: close\r\n\r\n", head.join("\r\n"));
    Ok((name, [head.into_bytes(), body].concat()))
}

fn refusal(status: u16) -> Vec<u8> {
    let wait = if matches!(status, 429 | 503) { "retry-after: 0\r\n" } else { "" };
    format!("HTTP/1.1 {status} X\r\n{wait}connection: close\r\ncontent-length: 0\r\n\r\n").into()
}
