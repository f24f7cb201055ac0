//! Requests each route of the engine's proxy, to see what a visitor sees.
//!
//! The requests go to the proxy's own address, so they need no DNS and never leave the server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use futures_util::StreamExt;
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::proxy::{ProxyHealth, ProxyQuery, ProxyReport};
use isopod_client::api::{ProxyRoute, ProxyStatus};
use isopod_compose::labels;
use isopod_diagnosis::{Cause, HopState, Problem, Report, is_site_failure};
use isopod_engine_diagnosis::{Entrance, Failures, NO_INDEX, name_of};
use isopod_http::Url;
use serde_json::Value;

use crate::failed_requests::{self, FailedRequests};
use crate::parts::TIMEOUT;
use crate::proxy::{self, SiteFault};
use crate::request::{Outcome, Proxy, Visitor};

const CONCURRENT_VISITS: usize = 16;
/// The time for all routes together.
const VISITS_TIMEOUT: Duration = Duration::from_secs(10);
/// A site that has not answered in this time fails. One that had less time is only not checked.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);

/// The state of some containers' sites. `status` and `explain` both judge by this.
pub(crate) struct Sites {
    visits: Vec<Visit>,
    /// The faults of the proxy, and at most one of each route and each certificate.
    pub(crate) faults: Vec<SiteFault>,
}

/// The routes that the proxy is asked about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Routes<'a> {
    All,
    /// Those of a project, even if their containers are gone.
    OfProject(&'a str),
    /// Those of the containers that are examined.
    OfContainers,
}

/// A route, and the answer to a request for it.
struct Visit {
    route: ProxyRoute,
    /// `None` if its turn came too late, or the proxy cannot be reached from here.
    outcome: Option<Outcome>,
}

impl Sites {
    /// Requests the routes of these containers, and asks the proxy what other visitors have got.
    pub(crate) async fn examine(
        client: &Client,
        containers: &[&Value],
        routes: Routes<'_>,
    ) -> Self {
        let services =
            BTreeSet::from_iter(containers.iter().map(|container| service_of(container)));
        let names = match routes {
            Routes::All => None,
            Routes::OfProject(name) => Some(vec![name.to_owned()]),
            Routes::OfContainers => Some(services.iter().cloned().collect()),
        };
        let query = ProxyQuery { names, health: true };

        let mut visits = Vec::new();
        let ask = async {
            let before = proxy::report(client, &query).await?;
            visits = visit(client, containers, &before).await;
            // Our own requests may have shown the proxy that a site works again.
            let is_troubled = |it: &ProxyHealth| it.fault.is_some() || it.failing_path.is_some();
            if before.health.iter().any(is_troubled) {
                proxy::report(client, &query).await
            } else {
                Ok(before)
            }
        };
        let mut faults = match ask.await {
            Ok(report) => judge(&report, &visits),
            Err(error) => vec![SiteFault::unknown(&error)],
        };

        // A name also selects the routes of a project that a container is called after.
        if routes == Routes::OfContainers {
            faults.retain(|it| it.service.is_empty() || services.contains(&it.service));
        }
        Self { visits, faults }
    }
}

fn judge(report: &ProxyReport, visits: &[Visit]) -> Vec<SiteFault> {
    let routes = &report.status.routes;
    if routes.is_empty() {
        return Vec::new();
    }

    let failed =
        visits.iter().filter_map(|it| Some(((&it.route.service, &it.route.url), it.failure()?)));
    let failed = BTreeMap::from_iter(failed);
    let no_health = ProxyHealth::default();
    let health = report.health.iter().chain(std::iter::repeat(&no_health));

    let mut faults = proxy::own_faults(report);
    for (route, health) in routes.iter().zip(health) {
        let failed_visit = failed.get(&(&route.service, &route.url)).map(|it| it.describe());
        faults.extend(proxy::route_fault(route, health, failed_visit, Timestamp::now()));
    }
    faults.extend(proxy::failed_orders(routes));
    faults
}

impl Visit {
    /// Returns whether a visitor gets an error that only the site's owner can mend.
    fn failure(&self) -> Option<&Outcome> {
        self.outcome.as_ref().filter(|outcome| match outcome {
            Outcome::Status(status) => is_site_failure(*status),
            Outcome::Maintenance => false,
            _ => true,
        })
    }
}

