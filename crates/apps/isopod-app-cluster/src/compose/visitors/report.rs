//! The part of `status` that asks where DNS sends a cluster's visitors.

use std::time::Duration;

use anyhow::Result;
use futures_util::{StreamExt, stream};
use isopod_kube_client::{Client, Key};
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::coordination::Lease;
use isopod_kube_types::core::Node;
use isopod_proxy::issuer::is_local_name;
use tokio::time::sleep;

use super::{FLOATING_LEASE, FLOATING_PROBLEM, Journal, addresses_of, hosts, real_nodes};

/// The time for all lookups. `status` must also work on a machine without a resolver.
const LOOKUP_TIME: Duration = Duration::from_secs(2);
const CONCURRENT_LOOKUPS: usize = 16;

/// The machines at which a cluster's domains point.
#[derive(Debug, Default)]
pub struct Reachability {
    /// Each domain that resolves to any machine, with the names of those machines.
    pub domains: Vec<(String, Vec<String>)>,
    /// The failures of the DNS provider and of the floating address's provider.
    pub problems: Vec<String>,
}

impl Reachability {
    /// Resolves the domains. One that does not resolve, or only to a CDN or a floating address, is left out.
    pub async fn examine(client: &Client) -> Result<Self> {
        let key = Key::new("kube-system", FLOATING_LEASE);
        let lease: Option<Lease> = objects::find(client, &key).await?;
        let floating = lease.and_then(|it| it.annotation(FLOATING_PROBLEM).map(str::to_owned));
        let problems = Journal::read(client).await?.problem.into_iter().chain(floating).collect();

        let nodes = real_nodes(client).await?;
        if nodes.len() < 2 {
            return Ok(Self { problems, ..Self::default() });
        }

        let resolve = async |host: String| {
            let found = isopod_http::lookup(&host).await.unwrap_or_else(|error| {
                tracing::debug!("{error}");
                Vec::new()
            });
            let is_target = |node: &&Node| addresses_of(node).iter().any(|it| found.contains(it));
            (host, Vec::from_iter(nodes.iter().filter(is_target).map(|it| it.name().to_owned())))
        };
        let mut public = hosts(client).await?;
        public.retain(|host| !host.starts_with('*') && !is_local_name(host));
        let lookups = stream::iter(public).map(resolve).buffer_unordered(CONCURRENT_LOOKUPS);

        let mut domains: Vec<_> = lookups.take_until(sleep(LOOKUP_TIME)).collect().await;
        domains.retain(|(_, machines)| !machines.is_empty());
        domains.sort();
        Ok(Self { domains, problems })
    }
}
