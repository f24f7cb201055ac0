//! The routes and certificates of the engine's proxy.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::ProxyRoute;
use isopod_client::api::proxy::{ProxyHealth, ProxyQuery, ProxyReport};
use isopod_command::output::ago;
use isopod_diagnosis::{Cause, Certificate, Report, closest, quote};
use isopod_http::Url;

use crate::connection::Connection;
use crate::parts::TIMEOUT;
use crate::status::Fault;

/// A maintenance page that has been on for this long was probably forgotten.
const MAINTENANCE_S_MAX: u64 = 3600;
const PORT_ADVICE: &str = "Free the port, or choose another with `isopod proxy set`.";

/// A fault of the proxy or of a site. `status` shows its line, and `explain` adds the advice.
#[derive(Debug)]
pub(crate) struct SiteFault {
    /// The route's service. It is empty for a fault of the proxy itself.
    pub(crate) service: String,
    pub(crate) fault: Fault,
    pub(crate) advice: String,
    /// The route, if its requests fail.
    pub(crate) failing_route: Option<ProxyRoute>,
}

impl SiteFault {
    pub(crate) fn new(service: &str, fault: Fault, advice: impl Into<String>) -> Self {
        Self { service: service.to_owned(), fault, advice: advice.into(), failing_route: None }
    }

    /// Returns a fault by which a route's requests fail.
    pub(crate) fn of_requests(route: &ProxyRoute, line: String) -> Self {
        let application = route.service.split('/').next().unwrap_or_default();
        let fault =
            Fault::new(&route.url, line).of_incident(crate::containers::outage_of(application));
        let advice = format!(
            "`isopod proxy logs --errors {}` shows the requests that failed.",
            quote(&route.service)
        );
        Self { failing_route: Some(route.clone()), ..Self::new(&route.service, fault, advice) }
    }

    /// Returns the fault of a proxy that cannot be asked.
    pub(crate) fn unknown(error: &anyhow::Error) -> Self {
        let line = format!("the state of its sites is unknown: {error:#}");
        Self::new("", Fault::plain(line), "The engine's log should say why.")
    }
}

/// Returns the proxy's state. Docker has no proxy, and a limited socket shows none. A proxy that does
/// not run is not started.
pub(crate) async fn report(client: &Client, query: &ProxyQuery) -> Result<ProxyReport> {
    let answer = tokio::time::timeout(TIMEOUT, client.proxy().select(query)).await;
    match answer.context("the proxy does not answer")? {
        Err(error) if matches!(error.status(), Some(403 | 404)) => Ok(ProxyReport::default()),
        result => Ok(result?),
    }
}

/// Returns the faults of the proxy itself: a port that it cannot open or that the firewall closes, and
/// the limits that it has reached.
pub(crate) fn own_faults(report: &ProxyReport) -> Vec<SiteFault> {
    let mut faults = Vec::new();
    if let Some(why) = &report.status.failure {
        let fault = Fault::new("proxy", format!("its proxy is down: {why}"));
        faults.push(SiteFault::new("", fault, PORT_ADVICE));
    }
    if let Some(firewall) = &report.firewall {
        let line = format!("{}; {}", firewall.message(), firewall.advice());
        faults.push(SiteFault::new("", Fault::new("firewall", line), "Open those ports."));
    }
    for limit in &report.limits {
        let fault = Fault::plain(format!("in its proxy, {limit}"));
        faults.push(SiteFault::new("", fault, "`isopod proxy ls` shows each route's requests."));
    }
    faults
}

/// Returns the worst fault of a route. `failed_visit` describes a request of ours that has failed.
pub(crate) fn route_fault(
    route: &ProxyRoute,
    health: &ProxyHealth,
    failed_visit: Option<String>,
    now: Timestamp,
) -> Option<SiteFault> {
    let url = &route.url;
    if health.is_in_maintenance {
        return Some(maintenance(route, health, now));
    }

    // The proxy knows more of an outage than one request shows, so its report comes first.
    let outage = health.fault.as_ref().map(|why| format!("{url} is down: {why}"));
    if let Some(line) = outage.or(failed_visit.map(|visit| format!("{url}: {visit}"))) {
        return Some(SiteFault::of_requests(route, line));
    }

    // One broken page may last for weeks, so it shares no alert with an outage.
    let line = format!("{url}: {}", health.failing_path.as_ref()?);
    let fault = Fault::new(format!("path of {url}"), line.clone());
    Some(SiteFault { fault, ..SiteFault::of_requests(route, line) })
}

