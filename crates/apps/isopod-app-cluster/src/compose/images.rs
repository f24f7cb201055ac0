//! Builds a project's images, and gets them to the cluster.
//!
//! | this machine | built images |
//! | --- | --- |
//! | is a node | stay on its engine, from which the other nodes fetch them |
//! | deploys over SSH to a node | are sent to that node's engine |
//! | any, with `--registry` | are pushed |
//! | is no node | are not built: a node must have them already |

pub(crate) mod confinement;
pub(crate) mod digests;
pub(crate) mod logins;

use std::collections::{BTreeSet, HashSet};
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_checkout::{other_builds, promoted_image};
use isopod_app_service::{can_keep_image, consent};
use isopod_client::api::apps::BuildStamp;
use isopod_client::api::optional;
use isopod_command::output::{short_id, stderr};
use isopod_compose::{Project, Service};
use isopod_compose_executor::{ProjectLookup, check_architecture};
use isopod_docker_types::ImageInspect;
use isopod_kube_client::{Object, Query};
use isopod_kube_compose::Target;
use isopod_kube_types::core::Node;
use isopod_kube_workload::object_name;
use serde_json::Value;

use self::confinement::Confinement;
use super::super::engine::Engine;
use super::super::server::{self, Connection};
use super::inputs::Inputs;
use super::{History, warn};
use crate::UpRequest;

/// The field that is added to an image's configuration, so that a release's source keeps the image's
/// [`BuildStamp`].
const STAMP: &str = "BuildStamp";

/// Sets the images that the pods use, and their configurations. A caller with limits gets none of
/// another application's.
pub(super) async fn prepare(
    request: &UpRequest,
    engine: &Engine,
    project: &Project,
    connection: &Connection,
    target: &mut Target,
) -> Result<()> {
    if request.checked_variables.is_none() {
        return provide(request, engine, project, connection, target).await;
    }

    let promotion = request.provenance.upload().and_then(|it| it.promotion.as_ref());
    let source = promotion.map(|it| it.application.as_str());
    let confinement =
        Confinement::read(engine, connection, &request.address, &project.name, source).await?;
    // A promoted image is about to get one of this application's names.
    let promoted = promotion.into_iter().flat_map(|it| it.images.values());
    confinement.check(promoted.map(|it| it.id.clone()).collect()).await?;

    provide(request, engine, project, connection, target).await?;

    let mut images = BTreeSet::new();
    for service in project.services.values().chain(project.disabled.values()) {
        let pinned = target.images.get(&service.name).cloned();
        images.insert(pinned.unwrap_or_else(|| project.image_of(service)));
        images.extend(service.hook_images().map(str::to_owned));
    }
    confinement.check(images).await
}

async fn provide(
    request: &UpRequest,
    engine: &Engine,
    project: &Project,
    connection: &Connection,
    target: &mut Target,
) -> Result<()> {
    let query = request.address.query(&project.name);
    let is_node = connection.node.is_some();
    let is_built = |service: &&Service| service.at("build").is_some() && request.builds;
    let built = Vec::from_iter(project.services.values().filter(is_built));
    let registry = request.registry.as_deref().map(|prefix| prefix.trim_end_matches('/'));
    if let Some(promotion) = request.provenance.upload().and_then(|it| it.promotion.as_ref()) {
        consent(other_builds(promotion, project), &request.accepted)?;
        for service in project.services.values().filter(|it| it.at("build").is_some()) {
            if let Some(id) = promoted_image(promotion, project, service)? {
                check_architecture(&engine.client, project, service, id).await?;
                let name = pin(engine, &project.image_of(service), id, registry).await?;
                target.images.insert(service.name.clone(), name);
            }
        }
    } else if !is_node && registry.is_none() {
        let nodes = &server::nodes(&connection.client).await?;
        built
            .iter()
            .try_for_each(|service| require_on_a_node(&project.image_of(service), nodes))?;
    } else if !built.is_empty() {
        let ids = request.builder.build(project, &built).await?;
        let mut reported = HashSet::new();
        for service in built {
            let image = project.image_of(service);
            let id = ids.get(&image).unwrap_or(&image);
            let equivalent = find_equivalent(engine, connection, &query, service, id).await?;
            let name = match (equivalent, registry) {
                // An equivalent image stays, so that a rebuild alone replaces no pods.
                (Some((running, config)), None) => {
                    report_kept(&image, &mut reported)?;
                    target.image_configs.insert(service.name.clone(), config);
                    running
                }
                _ => pin(engine, &image, id, registry).await?,
            };
            target.images.insert(service.name.clone(), name);
        }
    }

    let mut unpinned = digests::pin(engine, connection, &query, project, target).await?;
    if let Some(promotion) = request.provenance.upload().and_then(|it| it.promotion.as_ref()) {
        consent(
            digests::promote(engine, promotion, project, target, &mut unpinned).await?,
            &request.accepted,
        )?;
    }
    read_configs(engine, project, target).await;
    warn_of_unknown(project, target);
    unpinned.spare(project, target)
}

/// Says that a built image is not used, once for all services that share it.
fn report_kept(image: &str, reported: &mut HashSet<String>) -> Result<()> {
    if reported.insert(image.to_owned()) {
        writeln!(stderr(), "Image {image}  Kept: the one that runs has the same inputs")?;
    }
    Ok(())
}

