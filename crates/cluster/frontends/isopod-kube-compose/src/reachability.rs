//! The checks that keep requests from a start-first successor which nobody else can reach.
//!
//! A health check runs inside the container, so it passes for a server that listens on 127.0.0.1,
//! or that fails on the domain's name.

use std::collections::BTreeSet;

use isopod_kube_workload::extension::{SERVED_PORTS, SERVED_URLS};
use isopod_kube_workload::{Object, Protocol, Workload};
use isopod_proxy::settings::RouteSpec;

use crate::{Converter, Result};

impl Converter<'_> {
    /// Annotates the pods of a workload's own objects.
    pub(crate) fn guard_switch(&self, workload: &Workload, objects: &mut [Object]) -> Result<()> {
        if !self.target.guards_updates || workload.is_job() {
            return Ok(());
        }

        // The image's ports do not count: Caddy's exposes an admin port that is local on purpose.
        let exposed = self.spec.networking.expose.iter();
        let exposed = exposed.filter_map(|port| port.trim_end_matches("/tcp").parse().ok());
        let published = workload.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
        let ports = BTreeSet::<u16>::from_iter(exposed.chain(published.map(|port| port.target)));
        let starts_first = workload.update.start_first;
        let ports =
            Vec::from_iter(ports.iter().filter(|_| starts_first).map(u16::to_string)).join(" ");

        let routes =
            self.spec.networking.proxy.as_ref().map(|node| self.routes(node)).transpose()?;
        // A release asks through the proxy, where it passes no guard and reaches only the route's paths.
        let is_hidden = |route: &RouteSpec| {
            let targets = route.options.probe_targets(&route.path);
            route.options.restricts_access() || targets.is_some_and(|it| it.public.is_none())
        };
        let checked = routes.iter().flatten().filter(|route| starts_first || is_hidden(route));
        let urls = checked.filter_map(|route| self.url(route, workload));
        let urls = Vec::from_iter(urls).join(" ");

        for template in objects.iter_mut().filter_map(Object::template_mut) {
            let checks = [(SERVED_PORTS, &*ports), (SERVED_URLS, &*urls)].into_iter();
            template.metadata.annotations.extend(checks.filter(|(_, value)| !value.is_empty()));
        }
        Ok(())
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
