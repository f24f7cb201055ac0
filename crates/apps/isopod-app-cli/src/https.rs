//! The part of `up` that concerns the proxy: its settings and ports before the containers change,
//! and the project's URLs afterwards.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_client::api::proxy::{ProxyCall, ProxyReport};
use isopod_client::api::{ProxyRoute, ProxySettings};
use isopod_command::output::sanitize;
use isopod_compose::{Project, Service};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::output::{stderr, stdout};
use isopod_docker_cli::proxy;
use isopod_docker_cli::session::{Session, answered};

/// The wait for first certificates. The proxy goes on ordering after it.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The answer of a limited socket. Its containers may be served, but it cannot see the proxy.
const FORBIDDEN: u16 = 403;
/// The answer of an engine without a proxy.
const NOT_FOUND: u16 = 404;

/// Saves the project's choice of a CA, has its missing certificates ordered again, and fails if
/// `services` need the proxy and its ports are taken.
pub(super) async fn prepare_project(
    session: &Session,
    project: &Project,
    services: &[&Service],
    flags: &Parsed,
) -> Result<()> {
    let acme = proxy::acme_call(flags)?;
    let check_ports = services.iter().any(|service| has_domain(service));
    let has_settings = acme.settings != ProxySettings::default() || acme.external_account.is_some();
    if !check_ports && !has_settings {
        return Ok(());
    }

    let call = ProxyCall { check_ports, project: Some(project.name.clone()), ..acme };
    match proxy::call(session, &call).await {
        Err(error) if !has_settings && answered(&error, FORBIDDEN) => Ok(()),
        Err(error) if !has_settings && answered(&error, NOT_FOUND) => {
            Ok(writeln!(stderr(), "WARNING: the project's domains are not served: {error}")?)
        }
        result => result.map(drop),
    }
}

/// Waits for the first certificates of the project's domains, and prints its URLs and their faults.
pub(super) async fn report(session: &Session, project: &Project, is_quiet: bool) -> Result<()> {
    let served = Vec::from_iter(project.services.values().filter(|service| has_domain(service)));
    if served.is_empty() {
        return Ok(());
    }
    let prefix = format!("{}/", project.name);
    let is_own = |service: &str| service.starts_with(&prefix);

    let began = Instant::now();
    let mut report = match proxy::call(session, &ProxyCall::default()).await {
        Err(error) if answered(&error, FORBIDDEN) || answered(&error, NOT_FOUND) => return Ok(()),
        result => result?,
    };
    let is_ordering = |report: &ProxyReport| {
        let mut own = report.status.routes.iter().filter(|route| is_own(&route.service));
        own.any(|route| is_pending(route) || report.ordering.contains(&route.host))
    };
    while report.status.failure.is_none()
        && is_ordering(&report)
        && began.elapsed() < CERTIFICATE_TIMEOUT
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        report = proxy::call(session, &ProxyCall::default()).await?;
    }
    let status = &report.status;
    proxy::warn(status, is_own)?;
    proxy::check_serving(status)?;
    // Another project may have claimed a domain while this one was being built.
    isopod_compose_executor::routes::check_claims(project, &report)?;

    for route in status.routes.iter().filter(|route| is_own(&route.service) && !route.is_refused) {
        let url = sanitize(&route.url);
        if is_pending(route) {
            writeln!(stderr(), "WARNING: {url} has no certificate yet; see `isopod proxy ls`")?;
        }
        if !is_quiet {
            writeln!(stdout(), "{} is at {url}", sanitize(&route.service[prefix.len()..]))?;
        }
    }
    // The domains were verified from the server itself, which its firewall lets pass.
    if let Some(firewall) = session.client.proxy().firewall().await? {
        writeln!(stderr(), "WARNING: {}; {}", firewall.message(), firewall.advice())?;
    }

    for service in served.iter().filter(|service| !is_quiet && !has_restart_policy(service)) {
        let advice = "add `restart: unless-stopped`";
        writeln!(stderr(), "WARNING: {} will not start after a reboot; {advice}", service.name)?;
    }
    Ok(())
}

fn has_domain(service: &Service) -> bool {
    service.at("x-isopod.domain").is_some()
        || service.labels("labels").contains_key("isopod.proxy.domain")
}

fn has_restart_policy(service: &Service) -> bool {
    service.at("restart").is_some() || service.at("deploy.restart_policy").is_some()
}

fn is_pending(route: &ProxyRoute) -> bool {
    route.certificate.as_ref().is_some_and(|it| it.not_after.is_none() && it.failure.is_none())
}
