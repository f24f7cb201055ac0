//! EndpointSlices for the Endpoints that users write for Services without a selector.

use std::net::IpAddr;

use isopod_kube_types::Meta;
use isopod_kube_types::core::{EndpointAddress, Endpoints, Service};
use isopod_kube_types::discovery::{Endpoint, EndpointConditions, EndpointSlice};

use super::publish::Publication;
use super::{family_of, is_managed};
use crate::change::Change;
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const MIRRORING: Controller<Endpoints> =
    Controller::new("endpoint-slice-mirroring-controller", reconcile).triggered_by(triggers);

const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
/// The most addresses of one subset that are mirrored.
const ADDRESSES_MAX: usize = 1000;
/// The annotations that a slice does not inherit.
const NOT_MIRRORED: [&str; 2] = [
    "endpoints.kubernetes.io/last-change-trigger-time",
    "kubectl.kubernetes.io/last-applied-configuration",
];

fn triggers(_: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<Service>() {
        vec![Endpoints::key_of(change.namespace(), change.name())]
    } else if change.is::<EndpointSlice>() {
        change.owners::<Endpoints>()
    } else {
        Vec::new()
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, endpoints: &'a Endpoints) {
    let service = plan.cache.object::<Service>(endpoints.namespace(), endpoints.name());
    let has_opted_out = endpoints.label("endpointslice.kubernetes.io/skip-mirror") == Some("true");
    let is_leader_lock = endpoints.annotation("control-plane.alpha.kubernetes.io/leader").is_some();
    let is_mirrored =
        service.is_some_and(|service| !is_managed(service)) && !has_opted_out && !is_leader_lock;

    let mut annotations = endpoints.metadata.annotations.clone();
    annotations.retain(|key, _| !NOT_MIRRORED.contains(&key));
    let mut publication = Publication::new(MANAGER, endpoints.metadata.labels.clone());
    publication.annotations = Some(annotations);

    // A publication without endpoints removes the slices that were mirrored before.
    let subsets = if is_mirrored { endpoints.subsets.as_slice() } else { &[] };
    for subset in subsets {
        let ready = subset.addresses.iter().map(|address| mirror(address, true));
        let unready = subset.not_ready_addresses.iter().map(|address| mirror(address, false));
        for endpoint in ready.chain(unready).take(ADDRESSES_MAX) {
            publication.group(&family_of(&endpoint.addresses[0]), &subset.ports).add(endpoint);
        }
    }
    publication.publish(plan, endpoints);
}

fn mirror(address: &EndpointAddress, is_ready: bool) -> Endpoint {
    let EndpointAddress { ip, hostname, node_name, target_ref, other: _ } = address.clone();
    Endpoint {
        addresses: vec![canonical(&ip).map_or(ip, |ip| ip.to_string())],
        conditions: EndpointConditions { ready: Some(is_ready), ..EndpointConditions::default() },
        hostname: Some(hostname).filter(|name| !name.is_empty()),
        node_name,
        target_ref,
        ..Endpoint::default()
    }
}

/// An EndpointSlice takes only the canonical form. Endpoints may have upper case, and old ones also
/// mapped addresses and leading zeros, which Kubernetes reads as decimal.
fn canonical(text: &str) -> Option<IpAddr> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(address.to_canonical());
    }
    let octets: Vec<u8> = text.split('.').map(|octet| octet.parse().ok()).collect::<Option<_>>()?;
    <[u8; 4]>::try_from(octets).ok().map(IpAddr::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_mirrored_in_their_canonical_form() {
        for (ip, expected) in
            [("FD00:0::1", "fd00::1"), ("::ffff:10.0.0.1", "10.0.0.1"), ("010.0.0.1", "10.0.0.1")]
        {
            let address = EndpointAddress { ip: ip.to_owned(), ..EndpointAddress::default() };
            assert_eq!(mirror(&address, true).addresses, [expected]);
        }
    }
}
