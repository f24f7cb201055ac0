//! Warnings about Services.

use isopod_kube_schema::Object;

use super::{Place, addresses};

const TOPOLOGY_HINTS: &str = "service.kubernetes.io/topology-aware-hints";

pub(super) fn warn(service: &Place<'_>, out: &mut Vec<String>) {
    let spec = &service.value["spec"];
    let is_headless = spec["clusterIP"] == "None";
    let is_alias = spec["type"] == "ExternalName";
    let has = |field: &str| !spec[field].is_null();

    if service.value.annotation(TOPOLOGY_HINTS).is_some() {
        out.push(format!(
            "annotation {TOPOLOGY_HINTS} is deprecated, please use service.kubernetes.io/topology-mode instead"
        ));
    }
    for (field, is_set) in [
        ("loadBalancerIP", has("loadBalancerIP")),
        ("externalIPs", has("externalIPs")),
        ("SessionAffinity", spec["sessionAffinity"] == "ClientIP"),
    ] {
        if is_headless && is_set {
            out.push(format!("spec.{field} is ignored for headless services"));
        }
    }

    out.extend(service.all("spec.externalIPs.*").iter().filter_map(addresses::ip));
    if has("externalIPs") && !is_headless && !is_alias {
        let advice = "is deprecated and may no longer be implemented in some clusters";
        out.push(format!("spec.externalIPs {advice}"));
    }
    out.extend(service.all("spec.loadBalancerIP").iter().filter_map(addresses::ip));
    out.extend(service.all("spec.loadBalancerSourceRanges.*").iter().filter_map(addresses::cidr));

    if is_alias && has("externalIPs") {
        out.push(r#"spec.externalIPs is ignored when spec.type is "ExternalName""#.into());
    }
    if !is_alias && has("externalName") {
        out.push(r#"spec.externalName is ignored when spec.type is not "ExternalName""#.into());
    }
    if spec["trafficDistribution"] == "PreferClose" {
        let advice = r#""PreferClose" is deprecated; use "PreferSameZone""#;
        out.push(format!("spec.trafficDistribution: {advice}"));
    }
}
