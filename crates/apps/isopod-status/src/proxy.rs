//! The routes and certificates of the engine's proxy.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use isopod_client::Client;
use isopod_client::api::proxy::{ProxyAction, ProxyCall, ProxyReport};
use isopod_client::api::{ProxyRoute, ProxyStatus};
use isopod_diagnosis::{Cause, Certificate, Report, closest};
use isopod_http::Url;

use crate::connection::Connection;
use crate::parts::TIMEOUT;
use crate::status::Fault;

/// Returns the proxy's state. Docker has no proxy, and a limited socket shows none.
async fn status(client: &Client) -> Result<ProxyStatus> {
    let answer = tokio::time::timeout(TIMEOUT, client.proxy().status()).await;
    match answer.context("the proxy does not answer")? {
        Err(error) if matches!(error.status(), Some(403 | 404)) => Ok(ProxyStatus::default()),
        result => Ok(result?),
    }
}

/// Returns the same with all that this release adds. A proxy that does not run is not started.
pub(crate) async fn report(client: &Client, action: Option<ProxyAction>) -> Result<ProxyReport> {
    let status = status(client).await?;
    if status.routes.is_empty() {
        return Ok(ProxyReport { status, ..ProxyReport::default() });
    }
    let call = ProxyCall { action, ..ProxyCall::default() };
    let answer = tokio::time::timeout(TIMEOUT, client.proxy().call(&call)).await;
    match answer.context("the proxy does not answer")? {
        // The engine is older.
        Err(error) if error.status() == Some(400) => {
            Ok(ProxyReport { status, ..ProxyReport::default() })
        }
        result => Ok(result?),
    }
}

/// Returns the routes that are down, each with its service. A port that the firewall closes, a limit
/// that the proxy has reached, or its own failure to answer, comes with an empty service.
pub(crate) async fn route_faults(client: &Client) -> Vec<(String, Fault)> {
    let of_proxy = |line: String| (String::new(), Fault::plain(line));
    let report = match report(client, Some(ProxyAction::Health)).await {
        Ok(report) => report,
        Err(error) => {
            return vec![of_proxy(format!("the state of its sites is unknown: {error:#}"))];
        }
    };

    let down = report.status.routes.into_iter().zip(report.health).filter_map(|(route, health)| {
        let line = format!("{} is down: {}", route.url, health.fault?);
        Some((route.service, Fault::new(route.url, line)))
    });
    let closed = report.firewall.map(|firewall| {
        let line = format!("{}; {}", firewall.message(), firewall.advice());
        (String::new(), Fault::new("firewall", line))
    });
    let limits = report.limits.iter().map(|limit| of_proxy(format!("in its proxy, {limit}")));
    down.chain(closed).chain(limits).collect()
}

/// Returns the domains whose last order of a certificate failed, each with its service.
pub(crate) async fn failed_orders(client: &Client) -> Vec<(String, Fault)> {
    // The part `certificates` reports a proxy that does not answer.
    let routes = status(client).await.unwrap_or_default().routes;

    let mut faults = Vec::<(String, Fault)>::new();
    for ProxyRoute { host, service, certificate, .. } in routes {
        let Some(failure) = certificate.and_then(|it| it.failure) else { continue };
        let line = format!("the order of a certificate for {host} failed: {failure}");
        if faults.iter().all(|(_, known)| known.line != line) {
            faults.push((service, Fault::new(format!("certificate of {host}"), line)));
        }
    }
    faults
}

/// Returns the reason why the proxy does not serve a port that its routes need.
pub(crate) async fn failure(client: &Client) -> Option<String> {
    // `route_faults` reports a proxy that does not answer.
    status(client).await.ok()?.failure
}

pub(crate) async fn certificates(connection: &Connection) -> Result<Vec<Certificate>> {
    let Ok(client) = connection.client() else { return Ok(Vec::new()) };
    let ProxyReport { status, not_before, .. } = report(client, None).await?;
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
    let status = status(client).await.ok()?;
    let mut report = Report::default();
    if !status.ports.contains(&url.port()) {
        let is_routed = |route: &ProxyRoute| {
            let has_port = Url::parse(&route.url).is_ok_and(|own| own.port() == url.port());
            route.host.eq_ignore_ascii_case(url.host()) && (has_port || url.port() == 80)
        };
        let failure = status.failure.filter(|_| status.routes.iter().any(is_routed))?;
        let advice = "Free the port, or choose another with `isopod proxy set`.";
        report.judge("proxy", "it does not listen", [Cause::new(failure, advice).of("proxy")]);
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
