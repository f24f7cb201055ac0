//! The Gateways that can share the nodes' addresses.
//!
//! The specification lets Gateways share addresses only if all their listeners are distinct (see
//! `GatewaySpec.listeners`). Any other Gateway is *private*: it has an address inside the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use isopod_kube_types::Meta;

use super::listeners::{check_gateway, check_port};
use super::types::Gateway;

/// Returns the private ones among the Gateways of our classes, oldest first.
///
/// A Gateway that `has_service` stays private. Otherwise the deletion of an older Gateway would open
/// its routes to the internet. Routes and Secrets have no say, so that an address does not change
/// with them.
pub fn private_gateways(
    gateways: &[Arc<Gateway>],
    has_service: impl Fn(&Gateway) -> bool,
) -> Vec<Arc<Gateway>> {
    let mut gateways = Vec::from_iter(gateways);
    gateways.sort_by_cached_key(|gateway| (gateway.created(), gateway.key()));

    let mut taken = BTreeSet::new();
    let mut private = Vec::new();
    for gateway in gateways {
        let claims = claims(gateway);
        if has_service(gateway) || !taken.is_disjoint(&claims) {
            private.push(Arc::clone(gateway));
        } else {
            taken.extend(claims);
        }
    }
    private
}

/// Returns the protocol and the hostname of each listener that could be served.
fn claims(gateway: &Gateway) -> BTreeSet<(&str, &str)> {
    if check_gateway(&gateway.spec).is_err() {
        return BTreeSet::new();
    }
    let listeners = gateway.spec.listeners.iter().filter(|listener| check_port(listener).is_ok());
    listeners.map(|listener| (listener.protocol.as_str(), listener.hostname.as_str())).collect()
}
