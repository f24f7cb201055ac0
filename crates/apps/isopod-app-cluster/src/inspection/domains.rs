//! An application's Ingresses, with their certificates and with what the nodes' proxies have seen.

use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use isopod_app_api::{CertificateHealth, DomainHealth, HealthFault, Traffic};
use isopod_base::times::Timestamp;
use isopod_certificates::Description;
use isopod_client::query;
use isopod_kube_addons::IngressQuestion;
use isopod_kube_addons::orders::{self, Orders};
use isopod_kube_client::{Client, Error, Key};
use isopod_kube_operations::objects;
use isopod_kube_operations::status::Node;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Secret;
use isopod_kube_types::networking::Ingress;
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_proxy::parent::{Overview, RouteOverview};

use crate::Deployed;
use crate::compose::release::urls;
use crate::logs::ask_node;

const NODE_TIMEOUT: Duration = Duration::from_secs(5);

impl Deployed {
    /// Returns its routes, and their faults.
    pub async fn domains(&self) -> Result<(Vec<DomainHealth>, Vec<HealthFault>)> {
        let client = self.client();
        let ingresses: Vec<Ingress> = objects::list(client, &self.query).await?;
        let reported = if ingresses.is_empty() { Vec::new() } else { all_routes(client).await? };

        let (mut domains, mut faults) = (Vec::new(), Vec::new());
        for ingress in &ingresses {
            let name = ingress.key().to_string();
            let service = self.service_of(ingress.label(WORKLOAD_LABEL).unwrap_or_default());
            for (host, path) in urls(ingress) {
                let place = format!("{}{path}", if host.is_empty() { "*" } else { host });
                let shares = reported.iter().filter(|it| it.name == name && it.place == place);
                let shares = Vec::from_iter(shares);

                let (is_tls, certificate) = certificate(client, ingress, host).await?;
                let domain = DomainHealth {
                    host: host.to_owned(),
                    path: path.to_owned(),
                    url: format!("{}://{place}", if is_tls { "https" } else { "http" }),
                    service: service.to_owned(),
                    certificate,
                    traffic: total(&shares),
                };
                let texts = [self.route_fault(&domain, &shares).await, certificate_fault(&domain)];
                let texts = texts.into_iter().flatten();
                faults.extend(texts.map(|text| HealthFault::new(Some(service), text)));
                domains.push(domain);
            }
        }
        faults.dedup();
        Ok((domains, faults))
    }

    /// Returns the worst fault that a node has seen, in the words of the engine's proxy.
    async fn route_fault(
        &self,
        domain: &DomainHealth,
        shares: &[&RouteOverview],
    ) -> Option<String> {
        let url = &domain.url;
        if domain.traffic.as_ref()?.is_in_maintenance {
            return Some(format!("{url} shows its maintenance page"));
        }
        if let Some(cause) = shares.iter().find_map(|it| it.fault.as_ref()) {
            return Some(format!("{url} is down: {cause}"));
        }

        // A path may hold a stored value.
        let path = shares.iter().find_map(|it| it.failing_path.as_ref())?;
        Some(match self.past_values().await {
            Ok(values) => format!("{url}: {}", values.path_mask().conceal(path)),
            Err(_) => format!("{url}: a path keeps failing"),
        })
    }
}

/// Returns the routes of each node that answers. Those of another Kubernetes have none to report.
async fn all_routes(client: &Client) -> Result<Vec<RouteOverview>> {
    let question = serde_json::to_string(&IngressQuestion::Routes)?;
    let route = format!("ingress{}", query(&[("question", &question)]));
    let ask = async |node: &Node| {
        let answer = tokio::time::timeout(NODE_TIMEOUT, ask_node(client, &node.name, &route));
        serde_json::from_slice::<Overview>(&answer.await.ok()?.ok()?).ok()
    };

    let nodes = if_allowed(Node::list(client).await)?;
    let answers = join_all(nodes.iter().filter(|it| it.ready && !it.simulated).map(ask)).await;
    Ok(answers.into_iter().flatten().flat_map(|overview| overview.routes).collect())
}

fn total(shares: &[&RouteOverview]) -> Option<Traffic> {
    let add = |sum: Traffic, share: &&RouteOverview| Traffic {
        requests: sum.requests.saturating_add(share.requests),
        errors: sum.errors.saturating_add(share.errors),
        is_down: sum.is_down || share.fault.is_some(),
        is_in_maintenance: share.own_answer.as_deref() == Some("maintenance"),
    };
    (!shares.is_empty()).then(|| shares.iter().fold(Traffic::default(), add))
}

/// Returns whether a host has TLS, and its certificate if that can be seen.
async fn certificate(
    client: &Client,
    ingress: &Ingress,
    host: &str,
) -> Result<(bool, Option<CertificateHealth>)> {
    // An entry without hosts stands for those of all rules.
    let mut entries = ingress.spec.tls.iter();
    if let Some(own) =
        entries.find(|it| it.hosts.is_empty() || it.hosts.iter().any(|it| it == host))
    {
        let key = Key::new(ingress.namespace(), &own.secret_name);
        let secret: Option<Secret> = if_allowed(objects::find(client, &key).await)?;
        return Ok((true, secret.and_then(|it| describe(&it.data.get("tls.crt")?.0))));
    }
    if !orders::automatic_hosts(ingress).iter().any(|it| it == host) {
        return Ok((false, None));
    }

    let issued = if_allowed(orders::certificate(client, host).await)?;
    let issued = issued.and_then(|it| describe(it.certificate.chain.as_bytes()));
    // Without the orders, the cluster is another Kubernetes, or the user may not look.
    let Some(orders) = if_allowed(Orders::read(client).await)? else { return Ok((true, issued)) };
    let failure = orders.failure(host).map(str::to_owned);
    Ok((true, Some(CertificateHealth { failure, ..issued.unwrap_or_default() })))
}

/// Describes the first certificate of a chain in PEM.
fn describe(chain: &[u8]) -> Option<CertificateHealth> {
    let description = Description::of_der(pem::parse(chain).ok()?.contents()).ok()?;
    let not_after = Some(description.not_after.rfc3339());
    Some(CertificateHealth { issuer: description.issuer, not_after, failure: None })
}

fn certificate_fault(DomainHealth { host, certificate, .. }: &DomainHealth) -> Option<String> {
    let CertificateHealth { not_after, failure, .. } = certificate.as_ref()?;
    if let Some(failure) = failure {
        return Some(format!("the order of a certificate for {host} failed: {failure}"));
    }
    let has_expired = Timestamp::parse(not_after.as_ref()?).ok()? < Timestamp::now();
    has_expired.then(|| format!("the certificate of {host} has expired"))
}

/// Takes what the user may not read for absent.
fn if_allowed<T: Default>(answer: Result<T, Error>) -> Result<T, Error> {
    match answer {
        Err(error) if error.code() == 403 => Ok(T::default()),
        answer => answer,
    }
}
