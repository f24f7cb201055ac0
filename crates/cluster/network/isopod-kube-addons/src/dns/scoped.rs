//! Answers the resolvers at 127.0.0.11 of a swarm's tasks and containers.
//!
//! Such a resolver sends a query without the flag RD, and with the domain of each of its networks as
//! an additional record. It gets only the names of those networks, and nothing is forwarded for it.
//! Beside Services, a pod can have names: a task's name, its host name and its container's ID.

use std::net::IpAddr;

use isopod_dns_server::{reply_to, reverse_address};
use isopod_kube_client::{Informer, Object};
use isopod_kube_network::dns::{Record, Zone};
use serde_json::Value;
use simple_dns::{Packet, PacketFlag, RCODE};

use super::{networks, wire};

/// The label of the pods that have names.
pub(super) const LABEL: &str = "isopod.io/dns-names";
const ADDRESS_INDEX: &str = "address";

/// The names of Docker-style networks.
pub(super) struct Names {
    services: Informer,
    pods: Informer,
}

impl Names {
    /// The caller adds [`networks::INDEX`] to the shared informer of Services.
    pub(super) fn new(services: Informer, pods: Informer) -> Self {
        pods.add_index(networks::INDEX, networks::names_of);
        pods.add_index(ADDRESS_INDEX, |pod| Vec::from_iter(address(pod).map(|it| it.to_string())));
        Self { services, pods }
    }

    /// Returns the reply, if the query is from such a resolver.
    pub(super) fn answer(&self, query: &[u8], by_tcp: bool, zone: Zone<'_>) -> Option<Vec<u8>> {
        let packet = Packet::parse(query).ok()?;
        if packet.has_flags(PacketFlag::RECURSION_DESIRED) || packet.has_flags(PacketFlag::RESPONSE)
        {
            return None;
        }
        let owners = packet.additional_records.iter().map(|record| record.name.to_string());
        let domains = Vec::from_iter(owners.filter(|owner| networks::contains(owner)));
        let question = packet.questions.first().filter(|_| !domains.is_empty())?;

        let name = question.qname.to_string().to_ascii_lowercase();
        let search = |domain: &String| match reverse_address(&name) {
            Some(address) => self.pointers(address, domain),
            None => self.addresses(&format!("{name}.{domain}"), zone),
        };
        let found = domains.iter().map(search).find(|records| !records.is_empty());

        let mut reply = reply_to(&packet);
        match found {
            Some(mut records) => {
                // Clients that take the first address are spread over all of them.
                let turn = usize::from(reply.id()) % records.len();
                records.rotate_left(turn);
                reply.answers = wire::select(&question.qname, &records, question.qtype);
            }
            None => *reply.rcode_mut() = RCODE::NameError,
        }
        wire::finish(reply, &packet, by_tcp)
    }

    fn addresses(&self, name: &str, zone: Zone<'_>) -> Vec<Record> {
        let mut found = networks::search(name, &[], &self.services, zone);
        if found.is_empty() {
            // Replicas may share a host name. One that is not healthy yet counts only if none is,
            // so that the members of a database's cluster can find each other while they start.
            let mut pods = self.pods.indexed(networks::INDEX, name);
            if pods.iter().any(|pod| pod.is_condition_true("Ready")) {
                pods.retain(|pod| pod.is_condition_true("Ready"));
            }
            found.extend(pods.iter().filter_map(|pod| address(pod)));
        }
        found.into_iter().map(Record::Address).collect()
    }

    /// Returns a pod's first name in a domain.
    fn pointers(&self, address: IpAddr, domain: &str) -> Vec<Record> {
        let pods = self.pods.indexed(ADDRESS_INDEX, &address.to_string());
        let mut names = pods.iter().flat_map(|pod| networks::names_of(pod));
        let suffix = format!(".{domain}");
        let name = names.find_map(|name| Some(name.strip_suffix(&suffix)?.to_owned()));
        Vec::from_iter(name.map(Record::Pointer))
    }
}

/// Returns a pod's address. That of a pod that has ended may be another's by now.
fn address(pod: &Value) -> Option<IpAddr> {
    let has_ended = ["Succeeded", "Failed"].contains(&pod["status"]["phase"].text());
    pod["status"]["podIP"].text().parse().ok().filter(|_| !has_ended)
}
