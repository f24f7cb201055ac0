//! Creates, starts and replaces the containers of services.

use isopod_client::ClientError;
use isopod_client::api::{RemoveOptions, optional};
use isopod_compose::Service;
use isopod_docker_types::{ContainerCreateRequest, ContainerInspect, EndpointSettings, MountPoint};

use crate::copies::TEXT_INFIX;
use crate::error::Result;
use crate::event::{Object, Status};
use crate::execute::Executor;
use crate::hooks;
use crate::observe::{Labeled, containers};
use crate::release;
use crate::request::{Surroundings, endpoints, request};
use crate::secrets::{copy_texts, text_mounts};

const FORCE: RemoveOptions = RemoveOptions { force: true, volumes: false };

/// The definition of one container, which `run` adjusts before it is created.
#[derive(Debug, Clone)]
pub struct ContainerSpec {
    /// The request, with the first network.
    pub request: ContainerCreateRequest,
    /// The other networks, by name.
    pub more_networks: Vec<(String, EndpointSettings)>,
}

impl ContainerSpec {
    /// Returns the volumes that hold secrets and configs for this container alone.
    #[must_use]
    pub fn own_volumes(&self) -> Vec<String> {
        let mounts = self.request.host_config.iter().flat_map(|host| &host.mounts);
        let own = mounts.filter(|it| it.kind == "volume" && it.source.contains(TEXT_INFIX));
        own.map(|mount| mount.source.clone()).collect()
    }
}

/// Returns the definition of a service's container. `previous` are the mounts of its predecessor.
pub async fn container_spec(
    executor: &Executor<'_>,
    service: &Service,
    number: u32,
    previous: &[MountPoint],
) -> Result<ContainerSpec> {
    let (client, project) = (executor.client, executor.project);
    let image = client.images().inspect(&executor.image_reference(service)).await?;
    executor.uploads.provide(executor, service, &image.id).await?;

    let mut around = Surroundings {
        image: image.id,
        image_volumes: image
            .config
            .map(|config| config.volumes.into_keys().collect())
            .unwrap_or_default(),
        previous_mounts: previous.to_vec(),
        ..Surroundings::default()
    };
    if !service.shared_with().is_empty() {
        for container in containers(client, &project.name).await? {
            around.containers.entry(container.service().to_owned()).or_insert(container.id);
        }
    }
    let more_networks = endpoints(project, service, number).into_iter().skip(1).collect();
    let mut request = request(project, service, number, &around)?;
    if executor.supervision.image_ids.contains_key(&service.name) {
        // The name reads better in lists, but may have moved on to another image.
        let named = optional(client.images().inspect(&request.config.image).await)?;
        if named.is_none_or(|image| image.id != around.image) {
            request.config.image.clone_from(&around.image);
        }
    }
    let declared = |variable: &str| {
        let name = variable.split('=').next().unwrap_or_default();
        service.at("environment").is_some_and(|environment| environment.get(name).is_some())
    };
    request.config.env.extend(
        executor.default_environment.iter().filter(|variable| !declared(variable)).cloned(),
    );
    if let Some(host) = &mut request.host_config {
        for mount in host.mounts.iter_mut().filter(|mount| mount.kind == "image") {
            mount.source = executor.mounted_reference(service, &mount.source).to_owned();
        }
        host.mounts.extend(text_mounts(executor, service, &around.image).await?);

        let record = release::record(project, service, &around.image, executor.deployed_at_ns);
        if record.is_none() {
            let name = &service.name;
            executor.warn(format!("service {name}: its definition is too large to roll back to"));
        }
        host.annotations.extend(record.map(|record| (release::CURRENT.to_owned(), record)));
    }
    Ok(ContainerSpec { request, more_networks })
}

/// Returns the definition of the container that replaces `old`, with its volumes and its history.
pub(crate) async fn successor_spec(
    executor: &Executor<'_>,
    service: &Service,
    number: u32,
    old: &ContainerInspect,
) -> Result<ContainerSpec> {
    let previous = if executor.renew_volumes { &[][..] } else { &old.mounts };
    let mut spec = container_spec(executor, service, number, previous).await?;
    if let Some(host) = &mut spec.request.host_config {
        release::inherit(&mut host.annotations, old);
    }
    Ok(spec)
}

/// Creates a container, connects its networks, and copies its secrets and configs in.
pub async fn create_container(
    executor: &Executor<'_>,
    service: &Service,
    name: &str,
    spec: ContainerSpec,
) -> Result<()> {
    let (client, project) = (executor.client, executor.project);
    let platform = project.platform_of(service).unwrap_or_default();
    let mut request = spec.request;
    let mut created = client.containers().create(name, platform, &request).await;
    // A limited socket may forbid annotations, and the container runs as well without ours.
    if created.as_ref().is_err_and(|error| error.status() == Some(403))
        && request.host_config.as_mut().is_some_and(|host| release::strip(&mut host.annotations))
    {
        created = client.containers().create(name, platform, &request).await;
    }
    let created = created?;
    for warning in &created.warnings {
        executor.warn(format!("{name}: {warning}"));
    }
    let complete = async {
        for (network, endpoint) in spec.more_networks {
            client.networks().connect(&network, &created.id, endpoint).await?;
        }
        copy_texts(client, project, service, &created.id).await
    };
    let result = complete.await;
    if result.is_err() {
        // The next `up` must not start an incomplete container.
        if let Err(error) = client.containers().remove(&created.id, FORCE).await {
            let cause = isopod_base::chain(&error);
            executor.warn(format!("remove the incomplete container {name} yourself: {cause}"));
        }
    }
    result
}

/// Starts a container and runs its `post_start` hooks.
pub async fn start_container(executor: &Executor<'_>, name: &str) -> Result<()> {
    executor.client.containers().start(name).await?;
    executor.status(Object::Container, name, Status::Started);
    hooks::post_start(executor, name).await
}

/// Replaces a container. The old one runs until the new one exists, where the engine allows that.
pub(crate) async fn recreate(
    executor: &Executor<'_>,
    service: &Service,
    number: u32,
    name: &str,
    id: &str,
) -> Result<()> {
    let containers = executor.client.containers();
    let old = containers.inspect(id).await?;
    let old_name = old.name.trim_start_matches('/');
    let spec = successor_spec(executor, service, number, &old).await?;

    let interim_name = format!("{}_{old_name}", id.get(..12).unwrap_or(id));
    let renamed = containers.rename(id, &interim_name).await;
    let stops_early = renamed.as_ref().is_err_and(is_overlay_refusal);
    if stops_early {
        executor.stop(id).await?;
        if let Err(error) = containers.rename(id, &interim_name).await {
            start_container(executor, old_name).await?;
            return Err(error.into());
        }
    } else {
        renamed?;
    }

    // While a successor exists, the proxy holds the service's requests and keeps its domains.
    if let Err(error) = create_container(executor, service, name, spec).await {
        containers.rename(id, old_name).await?;
        if stops_early {
            start_container(executor, old_name).await?;
        }
        return Err(error);
    }
    if !stops_early && let Err(error) = executor.stop(id).await {
        containers.remove(name, FORCE).await?;
        containers.rename(id, old_name).await?;
        return Err(error);
    }
    Ok(containers.remove(id, FORCE).await?)
}

/// Reports whether dockerd has refused to rename a container because it runs on an overlay network
/// (moby/moby#42351). Only the message tells.
fn is_overlay_refusal(error: &ClientError) -> bool {
    error.refusal().is_some_and(|refusal| refusal.message.contains("endpoint_table"))
}
