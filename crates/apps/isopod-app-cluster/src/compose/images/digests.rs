//! Names each pulled image by its digest, so that all nodes run the same, and a rollback is exact.
//!
//! As in Compose, `up` asks a registry about a tag only for `pull_policy: always`, or if the image is
//! missing. Otherwise a service keeps its digest until the engine has a newer image under the tag.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use http::Method;
use isopod_app::{Loss, LossClass};
use isopod_app_api::Promotion;
use isopod_app_checkout::promoted_image;
use isopod_base::times::Timestamp;
use isopod_client::api::optional;
use isopod_compose::{Project, Service};
use isopod_docker_types::ImageInspect;
use isopod_kube_client::Query;
use isopod_kube_compose::{Target, convert};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::is_up;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, Pod, PodTemplateSpec};
use isopod_kube_workload::{MANAGER_LABEL, WORKLOAD_LABEL, object_name};
use isopod_registry::Reference;

use super::split_tag;
use crate::compose::{History, placement, rollout, warn};
use crate::engine::Engine;
use crate::lifecycle::{Controller, view};
use crate::server::Connection;

const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The pod templates of the services that run by a plain tag, as an earlier release left them.
#[derive(Default)]
pub(super) struct Unpinned(BTreeMap<String, PodTemplateSpec>);

/// Pulls the missing images, and gives the target the digest of each that comes from a registry.
pub(super) async fn pin(
    engine: &Engine,
    connection: &Connection,
    query: &Query,
    project: &Project,
    target: &mut Target,
) -> Result<Unpinned> {
    let present = History::read(&connection.client, query).await?.present();
    let pods: Vec<Pod> = objects::list(&connection.client, query).await?;

    let mut unpinned = Unpinned::default();
    for service in project.services.values().filter(|service| may_pull(service)) {
        let image = project.image_of(service);
        let name = object_name(&service.name);
        let old: Controller =
            present.get(&name).map(|it| view(it.controller())).unwrap_or_default();

        let is_always = service.text("pull_policy") == Some("always");
        // The digest that the service has now, if that is for the same tag.
        let running = digest_for_tag(old.image(), &image);

        let pinned = if connection.node.is_none() {
            // This machine's engine says nothing about the nodes, so the digest stays.
            if is_always { None } else { running.map(|digest| with_digest(&image, digest)) }
        } else if image.contains('@') {
            // The compose file names the digest itself.
            obtain(engine, service, &image).await?;
            None
        } else if is_always {
            refresh(engine, service, &image).await?
        } else if old.image() == image {
            // The service runs by its plain tag, so it gets the digest that its pods report. They
            // report one also for an image that no registry has, which must keep its tag.
            if is_made_on_a_node(connection, &image).await {
                continue;
            }
            unpinned.0.insert(service.name.clone(), old.template().clone());
            let in_use = digest_in_use(&pods, &name, &image);
            if let Some(digest) = in_use
                && !pull(engine, service, &with_digest(&image, digest)).await?
            {
                continue;
            }
            choose(engine, connection, service, &image, in_use).await?
        } else {
            choose(engine, connection, service, &image, running).await?
        };
        target.images.extend(pinned.map(|pinned| (service.name.clone(), pinned)));
    }
    Ok(unpinned)
}

