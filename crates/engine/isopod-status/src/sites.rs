//! Requests each route of the engine's proxy, to see what a visitor sees.
//!
//! The requests go to the proxy's own address, so they need no DNS and never leave the server.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use futures_util::StreamExt;
use isopod_client::Client;
use isopod_client::api::{ProxyRoute, ProxyStatus};
use isopod_compose::labels;
use isopod_diagnosis::{Cause, Report};
use isopod_engine_diagnosis::{Entrance, name_of};
use isopod_http::Url;
use serde_json::Value;

use crate::parts::TIMEOUT;
use crate::request::{Outcome, Proxy, Visitor};

const CONCURRENT_VISITS: usize = 16;
/// The time for all routes together.
const VISITS_TIMEOUT: Duration = Duration::from_secs(8);

/// A route, and the answer to a request for it.
pub(crate) struct Visit {
    pub(crate) route: ProxyRoute,
    /// `None` if none came in time, or the proxy cannot be reached from here.
    pub(crate) outcome: Option<Outcome>,
}

impl Visit {
    /// Returns whether a visitor gets an error that only the site's owner can mend.
    pub(crate) fn failure(&self) -> Option<&Outcome> {
        // 501 is the answer of some APIs to any GET.
        let is_failure =
            |it: &&Outcome| matches!(it, Outcome::Status(500 | 502..) | Outcome::RedirectLoop);
        self.outcome.as_ref().filter(is_failure)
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
/// containers says why, and they may have been stopped on purpose.
pub(crate) async fn visit(client: &Client, containers: &[&Value]) -> Vec<Visit> {
    // Docker has no proxy, and the part `certificates` reports one that does not answer.
    let Ok(Ok(status)) = tokio::time::timeout(TIMEOUT, client.proxy().status()).await else {
        return Vec::new();
    };
    let proxy = Proxy { host: proxy_host(client, &status), ports: status.ports.clone() };
    let visitor = Visitor { through: Some(proxy), ..Visitor::default() };

    let services = Vec::from_iter(containers.iter().map(|container| service_of(container)));
    let is_wanted = |route: &ProxyRoute| {
        let has_name = !route.host.is_empty() && !route.host.starts_with('*');
        has_name && !route.backends.is_empty() && services.contains(&route.service)
    };

    let deadline = tokio::time::Instant::now() + VISITS_TIMEOUT;
    let visit = async |route: ProxyRoute| {
        let request = async { visitor.get(&Url::parse(&route.url)?).await };
        let outcome = tokio::time::timeout_at(deadline, request).await.ok().and_then(Result::ok);
        let is_answer = |it: &Outcome| {
            matches!(it, Outcome::Status(_) | Outcome::Maintenance | Outcome::RedirectLoop)
        };
        Visit { outcome: outcome.filter(is_answer), route }
    };
    let routes = futures_util::stream::iter(status.routes.into_iter().filter(is_wanted));
    routes.map(visit).buffered(CONCURRENT_VISITS).collect().await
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
    for visit in visit(client, containers).await {
        let ProxyRoute { url, backends, service, .. } = &visit.route;
        match visit.outcome {
            Some(_) => report.check("a request to each domain"),
            None => report.skip(format!("{url}, which did not answer in time, or not from here")),
        }
        let Some(outcome) = visit.failure() else { continue };

        let mut causes = Report::default();
        if let Some(backend) = backends.first() {
            let entrance =
                Entrance { addresses: vec![backend.ip()], is_local: false, port: backend.port() };
            causes = isopod_engine_diagnosis::trace(client, &entrance).await?.0;
            causes.merge(isopod_engine_diagnosis::examine_behind(client, &entrance).await?);
        }

        let member = containers.iter().find(|container| service_of(container) == *service);
        let name = member.map_or(service.as_str(), |container| name_of(container));
        let advice = match outcome {
            Outcome::RedirectLoop => Outcome::LOOP_ADVICE.to_owned(),
            _ if causes.problems.is_empty() => {
                format!("The cause should be in `isopod logs {name}`.")
            }
            _ => "The causes are above.".to_owned(),
        };
        causes.problems.into_iter().for_each(|problem| report.add(problem));
        report.add(Cause::new(outcome.describe(), advice).of(url));
    }

    // The proxy has seen the requests of other visitors, to other paths.
    for (service, fault) in crate::proxy::route_faults(client).await {
        let is_own = containers.iter().any(|container| service_of(container) == service);
        if is_own && report.problems.iter().all(|problem| problem.object != fault.key) {
            report.add(
                Cause::new(fault.line, "`isopod proxy logs` shows the requests that failed.")
                    .of(service),
            );
        }
    }
    Ok(())
}
