//! The routes of an application that moves. Its visitors reach the old machine until DNS has changed.
//!
//! A forwarder is a container that never runs. It has a service's labels for the proxy, and one more
//! that names the new machine. Compose takes it for one of `run`, and so leaves it alone.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::Result;
use isopod_client::Client;
use isopod_client::api::apps::FORWARD_LABEL;
use isopod_client::api::{RemoveOptions, optional};
use isopod_compose::{Project, labels};
use isopod_compose_executor::{Labeled, all_containers, containers, routes};
use isopod_docker_types::{ContainerCreateRequest, ContainerSummary};
use isopod_proxy::settings::RouteSpec;

use super::super::record::Container;

const PROXY_PREFIX: &str = "isopod.proxy.";
const DOMAIN_LABEL: &str = "isopod.proxy.domain";

pub(super) fn has_domain(container: &ContainerSummary) -> bool {
    container.labels.contains_key(DOMAIN_LABEL)
}

/// Returns the routes that judge a visitor by the address. The new machine sees only the old one's.
pub(super) fn routes_by_address(project: &Project) -> Result<Vec<RouteSpec>> {
    let mut all = Vec::new();
    for service in project.services.values() {
        all.extend(routes::of(service)?);
    }
    let has = |route: &RouteSpec, key: &str| route.values.get(key).is_some_and(|it| it != "off");
    all.retain(|route| has(route, "allow") || has(route, "rate_limit"));
    Ok(all)
}

/// Reports whether a route believes one of these addresses about its visitors.
pub(super) fn trusts(route: &RouteSpec, addresses: &[IpAddr]) -> bool {
    addresses.iter().any(|address| route.options.trusts(*address))
}

/// Creates the missing forwarders of a project's services, and returns the names of all.
pub(super) async fn create_all(engine: &Client, project: &str, to: IpAddr) -> Result<Vec<String>> {
    for container in containers(engine, project).await?.iter().filter(|it| has_domain(it)) {
        let name = format!("{project}-{}-moved", container.service());
        if optional(engine.containers().inspect(&name).await)?.is_some() {
            continue;
        }

        let mut request = ContainerCreateRequest::default();
        request.config.image.clone_from(&container.image_id);
        request.config.entrypoint = Some(vec!["/this-service-has-moved".to_owned()].into());
        request.host_config.get_or_insert_default().network_mode = "none".to_owned();
        request.config.labels.clone_from(&container.labels);
        request.config.labels.retain(|label, _| {
            label.starts_with(PROXY_PREFIX)
                || [labels::PROJECT, labels::SERVICE].contains(&&**label)
        });
        request.config.labels.insert(labels::ONE_OFF.to_owned(), "True".to_owned());
        request.config.labels.insert(FORWARD_LABEL.to_owned(), to.to_string());
        engine.containers().create(&name, "", &request).await?;
    }
    Ok(list(engine, project).await?.iter().map(|it| it.name().to_owned()).collect())
}

/// Removes the forwarders that an earlier move has left.
pub(super) async fn remove_all(engine: &Client, project: &str) -> Result<()> {
    for forwarder in list(engine, project).await? {
        let options = RemoveOptions { volumes: true, ..RemoveOptions::default() };
        optional(engine.containers().remove(&forwarder.id, options).await)?;
    }
    Ok(())
}

/// Returns the cause for each URL of these containers that the proxy cannot serve.
pub(super) async fn probe(engine: &Client, due: &[Container]) -> Result<BTreeMap<String, String>> {
    let mut failures = BTreeMap::new();
    for Container { id, .. } in due {
        if engine.containers().inspect(id).await?.config.labels.contains_key(DOMAIN_LABEL) {
            let probes = engine.proxy().probe(id).await?;
            failures.extend(probes.into_iter().filter_map(|it| Some((it.url, it.failure?))));
        }
    }
    Ok(failures)
}

async fn list(engine: &Client, project: &str) -> Result<Vec<ContainerSummary>> {
    let mut all = all_containers(engine, project).await?;
    all.retain(|container| container.labels.contains_key(FORWARD_LABEL));
    Ok(all)
}
