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
    /// Returns its routes, their faults, and a sentence for each node whose share of them is missing.
    pub async fn domains(&self) -> Result<(Vec<DomainHealth>, Vec<HealthFault>, Vec<String>)> {
        let client = self.client();
        let ingresses: Vec<Ingress> = objects::list(client, &self.query).await?;
        let (reported, gaps) =
            if ingresses.is_empty() { Default::default() } else { all_routes(client).await? };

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
        Ok((domains, faults, gaps))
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

/// Returns the routes of all nodes that are ready, and a sentence for each that does not answer.
async fn all_routes(client: &Client) -> Result<(Vec<RouteOverview>, Vec<String>)> {
    let question = serde_json::to_string(&IngressQuestion::Routes)?;
    let route = format!("ingress{}", query(&[("question", &question)]));
    let ask = async |node: &Node| -> Result<Overview> {
        let answer = tokio::time::timeout(NODE_TIMEOUT, ask_node(client, &node.name, &route));
        Ok(serde_json::from_slice(&answer.await??)?)
    };

    let mut nodes = if_allowed(Node::list(client).await)?;
    nodes.retain(|node| node.ready && !node.simulated);
    let answers = join_all(nodes.iter().map(ask)).await;
    Ok(unite(nodes.iter().map(|node| node.name.as_str()).zip(answers)))
}

fn unite<'a>(
    answers: impl IntoIterator<Item = (&'a str, Result<Overview>)>,
) -> (Vec<RouteOverview>, Vec<String>) {
    let (mut routes, mut gaps) = (Vec::new(), Vec::new());
    for (node, answer) in answers {
        match answer {
            Ok(overview) => routes.extend(overview.routes),
            // Another Kubernetes has no such proxy, and its user need not have the right to ask.
            Err(error) if matches!(error.downcast_ref().map(Error::code), Some(403 | 404)) => {}
            Err(error) => gaps.push(format!("the proxy on {node} does not answer: {error:#}")),
        }
    }
    (routes, gaps)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_is_a_gap() {
        let overview = Overview { routes: vec![RouteOverview::default()], ..Overview::default() };
        let (routes, gaps) = unite([("a", Ok(overview)), ("b", Err(anyhow::anyhow!("refused")))]);
        assert_eq!(routes.len(), 1);
        assert_eq!(gaps, ["the proxy on b does not answer: refused"]);
    }
}
