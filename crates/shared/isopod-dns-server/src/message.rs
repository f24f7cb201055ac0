//! Replies and names that every handler needs.

use simple_dns::{Packet, PacketFlag, RCODE};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Builds a SERVFAIL reply, or NXDOMAIN if `unknown`.
#[must_use]
pub fn failure(query: &[u8], unknown: bool) -> Option<Vec<u8>> {
    let mut reply = reply_to(&Packet::parse(query).ok()?);
    *reply.rcode_mut() = if unknown { RCODE::NameError } else { RCODE::ServerFailure };
    reply.build_bytes_vec_compressed().ok()
}

/// Starts a reply without records.
pub fn reply_to<'a>(query: &Packet<'a>) -> Packet<'a> {
    let mut reply = Packet::new_reply(query.id());
    reply.set_flags(PacketFlag::RECURSION_AVAILABLE);
    if query.has_flags(PacketFlag::RECURSION_DESIRED) {
        reply.set_flags(PacketFlag::RECURSION_DESIRED);
    }
    *reply.opcode_mut() = query.opcode();
    reply.questions = query.questions.clone();
    reply
}

/// The address in a name such as `2.0.17.172.in-addr.arpa`.
pub fn reverse_address(name: &str) -> Option<IpAddr> {
    if let Some(rest) = name.strip_suffix(".in-addr.arpa") {
        let mut octets = [0; 4];
        let mut parts = rest.split('.');
        for octet in octets.iter_mut().rev() {
            *octet = parts.next()?.parse().ok()?;
        }
        return parts.next().is_none().then(|| Ipv4Addr::from(octets).into());
    }
    let rest = name.strip_suffix(".ip6.arpa")?;
    let mut bits: u128 = 0;
    let mut parts = rest.split('.');
    for index in 0..32 {
        let part = parts.next().filter(|part| part.len() == 1)?;
        bits |= u128::from(u8::from_str_radix(part, 16).ok()?) << (index * 4);
    }
    parts.next().is_none().then(|| Ipv6Addr::from(bits).into())
}
