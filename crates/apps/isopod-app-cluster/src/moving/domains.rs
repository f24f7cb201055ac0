//! The domains of an application that moves: their certificates, and their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::proxy::ProxyCall;
use isopod_kube_addons::orders;
use isopod_kube_client::Client;
use isopod_proxy::issuer::{DnsProvider, Issued};

use super::engine_proxy::{self, ProxyFiles, is_in_zone, is_public, with_wildcards};
use super::record::{Direction, Plan};
use crate::visit::{self, Visit};

const PORT_PATIENCE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The label that stands for a wildcard in a visit.
const SAMPLE_LABEL: &str = "isopod-move";

/// Fails if the new place could not renew the certificates. `has_ca` says whether the cluster's
/// server has an ACME CA.
pub(super) async fn check(
    client: &Client,
    engine: &isopod_client::Client,
    plan: &Plan,
    has_ca: bool,
) -> Result<()> {
    if plan.domains.is_empty() {
        return Ok(());
    }
    let mut report = engine.proxy().report().await?;
    let engines_ca =
        report.project_authorities.remove(&plan.project).or(report.status.settings.acme_server);

    match (plan.direction, engines_ca.filter(|ca| !ca.is_empty())) {
        (Direction::ToCluster, Some(ca)) if !has_ca => bail!(
            "the cluster could not renew the certificates: add `acme-server: {ca}` to \
             /etc/isopod/server.yaml on each server, and restart them"
        ),
        (Direction::ToEngine, None) if has_ca => {
            for (host, _) in &plan.domains {
                let issuer = orders::certificate(client, host).await?.map(|it| it.issuer);
                if let Some(ca) = issuer.filter(|it| it.starts_with("https://")) {
                    bail!(
                        "the engine could not renew the certificate of {host}: run `isopod proxy set --acme-server {ca}`"
                    );
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Sets the ports of the engine's proxy.
pub(super) async fn set_proxy_ports(
    engine: &isopod_client::Client,
    (http, https): (u16, u16),
) -> Result<()> {
    let mut request = ProxyCall::default();
    request.settings.http_port = Some(http);
    request.settings.https_port = Some(https);

    // The proxy refuses a port that the cluster has not released yet.
    let began = Instant::now();
    while let Err(error) = engine.proxy().call(&request).await {
        if began.elapsed() > PORT_PATIENCE {
            return Err(error).context("cannot set the ports of the engine's proxy");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Gives the new place the certificates of a public CA, unless its own last longer, and the DNS
/// providers that renew them. Returns lines for the user.
pub(super) async fn copy_certificates(
    client: &Client,
    engine: &isopod_client::Client,
    plan: &Plan,
) -> Result<Vec<String>> {
    if plan.domains.is_empty() {
        return Ok(Vec::new());
    }
    let files = ProxyFiles::of(engine).await?;
    let hosts = with_wildcards(plan.domains.iter().map(|(host, _)| host));

    for host in &hosts {
        let on_engine = files.certificate(host)?.filter(is_public);
        let on_cluster = orders::certificate(client, host).await?.filter(is_public);
        match (plan.direction, &on_engine, &on_cluster) {
            (Direction::ToCluster, Some(ours), theirs) if outlasts(ours, theirs.as_ref()) => {
                orders::import_certificate(client, ours).await?;
            }
            (Direction::ToEngine, theirs, Some(ours)) if outlasts(ours, theirs.as_ref()) => {
                files.save_certificate(host, &engine_proxy::encode(ours)?)?;
            }
            _ => {}
        }
    }

    copy_dns_providers(client, engine, &files, &hosts, plan.direction).await
}

/// Gives the new place the DNS providers that it lacks for `hosts`. Returns lines for the user.
async fn copy_dns_providers(
    client: &Client,
    engine: &isopod_client::Client,
    files: &ProxyFiles,
    hosts: &BTreeSet<String>,
    direction: Direction,
) -> Result<Vec<String>> {
    let on_engine = files.authorities()?.dns_providers;
    let on_cluster = orders::dns_providers(client).await?;
    let (mut ours, theirs) = match direction {
        Direction::ToCluster => (on_engine, on_cluster),
        Direction::ToEngine => (on_cluster, on_engine),
    };
    ours.retain(|zone, _| {
        !theirs.contains_key(zone) && hosts.iter().any(|it| is_in_zone(it, zone))
    });
    if direction == Direction::ToEngine {
        engine_proxy::add_dns_providers(engine, ours).await?;
        return Ok(Vec::new());
    }

    let mut notes = Vec::new();
    for (zone, settings) in &ours {
        orders::set_dns_provider(client, zone, settings).await?;
        if DnsProvider::parse(zone, settings).is_ok_and(|it| it.kind() == "command") {
            notes.push(format!("Any server may renew the certificates of {zone}: give each the DNS provider's command."));
        }
    }
    Ok(notes)
}

/// Fails if the new place lacks a certificate or a DNS provider that the old one has for the domains.
pub(super) async fn compare(
    client: &Client,
    engine: &isopod_client::Client,
    plan: &Plan,
) -> Result<()> {
    if plan.domains.is_empty() {
        return Ok(());
    }
    let files = ProxyFiles::of(engine).await?;
    let hosts = with_wildcards(plan.domains.iter().map(|(host, _)| host));
    let providers = |all: BTreeMap<String, String>| {
        let zones = all.into_keys().filter(|zone| hosts.iter().any(|it| is_in_zone(it, zone)));
        BTreeSet::from_iter(zones.map(|zone| format!("the DNS provider of {zone}")))
    };

    let mut on_engine = providers(files.authorities()?.dns_providers);
    let mut on_cluster = providers(orders::dns_providers(client).await?);
    for host in &hosts {
        let describe = |issued: Issued| {
            let is_carried = is_public(&issued) && issued.certificate.check().is_ok();
            is_carried.then(|| format!("the certificate of {host}"))
        };
        on_engine.extend(files.certificate(host)?.and_then(describe));
        on_cluster.extend(orders::certificate(client, host).await?.and_then(describe));
    }

    let missing = match plan.direction {
        Direction::ToCluster => &on_engine - &on_cluster,
        Direction::ToEngine => &on_cluster - &on_engine,
    };
    ensure!(missing.is_empty(), "the new place lacks {}", Vec::from_iter(missing).join(" and "));
    Ok(())
}

/// Reports whether `ours` expires after `theirs`. A certificate that fails its check counts as
/// missing, so it is never copied, and any sound one replaces it.
fn outlasts(ours: &Issued, theirs: Option<&Issued>) -> bool {
    let end = |issued: &Issued| issued.certificate.check().ok().map(|it| it.not_after.seconds());
    end(ours) > theirs.and_then(end)
}

/// Returns the HTTP status of each domain and path that the machine at an address serves now.
/// A domain that does not answer is left out, so that [`await_answers`] does not wait for it.
pub(super) async fn answers(
    address: &str,
    domains: &BTreeSet<(String, String)>,
) -> BTreeMap<String, u16> {
    let mut answers = BTreeMap::new();
    for (host, path) in domains {
        if let Ok(status) = request(address, host, path).await {
            answers.insert(format!("{host}{path}"), status);
        }
    }
    answers
}

/// Waits until each domain answers as well as it did before the move.
pub(super) async fn await_answers(
    address: &str,
    domains: &BTreeSet<(String, String)>,
    before: &BTreeMap<String, u16>,
    timeout: Duration,
) -> Result<()> {
    let deadline = Instant::now() + timeout;
    for (host, path) in domains {
        let Some(&old) = before.get(&format!("{host}{path}")) else { continue };
        loop {
            let problem = match request(address, host, path).await {
                Ok(new) if is_as_good(new, old) => break,
                Ok(new) => format!("it answers {new}, and answered {old} before"),
                Err(error) => format!("{error:#}"),
            };
            ensure!(Instant::now() < deadline, "https://{host}{path} does not work: {problem}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Reports whether an HTTP status after the move shows that a domain works as it did before.
fn is_as_good(new: u16, old: u16) -> bool {
    // A proxy without the route answers 404, and one without its password lets all in.
    let is_served = new < 500 && new != 404;
    let was_protected = old == 401;
    new == old || is_served && !was_protected
}

async fn request(address: &str, host: &str, path: &str) -> Result<u16> {
    match visit::get(address, &host.replacen('*', SAMPLE_LABEL, 1), path).await {
        Visit::Status(status) => Ok(status),
        Visit::NoAnswer => bail!("it does not answer"),
        Visit::NoEntry(error) => Err(error),
    }
}
