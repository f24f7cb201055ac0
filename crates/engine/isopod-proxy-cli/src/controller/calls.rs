//! The controller's answers to `/isopod/proxy`.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_client::api::proxy::{
    ProxyAction, ProxyCall, ProxyFailure, ProxyLogCursor, ProxyLogPage, ProxyProbe, ProxyReport,
    ProxyRouteTraffic, ProxyTraffic,
};
use isopod_proxy::parent::{LogCursor, LogPage};
use isopod_proxy::{Fault, Middleware, Port, Probe, Route, Traffic};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::{Controller, log_missing_health};
use crate::authorities::{Authorities, Change};
use crate::control::Answer;
use crate::firewall::PublicPorts;
use crate::health::{Maintenance, Subject};
use crate::plan::{self, Plan, owner_of};
use crate::settings::Settings;
use crate::status::{Selection, Snapshot};
use crate::{health, own_certificates};

/// Each route has its own copy of a maintenance page.
const PAGE_BYTES_MAX: usize = 256 << 10;
/// The time for both requests to a route. The engine waits 90 seconds for the answer to a call.
const ROUTE_PROBE_TIMEOUT: Duration = Duration::from_secs(75);

/// Work that waits for backends. It runs beside the controller, which must go on updating routes.
type Later<T> = Pin<Box<dyn Future<Output = T> + Send>>;

