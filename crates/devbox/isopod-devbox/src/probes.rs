//! Detects that a booting guest's SSH server answers, without flooding it.
//!
//! QEMU accepts a connection before the guest has a network, and delivers it seconds later even if
//! we have closed it by then. SSH servers refuse a client that has many unauthenticated
//! connections, so only few probes may go unanswered.

use std::io::{ErrorKind, Read};
use std::net::TcpStream;
use std::time::Duration;

const MIN_INTERVAL: Duration = Duration::from_millis(200);
const MAX_INTERVAL: Duration = Duration::from_secs(3);
/// Older probes stay open for a guest that is slow to answer.
const MAX_OPEN: usize = 3;

/// Connections that wait for an SSH server's greeting.
pub(crate) struct Probes {
    port: u16,
    open: Vec<TcpStream>,
    /// When the newest probe was opened.
    opened_at: Option<Duration>,
    interval: Duration,
}

impl Probes {
    pub(crate) fn new(port: u16) -> Self {
        Self { port, open: Vec::new(), opened_at: None, interval: MAX_INTERVAL }
    }

    /// Probes often again, because the guest's network is probably up.
    pub(crate) fn hurry(&mut self) {
        self.interval = MIN_INTERVAL;
    }

    /// Returns whether a greeting has arrived, and opens another probe if one is due.
    pub(crate) fn answered(&mut self, elapsed: Duration) -> bool {
        let mut has_greeting = false;
        let count = self.open.len();
        self.open.retain_mut(|stream| {
            let result = stream.read(&mut [0]);
            has_greeting |= matches!(result, Ok(1));
            result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        });
        if self.open.len() < count {
            self.hurry();
        }
        if has_greeting {
            self.open.clear();
        } else if self.opened_at.is_none_or(|time| elapsed >= time + self.interval) {
            self.opened_at = Some(elapsed);
            self.open.truncate(MAX_OPEN - 1);
            let stream = TcpStream::connect(("127.0.0.1", self.port));
            if let Some(stream) = stream.ok().filter(|stream| stream.set_nonblocking(true).is_ok())
            {
                self.open.insert(0, stream);
                self.interval = MAX_INTERVAL.min(self.interval * 2);
            }
        }
        has_greeting
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_silent_guest_gets_few_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut probes = Probes::new(listener.local_addr().expect("an address").port());
        probes.hurry();
        assert!(!(0..200).any(|step| probes.answered(Duration::from_millis(step * 50))));

        listener.set_nonblocking(true).expect("a mode");
        let mut accepted: Vec<_> = listener.incoming().map_while(Result::ok).collect();
        assert_eq!(accepted.len(), 6);
        accepted[5].write_all(b"SSH-2.0").expect("a greeting");
        probes.open[0].set_nonblocking(false).expect("a mode");
        assert!(probes.answered(Duration::from_secs(10)));
    }
}
