//! The networks that connect projects: those that are `external`, or have a `name` of their own.
//!
//! A shared network is also an ordinary network of each project that uses it, so the services of
//! one project still reach each other by their usual names.

use isopod_kube_types::meta::{LabelSelector, LabelSelectorOperator, LabelSelectorRequirement};
use isopod_kube_types::networking::NetworkPolicyPeer;
use isopod_kube_workload::extension::{DNS_NAMES, SHARED_NAMESPACE, SHARED_NETWORK_PREFIX};
use isopod_kube_workload::{
    Attachment, Object, Workload, dns_names, label_value, network_domain, selector,
};

use crate::Converter;

impl<'a> Converter<'a> {
    /// Returns the name by which other projects know a network.
    fn shared_name(&self, key: &str) -> Option<&'a str> {
        let (key, network) = self.all.networks.get_key_value(key)?;
        let name = if network.name.is_empty() { key } else { &network.name };
        let is_named = !network.name.is_empty() && *name != format!("{}_{key}", self.project.name);
        (network.external || is_named).then_some(name)
    }

    /// Makes the pods members of their shared networks.
    pub(crate) fn join_shared_networks(&mut self, workload: &mut Workload) {
        for Attachment { network: key, .. } in &workload.networks {
            let Some(name) = self.shared_name(key) else { continue };
            // A network that is marked `external` is shared on purpose, and needs no warning.
            if !self.all.networks[key].external {
                let text = format!("is open to every namespace of the cluster that names {name}");
                self.warn(&format!("networks.{key}"), &text);
            }
            workload.labels.insert(label(name), "true".to_owned());
            workload.container.dns.searches.push(network_domain(SHARED_NAMESPACE, name));
        }
    }

    /// Admits the other members, and gives them the service's names.
    pub(crate) fn open_to_shared_networks(&self, workload: &Workload, objects: &mut [Object]) {
        for Attachment { network, aliases, internal: _ } in &workload.networks {
            let Some(name) = self.shared_name(network) else { continue };
            let service_names = [std::slice::from_ref(&workload.name), aliases].concat();
            admit_members(name, objects);
            publish_names(name, &service_names, objects);
        }
    }
}

/// Lets the network policies pass traffic from and to a shared network's pods in every namespace.
fn admit_members(network: &str, objects: &mut [Object]) {
    let members = NetworkPolicyPeer {
        namespace_selector: Some(every_namespace().into()),
        pod_selector: Some(selector(&label(network), "true").into()),
        ..Default::default()
    };
    for object in objects {
        if let Object::NetworkPolicy(policy) = object {
            // The first rule of each direction is the one for the networks.
            let from = policy.spec.ingress.first_mut().map(|rule| &mut rule.from);
            let to = policy.spec.egress.first_mut().map(|rule| &mut rule.to);
            from.into_iter().chain(to).for_each(|peers| peers.push(members.clone()));
        }
    }
}

/// Adds a service's names to the DNS domain of a shared network.
fn publish_names(network: &str, service_names: &[String], objects: &mut [Object]) {
    // The last object with names is the Service with the virtual IP, or else the headless one.
    let mut all = objects.iter_mut().map(|object| &mut object.metadata_mut().annotations);
    let Some(annotations) = all.rfind(|it| it.contains_key(DNS_NAMES)) else { return };

    let mut names = annotations.remove(DNS_NAMES).unwrap_or_default();
    let shared = dns_names(service_names, network);
    names.extend(shared.iter().map(|it| format!(" {it}.{SHARED_NAMESPACE}.")));
    annotations.insert(DNS_NAMES, names);
}

/// Selects all namespaces. An empty selector would mean the same, but manifests leave out what is empty.
fn every_namespace() -> LabelSelector {
    let has_name = LabelSelectorRequirement {
        key: "kubernetes.io/metadata.name".into(),
        operator: Some(LabelSelectorOperator::Exists),
        ..Default::default()
    };
    LabelSelector { match_expressions: vec![has_name], ..Default::default() }
}

fn label(network: &str) -> String {
    format!("{SHARED_NETWORK_PREFIX}{}", label_value(network))
}
