//! Delivery of log lines to a collector: syslog, journald, GELF, fluentd or a log plugin.
//!
//! Lines wait in a bounded queue while the collector is unreachable, and the oldest are dropped
//! when it is full. In blocking mode a slow collector also slows the container down.

mod connection;
mod fluentd;
mod gelf;
mod plugin;
mod syslog;

use crate::config::{OutletConfig, OutletKind};
use crate::exit::now_ns;
use connection::Connection;
use fluentd::{Entry, Partial};
use isopod_base::times::Timestamp;
use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

/// The timeout for a packet that blocks the container in blocking mode, and for the last flush in
/// any mode.
const SEND_LIMIT: Duration = Duration::from_secs(1);
/// Shortest pause after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// Pause after the socket was full.
const BUSY_RETRY: Duration = Duration::from_millis(10);
/// Size of the queue in blocking mode.
const BACKLOG_BYTES: u64 = 1 << 20;

// Syslog severities (RFC 5424, section 6.2.1).
const INFORMATION: u8 = 6;
const ERROR: u8 = 3;

/// A queue of log messages and the connection that drains it.
#[derive(Debug)]
pub(crate) struct Outlet {
    config: OutletConfig,
    connection: Option<Connection>,
    retry_at: Option<Instant>,
    queue: VecDeque<Packet>,
    queued_bytes: u64,
    /// The unfinished line of stdout and of stderr.
    partials: [Option<Partial>; 2],
}

#[derive(Debug)]
struct Packet {
    bytes: Vec<u8>,
    /// ID that the collector must acknowledge.
    ack: Option<String>,
}

/// Checks that the collector accepts a connection.
pub(crate) fn check(kind: &OutletKind) -> io::Result<()> {
    Connection::open(kind).map(drop)
}

impl Outlet {
    pub(crate) fn new(config: OutletConfig) -> Self {
        // A plugin takes a FIFO without a writer for the end of the log, so that is opened at once.
        // After a failure, the first line tries again.
        let is_plugin = matches!(config.kind, OutletKind::Plugin { .. });
        let connection = is_plugin.then(|| Connection::open(&config.kind).ok()).flatten();

        Self {
            config,
            connection,
            retry_at: None,
            queue: VecDeque::new(),
            queued_bytes: 0,
            partials: [None, None],
        }
    }

    /// Queues a line and sends what the collector takes.
    pub(crate) fn send(&mut self, line: &[u8], stream: &str) -> io::Result<()> {
        for packet in self.encode(line, stream)? {
            self.queued_bytes += packet.bytes.len() as u64;
            self.queue.push_back(packet);
        }

        let outcome = self.flush();
        // The first packet stays: part of it may have been sent.
        while self.queued_bytes > self.config.buffer_bytes.unwrap_or(BACKLOG_BYTES)
            && let Some(dropped) = self.queue.remove(1)
        {
            self.queued_bytes -= dropped.bytes.len() as u64;
        }
        outcome
    }

    /// Returns when [`Outlet::flush`] should be called again.
    pub(crate) fn retry_at(&self) -> Option<Instant> {
        self.retry_at.filter(|_| !self.queue.is_empty())
    }

    /// Sends queued packets, unless it is too early to retry.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let begin = Instant::now();
        if self.retry_at.is_some_and(|at| begin < at) {
            return Ok(());
        }

        let blocking = self.config.buffer_bytes.is_none();
        let timeout = if blocking { SEND_LIMIT } else { Duration::ZERO };
        self.retry_at = None;
        match self.drain(|| Instant::now() + timeout) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.retry_at = Some(Instant::now() + if blocking { RETRY } else { BUSY_RETRY });
                Ok(())
            }
            Err(error) => {
                self.connection = None;
                // Connecting blocks, so an address that times out is tried less often.
                self.retry_at = Some(Instant::now() + RETRY.max(begin.elapsed() * 10));
                Err(error)
            }
        }
    }

    /// Makes a last attempt to send the queue, when the container has exited.
    pub(crate) fn close(&mut self) -> io::Result<()> {
        let deadline = Instant::now() + SEND_LIMIT;
        self.drain(|| deadline)
    }

    /// Sends packets until the queue is empty. `deadline` is called for each packet.
    fn drain(&mut self, deadline: impl Fn() -> Instant) -> io::Result<()> {
        while let Some(packet) = self.queue.front() {
            let connection = match self.connection.take().filter(|open| !open.is_closed()) {
                Some(open) => self.connection.insert(open),
                None => self.connection.insert(Connection::open(&self.config.kind)?),
            };
            let outcome = connection.deliver(&packet.bytes, packet.ack.as_deref(), deadline());

            // A datagram that is too large would block the queue for ever.
            let too_large = Some(rustix::io::Errno::MSGSIZE.raw_os_error());
            if outcome.as_ref().err().is_none_or(|error| error.raw_os_error() == too_large) {
                self.queued_bytes -= packet.bytes.len() as u64;
                self.queue.pop_front();
            }
            outcome?;
        }
        Ok(())
    }

    /// Encodes one line in the collector's format.
    fn encode(&mut self, line: &[u8], stream: &str) -> io::Result<Vec<Packet>> {
        let is_stderr = stream == "stderr";
        let severity = if is_stderr { ERROR } else { INFORMATION };
        let whole = line.strip_suffix(b"\n");
        let text = whole.unwrap_or(line);
        let now = Timestamp::now();
        let unfinished = &mut self.partials[usize::from(is_stderr)];
        let mut ack = None;

        let packets = match &self.config.kind {
            OutletKind::Journal { fields, .. } => {
                vec![syslog::journal_message(line, severity, fields)]
            }
            OutletKind::Syslog { facility, format, tag, hostname, .. } => {
                let priority = facility * 8 + severity;
                vec![syslog::syslog_message(line, priority, *format, tag, hostname, &now)]
            }
            OutletKind::Gelf(config) => gelf::packets(config, text, severity, &now)?,
            OutletKind::Fluentd(config) => {
                ack = config.request_ack.then(isopod_base::id::full);
                let partial = next_part(unfinished, whole.is_some());
                let entry = Entry { text, source: stream, partial, chunk: ack.as_deref() };
                vec![fluentd::message(config, &entry, &now)?]
            }
            OutletKind::Plugin { .. } => {
                let partial = next_part(unfinished, whole.is_some());
                vec![plugin::entry(text, stream, now_ns(), partial.as_ref())]
            }
        };
        Ok(packets.into_iter().map(|bytes| Packet { bytes, ack: ack.clone() }).collect())
    }
}