/// Gives the services that the project does not build the images of a promotion. Returns a loss for
/// each that the nodes could not pull.
pub(super) async fn promote(
    engine: &Engine,
    promotion: &Promotion,
    project: &Project,
    target: &mut Target,
    unpinned: &mut Unpinned,
) -> Result<BTreeSet<Loss>> {
    let mut losses = BTreeSet::new();
    for service in project.services.values().filter(|service| service.at("build").is_none()) {
        let Some(id) = promoted_image(promotion, project, service)? else { continue };
        let (name, image) = (&service.name, project.image_of(service));
        // Its pods may run another image under the plain tag.
        unpinned.0.remove(name);
        let builds_it = |it: &&Service| it.at("build").is_some() && project.image_of(it) == image;
        let builder = project.services.values().find(builds_it);
        if let Some(built) = builder.and_then(|it| target.images.get(&it.name)).cloned() {
            target.images.insert(name.clone(), built);
            continue;
        }

        let chosen = find(engine, target.images.get(name).unwrap_or(&image)).await?;
        if chosen.is_some_and(|it| it.id == id) {
            continue;
        }

        // A cluster's release names its digest, which the engine forgets once the tag has moved.
        let mut digests = Vec::from_iter(promotion.images.get(name).map(|it| it.name.clone()));
        digests.retain(|name| name.contains('@'));
        digests.extend(find(engine, id).await?.into_iter().flat_map(|it| it.repo_digests));
        let named = own_digest(&image, &digests);
        let pinned = named.and_then(|it| it.split_once('@')).map(|it| with_digest(&image, it.1));
        match pinned {
            Some(pinned) if pull(engine, service, &pinned).await? => {
                target.images.insert(name.clone(), pinned);
            }
            _ => {
                let text = format!(
                    "{name} gets another {image} than {} runs, since no registry has that one",
                    promotion.application
                );
                losses.insert(Loss::new(LossClass::Input, &format!("{name}-image"), text));
            }
        }
    }
    Ok(losses)
}

impl Unpinned {
    /// Takes back the digests that would be the only reason to replace a service's pods.
    pub(super) fn spare(mut self, project: &Project, target: &mut Target) -> Result<()> {
        self.0.retain(|service, _| target.images.contains_key(service));
        if self.0.is_empty() {
            return Ok(());
        }

        let mut plain = target.clone();
        plain.images.retain(|service, _| !self.0.contains_key(service));
        for component in convert(project, &plain)?.services {
            let new: Controller = view(rollout::controller(&component));
            if self.0.get(&component.name) == Some(new.template()) {
                target.images.remove(&component.name);
            }
        }
        Ok(())
    }
}

/// Reports whether a service's image may come from a registry.
pub(crate) fn may_pull(service: &Service) -> bool {
    service.at("build").is_none() && service.text("pull_policy") != Some("never")
}

/// Pulls a tag, and returns its image as `REPOSITORY@DIGEST`.
async fn refresh(engine: &Engine, service: &Service, image: &str) -> Result<Option<String>> {
    let pulled =
        if pull(engine, service, image).await? { find(engine, image).await? } else { None };
    let pinned = pulled.and_then(|it| own_digest(image, &it.repo_digests).map(str::to_owned));
    if pinned.is_none() {
        warn(format!(
            "{image} is left to the nodes, so a release does not notice if its tag has moved"
        ));
    }
    Ok(pinned)
}

/// Returns a tag with its digest, unless it names an image that no registry is known to have.
/// `running` is the digest that the service has for this tag.
pub(crate) async fn choose(
    engine: &Engine,
    connection: &Connection,
    service: &Service,
    image: &str,
    running: Option<&str>,
) -> Result<Option<String>> {
    let mut local = find(engine, image).await?;
    let kept = running.map(|digest| with_digest(image, digest));
    if is_made_on_a_node(connection, image).await {
        // A node's own image wins over the registry's. But a move to the engine only tags the image
        // that other projects have pinned, and those keep their digest.
        let Some(kept) = kept else { return Ok(None) };
        let old = find(engine, &kept).await?;
        let is_same_image = matches!((local, old), (Some(local), Some(old)) if local.id == old.id);
        return Ok(is_same_image.then_some(kept));
    }

    if let Some(name) = &kept {
        // The nodes pull by digest, so this engine's tag may be stale. The service keeps its digest
        // unless the tag names a newer image.
        match (&local, &obtain(engine, service, name).await?) {
            (Some(local), Some(old)) if replaces(local, old) => {}
            (Some(_), None) => {
                warn(format!(
                    "{} keeps {name}, which cannot be compared with this engine's {image}",
                    service.name
                ));
                return Ok(kept);
            }
            _ => return Ok(kept),
        }
    }

    if local.is_none() {
        local = obtain(engine, service, image).await?;
    }
    let named = local.as_ref().and_then(|it| own_digest(image, &it.repo_digests)?.split_once('@'));
    let Some((_, digest)) = named else { return Ok(kept) };

    // The engine gives every image a digest, and only a pull shows that the registry has this one.
    let pinned = with_digest(image, digest);
    if !pull(engine, service, &pinned).await? {
        let name = kept.as_deref().unwrap_or(image);
        warn(format!("the registry has not confirmed {pinned}, so {} runs {name}", service.name));
        return Ok(kept);
    }
    Ok(Some(pinned))
}

