//! The listeners to which an HTTPRoute attaches, and the hosts that it gets there.

use std::collections::BTreeSet;

use isopod_kube_types::{Key, Kind, Meta};
use isopod_proxy::covers_host;

use super::Objects;
use super::listeners::{GatewayVerdict, ListenerVerdict};
use super::types::{GROUP, Gateway, HttpRoute, ParentReference};
use super::verdict::{Objection, require_known};

/// A host on one of the two ports.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Site {
    /// A name, a wildcard, or empty for any host.
    pub(super) host: String,
    /// The hosts within it that belong to more specific listeners of the same Gateway.
    pub(super) except_hosts: Vec<String>,
}

/// Returns the Gateway that a reference names, unless it names another kind.
pub(super) fn parent_key(route: &HttpRoute, parent: &ParentReference) -> Option<Key> {
    let is_gateway = parent.group.as_deref().unwrap_or(GROUP) == GROUP
        && parent.kind.as_deref().is_none_or(|kind| kind == Gateway::KIND);
    let namespace = parent.namespace.as_deref().unwrap_or(route.namespace());
    is_gateway.then(|| Key::new(namespace, &parent.name))
}

/// Returns the positions of the listeners that take a route by one of its references.
pub(super) fn attach(
    route: &HttpRoute,
    parent: &ParentReference,
    verdict: &GatewayVerdict,
    objects: &Objects,
) -> Result<Vec<usize>, Objection> {
    require_known("parentRefs", &parent.other)?;
    let mut positions = Vec::from_iter(0..verdict.listeners.len());
    let mut narrow = |test: &dyn Fn(&ListenerVerdict) -> bool, reason, message: &str| {
        positions.retain(|&position| test(&verdict.listeners[position]));
        if positions.is_empty() { Err(Objection::new(reason, message)) } else { Ok(()) }
    };

    let is_named = |listener: &ListenerVerdict| {
        parent.section_name.as_ref().is_none_or(|name| *name == listener.spec.name)
            && parent.port.is_none_or(|port| port == listener.spec.port)
    };
    narrow(&is_named, "NoMatchingParent", "No listener has this sectionName and port")?;

    let is_own_namespace = route.namespace() == verdict.gateway.namespace();
    let labels = objects.namespaces.get(route.namespace());
    narrow(
        &|listener| listener.admits(is_own_namespace, labels),
        "NotAllowedByListeners",
        "No listener's allowedRoutes admits HTTPRoutes of this namespace",
    )?;

    narrow(
        &|listener| !hosts(route, listener).is_empty(),
        "NoMatchingListenerHostname",
        "No listener's hostname matches one of the route's",
    )?;
    Ok(positions)
}

/// Returns the sites that a route has on a listener.
///
/// A request belongs to the most specific listener alone, even if that is not served. Otherwise a
/// route could take a host from a listener that does not admit it.
pub(super) fn sites(
    route: &HttpRoute,
    listener: &ListenerVerdict,
    verdict: &GatewayVerdict,
) -> Vec<Site> {
    let own = &listener.spec.hostname;
    let on_port = verdict.listeners.iter().filter(|it| it.spec.protocol == listener.spec.protocol);
    let names = on_port.map(|other| &other.spec.hostname);
    let narrower = Vec::from_iter(names.filter(|other| *other != own && covers_host(own, other)));

    let mut hosts = hosts(route, listener);
    hosts.retain(|host| !narrower.iter().any(|other| covers_host(other, host)));
    let site = |host: &str| {
        let within = narrower.iter().filter(|other| covers_host(host, other));
        Site { host: host.into(), except_hosts: within.map(ToString::to_string).collect() }
    };
    hosts.into_iter().map(site).collect()
}

/// Returns the intersections of the route's host names with the listener's.
fn hosts<'a>(route: &'a HttpRoute, listener: &'a ListenerVerdict) -> BTreeSet<&'a str> {
    let own = listener.spec.hostname.as_str();
    if route.spec.hostnames.is_empty() {
        return BTreeSet::from([own]);
    }
    let narrowest = |host: &'a String| match covers_host(own, host) {
        true => Some(host.as_str()),
        false => covers_host(host, own).then_some(own),
    };
    route.spec.hostnames.iter().filter_map(narrowest).collect()
}
