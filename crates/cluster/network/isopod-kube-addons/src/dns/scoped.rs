//! Answers the resolvers at 127.0.0.11 of a swarm's tasks and containers.
//!
//! Such a resolver sends a query without the flag RD, and with the domain of each of its networks as
//! an additional record. It gets only the names of those networks, and nothing is forwarded for it.
//! Beside Services, a pod can have names: a task's name, its host name and its container's ID.

use std::net::IpAddr;

use isopod_dns_server::{reply_to, reverse_address};
use isopod_kube_client::TypedInformer;
use isopod_kube_network::dns::{ClusterZone, Record};
use isopod_kube_types::core::{PodPhase, Service};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Condition, ConditionType, Conditions, message};
use serde_json::Value;
use simple_dns::{Packet, PacketFlag, RCODE};

use super::{networks, wire};
use crate::informers::decode;

/// The label of the pods that have names.
pub(super) const LABEL: &str = "isopod.io/dns-names";
const ADDRESS_INDEX: &str = "address";

message! {
    /// The part of a pod that the worker may see. A spec can hold passwords.
    pub(super) struct NamedPod is "v1" "Pod" {
        metadata: ObjectMeta = omit_empty("metadata"),
        status: NamedPodStatus = omit_empty("status"),
    }
}

message! {
    pub(super) struct NamedPodStatus {
        phase: Option<PodPhase> = omit_empty("phase"),
        pod_ip: String = omit_empty("podIP"),
        conditions: Conditions = omit_empty("conditions"),
    }
}

/// The names of Docker-style networks.
pub(super) struct Names {
    services: TypedInformer<Service>,
    pods: TypedInformer<NamedPod>,
}

impl Names {
    /// The caller adds [`networks::INDEX`] to the shared informer of Services.
    pub(super) fn new(services: TypedInformer<Service>, pods: TypedInformer<NamedPod>) -> Self {
        pods.add_index(networks::INDEX, networks::names_of);
        pods.add_index(ADDRESS_INDEX, |pod| Vec::from_iter(pod.address().map(|it| it.to_string())));
        Self { services, pods }
    }

    /// Returns the reply, if the query is from such a resolver.
    pub(super) fn answer(
        &self,
        query: &[u8],
        by_tcp: bool,
        zone: ClusterZone<'_>,
    ) -> Option<Vec<u8>> {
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

    fn addresses(&self, name: &str, zone: ClusterZone<'_>) -> Vec<Record> {
        let mut found = networks::search(name, &[], &self.services, zone);
        if found.is_empty() {
            // Replicas may share a host name. One that is not healthy yet counts only if none is,
            // so that the members of a database's cluster can find each other while they start.
            let mut pods = self.pods.indexed(networks::INDEX, name);
            if pods.iter().any(|pod| pod.is_ready()) {
                pods.retain(|pod| pod.is_ready());
            }
            found.extend(pods.iter().filter_map(|pod| pod.address()));
        }
        found.into_iter().map(Record::Address).collect()
    }

    /// Returns a pod's first name in a domain.
    fn pointers(&self, address: IpAddr, domain: &str) -> Vec<Record> {
        let pods = self.pods.indexed(ADDRESS_INDEX, &address.to_string());
        let mut names = pods.iter().flat_map(|pod| networks::names_of(&**pod));
        let suffix = format!(".{domain}");
        let name = names.find_map(|name| Some(name.strip_suffix(&suffix)?.to_owned()));
        Vec::from_iter(name.map(Record::Pointer))
    }
}

impl NamedPod {
    /// Reads a pod, and keeps only its names, its address and whether it is ready.
    pub(super) fn decode(json: Value) -> Self {
        let mut pod: Self = decode(json);
        let ready = Condition::new(ConditionType::Ready, pod.is_ready(), "", "");
        pod.status.conditions = Conditions(vec![ready]);

        let ObjectMeta { namespace, name, mut annotations, .. } = pod.metadata;
        annotations.retain(|name, _| name == networks::ANNOTATION);
        pod.metadata = ObjectMeta { namespace, name, annotations, ..ObjectMeta::default() };
        pod
    }

    fn is_ready(&self) -> bool {
        self.status.conditions.is_true(ConditionType::Ready)
    }

    /// Returns its address. That of a pod that has ended may be another's by now.
    fn address(&self) -> Option<IpAddr> {
        let has_ended = matches!(self.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed));
        self.status.pod_ip.parse().ok().filter(|_| !has_ended)
    }
}