/// Returns the name by which routes know a listed container: `PROJECT/SERVICE`, or else its own.
pub(crate) fn service_of(container: &Value) -> String {
    let label = |key: &str| container["Labels"][key].as_str();
    match label(labels::PROJECT).zip(label(labels::SERVICE)) {
        Some((project, service)) => format!("{project}/{service}"),
        None => name_of(container).to_owned(),
    }
}

/// Requests the routes of these containers. Those without a backend are left out: the state of their
/// containers says why, and they may have been stopped on purpose. The page is the one that a release asks.
async fn visit(client: &Client, containers: &[&Value], report: &ProxyReport) -> Vec<Visit> {
    let ProxyReport { status, health, .. } = report;
    let proxy = Proxy { host: proxy_host(client, status), ports: status.ports.clone() };
    let visitor = Visitor { through: Some(proxy), ..Visitor::default() };

    let services = BTreeSet::from_iter(containers.iter().map(|container| service_of(container)));
    let is_wanted = |(route, target): &(ProxyRoute, Option<String>)| {
        let is_probed = target.as_ref().is_none_or(|it| !it.is_empty());
        let has_name = !route.host.is_empty() && !route.host.starts_with('*');
        has_name && is_probed && !route.backends.is_empty() && services.contains(&route.service)
    };

    let deadline = tokio::time::Instant::now() + VISITS_TIMEOUT;
    let visit = async |(route, target): (ProxyRoute, Option<String>)| {
        let request = async {
            let url = Url::parse(&route.url)?;
            visitor.get(&target.map(|it| url.with_target(it)).unwrap_or(url)).await
        };
        let sent_at = Timestamp::now();
        let own_deadline = tokio::time::Instant::now() + ANSWER_TIMEOUT;
        let outcome = match tokio::time::timeout_at(own_deadline.min(deadline), request).await {
            Ok(result) => result.ok().filter(Outcome::is_answer),
            Err(_) => (own_deadline <= deadline).then_some(Outcome::Slow(ANSWER_TIMEOUT)),
        };

        // These pages are faults only where they are not meant: nginx alone may be a first trial.
        let outcome = match outcome {
            Some(Outcome::Welcome) if !is_front(&route, containers) => Some(Outcome::Status(200)),
            Some(Outcome::Forbidden) if !lacks_index(client, &route, sent_at).await => {
                Some(Outcome::Status(403))
            }
            other => other,
        };
        Visit { outcome, route }
    };
    let targets = health.iter().map(|it| it.probe_target.clone()).chain(std::iter::repeat(None));
    let routes =
        futures_util::stream::iter(status.routes.iter().cloned().zip(targets).filter(is_wanted));
    routes.map(visit).buffered(CONCURRENT_VISITS).collect().await
}

/// Returns whether a route's service depends on another one.
fn is_front(route: &ProxyRoute, containers: &[&Value]) -> bool {
    let mut members = containers.iter().filter(|it| service_of(it) == route.service);
    members.any(|it| it["Labels"][labels::DEPENDS_ON].as_str().is_some_and(|list| !list.is_empty()))
}

/// Returns whether the root of a domain was refused for want of a page, and not by an access rule.
async fn lacks_index(client: &Client, route: &ProxyRoute, sent_at: Timestamp) -> bool {
    let Some(entrance) = entrance(route).filter(|_| route.path.len() <= 1) else { return false };
    let failures = Failures::of_request(sent_at);
    let behind = isopod_engine_diagnosis::examine_behind(client, &entrance, &failures);
    let Ok(Ok(report)) = tokio::time::timeout(TIMEOUT, behind).await else { return false };
    report.problems.iter().any(|it| it.problem.starts_with(NO_INDEX))
}

fn entrance(route: &ProxyRoute) -> Option<Entrance> {
    let backend = route.backends.first()?;
    Some(Entrance { addresses: vec![backend.ip()], is_local: false, port: backend.port() })
}

fn proxy_host(client: &Client, status: &ProxyStatus) -> String {
    let bound = status.settings.bind_address.as_ref().and_then(|it| it.parse::<IpAddr>().ok());
    let host = crate::url::remote_host(&client.endpoint)
        .or(bound.filter(|address| !address.is_unspecified()).map(|address| address.to_string()))
        .unwrap_or_else(|| "127.0.0.1".to_owned());

    if host.contains(':') { format!("[{host}]") } else { host }
}

