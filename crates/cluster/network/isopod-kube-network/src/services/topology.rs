//! Topology hints, by which `trafficDistribution` keeps connections on a node or in a zone.

use isopod_kube_types::discovery::EndpointHints;

use crate::Endpoint;
use crate::endpoints::Hinted;

/// Returns the endpoints that a node should choose from.
///
/// This is kube-proxy's rule (`pkg/proxy/topology.go`). Hints for nodes come before those for zones.
/// Either kind counts only if every ready endpoint has it, since the slices may be half updated,
/// and only if it names this place at least once, since a hint must never cause an outage.
pub(super) fn preferred<'a>(
    all: &[Hinted<'a>],
    node: &str,
    zone: Option<&str>,
) -> Vec<Endpoint<'a>> {
    let for_node = hinted_for(all, node, |hints| {
        hints.for_nodes.iter().map(|node| node.name.as_str()).collect()
    });
    let for_zone = || {
        hinted_for(all, zone?, |hints| {
            hints.for_zones.iter().map(|zone| zone.name.as_str()).collect()
        })
    };
    for_node.or_else(for_zone).unwrap_or_else(|| all.iter().map(|(it, _)| *it).collect())
}

/// Returns the ready endpoints for a place, if one kind of hint applies.
fn hinted_for<'a>(
    all: &[Hinted<'a>],
    place: &str,
    places: fn(&EndpointHints) -> Vec<&str>,
) -> Option<Vec<Endpoint<'a>>> {
    let mut chosen = Vec::new();
    for &(endpoint, hints) in all.iter().filter(|(endpoint, _)| endpoint.is_ready) {
        let places = hints.map(places).filter(|places| !places.is_empty())?;
        if places.contains(&place) {
            chosen.push(endpoint);
        }
    }
    Some(chosen).filter(|chosen| !chosen.is_empty())
}
