//! Reads the TCP tables of a process's network namespace. For each read of one, the kernel walks the
//! connections of the whole machine, which takes milliseconds. So this makes as few reads as it can.

use std::fs::{self, File};
use std::io::{self, Read};

/// A read ends before the line that would overflow the kernel's buffer, which is at least a page. A
/// line has under 256 bytes, so a read of less than this has reached the table's end.
const FULL_READ_BYTES: usize = 4096 - 256;

/// Returns the lines of `/proc/PID/net/tcp` and `tcp6`.
///
/// # Errors
/// The process has ended, or is hidden.
pub fn tcp_tables(pid: u32) -> io::Result<String> {
    let path = |name: &str| format!("/proc/{pid}/net/{name}");
    // A kernel without IPv6 has neither `sockstat6` nor `tcp6`.
    let counts = fs::read_to_string(path("sockstat"))?
        + &fs::read_to_string(path("sockstat6")).unwrap_or_default();

    let mut tables = String::new();
    if may_have_sockets(&counts, "TCP:") {
        tables += &read_table(File::open(path("tcp"))?)?;
    }
    if may_have_sockets(&counts, "TCP6:") {
        tables += &File::open(path("tcp6")).and_then(read_table).unwrap_or_default();
    }
    Ok(tables)
}

/// Returns whether the lines of `sockstat` leave room for a socket of a protocol. Those in TIME_WAIT
/// are counted apart, for both protocols together.
fn may_have_sockets(counts: &str, protocol: &str) -> bool {
    let count = |protocol: &str, name: &str| {
        let line = counts.lines().find_map(|line| line.strip_prefix(protocol))?;
        line.split_whitespace().skip_while(|word| *word != name).nth(1)
    };
    count(protocol, "inuse") != Some("0") || count("TCP:", "tw") != Some("0")
}

fn read_table(mut file: impl Read) -> io::Result<String> {
    let mut table = Vec::new();
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = file.read(&mut buffer)?;
        table.extend_from_slice(&buffer[..count]);
        if count < FULL_READ_BYTES {
            return String::from_utf8(table).map_err(io::Error::other);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::{Listeners, PortState};

    #[test]
    fn only_a_table_that_is_known_to_be_empty_is_skipped() {
        for (counts, expected) in [
            ("TCP: inuse 0 orphan 0 tw 0 alloc 9\nTCP6: inuse 0\n", [false, false]),
            ("TCP: inuse 2 orphan 0 tw 0 alloc 9\nTCP6: inuse 0\n", [true, false]),
            ("TCP: inuse 0 orphan 0 tw 0 alloc 9\nTCP6: inuse 1\n", [false, true]),
            ("TCP: inuse 0 orphan 0 tw 1 alloc 9\nTCP6: inuse 0\n", [true, true]),
            ("", [true, true]),
        ] {
            assert_eq!(
                ["TCP:", "TCP6:"].map(|it| may_have_sockets(counts, it)),
                expected,
                "{counts}"
            );
        }
    }

    #[test]
    fn a_table_of_several_pages_is_read_to_its_end() -> io::Result<()> {
        let sockets =
            (0..100).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
        let listeners = Listeners::parse(&tcp_tables(std::process::id())?);
        // The kernel may miss a socket between two reads, while other tests open and close theirs.
        let is_listed = |socket: &&TcpListener| {
            socket.local_addr().is_ok_and(|it| listeners.state(it.port()) != PortState::Closed)
        };
        assert!(sockets.iter().filter(is_listed).count() > 90);
        Ok(())
    }
}