/// Adds the sites that fail to the report on their containers, with the cause where one is found.
pub(crate) async fn explain(
    client: &Client,
    containers: &[&Value],
    is_whole_site: bool,
    report: &mut Report,
) -> Result<()> {
    let sent_at = Timestamp::now();
    let routes = if is_whole_site { Routes::All } else { Routes::OfContainers };
    let Sites { visits, faults } = Sites::examine(client, containers, routes).await;
    for Visit { route, outcome } in &visits {
        match outcome {
            Some(_) => ["a request to each domain", "the visitors' failed requests"]
                .iter()
                .for_each(|it| report.check(it)),
            None => report.skip(format!(
                "{}, which could not be requested in time, or not from here",
                route.url
            )),
        }
    }

    let failing = BTreeSet::from_iter(
        faults.iter().filter_map(|it| Some(&it.failing_route.as_ref()?.service)),
    );
    let mut log = Vec::new();
    if !failing.is_empty() {
        match failed_requests::read_log(client).await {
            Ok(lines) => log = lines,
            Err(error) => report.skip(format!("the proxy's log: {error:#}")),
        }
    }

    for SiteFault { service, fault, advice, failing_route } in &faults {
        let object = if service.is_empty() { "proxy" } else { service };
        let problem = Cause::new(&fault.line, advice).of(object);
        let Some(route) = failing_route else {
            report.add(problem);
            continue;
        };

        let requests = FailedRequests::of(route, &log, Timestamp::now());
        let own_visit =
            visits.iter().find(|it| it.route.service == *service && it.route.url == route.url);
        let mut path = match own_visit.and_then(Visit::failure) {
            Some(outcome) => {
                let member = containers.iter().find(|it| service_of(it) == *service);
                let name = member.map_or(service.as_str(), |container| name_of(container));
                follow(client, route, outcome, name, &requests.with_request(sent_at)).await?
            }
            None => search_logs(client, route, &requests.latest(), problem).await?,
        };

        // Both end with the problem of the requests themselves.
        if let Some(last) = path.problems.last_mut() {
            last.evidence = requests.by_path();
        }
        // The ways to several services would read as one.
        if failing.len() > 1 || !report.hops.is_empty() {
            path.hops.clear();
        }
        report.merge(path);
    }
    Ok(())
}

/// Explains the failed requests of visitors, by what the containers have logged at their times.
async fn search_logs(
    client: &Client,
    route: &ProxyRoute,
    failures: &Failures,
    problem: Problem,
) -> Result<Report> {
    let mut report = match entrance(route).filter(|_| !failures.periods.is_empty()) {
        Some(entrance) => {
            isopod_engine_diagnosis::examine_behind(client, &entrance, failures).await?
        }
        None => Report::default(),
    };
    // No request of ours has taken this way.
    report.hops.clear();
    report.problems.push(problem);
    Ok(report)
}

/// Follows a failed request from the proxy through each front to the backend. `name` is that of the
/// route's container.
async fn follow(
    client: &Client,
    route: &ProxyRoute,
    outcome: &Outcome,
    name: &str,
    failures: &Failures,
) -> Result<Report> {
    let mut report = Report::default();
    report.hop("proxy", HopState::Ok, format!("{} leads to {}", route.url, route.service));

    let own_advice = outcome.advice();
    if let Some(entrance) = entrance(route).filter(|_| own_advice.is_none()) {
        let (direct, _) = isopod_engine_diagnosis::trace(client, &entrance).await?;

        // A request that finds no socket goes no further.
        if direct.hops.iter().any(|hop| hop.name == "socket" && hop.state == HopState::Failed) {
            report.merge(direct);
        } else {
            report
                .merge(isopod_engine_diagnosis::examine_behind(client, &entrance, failures).await?);
        }
    }

    let advice = match own_advice {
        Some(advice) => advice.to_owned(),
        None if report.problems.is_empty() => {
            format!("The cause should be in `isopod logs {name}`.")
        }
        None => "The causes are above.".to_owned(),
    };
    report.judge(
        "request",
        outcome.describe(),
        [Cause::new(outcome.describe(), advice).of(&route.url)],
    );
    Ok(report)
}
