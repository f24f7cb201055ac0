//! The domains of an application that moves: their certificates, and their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::ProxyRequest;
use isopod_kube_client::{Client, Error};
use isopod_kube_operations::objects;
use isopod_kube_types::Bytes;
use isopod_kube_types::core::{Namespace, Secret};
use isopod_kube_types::meta::ObjectMeta;
use isopod_proxy::issuer::Issued;

use super::record::{Direction, Plan};
use crate::visit::{self, Visit};

const PORT_PATIENCE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The namespace in which the cluster's issuer keeps its certificates.
const CERTIFICATES: &str = "isopod-certificates";

/// Fails if the cluster could not renew the certificates. `has_ca` says whether its server has an ACME CA.
pub(super) async fn check(engine: &isopod_client::Client, plan: &Plan, has_ca: bool) -> Result<()> {
    if plan.domains.is_empty() || plan.direction == Direction::ToEngine {
        return Ok(());
    }

    let status = engine.proxy().status().await?;
    if let Some(ca) = status.settings.acme_server.filter(|ca| !ca.is_empty() && !has_ca) {
        bail!(
            "the cluster could not renew the certificates: add `acme-server: {ca}` to \
             /etc/isopod/server.yaml on each server, and restart them"
        );
    }
    Ok(())
}

/// Sets the ports of the engine's proxy.
pub(super) async fn set_proxy_ports(
    engine: &isopod_client::Client,
    (http, https): (u16, u16),
) -> Result<()> {
    let mut request = ProxyRequest::default();
    request.settings.http_port = Some(http);
    request.settings.https_port = Some(https);

    // The proxy refuses a port that the cluster has not released yet.
    let began = Instant::now();
    while let Err(error) = engine.proxy().update(&request).await {
        if began.elapsed() > PORT_PATIENCE {
            return Err(error).context("cannot set the ports of the engine's proxy");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Gives the cluster the certificates that a public CA has issued to the engine's proxy, unless it
/// has its own. Without them the sites would wait for the CA.
pub(super) async fn copy_certificates(
    client: &Client,
    engine: &isopod_client::Client,
    plan: &Plan,
) -> Result<()> {
    let directory = Path::new(&engine.info().await?.docker_root_dir).join("proxy/certificates");
    for (host, _) in plan.domains.iter().filter(|(host, _)| !host.contains(['*', '/'])) {
        let Ok(text) = std::fs::read(directory.join(format!("{host}.json"))) else { continue };
        let Issued { issuer, certificate, .. } = serde_json::from_slice(&text)?;
        // The cluster has a private CA of its own.
        if issuer == "private" {
            continue;
        }

        let namespace =
            Namespace { metadata: ObjectMeta::named("", CERTIFICATES), ..Namespace::default() };
        unless_present(objects::create(client, &namespace).await)?;

        let mut secret = Secret {
            metadata: ObjectMeta::named(CERTIFICATES, &format!("host.{host}")),
            r#type: "kubernetes.io/tls".into(),
            ..Secret::default()
        };
        secret.metadata.annotations.extend([
            ("proxy.isopod.io/host", host.as_str()),
            ("proxy.isopod.io/issuer", &issuer),
            ("proxy.isopod.io/version", "1"),
        ]);
        secret.data.insert("tls.crt", Bytes(certificate.chain.into()));
        secret.data.insert("tls.key", Bytes(certificate.key.into()));
        unless_present(objects::create(client, &secret).await)?;
    }
    Ok(())
}

fn unless_present<T>(created: Result<T, Error>) -> Result<()> {
    match created {
        Err(error) if error.code() != 409 => Err(error.into()),
        _ => Ok(()),
    }
}

/// Returns the HTTP status of each domain and path that the machine at an address serves now.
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
                // A proxy without the route answers 404.
                Ok(new) if new == old || new < 500 && new != 404 => break,
                Ok(new) => format!("it answers {new}, and answered {old} before"),
                Err(error) => format!("{error:#}"),
            };
            ensure!(Instant::now() < deadline, "https://{host}{path} does not work: {problem}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

async fn request(address: &str, host: &str, path: &str) -> Result<u16> {
    match visit::get(address, host, path).await {
        Visit::Status(status) | Visit::RefusedHost(status) => Ok(status),
        Visit::NoAnswer => bail!("it does not answer"),
        Visit::NoEntry(error) => Err(error),
    }
}