/// Numbers the parts of a line that is too long for one message; `None` for a whole line.
fn next_part(unfinished: &mut Option<Partial>, last: bool) -> Option<Partial> {
    let part = match unfinished.take() {
        Some(before) => Partial { ordinal: before.ordinal + 1, last, ..before },
        None if last => return None,
        None => Partial { id: isopod_base::id::full(), ordinal: 1, last },
    };
    *unfinished = (!last).then(|| part.clone());
    Some(part)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{FluentdConfig, SyslogAddress, SyslogFormat};
    use std::io::{BufRead, BufReader, Read, Write};
    use std::os::unix::net::{UnixDatagram, UnixListener};

    fn syslog(address: SyslogAddress, buffer_bytes: Option<u64>) -> Outlet {
        let format = SyslogFormat::Unix;
        let tag = "t".into();
        let hostname = "h".into();
        let kind = OutletKind::Syslog { address, facility: 3, format, tag, hostname };
        Outlet::new(OutletConfig { kind, buffer_bytes })
    }

    #[test]
    fn the_queue_is_bounded_while_the_collector_is_away() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("socket");
        let mut outlet = syslog(SyslogAddress::Unixgram(path.clone()), Some(100));
        for number in 0..20 {
            let _ = outlet.send(format!("{number}\n").as_bytes(), "stdout");
        }
        assert!(outlet.queued_bytes <= 100 && outlet.retry_at().is_some());
        let daemon = UnixDatagram::bind(&path).expect("binds");
        outlet.close().expect("sends");
        assert!(outlet.queue.is_empty());
        let mut buffer = [0; 100];
        let length = daemon.recv(&mut buffer).expect("a message");
        assert!(String::from_utf8_lossy(&buffer[..length]).starts_with("<30>"));
    }

    #[test]
    fn no_line_is_lost_when_the_collector_reconnects() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("binds");
        let address = listener.local_addr().expect("bound").to_string();
        let mut outlet = syslog(SyslogAddress::Tcp(address), None);
        for text in ["one\n", "two\n"] {
            outlet.send(text.as_bytes(), "stdout").expect("sends");
            let mut line = String::new();
            BufReader::new(listener.accept().expect("accepts").0)
                .read_line(&mut line)
                .expect("reads");
            assert!(line.ends_with(text), "{line}");
            while outlet.connection.as_ref().is_some_and(|open| !open.is_closed()) {
                std::thread::yield_now();
            }
        }
    }

    #[test]
    fn a_message_is_kept_until_fluentd_acknowledges_it() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("socket");
        let listener = UnixListener::bind(&path).expect("binds");
        let kind = OutletKind::Fluentd(FluentdConfig {
            address: SyslogAddress::Unix(path),
            tag: "t".into(),
            fields: Vec::new(),
            sub_second_precision: false,
            request_ack: true,
        });
        let mut outlet = Outlet::new(OutletConfig { kind, buffer_bytes: Some(1000) });
        outlet.send(b"hi\n", "stdout").expect("sends");
        let mut message = vec![0; outlet.queue[0].bytes.len()];
        let mut collector = listener.accept().expect("accepts").0;
        collector.read_exact(&mut message).expect("reads");
        let id = &message[message.len() - 66..];
        collector.write_all(&[b"\x81\xa3ack", id].concat()).expect("writes");
        outlet.close().expect("is acknowledged");
        assert!(outlet.queue.is_empty());
    }

    #[test]
    fn parts_of_a_line_are_numbered() {
        let mut unfinished = None;
        let parts = [true, false, false, true, true]
            .map(|last| next_part(&mut unfinished, last).map(|part| (part.ordinal, part.last)));
        assert_eq!(parts, [None, Some((1, false)), Some((2, false)), Some((3, true)), None]);
    }
}