/// Returns the name and the configuration of the image that a service runs, if that has the inputs of
/// the one that was just built.
async fn find_equivalent(
    engine: &Engine,
    connection: &Connection,
    query: &Query,
    service: &Service,
    id: &str,
) -> Result<Option<(String, Value)>> {
    let built = engine.client.images().inspect(id).await?;
    let Some(new) = BuildStamp::parse(&built.comment) else { return Ok(None) };

    let history = History::read(&connection.client, query).await?;
    let summary =
        history.application.current_release().and_then(|it| it.services.get(&service.name));
    let Some(summary) = summary else { return Ok(None) };

    // A running image without a stamp can only be compared directly with the new image.
    if let Some(present) = optional(engine.client.images().inspect(&summary.image).await)?
        && BuildStamp::parse(&present.comment).is_none()
    {
        let config = config_of(&present)?;
        return Ok(can_keep_image(&present, &built).then(|| (summary.image.clone(), config)));
    }

    // The engine may lack the image, so the stamp is read from the release's source.
    if summary.source_id.is_empty() {
        return Ok(None);
    }
    let Some(source) = history.source(&connection.client, &summary.source_id).await? else {
        return Ok(None);
    };
    let Some((name, config)) = Inputs::image_of(&source, &service.name)? else { return Ok(None) };

    let is_equivalent =
        BuildStamp::parse(config[STAMP].text()).is_some_and(|old| old.stands_for(&new));
    // If no node has the running image any more, `up` must replace it with the new one.
    let is_kept = is_equivalent && digests::is_made_on_a_node(connection, &name).await;
    Ok(is_kept.then_some((name, config)))
}

/// Names the images whose configuration is not known, since it says where they keep their data.
fn warn_of_unknown(project: &Project, target: &Target) {
    for (name, service) in &project.services {
        if !target.image_configs.contains_key(name)
            && !target.image_volumes.contains_key(&object_name(name))
        {
            warn(format!(
                "the image {} is not on this machine, so its VOLUMEs are not known; {name} keeps only \
                 the data in the volumes that the compose file lists",
                project.image_of(service)
            ));
        }
    }
}

/// Reads the health checks and ports of the images that the engine has.
///
/// This machine need not have the images, or an engine at all, so a failed request is no error.
/// A deployment names the services that are left without a configuration in [`warn_of_unknown`].
pub(crate) async fn read_configs(engine: &Engine, project: &Project, target: &mut Target) {
    for service in project.services.values() {
        let name = target.images.get(&service.name).cloned();
        let name = name.unwrap_or_else(|| project.image_of(service));
        if let Ok(mut image) = engine.inspect(&name).await {
            let config = with_stamp(image["Config"].take(), image["Comment"].text());
            target.image_configs.insert(service.name.clone(), config);
        }
    }
}

/// Returns an image's configuration, as a target and a source keep it.
pub(crate) fn config_of(image: &ImageInspect) -> Result<Value> {
    Ok(with_stamp(serde_json::to_value(&image.config)?, &image.comment))
}

fn with_stamp(mut config: Value, comment: &str) -> Value {
    if BuildStamp::parse(comment).is_some() {
        config[STAMP] = comment.into();
    }
    config
}

/// Returns the flags by which a compose command of the engine loads the same project.
pub(crate) fn project_words(lookup: &ProjectLookup, project: &Project) -> Vec<String> {
    let mut words = vec![format!("--project-name={}", project.name)];
    words.push(format!("--project-directory={}", project.directory.display()));
    // The project of a lone Dockerfile names a file that does not exist. All real files have just
    // been read, so `is_file` drops none of them.
    let files = project.files.iter().filter(|file| file.is_file());
    words.extend(files.map(|file| format!("--file={}", file.display())));
    for (flag, values) in [("env-file", &lookup.env_files), ("profile", &lookup.profiles)] {
        words.extend(values.iter().map(|value| format!("--{flag}={value}")));
    }
    words
}

/// Tags an image with its ID, so that a rebuild rolls out and no node runs an older copy.
async fn pin(engine: &Engine, image: &str, id: &str, registry: Option<&str>) -> Result<String> {
    let found =
        engine.inspect(id).await.with_context(|| format!("cannot find the image {image}"))?;
    let repository = split_tag(image).0;
    let repository = match registry {
        Some(prefix) => format!("{prefix}/{}", repository.rsplit('/').next().unwrap_or_default()),
        None => repository.to_owned(),
    };
    let pinned = format!("{repository}:id-{}", short_id(found["Id"].text()));
    let tagged = engine.client.images().tag(id, &pinned).await;
    tagged.with_context(|| format!("cannot tag {image} as {pinned}"))?;
    if registry.is_some() {
        ensure!(engine.run(["push", "--quiet", "--", &pinned])?, "cannot push {pinned}");
    }
    Ok(pinned)
}

/// Splits an image's name into its repository and its tag. A registry's port is no tag.
pub(crate) fn split_tag(image: &str) -> (&str, &str) {
    image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((image, "latest"))
}

/// Fails unless a node has the image, which this machine cannot build for the cluster.
fn require_on_a_node(image: &str, nodes: &[Node]) -> Result<()> {
    let familiar = |name: &str| {
        let (repository, tag) = split_tag(name);
        format!(
            "{}:{tag}",
            repository.trim_start_matches("docker.io/").trim_start_matches("library/")
        )
    };
    let images = nodes.iter().flat_map(|node| &node.status.images);
    let mut names = images.flat_map(|listed| &listed.names);
    if !names.any(|name| familiar(name.as_str()) == familiar(image)) {
        bail!(
            "no node has the image {image}, and this machine is not a node of the cluster\n\
             Add --registry HOST/PATH to push the built images to a registry that the nodes can \
             reach, run the command on a node, or add --no-build if the nodes can pull {image}."
        );
    }
    Ok(writeln!(
        stderr(),
        "Using the nodes' image {image}; --registry would build and push a new one"
    )?)
}
