//! Requests each route of the engine's proxy, to see what a visitor sees.
//!
//! The requests go to the proxy's own address, so they need no DNS and never leave the server.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use futures_util::StreamExt;
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::proxy::{ProxyAction, ProxyReport};
use isopod_client::api::{ProxyRoute, ProxyStatus};
use isopod_compose::labels;
use isopod_diagnosis::{Cause, HopState, Report, is_site_failure};
use isopod_engine_diagnosis::{Entrance, NO_INDEX, name_of};
use isopod_http::Url;
use serde_json::Value;

use crate::parts::TIMEOUT;
use crate::request::{Outcome, Proxy, Visitor};

const CONCURRENT_VISITS: usize = 16;
/// The time for all routes together.
const VISITS_TIMEOUT: Duration = Duration::from_secs(10);
/// A site that has not answered in this time fails. One that had less time is only not checked.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);

/// A route, and the answer to a request for it.
pub(crate) struct Visit {
    pub(crate) route: ProxyRoute,
    /// `None` if its turn came too late, or the proxy cannot be reached from here.
    pub(crate) outcome: Option<Outcome>,
}

impl Visit {
    /// Returns whether a visitor gets an error that only the site's owner can mend.
    pub(crate) fn failure(&self) -> Option<&Outcome> {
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
pub(crate) async fn visit(client: &Client, containers: &[&Value]) -> Vec<Visit> {
    // Docker has no proxy, and the part `certificates` reports one that does not answer.
    let report = crate::proxy::report(client, Some(ProxyAction::Health)).await;
    let Ok(ProxyReport { status, health, .. }) = report else {
        return Vec::new();
    };
    let proxy = Proxy { host: proxy_host(client, &status), ports: status.ports.clone() };
    let visitor = Visitor { through: Some(proxy), ..Visitor::default() };

    let services = Vec::from_iter(containers.iter().map(|container| service_of(container)));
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
    let targets = health.into_iter().map(|it| it.probe_target).chain(std::iter::repeat(None));
    let routes =
        futures_util::stream::iter(status.routes.into_iter().zip(targets).filter(is_wanted));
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
    let behind = isopod_engine_diagnosis::examine_behind(client, &entrance, sent_at);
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
    report: &mut Report,
) -> Result<()> {
    let sent_at = Timestamp::now();
    let visits = visit(client, containers).await;
    let failing = BTreeSet::from_iter(
        visits.iter().filter(|it| it.failure().is_some()).map(|it| &it.route.service),
    );

    for visit in &visits {
        let url = &visit.route.url;
        match visit.outcome {
            Some(_) => report.check("a request to each domain"),
            None => report
                .skip(format!("{url}, which could not be requested in time, or not from here")),
        }
        let Some(outcome) = visit.failure() else { continue };

        let member = containers.iter().find(|it| service_of(it) == visit.route.service);
        let name = member.map_or(visit.route.service.as_str(), |container| name_of(container));
        let mut path = follow(client, &visit.route, outcome, name, sent_at).await?;

        // The ways to several services would read as one.
        if failing.len() > 1 || !report.hops.is_empty() {
            path.hops.clear();
        }
        report.merge(path);
    }

    let is_own = |service: &str| containers.iter().any(|it| service_of(it) == service);

    // The proxy has seen the requests of other visitors, to other paths.
    for (service, fault) in crate::proxy::route_faults(client).await {
        if is_own(&service) && report.problems.iter().all(|problem| problem.object != fault.key) {
            let advice = "`isopod proxy logs` shows the requests that failed.";
            report.add(Cause::new(fault.line, advice).of(service));
        }
    }

    // The requests above accept any certificate.
    for (service, fault) in crate::proxy::failed_orders(client).await {
        if is_own(&service) {
            let advice = "Check that the name's DNS records lead to this server, and that ports 80 and \
                          443 are open. The proxy orders again by itself.";
            report.add(Cause::new(fault.line, advice).of(service));
        }
    }
    Ok(())
}

/// Follows a failed request from the proxy through each front to the backend. `name` is that of the
/// route's container.
async fn follow(
    client: &Client,
    route: &ProxyRoute,
    outcome: &Outcome,
    name: &str,
    sent_at: Timestamp,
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
                .merge(isopod_engine_diagnosis::examine_behind(client, &entrance, sent_at).await?);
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