fn maintenance(route: &ProxyRoute, health: &ProxyHealth, now: Timestamp) -> SiteFault {
    let since = health.maintenance_since.as_ref().and_then(|time| Timestamp::parse(time).ok());
    let mut line = format!("{} shows its maintenance page", route.url);
    if let Some(since) = since {
        line += &format!(", which was turned on {}", ago(since).to_lowercase());
    }

    let (target, advice) = match &health.maintenance_target {
        Some(target) => {
            (target, format!("`isopod proxy maintenance off {}` ends that.", quote(target)))
        }
        None => (&route.service, "Remove `maintenance` from its settings to end that.".to_owned()),
    };
    let fault = Fault::new(format!("maintenance of {}", route.url), line);
    let is_starting =
        since.is_some_and(|since| since.elapsed_at(now).as_secs() < MAINTENANCE_S_MAX);
    let fault = Fault { is_starting, ..fault.of_incident(format!("maintenance of {target}")) };
    SiteFault::new(&route.service, fault, advice)
}

/// Returns the domains whose last order of a certificate failed.
pub(crate) fn failed_orders(routes: &[ProxyRoute]) -> Vec<SiteFault> {
    let advice = "Check that the name's DNS records lead to this server, and that ports 80 and 443 are \
                  open. The proxy orders again by itself.";

    let mut faults = Vec::<SiteFault>::new();
    for ProxyRoute { host, service, certificate, .. } in routes {
        let Some(failure) = certificate.as_ref().and_then(|it| it.failure.as_ref()) else {
            continue;
        };
        let line = format!("the order of a certificate for {host} failed: {failure}");
        if faults.iter().all(|known| known.fault.line != line) {
            let key = format!("certificate of {host}");
            faults.push(SiteFault::new(service, Fault::new(&key, line).of_incident(key), advice));
        }
    }
    faults
}

pub(crate) async fn certificates(connection: &Connection) -> Result<Vec<Certificate>> {
    let Ok(client) = connection.client() else { return Ok(Vec::new()) };
    let ProxyReport { status, not_before, .. } = report(client, &ProxyQuery::default()).await?;
    let describe = |route: ProxyRoute| {
        let certificate = route.certificate?;
        Some(Certificate {
            source: "isopod proxy".to_owned(),
            not_before: not_before.get(&route.host).cloned(),
            domains: vec![route.host],
            issuer: certificate.issuer,
            not_after: certificate.not_after,
            error: certificate.failure,
        })
    };
    let mut all = Vec::from_iter(status.routes.into_iter().filter_map(describe));
    all.sort_by(|left, right| left.domains.cmp(&right.domains));
    all.dedup();
    Ok(all)
}

/// Returns the proxy's hop and the backend that it chooses, or `None` if it has not the URL's port.
pub(crate) async fn trace(client: &Client, url: &Url) -> Option<(Report, Option<SocketAddr>)> {
    let status = report(client, &ProxyQuery::default()).await.ok()?.status;
    let mut report = Report::default();
    if !status.ports.contains(&url.port()) {
        let is_routed = |route: &ProxyRoute| {
            let has_port = Url::parse(&route.url).is_ok_and(|own| own.port() == url.port());
            route.host.eq_ignore_ascii_case(url.host()) && (has_port || url.port() == 80)
        };
        let failure = status.failure.filter(|_| status.routes.iter().any(is_routed))?;
        report.judge("proxy", "it does not listen", [Cause::new(failure, PORT_ADVICE).of("proxy")]);
        return Some((report, None));
    }

    let backend = follow(&mut report, &status.routes, url);
    Some((report, backend))
}

