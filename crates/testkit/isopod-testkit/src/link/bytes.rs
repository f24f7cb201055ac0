//! The links that know no protocol: one that cuts connections, and one that is slow.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use super::{Draws, FAILURES_IN_A_ROW_MAX, Relay, lock};

/// Cuts count as in a row until so many pieces have passed. That is enough to log in again, and to
/// repeat a request.
const RECOVERY_PIECES: u32 = 64;
const BYTES_PER_S: u32 = 125_000;
const DELAY: Duration = Duration::from_millis(300);

/// A link that draws a fate for each piece that it reads.
pub(super) struct Cuts(Mutex<History>);

struct History {
    draws: Draws,
    cuts_in_a_row: u32,
    pieces_since_cut: u32,
}

enum Fate {
    Passed,
    Late(Duration),
    /// Only so many hundredths of the piece arrive, and the connection ends.
    Cut(usize),
}

/// The times at which the wires to the server and to the client are free.
pub(super) struct Slow([Mutex<Instant>; 2]);

impl Cuts {
    pub(super) fn new(draws: Draws) -> Self {
        Self(Mutex::new(History { draws, cuts_in_a_row: 0, pieces_since_cut: 0 }))
    }

    fn pass_on(&self, mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
        let mut buffer = vec![0; 64 << 10];
        while let length @ 1.. = from.read(&mut buffer)? {
            let fate = lock(&self.0).fate();
            match fate {
                Fate::Passed => {}
                Fate::Late(delay) => thread::sleep(delay),
                Fate::Cut(hundredths) => {
                    to.write_all(&buffer[..length * hundredths / 100])?;
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
            to.write_all(&buffer[..length])?;
        }
        Ok(())
    }
}

impl Relay for Cuts {
    fn relay(&self, client: TcpStream, server: SocketAddr) -> io::Result<()> {
        both_ways(&client, server, |_, from, to| self.pass_on(from, to))
    }
}

impl History {
    fn fate(&mut self) -> Fate {
        self.pieces_since_cut += 1;
        if self.pieces_since_cut > RECOVERY_PIECES {
            self.cuts_in_a_row = 0;
        }

        match self.draws.below(12) {
            0 if self.cuts_in_a_row < FAILURES_IN_A_ROW_MAX => {
                self.cuts_in_a_row += 1;
                self.pieces_since_cut = 0;
                self.draws.count_failure();
                Fate::Cut(self.draws.below(100))
            }
            1 => Fate::Late(Duration::from_millis(self.draws.below(4) as u64)),
            _ => Fate::Passed,
        }
    }
}

impl Slow {
    pub(super) fn new() -> Self {
        Self([Instant::now(); 2].map(Mutex::new))
    }
}

impl Relay for Slow {
    fn relay(&self, client: TcpStream, server: SocketAddr) -> io::Result<()> {
        // The handshake of TCP takes a round trip.
        thread::sleep(2 * DELAY);
        both_ways(&client, server, |direction, from, to| send_slowly(&self.0[direction], from, to))
    }
}

/// Reads as fast as the wire takes the bytes, and writes each piece after the delay.
fn send_slowly(wire: &Mutex<Instant>, mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
    let sleep_until = |time: Instant| thread::sleep(time.saturating_duration_since(Instant::now()));
    let (sender, under_way) = mpsc::channel();

    thread::scope(|scope| {
        scope.spawn(move || {
            let mut buffer = [0; 8 << 10];
            while let Ok(length @ 1..) = from.read(&mut buffer) {
                let mut free_at = lock(wire);
                let duration = Duration::from_secs(length as u64) / BYTES_PER_S;
                let sent_at = Instant::now().max(*free_at) + duration;
                *free_at = sent_at;
                drop(free_at);

                if sender.send((sent_at + DELAY, buffer[..length].to_vec())).is_err() {
                    break;
                }
                sleep_until(sent_at);
            }
        });
        under_way.into_iter().try_for_each(|(arrival, piece)| {
            sleep_until(arrival);
            to.write_all(&piece)
        })
    })
}

/// Connects to the server, and runs `copy` with the index, source and target of each direction. An
/// error in either ends both.
fn both_ways(
    client: &TcpStream,
    server: SocketAddr,
    copy: impl Fn(usize, &TcpStream, &TcpStream) -> io::Result<()> + Sync,
) -> io::Result<()> {
    let server = &TcpStream::connect(server)?;
    server.set_nodelay(true)?;

    let run = |direction, from: &TcpStream, to: &TcpStream| {
        // The other side may have closed already.
        if copy(direction, from, to).and_then(|()| to.shutdown(Shutdown::Write)).is_err() {
            from.shutdown(Shutdown::Both).ok();
            to.shutdown(Shutdown::Both).ok();
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| run(0, client, server));
        run(1, server, client);
    });
    Ok(())
}
