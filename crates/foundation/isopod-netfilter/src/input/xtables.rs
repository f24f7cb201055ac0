//! The matches of iptables that iptables-nft stores as the structures of `linux/netfilter/xt_*.h`.

use super::Connection;
use super::conditions::{Doubts, Origin, STATE_NEW, TCP_SYN};

/// Returns whether the match `name` with the structure `info` may hold.
pub(super) fn may_match(
    name: &str,
    info: &[u8],
    connection: &Connection<'_>,
    doubts: &mut Doubts,
) -> bool {
    let info = Structure(info);
    match name {
        "comment" | "limit" => true,
        "tcp" => tcp(info, connection.port, doubts),
        "multiport" => multiport(info, connection.port, doubts),
        "conntrack" => conntrack(info, doubts),
        "state" => u32::from(info.short(0)) & STATE_NEW != 0,
        "addrtype" => address_type(info, doubts),
        "set" | "iprange" | "mark" | "mac" | "policy" => doubts.note(Origin::Source, true),
        _ => doubts.note(Origin::Unknown, true),
    }
}

/// A C structure. Fields past its end read as zero.
#[derive(Clone, Copy)]
struct Structure<'a>(&'a [u8]);

impl Structure<'_> {
    fn byte(self, offset: usize) -> u8 {
        self.0.get(offset).copied().unwrap_or_default()
    }

    fn short(self, offset: usize) -> u16 {
        u16::from_ne_bytes([self.byte(offset), self.byte(offset + 1)])
    }
}

/// `struct xt_tcp`.
fn tcp(info: Structure<'_>, port: u16, doubts: &mut Doubts) -> bool {
    const ALL: std::ops::RangeInclusive<u16> = 0..=u16::MAX;
    const INVERTS_PORT: u8 = 0x02;
    const INVERTS_FLAGS: u8 = 0x04;

    let sources = info.short(0)..=info.short(2);
    let destinations = info.short(4)..=info.short(6);
    let (flag_mask, flags, inversions) = (info.byte(9), info.byte(10), info.byte(11));

    doubts.is_for_some_sources |= sources != ALL;
    let has_flags = (TCP_SYN & flag_mask == flags) != (inversions & INVERTS_FLAGS != 0);
    let has_port = destinations.contains(&port) != (inversions & INVERTS_PORT != 0);
    has_flags && (destinations == ALL || doubts.note(Origin::Port, has_port))
}

/// `struct xt_multiport_v1`.
fn multiport(info: Structure<'_>, port: u16, doubts: &mut Doubts) -> bool {
    const SOURCE_PORTS: u8 = 0;
    if info.byte(0) == SOURCE_PORTS {
        return doubts.note(Origin::Source, true);
    }

    // A flagged port begins a range, which the next one ends.
    let is_listed = (0..usize::from(info.byte(1))).any(|index| {
        let last = if info.byte(32 + index) == 0 { index } else { index + 1 };
        (info.short(2 + 2 * index)..=info.short(2 + 2 * last)).contains(&port)
    });
    let is_inverted = info.byte(47) != 0;
    doubts.note(Origin::Port, is_listed != is_inverted)
}

/// `struct xt_conntrack_mtinfo3`.
fn conntrack(info: Structure<'_>, doubts: &mut Doubts) -> bool {
    const STATE: u16 = 1;
    let (tests, inversions, states) = (info.short(146), info.short(148), info.short(150));

    doubts.is_unknown |= tests & !STATE != 0;
    let is_new = u32::from(states) & STATE_NEW != 0;
    tests & STATE == 0 || is_new != (inversions & STATE != 0)
}

/// `struct xt_addrtype_info_v1`.
fn address_type(info: Structure<'_>, doubts: &mut Doubts) -> bool {
    const LOCAL: u16 = 1 << 2;
    const INVERTS_DESTINATION: u16 = 0x02;
    let (sources, destinations, flags) = (info.short(0), info.short(2), info.short(4));

    doubts.is_for_some_sources |= sources != 0;
    destinations == 0 || (destinations & LOCAL != 0) != (flags & INVERTS_DESTINATION != 0)
}
