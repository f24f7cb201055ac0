//! The link that draws a fate for each request of plain HTTP/1.1.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use super::answers::Answers;
use super::{Draws, FAILURES_IN_A_ROW_MAX, Relay, lock};

const STATUSES: [u16; 5] = [429, 500, 502, 503, 522];
/// The number of pieces in which a slow answer arrives.
const SLOW_PIECES: usize = 8;
const TLS_HANDSHAKE: u8 = 0x16;

pub(super) struct Requests(Mutex<History>);

struct History {
    draws: Draws,
    answers: Answers,
    /// The failures in a row, by method and path.
    streaks: HashMap<String, u32>,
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

impl Requests {
    pub(super) fn new(draws: Draws) -> Self {
        let answers = Answers::new(draws.fork());
        Self(Mutex::new(History { draws, answers, streaks: HashMap::new() }))
    }
}

impl Relay for Requests {
    /// Serves one request, and ends the connection.
    fn relay(&self, mut client: TcpStream, server: SocketAddr) -> io::Result<()> {
        let mut input = BufReader::new(client.try_clone()?);
        match input.fill_buf()?.first() {
            None => return Ok(()),
            // A registry's client tries TLS first.
            Some(&TLS_HANDSHAKE) => return client.write_all(&refusal(400)),
            Some(_) => {}
        }
        let (line, request) = read_request(&mut input)?;
        let target = line.split(' ').nth(1).unwrap_or_default();

        let fate = lock(&self.0).fate(line.split('?').next().unwrap_or_default().to_owned());
        let forward = || {
            if let Some(page) = lock(&self.0).answers.page(target) {
                return Ok(page);
            }
            let mut server = TcpStream::connect(server)?;
            server.write_all(&request)?;
            let mut answer = Vec::new();
            server.read_to_end(&mut answer).map(|_| answer)
        };
        let reshape = |answer: Vec<u8>| {
            if !line.starts_with("GET ") {
                return answer;
            }
            let reshaped = lock(&self.0).answers.reshape(target, &answer);
            reshaped.unwrap_or(answer)
        };
        match fate {
            Fate::Passed => client.write_all(&reshape(forward()?)),
            Fate::Slow(pause) => {
                let answer = reshape(forward()?);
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

impl History {
    fn fate(&mut self, request: String) -> Fate {
        let status = STATUSES[self.draws.below(STATUSES.len())];
        let fate = match self.draws.below(12) {
            0 => Fate::Refused(status),
            1 => Fate::Dropped,
            2 => Fate::Masked(status),
            3 => Fate::Cut(self.draws.below(100)),
            4 => Fate::Slow(Duration::from_millis(self.draws.below(4) as u64)),
            _ => Fate::Passed,
        };

        let streak = self.streaks.entry(request).or_default();
        if matches!(fate, Fate::Passed | Fate::Slow(_)) || *streak == FAILURES_IN_A_ROW_MAX {
            *streak = 0;
            return if let Fate::Slow(_) = fate { fate } else { Fate::Passed };
        }
        *streak += 1;
        self.draws.count_failure();
        fate
    }
}

/// Returns a request's first line, and its bytes, which ask the server to close afterwards.
fn read_request(input: &mut impl BufRead) -> io::Result<(String, Vec<u8>)> {
    let lines =
        input.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head = lines.collect::<io::Result<Vec<_>>>()?;
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    input.read_exact(&mut body)?;

    let line = head.first().ok_or(io::ErrorKind::UnexpectedEof)?.clone();
    let head = format!("{}\r\nconnection: close\r\n\r\n", head.join("\r\n"));
    Ok((line, [head.into_bytes(), body].concat()))
}

fn refusal(status: u16) -> Vec<u8> {
    let wait = if matches!(status, 429 | 503) { "retry-after: 0\r\n" } else { "" };
    format!("HTTP/1.1 {status} X\r\n{wait}connection: close\r\ncontent-length: 0\r\n\r\n").into()
}
