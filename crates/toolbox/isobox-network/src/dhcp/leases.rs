//! Leases of `udhcpd`, in the format of the original's file, and `dumpleases`.

use std::ffi::OsStr;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use isobox_applet::time::{Civil, now};
use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

use crate::rtnetlink::colons;

/// The default path of the lease file.
pub(crate) const STANDARD_FILE: &str = "/var/lib/misc/udhcpd.leases";

/// An address that somebody has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lease {
    /// In seconds since 1970.
    pub(crate) expires: i64,
    pub(crate) address: Ipv4Addr,
    /// Zeros: nobody we know.
    pub(crate) hardware: [u8; 6],
    pub(crate) name: String,
}

const ENTRY: usize = 36;
const NAME: usize = 20;

/// The file's bytes: when it was written, and each lease with the time that it had left then.
pub(crate) fn encode(leases: &[Lease], written: i64) -> Vec<u8> {
    let mut bytes = written.to_be_bytes().to_vec();
    for lease in leases {
        let left = u32::try_from((lease.expires - written).max(0)).unwrap_or(u32::MAX);
        bytes.extend(left.to_be_bytes());
        bytes.extend(lease.address.octets());
        bytes.extend(lease.hardware);
        let mut name = lease.name.as_bytes()[..lease.name.len().min(NAME - 1)].to_vec();
        name.resize(NAME + 2, 0);
        bytes.extend(name);
    }
    bytes
}

/// Decodes the time a file was written, and its leases.
pub(crate) fn decode(bytes: &[u8]) -> Option<(i64, Vec<Lease>)> {
    let (written, entries) = bytes.split_first_chunk()?;
    let written = i64::from_be_bytes(*written);
    let read = |entry: &[u8]| {
        let quad = |at: usize| [entry[at], entry[at + 1], entry[at + 2], entry[at + 3]];
        let name = entry[14..14 + NAME].split(|byte| *byte == 0).next().unwrap_or_default();
        let left = i64::from(u32::from_be_bytes(quad(0)));
        Lease {
            expires: written.saturating_add(left),
            address: quad(4).into(),
            hardware: entry[8..14].try_into().expect("six bytes"),
            name: String::from_utf8_lossy(name).into_owned(),
        }
    };
    Some((written, entries.chunks_exact(ENTRY).map(read).collect()))
}

/// Writes all leases, whole or not at all.
pub(crate) fn save(file: &Path, leases: &[Lease]) -> Result<()> {
    let mut name = file.as_os_str().to_owned();
    name.push(".new");
    fs::write(&name, encode(leases, now().0))
        .and_then(|()| fs::rename(&name, file))
        .map_err(|error| Error::path(file, error))
}

/// The `dumpleases` applet, which lists the leases of `udhcpd`.
pub(crate) const DUMPLEASES: Applet = Applet::new(
    "dumpleases",
    dumpleases,
    "[-r|-a] [-d] [-f LEASEFILE]\n\nList the leases in udhcpd's lease file\n\n\
    \t-f FILE\tLease file\n\t-r\tShow remaining time\n\t-a\tShow expiration time\n\
    \t-d\tShow time in seconds",
);

const SPEC: Spec = Spec::new("arf:d", "absolute:a remaining:r file=:f decimal:d");

fn dumpleases(cx: &mut Context<'_>) -> Result<Status> {
    let mut file = STANDARD_FILE.into();
    let mut absolute = false;
    let mut decimal = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => absolute = true,
            'f' => file = arguments.value(),
            'd' => decimal = true,
            'r' => absolute = false,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let bytes = fs::read::<&OsStr>(&file).map_err(|error| Error::path(&file, error))?;
    let (_, leases) = decode(&bytes).ok_or_else(|| Error::about("no leases in", &file))?;
    let at = if absolute { "at" } else { "in" };
    writeln!(cx.stdout, "Mac Address       IP Address      Host Name           Expires {at}")?;
    let now = now().0;
    for lease in leases {
        write!(
            cx.stdout,
            "{} {:<16}{:<20}",
            colons(&lease.hardware),
            lease.address.to_string(),
            lease.name
        )?;
        let left = lease.expires - now;
        if left <= 0 {
            writeln!(cx.stdout, "expired")?;
        } else if decimal {
            writeln!(cx.stdout, "{}", if absolute { lease.expires } else { left })?;
        } else if absolute {
            let time = Civil::local(lease.expires, 0).format("%a %b %e %H:%M:%S %Y");
            writeln!(cx.stdout, "{time}")?;
        } else {
            let days = left / 86_400;
            if days > 0 {
                write!(cx.stdout, "{days} days ")?;
            }
            let hours = left / 3600 % 24;
            let minutes = left / 60 % 60;
            writeln!(cx.stdout, "{hours:02}:{minutes:02}:{:02}", left % 60)?;
        }
    }
    Ok(Status::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_written() {
        let lease = Lease {
            expires: 1_000_600,
            address: [10, 0, 0, 7].into(),
            hardware: [2, 0, 0, 0, 0, 1],
            name: "box".to_owned(),
        };
        let bytes = encode(std::slice::from_ref(&lease), 1_000_000);
        assert_eq!(bytes.len(), 8 + ENTRY);
        assert_eq!(decode(&bytes), Some((1_000_000, vec![lease])));
        assert_eq!(decode(b"x"), None);
    }
}
