//! Added ServiceCIDRs: marks them ready, and keeps a deleted one while Services depend on it.

use std::net::IpAddr;

use isopod_kube_types::core::Service;
use isopod_kube_types::networking::ServiceCIDR;
use isopod_kube_types::{Condition, ConditionType, Meta};

use super::pod_cidr::Block;
use crate::Cache;
use crate::change::keys;
use crate::controller::Controller;
use crate::plan::Plan;

/// The API server maintains the ServiceCIDR `kubernetes` itself.
pub(crate) const SERVICE_CIDR: Controller<ServiceCIDR> =
    Controller::new("service-cidr-controller", reconcile)
        .only(|_, range| range.name() != "kubernetes")
        .triggered_by(|cache, change| match change.is::<Service>() || change.is::<ServiceCIDR>() {
            true => keys(cache.every::<ServiceCIDR>().filter(|range| range.is_terminating())),
            false => Vec::new(),
        });

const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";

fn reconcile<'a>(plan: &mut Plan<'a>, range: &'a ServiceCIDR) {
    let ready = if range.is_terminating() {
        if !is_needed(plan.cache, range) {
            plan.remove_finalizer(range, FINALIZER);
            return;
        }
        let message = "There are still IPAddresses referencing the ServiceCIDR, please remove them \
            or create a new ServiceCIDR";
        Condition::new(ConditionType::Ready, false, "Terminating", message)
    } else if range.has_finalizer(FINALIZER) {
        Condition::new(ConditionType::Ready, true, "", "Kubernetes Service CIDR is ready")
    } else {
        plan.update_metadata(range, |new| new.finalizers.push(FINALIZER.into()));
        return;
    };

    let mut status = range.status.clone();
    status.conditions.set(ready, plan.time());
    plan.set_status(range, &status);
}

/// Returns whether some Service has an address that only this range covers.
fn is_needed(cache: &Cache, range: &ServiceCIDR) -> bool {
    let own = blocks(range);
    let remaining = cache.every::<ServiceCIDR>().filter(|other| !other.is_terminating());
    let remaining: Vec<Block> = remaining.flat_map(blocks).collect();
    let covers = |blocks: &[Block], address| blocks.iter().any(|block| block.contains(address));

    let addresses = cache.every::<Service>().flat_map(|service| &service.spec.cluster_ips);
    let mut addresses = addresses.filter_map(|address| address.parse::<IpAddr>().ok());
    addresses.any(|address| covers(&own, address) && !covers(&remaining, address))
}

fn blocks(range: &ServiceCIDR) -> Vec<Block> {
    range.spec.cidrs.iter().filter_map(|cidr| Block::parse(cidr)).collect()
}
