//! The node's checks that a new pod is reachable from outside, before it gets any requests.
//!
//! A health check runs inside the container, so it passes for a server that listens on 127.0.0.1,
//! or that fails on the domain's name.

use std::collections::BTreeSet;

use isopod_kube_workload::extension::{SERVED_PORTS, SERVED_URLS};
use isopod_kube_workload::{Object, Protocol, Workload};
use isopod_proxy::settings::RouteSpec;

use crate::{Converter, Result};

impl Converter<'_> {
    /// Annotates the pod templates with the ports and URLs that the node must check.
    pub(crate) fn guard_switch(&self, workload: &Workload, objects: &mut [Object]) -> Result<()> {
        if !self.target.guards_updates || workload.is_job() {
            return Ok(());
        }

        let ports = self.served_ports(workload).join(" ");
        let urls = self.served_urls(workload)?.join(" ");
        for template in objects.iter_mut().filter_map(Object::template_mut) {
            let checks = [(SERVED_PORTS, &*ports), (SERVED_URLS, &*urls)].into_iter();
            template.metadata.annotations.extend(checks.filter(|(_, value)| !value.is_empty()));
        }
        Ok(())
    }

    /// Returns the TCP ports on which the new pod of a start-first update must not listen only on
    /// loopback.
    fn served_ports(&self, workload: &Workload) -> Vec<String> {
        if !workload.update.start_first {
            return Vec::new();
        }

        // The image's ports do not count: Caddy's exposes an admin port that is local on purpose.
        let exposed = self.spec.networking.expose.iter();
        // Only single TCP ports are checked, so UDP ports and ranges are skipped.
        let exposed = exposed.filter_map(|port| port.trim_end_matches("/tcp").parse().ok());
        let published = workload.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
        let ports = BTreeSet::<u16>::from_iter(exposed.chain(published.map(|port| port.target)));
        ports.iter().map(u16::to_string).collect()
    }

    /// Returns the URLs that a pod must answer before it is ready.
    fn served_urls(&self, workload: &Workload) -> Result<Vec<String>> {
        let Some(node) = &self.spec.networking.proxy else { return Ok(Vec::new()) };
        let routes = self.routes(node)?;

        // A release probes through the proxy, so it cannot check a route that restricts access, or a
        // health path outside the route. The node checks those, whatever the update's order.
        let is_hidden = |route: &RouteSpec| {
            let targets = route.options.probe_targets(&route.path);
            route.options.restricts_access() || targets.is_some_and(|it| it.public.is_none())
        };
        let checked = routes.iter().filter(|route| workload.update.start_first || is_hidden(route));
        Ok(checked.filter_map(|route| self.url(route, workload)).collect())
    }

    /// Returns the URL that the proxy would ask a pod for, unless that needs HTTP/2 or its probe is off.
    fn url(&self, route: &RouteSpec, workload: &Workload) -> Option<String> {
        let scheme = match route.options.protocol() {
            _ if !route.options.has_backend() => return None,
            isopod_proxy::Protocol::Http => "http",
            isopod_proxy::Protocol::Https => "https",
            _ => return None,
        };
        let host = route.hosts.first()?.replace('*', "probe");
        let port = route.port.or_else(|| self.only_port(workload))?;

        let target = route.options.probe_targets(&route.path)?.backend;
        Some(format!("{scheme}://{host}:{port}{target}"))
    }
}