/// Reports whether a node has built, loaded or tagged an image of this name. The nodes copy that from
/// each other. If they cannot be asked, the image counts as a registry's, and its pull decides.
pub(super) async fn is_made_on_a_node(connection: &Connection, image: &str) -> bool {
    let client = &connection.client;
    let (repository, tag) = split_tag(image);
    let name = isopod_base::percent::encode_query(format!("{repository}:{tag}"));

    let mut nodes = placement::nodes(client).await.unwrap_or_else(|error| {
        warn(format!("{image} is taken to come from its registry: {error:#}"));
        Vec::new()
    });
    let is_own = |node: &Node| node.label("kubernetes.io/hostname") == connection.node.as_deref();
    nodes.retain(|node| is_own(node) || is_up(node) && node.label(MANAGER_LABEL).is_some());
    nodes.sort_by_key(|node| !is_own(node));
    for node in nodes {
        let path = format!("/api/v1/nodes/{}/proxy/images?name={name}", node.name());
        let request = client.request(Method::GET, &path, Default::default(), Default::default());
        if matches!(tokio::time::timeout(NODE_TIMEOUT, request).await, Ok(Ok(_))) {
            return true;
        }
    }
    false
}

/// Reports whether `new` differs from `old`, and was built no earlier. An image without a valid time
/// of creation counts as the oldest.
fn replaces(new: &ImageInspect, old: &ImageInspect) -> bool {
    let built = |image: &ImageInspect| Timestamp::parse(&image.created).ok().map(|it| it.nanos());
    new.id != old.id && built(new) >= built(old)
}

/// Returns the digest that a service's pods have got for a tag.
fn digest_in_use<'a>(pods: &'a [Pod], workload: &str, image: &str) -> Option<&'a str> {
    let is_own = |pod: &&Pod| {
        pod.label(WORKLOAD_LABEL) == Some(workload)
            && pod.spec.containers.iter().all(|container| container.image == image)
    };
    let mut statuses = pods.iter().filter(is_own).flat_map(|pod| &pod.status.container_statuses);
    let named = statuses.find_map(|it| own_digest(image, std::slice::from_ref(&it.image_id)))?;
    Some(named.split_once('@')?.1)
}

/// Returns the `REPOSITORY@DIGEST` that is of an image's repository.
fn own_digest<'a>(image: &str, digests: &'a [String]) -> Option<&'a str> {
    let repository = |name: &str| Reference::parse(name).ok().map(|it| it.name());
    let wanted = repository(image)?;
    digests.iter().map(String::as_str).find(|it| repository(it).as_ref() == Some(&wanted))
}

/// Returns the digest in `pinned`, if [`with_digest`] has made that name of `image`.
fn digest_for_tag<'a>(pinned: &'a str, image: &str) -> Option<&'a str> {
    let (repository, tag) = split_tag(image);
    pinned.strip_prefix(&format!("{repository}:{tag}@"))
}

/// Returns `REPOSITORY:TAG@DIGEST`. The tag tells the next release what the digest stands for.
fn with_digest(image: &str, digest: &str) -> String {
    let (repository, tag) = split_tag(image);
    format!("{repository}:{tag}@{digest}")
}

/// Returns an image, after a pull if the engine lacks it. A failed pull is no error: the nodes may
/// have credentials, or another node may have the image.
async fn obtain(engine: &Engine, service: &Service, image: &str) -> Result<Option<ImageInspect>> {
    match find(engine, image).await? {
        None if pull(engine, service, image).await? => find(engine, image).await,
        found => Ok(found),
    }
}

async fn find(engine: &Engine, image: &str) -> Result<Option<ImageInspect>> {
    // A node may use another runtime, and a user of the cluster may have no right to the engine.
    if !engine.is_there() {
        return Ok(None);
    }
    Ok(optional(engine.client.images().inspect(image).await)?)
}

async fn pull(engine: &Engine, service: &Service, image: &str) -> Result<bool> {
    engine.pull(image, service.text("platform")).await
}
