//! The domains of an application that moves: their ports, their certificates, and their answers.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_client::api::{ProxyRequest, ProxyStatus};
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_workload::label_value;
use isopod_proxy::issuer::Issued;
use rustls::pki_types::ServerName;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::record::{Direction, Plan};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The namespace in which the cluster's issuer keeps its certificates.
const CERTIFICATES: &str = "isopod-certificates";

/// Fails if the target could not serve the domains. `has_ca` says whether the server has an ACME CA.
pub(super) async fn check(
    client: &Client,
    engine: &isopod_client::Client,
    plan: &Plan,
    has_ca: bool,
) -> Result<()> {
    if plan.domains.is_empty() {
        return Ok(());
    }

    // Ports 80 and 443 of a machine belong either to the engine's proxy or to the cluster's.
    if plan.direction == Direction::ToEngine {
        let ingresses = client.list(&Resource::INGRESSES, &Query::default()).await?;
        let own = label_value(&plan.project);
        let other = ingresses.iter().find(|it| it.label(PROJECT_LABEL) != Some(&own));
        return match other {
            Some(it) => bail!(
                "the Ingress {}/{} keeps ports 80 and 443 from the engine",
                it.namespace(),
                it.name()
            ),
            None => Ok(()),
        };
    }

    let status = engine.proxy().status().await?;
    let prefix = format!("{}/", plan.project);
    if let Some(route) = status.routes.iter().find(|route| !route.service.starts_with(&prefix))
        && status.ports.contains(&HTTPS_PORT)
    {
        bail!(
            "{} keeps ports 80 and 443 from the cluster: take it down, move this project, and then that one",
            route.service
        );
    }
    if let Some(ca) = status.settings.acme_server.filter(|ca| !ca.is_empty() && !has_ca) {
        bail!(
            "the cluster could not renew the certificates: add `acme-server: {ca}` to \
             /etc/isopod/server.yaml on each server, and restart them"
        );
    }
    Ok(())
}

/// Returns the ports of the engine's proxy, if it holds the cluster's for this project alone.
///
/// It serves a stopped container's domain too, and the containers stay until the move is over.
pub(super) async fn proxy_ports(
    engine: &isopod_client::Client,
    plan: &Plan,
) -> Result<Option<(u16, u16)>> {
    if plan.domains.is_empty() {
        return Ok(None);
    }

    // Only a proxy that runs reports its settings.
    let ProxyStatus { settings, routes, .. } =
        engine.proxy().update(&ProxyRequest::default()).await?;
    let http = settings.http_port.unwrap_or(HTTP_PORT);
    let https = settings.https_port.unwrap_or(HTTPS_PORT);
    let prefix = format!("{}/", plan.project);
    let is_alone = routes.iter().all(|route| route.service.starts_with(&prefix));
    Ok((is_alone && (http == HTTP_PORT || https == HTTPS_PORT)).then_some((http, https)))
}

/// Returns ports that keep the engine's proxy out of the cluster's way. It must keep one open.
pub(super) fn spare_ports() -> Result<(u16, u16)> {
    let unused = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
    Ok((0, unused))
}

/// Sets the ports of the engine's proxy. Zero closes one.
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
        if began.elapsed() > REQUEST_TIMEOUT {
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
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": CERTIFICATES}});
        let annotations = json!({"proxy.isopod.io/host": host, "proxy.isopod.io/issuer": issuer,
            "proxy.isopod.io/version": "1"});
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
            "metadata": {"name": format!("host.{host}"), "namespace": CERTIFICATES, "annotations": annotations},
            "data": {"tls.crt": STANDARD.encode(&certificate.chain), "tls.key": STANDARD.encode(&certificate.key)},
        });
        for (resource, object) in [(Resource::NAMESPACES, namespace), (Resource::SECRETS, secret)] {
            match client.create(&resource, &object).await {
                Err(error) if error.code() != 409 => return Err(error.into()),
                _ => {}
            }
        }
    }
    Ok(())
}

/// Returns the HTTP status of each domain and path that this machine serves now.
pub(super) async fn answers(plan: &Plan) -> BTreeMap<String, u16> {
    let mut answers = BTreeMap::new();
    for (host, path) in &plan.domains {
        if let Ok(status) = request(&plan.address, host, path).await {
            answers.insert(format!("{host}{path}"), status);
        }
    }
    answers
}

/// Waits until each domain answers as well as it did before the move.
pub(super) async fn await_answers(plan: &Plan, before: &BTreeMap<String, u16>) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(plan.wait_timeout_s);
    for (host, path) in &plan.domains {
        let Some(&old) = before.get(&format!("{host}{path}")) else { continue };
        loop {
            let problem = match request(&plan.address, host, path).await {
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

/// Asks this machine for a page. DNS may point elsewhere, and the certificate may be a private CA's.
async fn request(address: &str, host: &str, path: &str) -> Result<u16> {
    let exchange = async {
        let connector =
            tokio_rustls::TlsConnector::from(Arc::new(isopod_tls::client_of_any(None)?));
        let socket = TcpStream::connect((address, HTTPS_PORT)).await?;
        let mut stream = connector.connect(ServerName::try_from(host.to_owned())?, socket).await?;
        let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(head.as_bytes()).await?;

        let mut line = [0; b"HTTP/1.1 200".len()];
        stream.read_exact(&mut line).await?;
        Ok(str::from_utf8(&line[b"HTTP/1.1 ".len()..])?.parse()?)
    };
    tokio::time::timeout(REQUEST_TIMEOUT, exchange).await.context("it does not answer")?
}
