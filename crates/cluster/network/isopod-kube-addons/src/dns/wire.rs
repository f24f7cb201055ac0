//! From a query to its reply in the DNS wire format. It does no IO.

use std::net::IpAddr;

use isopod_dns_server::{Action, reply_to, reverse_address};
use isopod_kube_network::dns::{ClusterZone, Record};
use simple_dns::rdata::{A, AAAA, CNAME, NS, OPT, PTR, RData, SOA, SRV, TXT};
use simple_dns::{
    CLASS, Name, OPCODE, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, TYPE,
};

/// Seconds for which a client may cache an answer, or the absence of one.
const TTL: u32 = 5;
/// The longest chain of ExternalName Services that is followed.
const ALIASES_MAX: usize = 8;
/// The size of a UDP reply to a client without EDNS (RFC 1035, section 4.2.1).
const CLASSIC_SIZE: u16 = 512;
const EDNS_SIZE: u16 = 4096;

/// Returns the addresses of a node, or of a name on a Docker-style network.
pub(super) type Nodes<'a> = &'a dyn Fn(&str) -> Option<Vec<IpAddr>>;

/// Answers for the zone, its reverse names and the nodes' names, and forwards other queries.
pub(super) fn answer(
    query: &[u8],
    by_tcp: bool,
    zone: ClusterZone<'_>,
    nodes: Nodes<'_>,
) -> Action {
    let Some(packet) = Packet::parse(query).ok().filter(|p| !p.has_flags(PacketFlag::RESPONSE))
    else {
        return Action::Ignore;
    };
    let mut reply = reply_to(&packet);
    let question = match &packet.questions[..] {
        [question] if packet.opcode() == OPCODE::StandardQuery => question,
        _ => {
            *reply.rcode_mut() = RCODE::NotImplemented;
            return finish(reply, &packet, by_tcp).map_or(Action::Ignore, Action::Reply);
        }
    };
    if !matches!(question.qclass, QCLASS::CLASS(CLASS::IN) | QCLASS::ANY) {
        return Action::Forward;
    }
    let name = question.qname.to_string().to_ascii_lowercase();
    reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    if zone.contains(&name) {
        if let Some(outside) = resolve(&mut reply, question, name, zone) {
            return resolve_upstream(query, &reply, &outside, by_tcp);
        }
    } else {
        let mut records = match reverse_address(&name) {
            Some(address) => zone.pointers(address),
            None => nodes(&name).into_iter().flatten().map(Record::Address).collect(),
        };
        if records.is_empty() {
            if !super::networks::contains(&name) {
                return Action::Forward;
            }
            *reply.rcode_mut() = RCODE::NameError;
        }
        let turn = usize::from(reply.id()).checked_rem(records.len()).unwrap_or(0);
        records.rotate_left(turn);
        reply.answers = select(&question.qname, &records, question.qtype);
    }
    finish(reply, &packet, by_tcp).map_or(Action::Ignore, Action::Reply)
}

/// Fills the reply from the zone. Returns the target of a CNAME that leads out of it.
fn resolve<'a>(
    reply: &mut Packet<'a>,
    question: &Question<'a>,
    mut name: String,
    zone: ClusterZone<'_>,
) -> Option<String> {
    let (mut owner, kind) = (question.qname.clone(), question.qtype);
    let authority = |data| ResourceRecord::new(owned(zone.domain), CLASS::IN, TTL, data);
    if name == zone.domain && [TYPE::SOA, TYPE::NS].map(QTYPE::TYPE).contains(&kind) {
        let data = if kind == QTYPE::TYPE(TYPE::SOA) {
            soa(zone)
        } else {
            RData::NS(NS(server_name(zone)))
        };
        reply.answers.push(authority(data));
        return None;
    }
    for _ in 0..ALIASES_MAX {
        let records = zone.records(&name);
        if let Some([alias @ Record::Alias(target)]) = records.as_deref()
            && !matches!(kind, QTYPE::ANY | QTYPE::TYPE(TYPE::CNAME))
        {
            reply.answers.push(resource_record(&owner, alias));
            (owner, name) = (owned(target), target.clone());
            if zone.contains(&name) {
                continue;
            }
            return Some(name);
        }
        if records.is_none() {
            *reply.rcode_mut() = RCODE::NameError;
        }
        let mut records = records.unwrap_or_default();
        // Clients that take the first address are spread over all of them.
        let turn = usize::from(reply.id()).checked_rem(records.len()).unwrap_or(0);
        records.rotate_left(turn);
        let answers = select(&owner, &records, kind);
        if answers.is_empty() {
            reply.name_servers.push(authority(soa(zone)));
        } else if kind == QTYPE::TYPE(TYPE::SRV) {
            reply.additional_records = target_addresses(&records, zone);
        }
        reply.answers.extend(answers);
        return None;
    }
    reply.answers.clear();
    *reply.rcode_mut() = RCODE::ServerFailure;
    None
}

