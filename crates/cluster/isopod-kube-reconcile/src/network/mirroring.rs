//! EndpointSlices for the Endpoints that users write for Services without a selector.

use serde_json::{Value, json};

use super::slices::{Groups, publish};
use super::{family_of, has_selector};
use crate::controller::{Change, Controller};
use crate::object::{Fields, Object};
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const MIRRORING: Controller =
    Controller::new("endpoint-slice-mirroring-controller", "Endpoints", reconcile)
        .triggered_by(triggers);

const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
/// The most addresses of one subset that are mirrored.
const ADDRESSES_MAX: usize = 1000;

fn triggers(_: &Cache, change: &Change<'_>) -> Vec<Key> {
    match change.kind() {
        "Service" => vec![Key::new("Endpoints", change.namespace(), &change.key.name)],
        "EndpointSlice" => change.owners("Endpoints"),
        _ => Vec::new(),
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, endpoints: &'a Value) {
    let service = plan.cache.get("Service", endpoints.namespace(), endpoints.name());
    let is_mirrored = service.is_some_and(|service| !has_selector(service))
        && endpoints.label("endpointslice.kubernetes.io/skip-mirror") != Some("true")
        && endpoints.annotation("control-plane.alpha.kubernetes.io/leader").is_none();
    let mut groups = Groups::default();
    for subset in endpoints["subsets"].items().iter().filter(|_| is_mirrored) {
        let mut ports = subset["ports"].items().to_vec();
        for port in &mut ports {
            port["name"] = port["name"].text().into();
        }
        let listed =
            |list: &str, is_ready| subset[list].items().iter().map(move |own| (own, is_ready));
        for (address, is_ready) in
            listed("addresses", true).chain(listed("notReadyAddresses", false)).take(ADDRESSES_MAX)
        {
            let endpoint = json!({"addresses": [address["ip"]], "conditions": {"ready": is_ready},
                "hostname": address["hostname"], "nodeName": address["nodeName"], "targetRef": address["targetRef"]});
            groups.add(family_of(address["ip"].text()), ports.clone().into(), endpoint);
        }
    }
    publish(plan, endpoints, MANAGER, endpoints.metadata("labels").clone(), groups);
}