impl Controller<'_> {
    pub(super) async fn answer(&mut self, call: ProxyCall, reply: oneshot::Sender<Answer>) {
        // A caller that has gone needs no answer.
        match self.perform(call).await {
            Ok(report) => drop(tokio::spawn(async move {
                reply.send(Answer::Status(Box::new(report.await))).ok();
            })),
            Err(refusal) => drop(reply.send(refusal)),
        }
    }

    async fn perform(&mut self, call: ProxyCall) -> Result<Later<ProxyReport>, Answer> {
        let invalid = |error: anyhow::Error| Answer::Invalid(format!("{error:#}"));
        let conflict = |error: anyhow::Error| Answer::Conflict(format!("{error:#}"));
        let ProxyCall { settings, check_ports, project, external_account, action, names } = call;
        let selection = Selection(names.or_else(|| Some(vec![project.clone()?])));

        // A client that follows the log calls often, so it skips the refresh below.
        if let Some(ProxyAction::Logs { after, tail }) = action {
            let log = self.read_log(after, tail).map_err(conflict)?;
            return Ok(Box::pin(std::future::ready(ProxyReport { log, ..ProxyReport::default() })));
        }

        if let Some(ProxyAction::TakeTraffic) = action {
            let traffic = Some(self.take_traffic().await.map_err(conflict)?);
            return Ok(Box::pin(std::future::ready(ProxyReport {
                traffic,
                ..ProxyReport::default()
            })));
        }

        let mut authorities = self.authorities.clone();
        let change = Change { settings, project: project.as_deref(), external_account };
        let settings =
            authorities.change(&self.settings, change, &self.plan, self.run).map_err(invalid)?;
        if let Some(ProxyAction::SetDnsProvider { zone, settings }) = &action {
            authorities.set_dns_provider(zone, settings.clone()).map_err(invalid)?;
        }
        self.adopt(settings, authorities, check_ports).await.map_err(conflict)?;

        if let Some(project) = &project {
            self.retry_failed(|service| owner_of(service) == project);
        }
        match action {
            Some(ProxyAction::Health) => return Ok(self.report_health(&selection).await),
            Some(ProxyAction::Probe(id)) => return self.probe(&id).await.map_err(conflict),
            Some(ProxyAction::Renew { domains, force }) => {
                self.renew(&domains, force).map_err(invalid)?
            }
            Some(ProxyAction::Maintenance { target, page }) => {
                self.set_maintenance(target, page).await.map_err(invalid)?;
            }
            Some(ProxyAction::SetDnsProvider { .. }) => self.retry_failed(|_| true),
            Some(ProxyAction::Logs { .. } | ProxyAction::TakeTraffic) | None => {}
        }
        Ok(Box::pin(std::future::ready(self.snapshot(&self.plan).report(&selection))))
    }

    fn read_log(&self, after: Option<ProxyLogCursor>, tail: usize) -> Result<ProxyLogPage> {
        let after = after.map(|ProxyLogCursor { file, offset }| LogCursor { file, offset });
        let page = self.directory.access_log().read(after, tail);
        let LogPage { lines, end } = page.context("cannot read the access log")?;
        Ok(ProxyLogPage { lines, end: ProxyLogCursor { file: end.file, offset: end.offset } })
    }

    async fn take_traffic(&mut self) -> Result<ProxyTraffic> {
        let taken =
            self.worker.take_traffic().await.context("the proxy's worker gave no counts")?;

        // The node keeps the cluster's share. Its `NAMESPACE/INGRESS` would pass for `PROJECT/SERVICE`.
        let present = self.cluster.config.routes.iter().map(|route| route.name.clone()).collect();
        let mut foreign = std::mem::replace(&mut self.cluster_routes, present);
        for route in &self.plan.routes {
            foreign.remove(&route.name);
        }

        let own = taken.into_iter().filter(|((name, _), _)| !foreign.contains(name));
        let routes = own.map(|((service, host), traffic)| {
            let Traffic { errors, client_errors, .. } = traffic;
            ProxyRouteTraffic { service, host, errors, client_errors, latencies: traffic.classes() }
        });

        // The counts are gone from the worker, and must not be lost over the log.
        let failures = self.directory.access_log().failures(&mut self.failures_end);
        let failures =
            failures.inspect_err(|error| tracing::warn!(%error, "cannot read the access log"));
        let failures = failures.into_iter().flatten().filter(|it| !foreign.contains(&it.route));
        let failures = failures.map(|it| ProxyFailure {
            time_s: it.time_s,
            service: it.route,
            description: it.description,
        });

        let closed =
            self.plan.routes.iter().filter(|it| Maintenance::of(it, &self.domains).is_some());
        let in_maintenance = closed.map(|route| route.name.clone()).collect();
        Ok(ProxyTraffic { routes: routes.collect(), in_maintenance, failures: failures.collect() })
    }

    /// Saves settings and puts them into effect. If a port cannot be opened, nothing is changed.
    async fn adopt(
        &mut self,
        settings: Settings,
        authorities: Authorities,
        checks_ports: bool,
    ) -> Result<()> {
        // If only one of 80 and 443 moves, the cluster's node still takes both back. Its worker and
        // ours would then both accept on the port that has not moved.
        let keeps_a_port = settings.addresses.values().any(|it| [80, 443].contains(&it.port()));
        ensure!(
            settings.has_ingress_ports() || !keeps_a_port || self.cluster.config.routes.is_empty(),
            "the cluster's Ingresses use ports 80 and 443 too: keep the defaults, or change both ports"
        );

        if checks_ports || !self.plan.routes.is_empty() {
            self.check_ports(&settings, checks_ports).await?;
        }

        if authorities.stored != self.authorities.stored {
            self.directory.save_authorities(&authorities.stored)?;
            self.is_settled = false;
        }
        self.authorities = authorities;
        if settings.given != self.settings.given {
            self.directory.save_settings(&settings.given)?;
            self.is_settled = false;
        }
        self.settings = settings;
        self.refresh().await
    }

    /// Fails if a port of `settings` cannot be opened. Without `checks_all`, only the ports that
    /// differ from the current settings are tried.
    async fn check_ports(&mut self, settings: &Settings, checks_all: bool) -> Result<()> {
        let mut needed = settings.addresses.clone();
        needed.retain(|port, it| checks_all || self.settings.addresses.get(port) != Some(it));

        // A cluster's node hands its HTTP and HTTPS sockets over, so those ports count as free. If
        // no node answers, they are tried like any other.
        if settings.has_ingress_ports() && !needed.is_empty() && !self.cluster.is_linked() {
            let held = self.cluster.sockets().await.unwrap_or_default();
            needed.retain(|&port, _| port == Port::Metrics || !held.contains_key(&port));
        }
        self.ports.check(&needed).await
    }

    fn snapshot<'a>(&'a self, plan: &'a Plan) -> Snapshot<'a> {
        Snapshot {
            directory: self.directory,
            settings: &self.settings,
            authorities: &self.authorities,
            plan,
            ports: &self.ports,
            failure: self.failure.clone(),
            issuer: &self.issuer,
            issued_certificates: &self.issued_certificates,
            own_certificates: &self.own_certificates,
        }
    }

    /// Orders certificates at once for those hosts of the chosen services whose last order has
    /// failed, or that have no certificate. An unreadable certificate is among the plan's problems.
    fn retry_failed(&mut self, is_chosen: impl Fn(&str) -> bool) {
        for wish in self.plan.certificates.values() {
            let has_failed = self.issuer.failures.borrow().contains_key(&wish.host);
            let is_missing = || matches!(self.directory.certificate(&wish.host), Ok(None));
            if is_chosen(&wish.service)
                && wish.options.files().is_none()
                && (has_failed || is_missing())
            {
                self.issuer.retry(&wish.host, false);
            }
        }
    }

    fn renew(&mut self, domains: &[String], replaces: bool) -> Result<()> {
        let automatic = self.authorities.hosts(&self.settings, &self.plan);
        for domain in domains {
            ensure!(
                automatic.contains_key(domain),
                "{domain} gets no automatic certificate here; on a cluster, use `isopod cluster proxy renew`"
            );
        }
        for host in automatic.keys().filter(|host| domains.is_empty() || domains.contains(host)) {
            self.issuer.retry(host, replaces);
        }
        Ok(())
    }

    async fn set_maintenance(&mut self, target: String, page: Option<String>) -> Result<()> {
        let mut domains = self.domains.clone();
        match page {
            Some(page) => {
                ensure!(page.len() <= PAGE_BYTES_MAX, "the page is larger than 256 KiB");
                let exists = self.plan.routes.iter().any(|route| plan::is_named(route, &target));
                ensure!(
                    exists,
                    "no route has the domain, project or service {target}; on a cluster, use `isopod cluster proxy maintenance`"
                );
                // A new text does not start the maintenance again.
                if domains.maintenance.insert(target.clone(), page).is_none() {
                    domains.maintenance_since.insert(target, Timestamp::now().rfc3339());
                }
            }
            None => {
                let others = Vec::from_iter(self.domains.maintenance.keys().cloned()).join(", ");
                let hint =
                    if others.is_empty() { others } else { format!("; these are: {others}") };
                let removed = domains.maintenance.remove(&target);
                ensure!(removed.is_some(), "{target} is not in maintenance{hint}");
                domains.maintenance_since.remove(&target);
            }
        }
        self.directory.save_domains(&domains)?;
        self.domains = domains;
        self.update().await;
        Ok(())
    }

    async fn report_health(&mut self, selection: &Selection) -> Later<ProxyReport> {
        let mut report = self.snapshot(&self.plan).report(selection);
        let health = self.worker.health().await;
        let recent = health.inspect_err(log_missing_health).unwrap_or_default();
        report.limits = recent.limits.iter().map(ToString::to_string).collect();

        // Without a worker there are no counts.
        let counts = recent.routes.into_iter().chain(std::iter::repeat_with(Default::default));
        let selected = self.plan.routes.iter().zip(counts).filter(|(it, _)| selection.has(it));
        let routes = Vec::from_iter(selected.map(|(route, recent)| Subject {
            maintenance: Maintenance::of(route, &self.domains),
            route: route.clone(),
            recent,
        }));
        let ports = PublicPorts::of(&self.plan, &self.settings.addresses);
        Box::pin(async move {
            report.firewall = ports.examine().await;
            report.health = health::judge_all(routes).await;
            report
        })
    }

    /// Probes the routes that a container would have if it were its service's only one.
    async fn probe(&mut self, id: &str) -> Result<Later<ProxyReport>> {
        // `perform` has just listed the containers, and would have failed without a list.
        let all = self.containers.as_deref().unwrap_or_default();
        let Some(container) =
            all.iter().find(|it| !id.is_empty() && it.id.starts_with(id)).cloned()
        else {
            return Ok(Box::pin(std::future::ready(ProxyReport::default())));
        };

        // Most services have one container, whose trial is then the present plan.
        let is_alone = all.iter().filter(|it| it.service == container.service).count() == 1;
        let is_planned = is_alone && container.is_ready && !container.is_standby;
        let trial = match is_planned && self.domains.maintenance.is_empty() {
            true => self.plan.of_service(&container.service),
            false => {
                let all = Vec::from_iter(all.iter().chain(&self.site).cloned());
                plan::trial(&container, &all, self.plan_options(), self.domains.claims.as_deref())
            }
        };

        let mut pending: Vec<(String, Later<Option<String>>)> = Vec::new();
        for route in trial.routes.iter().filter(|route| route.name == container.service) {
            let url = self.snapshot(&trial).url(route);
            if let Some(failure) = planning_failure(&trial, route) {
                // A standby publishes no port, and a rootless proxy reaches containers only through
                // published ports. That is no fault of the route.
                let is_out_of_reach =
                    container.is_standby && self.engine.is_rootless() && route.endpoints.is_empty();
                if !is_out_of_reach {
                    pending.push((url, Box::pin(std::future::ready(Some(failure)))));
                }
                continue;
            }

            let Some(&address) = route.endpoints.first() else { continue };
            let is_tls = url.starts_with("https:");
            let failure = self.probe_route(route, address, is_tls, container.is_standby).await?;
            pending.push((url, failure));
        }

        let probes = pending
            .into_iter()
            .map(|(url, failure)| async move { ProxyProbe { url, failure: failure.await } });
        let probes = futures_util::future::join_all(probes);
        Ok(Box::pin(async move { ProxyReport { probes: probes.await, ..ProxyReport::default() } }))
    }

    /// Returns a future that probes a route's backend and then the proxy, and yields the first
    /// failure.
    async fn probe_route(
        &mut self,
        route: &Route,
        address: SocketAddr,
        is_tls: bool,
        is_standby: bool,
    ) -> io::Result<Later<Option<String>>> {
        let Some(targets) = route.probe_targets() else {
            return Ok(Box::pin(std::future::ready(None)));
        };

        let direct = health::direct_probe(route, address, targets.backend, is_tls);
        let routed = match targets.public {
            // The proxy sends no request to a standby.
            Some(path) if !is_standby => health::routed_probe(&direct, path, &self.ports),
            _ => None,
        };

        let is_host_made_up = direct.host != route.host;
        let direct = self.prepare_probe(direct, is_host_made_up).await?;
        let routed = match routed {
            Some(probe) => Some(self.prepare_probe(probe, is_host_made_up).await?),
            None => None,
        };
        Ok(Box::pin(first_failure(direct, routed)))
    }

    /// Returns a future that yields a probe's failure, if any. The request is sent when the future
    /// is first polled.
    async fn prepare_probe(
        &mut self,
        probe: Probe,
        is_host_made_up: bool,
    ) -> io::Result<Later<Option<String>>> {
        // Without routes no worker runs, but a standby that adds the first domain is probed too.
        if self.plan.routes.is_empty() {
            self.worker.configure(isopod_proxy::Config::default()).await?;
        }
        let outcome = self.worker.probe(probe.clone()).await?;
        Ok(Box::pin(async move {
            match outcome.await {
                // The program need not know the name that stands for a wildcard, or for any host.
                Ok(Err(Fault::RefusedHost)) if is_host_made_up => None,
                Ok(outcome) => health::probe_failure(&probe, outcome),
                Err(error) => Some(format!("the proxy's worker gave no result: {error}")),
            }
        }))
    }
}