/// Returns the address records of the targets of SRV records.
fn target_addresses(records: &[Record], zone: ClusterZone<'_>) -> Vec<ResourceRecord<'static>> {
    /// Beyond this the additional records would not fit a reply anyway.
    const TARGETS_MAX: usize = 64;
    let mut targets = Vec::from_iter(records.iter().filter_map(|record| match record {
        Record::Service(target, _) => Some(target),
        _ => None,
    }));
    targets.sort_unstable();
    targets.dedup();
    let addresses = targets.into_iter().take(TARGETS_MAX).flat_map(|target| {
        let mut records = zone.records(target).unwrap_or_default();
        records.retain(|record| matches!(record, Record::Address(_)));
        select(&owned(target), &records, QTYPE::ANY)
    });
    addresses.collect()
}

/// Asks upstream for the target of a CNAME. Stub resolvers do not follow a CNAME themselves.
fn resolve_upstream(query: &[u8], partial: &Packet<'_>, target: &str, by_tcp: bool) -> Action {
    let mut request = Packet::new_query(partial.id());
    request.set_flags(PacketFlag::RECURSION_DESIRED);
    *request.opt_mut() = Some(edns());
    request.questions.push(Question::new(
        owned(target),
        partial.questions[0].qtype,
        CLASS::IN.into(),
        false,
    ));
    let Ok(request) = request.build_bytes_vec() else { return Action::Ignore };
    let aliases = Vec::from_iter(partial.answers.iter().cloned().map(ResourceRecord::into_owned));
    let query = query.to_vec();
    let complete = move |upstream: &[u8]| {
        let query = Packet::parse(&query).ok()?;
        let mut reply = reply_to(&query);
        reply.answers = aliases;
        // As with CoreDNS, the alias is answered even if its target cannot be resolved.
        if let Ok(upstream) = Packet::parse(upstream) {
            if upstream.has_flags(PacketFlag::TRUNCATION) {
                reply.set_flags(PacketFlag::TRUNCATION);
            }
            reply.answers.extend(upstream.answers.into_iter().map(ResourceRecord::into_owned));
        }
        finish(reply, &query, by_tcp)
    };
    Action::Resolve(request, Box::new(complete))
}

/// Encodes a reply within the size that the client takes.
pub(super) fn finish(mut reply: Packet<'_>, query: &Packet<'_>, by_tcp: bool) -> Option<Vec<u8>> {
    *reply.opt_mut() = query.opt().map(|_| edns());
    let offered = query.opt().map_or(0, |opt| opt.udp_packet_size);
    let limit = usize::from(if by_tcp { u16::MAX } else { offered.clamp(CLASSIC_SIZE, EDNS_SIZE) });
    loop {
        let bytes = reply.build_bytes_vec_compressed().ok()?;
        if bytes.len() <= limit {
            return Some(bytes);
        }
        if reply.additional_records.is_empty() {
            // Some answers stay, for clients that do not retry over TCP.
            let count = reply.answers.len();
            reply.answers.truncate((count * limit / bytes.len()).min(count.checked_sub(1)?));
            reply.set_flags(PacketFlag::TRUNCATION);
        }
        reply.additional_records.clear();
    }
}

pub(super) fn select<'a>(
    owner: &Name<'a>,
    records: &[Record],
    kind: QTYPE,
) -> Vec<ResourceRecord<'a>> {
    let all = records.iter().map(|record| resource_record(owner, record));
    all.filter(|record| record.match_qtype(kind)).collect()
}

fn resource_record<'a>(owner: &Name<'a>, record: &Record) -> ResourceRecord<'a> {
    let data = match record {
        Record::Address(IpAddr::V4(address)) => RData::A(A { address: address.to_bits() }),
        Record::Address(IpAddr::V6(address)) => RData::AAAA(AAAA { address: address.to_bits() }),
        Record::Alias(target) => RData::CNAME(CNAME(owned(target))),
        Record::Service(target, port) => {
            RData::SRV(SRV { priority: 0, weight: 100, port: *port, target: owned(target) })
        }
        Record::Pointer(name) => RData::PTR(PTR(owned(name))),
        Record::Text(text) => RData::TXT(TXT::new().with_string(text).unwrap_or_default()),
    };
    ResourceRecord::new(owner.clone(), CLASS::IN, TTL, data)
}

fn soa(zone: ClusterZone<'_>) -> RData<'static> {
    let mname = server_name(zone);
    let rname = owned(&format!("hostmaster.{}", zone.domain));
    RData::SOA(SOA {
        mname,
        rname,
        serial: 1,
        refresh: 7200,
        retry: 1800,
        expire: 86_400,
        minimum: TTL,
    })
}

fn server_name(zone: ClusterZone<'_>) -> Name<'static> {
    owned(&format!("kube-dns.kube-system.svc.{}", zone.domain))
}

fn edns() -> OPT<'static> {
    OPT { opt_codes: Vec::new(), udp_packet_size: EDNS_SIZE, version: 0 }
}

fn owned(name: &str) -> Name<'static> {
    Name::new_unchecked(name).into_owned()
}
