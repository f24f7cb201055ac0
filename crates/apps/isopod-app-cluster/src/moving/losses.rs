//! The things that work now, and would not after a move. They come from what the source serves, since
//! the compose file does not know of labels' routes or of other projects.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Result, ensure};
use isopod_client::api::ProxyRoute;
use isopod_command::Parsed;
use isopod_command::output::sanitize;
use isopod_compose_executor::Labeled;
use isopod_docker_types::{ContainerSummary, Filters};
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use isopod_kube_workload::extension::SHARED_NETWORK_PREFIX;
use isopod_transaction::review;

use crate::compose::unmounted;

/// The engine's own networks, on which containers have no names.
const PREDEFINED_NETWORKS: [&str; 3] = ["bridge", "host", "none"];
const PROJECT_LABEL: &str = "com.docker.compose.project";

/// Rows of the plan.
#[derive(Default)]
pub(super) struct Losses(BTreeSet<String>);

impl Losses {
    /// Adds the engine's routes that are not among the hosts and paths of the new place.
    pub(super) fn add_routes(
        &mut self,
        served: &[ProxyRoute],
        planned: &BTreeSet<(String, String)>,
    ) {
        for ProxyRoute { host, path, service, .. } in served {
            let is_same = |(its_host, its_path): &(String, String)| {
                its_host == host && its_path.trim_end_matches('/') == path.trim_end_matches('/')
            };
            if !planned.iter().any(is_same) {
                let advice =
                    format!("a cluster reads no labels: put it into x-isopod of {service}");
                self.add(&format!("route {host}{path}"), &advice);
            }
        }
    }

    /// Adds the running containers of others that share a network with a project's `own`.
    pub(super) async fn add_engine_peers(
        &mut self,
        engine: &isopod_client::Client,
        project: &str,
        own: &[ContainerSummary],
    ) -> Result<()> {
        let mut networks =
            BTreeSet::from_iter(own.iter().flat_map(|it| it.network_settings.networks.keys()));
        networks.retain(|name| !PREDEFINED_NETWORKS.contains(&name.as_str()));

        for other in engine.containers().list(false, &Filters::default()).await? {
            let peer = match other.labels.get(PROJECT_LABEL) {
                Some(name) if name == project => continue,
                Some(name) => format!("the project {name}"),
                None => format!("the container {}", other.name()),
            };
            for network in other.network_settings.networks.keys().filter(|it| networks.contains(it))
            {
                self.add(&format!("network {network}"), &format!("{peer} is on it too, and stays"));
            }
        }
        Ok(())
    }

    /// Adds the pods of others that share a network with a project's.
    pub(super) async fn add_cluster_peers(
        &mut self,
        client: &Client,
        project: &Query,
    ) -> Result<()> {
        let own: Vec<Pod> = objects::list(client, project).await?;
        for label in BTreeSet::from_iter(own.iter().flat_map(|pod| pod.metadata.labels.keys())) {
            let Some(network) = label.strip_prefix(SHARED_NETWORK_PREFIX) else { continue };
            let members = Query { labels: label.to_owned(), ..Query::default() };
            for pod in objects::list::<Pod>(client, &members).await? {
                if pod.is_active() && own.iter().all(|it| it.uid() != pod.uid()) {
                    let reason = format!("pods of {} are on it too, and stay", pod.namespace());
                    self.add(&format!("network {network}"), &reason);
                }
            }
        }
        Ok(())
    }

    /// Adds the data that a project's containers have outside any volume.
    pub(super) async fn add_engine_layers(
        &mut self,
        engine: &isopod_client::Client,
        own: &[ContainerSummary],
    ) -> Result<()> {
        for container in own {
            let data = isopod_app_service::data_in_layer(engine, container).await?;
            if !data.is_empty() {
                self.add(
                    "data",
                    &review::unmounted_data((&container.name().to_owned(), &data)).text,
                );
            }
        }
        Ok(())
    }

    /// Adds the data that its pods have there.
    pub(super) async fn add_pod_layers(
        &mut self,
        client: &Client,
        project: &str,
        query: &Query,
    ) -> Result<()> {
        for loss in Box::pin(unmounted::losses(client, project, query)).await? {
            self.add("data", &loss.text);
        }
        Ok(())
    }

    /// Adds the projects' containers that use the image `id`. The move gives its `name` to another
    /// image, which their next release would get.
    pub(super) async fn add_image_users(
        &mut self,
        engine: &isopod_client::Client,
        name: &str,
        id: &str,
    ) -> Result<()> {
        for other in engine.containers().list(true, &Filters::default()).await? {
            if other.image_id == id && other.labels.contains_key(PROJECT_LABEL) {
                self.add(
                    &format!("image {name}"),
                    &format!("{} has another version of it", other.name()),
                );
            }
        }
        Ok(())
    }

    /// Adds a heartbeat that must stay, since it also watches another container of the old machine.
    pub(super) fn add_heartbeat(&mut self, name: &str, other: &str) {
        let reason = format!(
            "it watches {other} too: add one to the new machine with `isopod site alerts add`"
        );
        self.add(&format!("heartbeat {name}"), &reason);
    }

    /// Adds the visitors of a route that cannot tell them apart while the old machine forwards them.
    pub(super) fn add_visitors(&mut self, domains: &str, old_addresses: &[IpAddr]) {
        let addresses = Vec::from_iter(old_addresses.iter().map(IpAddr::to_string)).join(", ");
        let reason = format!(
            "until DNS has changed, allow and rate_limit see only the old machine: first deploy with \
             the address that the new one sees of it in trusted_proxies. It has {addresses}"
        );
        self.add(&format!("visitors of {domains}"), &reason);
    }

    fn add(&mut self, subject: &str, reason: &str) {
        self.0.insert(format!("LOSE\t{}\t{}", sanitize(subject), sanitize(reason)));
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = String> {
        self.0.iter().cloned()
    }

    /// Fails if there are any, unless the user accepts them.
    pub(super) fn check(&self, flags: &Parsed) -> Result<()> {
        ensure!(
            self.0.is_empty() || flags.on("force"),
            "nothing was moved, since what is marked LOSE would stop working; --force accepts that"
        );
        Ok(())
    }
}