fn follow(report: &mut Report, routes: &[ProxyRoute], url: &Url) -> Option<SocketAddr> {
    let host = url.host().to_lowercase();
    let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
    let rank = |route: &ProxyRoute| {
        let own = route.host.as_str();
        let is_host = own == host || own.is_empty() || Some(own) == wildcard.as_deref();
        (is_host && url.target().starts_with(&route.path))
            .then_some((own == host, route.path.len()))
    };
    let Some(route) = routes.iter().filter(|route| rank(route).is_some()).max_by_key(|it| rank(it))
    else {
        let near = closest(&host, routes.iter().map(|route| route.host.as_str()));
        let hint = near.map(|name| format!("One has the host {name}. ")).unwrap_or_default();
        let advice =
            format!("{hint}`isopod proxy ls` lists the routes, and the labels that are wrong.");
        report.judge(
            "proxy",
            "no route matches",
            [Cause::new("the proxy has no route for it", advice).of(&host)],
        );
        return None;
    };

    let backend = route.backends.first().copied();
    let cause = if route.is_refused {
        Cause::new("the proxy refuses its route", "`isopod proxy ls` names the label at fault.")
    } else {
        Cause::new("the route has no running, healthy container", "Run `isopod explain`.")
    };
    let problem = backend.is_none().then(|| cause.of(&route.service));
    report.judge("proxy", format!("{} leads to {}", route.url, route.service), problem);
    backend
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_has_its_worst_fault() {
        let route = ProxyRoute { url: "http://a.test/".into(), ..ProxyRoute::default() };
        let text = |it: &str| Some(it.to_owned()).filter(|it| !it.is_empty());
        for (outage, visit, path, expected) in [
            ("", "", "", ""),
            ("", "", "GET /pay keeps failing", "http://a.test/: GET /pay keeps failing"),
            ("", "GET answers 500", "GET /pay keeps failing", "http://a.test/: GET answers 500"),
            ("no backend", "GET answers 503", "", "http://a.test/ is down: no backend"),
        ] {
            let health = ProxyHealth {
                fault: text(outage),
                failing_path: text(path),
                ..ProxyHealth::default()
            };
            let fault = route_fault(&route, &health, text(visit), Timestamp::now());
            let is_outage = fault.as_ref().is_some_and(|it| it.fault.incident.is_some());
            assert_eq!(is_outage, !visit.is_empty(), "{expected}");
            assert_eq!(fault.map(|it| it.fault.line), text(expected));
        }
    }

    #[test]
    fn a_maintenance_page_raises_an_alert_after_an_hour() {
        let now = Timestamp::parse("2026-03-10T12:00:00Z").expect("a time");
        for (since, is_silent) in [(Some("11:30"), true), (Some("11:00"), false), (None, false)] {
            let health = ProxyHealth {
                is_in_maintenance: true,
                maintenance_target: Some("shop".into()),
                maintenance_since: since.map(|time| format!("2026-03-10T{time}:00Z")),
                ..ProxyHealth::default()
            };
            let found = route_fault(&ProxyRoute::default(), &health, None, now).expect("a fault");
            assert_eq!(found.fault.is_starting, is_silent, "{since:?}");
            assert_eq!(found.advice, "`isopod proxy maintenance off shop` ends that.");
        }
    }

    #[test]
    fn the_longest_path_of_the_host_is_followed() {
        let routes = [
            ("a.test", "", "10.0.0.1:80"),
            ("a.test", "/api", "10.0.0.2:81 10.0.0.3:81"),
            ("down.test", "/", ""),
        ]
        .map(|(host, path, backends)| ProxyRoute {
            host: host.into(),
            path: path.into(),
            backends: backends.split(' ').filter_map(|it| it.parse().ok()).collect(),
            ..ProxyRoute::default()
        });
        for (url, port, problem) in [
            ("https://A.test/", Some(80), ""),
            ("https://a.test/api/x", Some(81), ""),
            ("http://down.test/", None, "no running"),
            ("http://b.test/", None, "One has the host a.test"),
        ] {
            let mut report = Report::default();
            let backend = follow(&mut report, &routes, &Url::parse(url).expect("a URL"));
            assert_eq!(backend.map(|it| it.port()), port, "{url}");
            assert!(report.lines("", false).concat().contains(problem), "{report:?}");
        }
    }
}
