//! A NetworkPolicy, parsed once. Every field is named here, so a new one does not compile.
//!
//! A policy is a guard, so it fails closed, as the API asks of an implementation that meets a field
//! from a later version. Rules only allow. So a port, a peer or a rule that is not understood allows
//! nothing, and leaves its siblings alone. If it is unclear which pods or sides a policy isolates,
//! it isolates all that it might, and has no rules.

use std::net::IpAddr;

use isopod_kube_types::meta::{
    LabelSelector, LabelSelectorOperator, LabelSelectorRequirement, ObjectMeta,
};
use isopod_kube_types::networking::{
    IPBlock, NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer,
    NetworkPolicyPort, NetworkPolicySpec, PolicyType,
};
use isopod_kube_types::{DecodeError, IntOrString, Meta, OtherFields, decode_lossy};
use isopod_netfilter::Subnet;
use serde_json::Value;

use super::PodView;
use crate::{protocol_number, unknown_fields, valid_port};

/// The annotation of a policy whose pods cannot connect to their own node. The API always allows that.
const ISOLATE_NODE: &str = "isopod.io/isolate-node";

/// A NetworkPolicy, as it is enforced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    metadata: ObjectMeta,
    subjects: LabelSelector,
    /// The rules of each side, or `None` if the policy does not isolate pods there.
    pub(super) ingress: Option<Vec<PolicyRule>>,
    pub(super) egress: Option<Vec<PolicyRule>>,
    pub(super) isolates_node: bool,
    warnings: Vec<Warning>,
}

/// A part of a policy that is not enforced as written, to be reported as an Event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The Event's reason.
    pub reason: &'static str,
    /// The Event's message.
    pub message: String,
}

/// A rule. `None` stands for all peers or ports, and an empty list for none. The API writes "all" as
/// an empty list, so dropping its last item would open the rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PolicyRule {
    pub(super) peers: Option<Vec<Peer>>,
    pub(super) ports: Option<Vec<PolicyPort>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    Block(Block),
    /// Pods of the selected namespaces, or else of the policy's own.
    Pods {
        namespaces: Option<LabelSelector>,
        pods: LabelSelector,
    },
}

/// An `ipBlock`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) cidr: Subnet,
    pub(super) except: Vec<Subnet>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PolicyPort {
    Range { protocol: u8, first: u16, last: u16 },
    Named { protocol: u8, name: String },
}

/// The path of a field that is unknown or has an unusable value.
struct NotUnderstood(String);

impl Policy {
    /// Reads a NetworkPolicy object.
    pub fn decode(json: &Value) -> Self {
        let (NetworkPolicy { metadata, spec, other: _ }, misfits) = decode_lossy(json);
        let identity = ObjectMeta::named(&metadata.namespace, &metadata.name);
        let isolates_node = metadata.annotations.get(ISOLATE_NODE).is_some_and(|it| it != "false");
        let metadata = ObjectMeta { uid: metadata.uid, ..identity };
        let mut policy = Self { metadata, isolates_node, ..Self::default() };

        match misfits.first().map(DecodeError::path) {
            // The field that was dropped may have narrowed anything.
            Some(path) => policy.close(NotUnderstood(path.to_owned())),
            None => policy.read(&spec).unwrap_or_else(|place| policy.close(place)),
        }
        policy
    }

    /// Returns the parts that are not enforced as written.
    pub fn warnings(&self) -> &[Warning] {
        &self.warnings
    }

    pub(super) fn selects(&self, pod: &PodView) -> bool {
        self.namespace() == pod.namespace && self.subjects.matches(&pod.labels)
    }

    fn read(&mut self, spec: &NetworkPolicySpec) -> Result<(), NotUnderstood> {
        let NetworkPolicySpec { pod_selector, ingress, egress, policy_types, other } = spec;
        self.subjects = selector("spec.podSelector", pod_selector)?;
        refuse_unknown("spec", other)?;

        // The default is the API server's: always ingress, and egress if it has rules.
        let mut has_ingress = policy_types.is_empty();
        let mut has_egress = policy_types.is_empty() && !egress.is_empty();
        for kind in policy_types {
            match kind {
                PolicyType::Ingress => has_ingress = true,
                PolicyType::Egress => has_egress = true,
                PolicyType::Other(_) => return Err(NotUnderstood("spec.policyTypes".into())),
            }
        }

        if has_ingress {
            let rules = ingress.iter().enumerate().map(|(index, rule)| {
                let NetworkPolicyIngressRule { ports, from, other } = rule;
                self.rule(&format!("spec.ingress[{index}]"), ("from", from), ports, other)
            });
            self.ingress = Some(rules.collect());
        } else if !ingress.is_empty() {
            self.warn_of_unused("spec.ingress", PolicyType::Ingress);
        }

        if has_egress {
            let rules = egress.iter().enumerate().map(|(index, rule)| {
                let NetworkPolicyEgressRule { ports, to, other } = rule;
                self.rule(&format!("spec.egress[{index}]"), ("to", to), ports, other)
            });
            self.egress = Some(rules.collect());
        } else if !egress.is_empty() {
            self.warn_of_unused("spec.egress", PolicyType::Egress);
        }
        Ok(())
    }

    /// Isolates the subjects on both sides. Until their selector is read, they are all pods.
    fn close(&mut self, NotUnderstood(place): NotUnderstood) {
        self.ingress = Some(Vec::new());
        self.egress = Some(Vec::new());
        let pods = if self.subjects.is_empty() { "all pods of its namespace" } else { "its pods" };
        let message =
            format!("{place} is not understood, so the policy isolates {pods} and allows nothing");
        self.warnings.push(Warning { reason: "NotUnderstood", message });
    }