/// Asks the backend, and then the proxy, so that a slow page is not rendered twice at once.
async fn first_failure(
    direct: Later<Option<String>>,
    routed: Option<Later<Option<String>>>,
) -> Option<String> {
    let deadline = Instant::now() + ROUTE_PROBE_TIMEOUT;
    if let Some(failure) = direct.await {
        return Some(failure);
    }

    // The backend has answered, and the proxy reports its own faults at once. So a request that is
    // still open only shows again that the page is slow.
    timeout_at(deadline, routed?).await.unwrap_or(None)
}

/// Returns the reason why a route cannot work, whatever its backend answers.
fn planning_failure(plan: &Plan, route: &Route) -> Option<String> {
    let own_files = plan.certificates.get(&route.host).filter(|wish| wish.service == route.name);
    if let Some((chain, key)) = own_files.and_then(|wish| wish.options.files())
        && let Err(error) = own_certificates::load(&route.host, chain, key)
    {
        return Some(format!("{error:#}"));
    }

    let is_refused = route.middlewares == [Middleware::Refuse];
    if !is_refused && (!route.endpoints.is_empty() || health::redirect_of(route).is_some()) {
        return None;
    }
    let prefix = format!("{}: ", route.name);
    let problems = Vec::from_iter(plan.problems.iter().filter_map(|it| it.strip_prefix(&prefix)));
    // A Traefik router that only redirects has neither a backend nor a problem.
    (!problems.is_empty()).then(|| problems.join("; "))
}