    fn rule(
        &mut self,
        path: &str,
        (peers_field, peers): (&str, &[NetworkPolicyPeer]),
        ports: &[NetworkPolicyPort],
        other: &OtherFields,
    ) -> PolicyRule {
        if let Err(place) = refuse_unknown(path, other) {
            self.warn_of_skipped(path, place);
            return PolicyRule { peers: Some(Vec::new()), ports: Some(Vec::new()) };
        }
        PolicyRule {
            peers: self.list(&format!("{path}.{peers_field}"), peers, peer),
            ports: self.list(&format!("{path}.ports"), ports, port),
        }
    }

    /// Returns the items that are understood, or `None` for the empty list, which means "all".
    fn list<A, B>(
        &mut self,
        path: &str,
        items: &[A],
        read: fn(&str, &A) -> Result<B, NotUnderstood>,
    ) -> Option<Vec<B>> {
        let mut understood = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let path = format!("{path}[{index}]");
            match read(&path, item) {
                Ok(item) => understood.push(item),
                Err(place) => self.warn_of_skipped(&path, place),
            }
        }
        (!items.is_empty()).then_some(understood)
    }

    fn warn_of_skipped(&mut self, part: &str, NotUnderstood(place): NotUnderstood) {
        let part = if part == place { "it" } else { part };
        let message = format!("{place} is not understood, so {part} allows nothing");
        self.warnings.push(Warning { reason: "NotUnderstood", message });
    }

    fn warn_of_unused(&mut self, field: &str, kind: PolicyType) {
        let message = format!("{field} has no effect, since spec.policyTypes lacks {kind}");
        self.warnings.push(Warning { reason: "IgnoredFields", message });
    }
}

/// The metadata has only the namespace, the name and the UID.
impl Meta for Policy {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Block {
    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.cidr.contains(address) && !self.except.iter().any(|range| range.contains(address))
    }
}

fn peer(path: &str, peer: &NetworkPolicyPeer) -> Result<Peer, NotUnderstood> {
    let NetworkPolicyPeer { pod_selector, namespace_selector, ip_block, other } = peer;
    refuse_unknown(path, other)?;

    let read = |field: &str, own: &Option<Box<LabelSelector>>| {
        own.as_ref().map(|own| selector(&format!("{path}.{field}"), own)).transpose()
    };
    let pods = read("podSelector", pod_selector)?;
    let namespaces = read("namespaceSelector", namespace_selector)?;

    match (ip_block, pods.is_some() || namespaces.is_some()) {
        (Some(own), false) => block(&format!("{path}.ipBlock"), own).map(Peer::Block),
        (None, true) => Ok(Peer::Pods { namespaces, pods: pods.unwrap_or_default() }),
        // An empty peer is what an older server leaves of a kind that it does not know.
        (None, false) | (Some(_), true) => Err(NotUnderstood(path.to_owned())),
    }
}

fn block(path: &str, block: &IPBlock) -> Result<Block, NotUnderstood> {
    let IPBlock { cidr, except, other } = block;
    refuse_unknown(path, other)?;

    let cidr = cidr.parse().map_err(|_| NotUnderstood(format!("{path}.cidr")))?;
    let except = except.iter().enumerate().map(|(index, range)| {
        range.parse().map_err(|_| NotUnderstood(format!("{path}.except[{index}]")))
    });
    Ok(Block { cidr, except: except.collect::<Result<_, _>>()? })
}

fn port(path: &str, port: &NetworkPolicyPort) -> Result<PolicyPort, NotUnderstood> {
    let NetworkPolicyPort { protocol, port, end_port, other } = port;
    refuse_unknown(path, other)?;

    let bad = |field: &str| NotUnderstood(format!("{path}.{field}"));
    let protocol = protocol_number(protocol.as_ref()).ok_or_else(|| bad("protocol"))?;
    match (port, *end_port) {
        (None, None) => Ok(PolicyPort::Range { protocol, first: 0, last: u16::MAX }),
        (Some(IntOrString::String(name)), None) => {
            Ok(PolicyPort::Named { protocol, name: name.clone() })
        }
        (Some(IntOrString::Int(number)), end) => {
            let first = valid_port(*number).ok_or_else(|| bad("port"))?;
            let last = valid_port(end.unwrap_or(*number)).filter(|last| *last >= first);
            Ok(PolicyPort::Range { protocol, first, last: last.ok_or_else(|| bad("endPort"))? })
        }
        (None | Some(IntOrString::String(_)), Some(_)) => Err(bad("endPort")),
    }
}

fn selector(path: &str, selector: &LabelSelector) -> Result<LabelSelector, NotUnderstood> {
    let LabelSelector { match_labels: _, match_expressions, other } = selector;
    refuse_unknown(path, other)?;

    for (index, requirement) in match_expressions.iter().enumerate() {
        let LabelSelectorRequirement { key: _, operator, values, other } = requirement;
        let is_valid = match operator {
            Some(LabelSelectorOperator::In | LabelSelectorOperator::NotIn) => !values.is_empty(),
            Some(LabelSelectorOperator::Exists | LabelSelectorOperator::DoesNotExist) => {
                values.is_empty()
            }
            Some(LabelSelectorOperator::Other(_)) | None => false,
        };
        if !is_valid || !other.is_empty() {
            return Err(NotUnderstood(format!("{path}.matchExpressions[{index}]")));
        }
    }
    Ok(selector.clone())
}

fn refuse_unknown(path: &str, other: &OtherFields) -> Result<(), NotUnderstood> {
    unknown_fields(path, other).next().map_or(Ok(()), |place| Err(NotUnderstood(place)))
}
