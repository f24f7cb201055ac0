//! `isopod up` and `isopod down` for a folder of manifests.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_app_checkout::Provenance;
use isopod_command::output::stdout;
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_kube_client::{Client, Discovery, Object, Patch, Query, Resource};
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::manifests::{self, Folder, Manifest};
use crate::server::{self, Connection, Policy};
use crate::{Address, MANAGER, causes, compose, images, readiness, wait_timeout};

/// How often, 100 ms apart, discovery is asked for a kind whose CRD was just applied.
const DISCOVERY_TRIES: u32 = 30;

pub(crate) const FLAGS: &[Flag] = &[
    boolean("cluster", ' ', "Use the cluster even for a compose file or a Dockerfile"),
    text("context", ' ', "Context of the kubeconfig to use"),
    text("host", 'H', "Use the cluster of ssh://USER@HOST; --kubeconfig is then a path there"),
    text("kubeconfig", ' ', "Path of the kubeconfig (default: $KUBECONFIG, or the local server's)"),
    text(
        "namespace",
        'n',
        "Namespace of objects that name none (default for compose: the project's name)",
    ),
];

/// The flags of `up` and `down` that a folder of manifests takes.
pub const MANIFEST_FLAGS: [&str; 14] = [
    "accept",
    "build",
    "cluster",
    "context",
    "detach",
    "dry-run",
    "host",
    "kubeconfig",
    "namespace",
    "no-build",
    "now",
    "volumes",
    "wait",
    "wait-timeout",
];

/// Returns whether the operands of an `up` or `down` without `--cluster` name a folder of manifests.
pub fn names_manifests(operands: &[String]) -> bool {
    operands.len() < 2 && manifests::is_only_manifests(operands.first())
}

/// Returns the namespace of the manifests that name none.
fn default_namespace<'a>(flags: &'a Parsed, connection: &'a Connection) -> &'a str {
    flags.get("namespace").unwrap_or(&connection.config.namespace)
}

fn folder(flags: &Parsed) -> Result<Folder> {
    Folder::read(Path::new(flags.operands.first().map_or(".", String::as_str)))
}

/// Builds the images of a folder of manifests, applies it, and waits for its workloads.
pub async fn apply_manifests(
    address: &Address,
    flags: &Parsed,
    provenance: &Provenance,
) -> Result<()> {
    let mut folder = folder(flags)?;
    let builds = if flags.on("no-build") { Vec::new() } else { images::plan(&folder) };
    builds.iter().try_for_each(|build| provenance.check_context_fetched(&build.context))?;
    if flags.on("dry-run") {
        for build in &builds {
            writeln!(stdout(), "build {} from {}", build.image, build.context.display())?;
        }
        for manifest in &folder.manifests {
            writeln!(stdout(), "apply {}", manifest.label())?;
        }
        return Ok(());
    }

    let connection = server::connect(address, Policy::Start).await?;
    let client = connection.client.clone();
    let namespace = default_namespace(flags, &connection);
    let engine = Engine::of(address)?;
    for build in &builds {
        let id = build.run(&engine).await?;
        for manifest in &mut folder.manifests {
            images::pin(&mut manifest.object, &build.image, &id);
        }
    }

    let mut discovery = Discovery::fetch(&client).await?;
    let mut applied = Vec::new();
    for mut manifest in folder.manifests {
        let (resource, object) = apply(&client, &mut discovery, &mut manifest, namespace)
            .await
            .with_context(|| format!("{}: cannot apply {}", manifest.place, manifest.label()))?;
        writeln!(stdout(), "{} applied", manifest.label())?;
        applied.push((resource, object));
    }

    let kubectl = causes::Kubectl::of(address);
    readiness::wait(&client, &mut applied, wait_timeout(flags), kubectl).await?;
    readiness::print_urls(&client, &connection.address(), &applied).await
}

/// Applies a manifest, and returns its resource and the stored object.
async fn apply(
    client: &Client,
    discovery: &mut Discovery,
    manifest: &mut Manifest,
    namespace: &str,
) -> Result<(Resource, Value)> {
    let resource = await_resource(client, discovery, &manifest.object).await?;
    manifest.place_in(&resource, namespace);

    let path = resource.path(&manifest.object.key());
    let path = format!("{path}?fieldManager={MANAGER}&force=true&fieldValidation=Strict");
    let object = client.patch(&path, Patch::Apply, &manifest.object).await?;
    Ok((resource, object))
}

async fn await_resource(
    client: &Client,
    discovery: &mut Discovery,
    object: &Value,
) -> Result<Resource> {
    let (version, kind) = (object["apiVersion"].text(), object["kind"].text());
    for _ in 0..DISCOVERY_TRIES {
        if let Some(found) = discovery.of_kind(version, kind) {
            return Ok(found.resource.clone());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        *discovery = Discovery::fetch(client).await?;
    }
    bail!(
        "the server has no kind {kind:?} in version {version:?}; check the spelling, or install its CRD"
    )
}

/// Runs `down --cluster`, for manifests or a compose project.
pub async fn down(address: &Address, flags: &Parsed) -> Result<()> {
    if compose::names_project(flags) {
        return compose::down(address, flags).await;
    }
    let folder = folder(flags)?;
    let connection = server::connect(address, Policy::Running).await?;
    let client = connection.client.clone();
    let namespace = default_namespace(flags, &connection);
    let discovery = Discovery::fetch(&client).await?;
    for mut manifest in folder.manifests.into_iter().rev() {
        let object = &manifest.object;
        // A kind that the server lacks has no objects, as after the deletion of its CRD.
        let Some(found) = discovery.of_kind(object["apiVersion"].text(), object["kind"].text())
        else {
            continue;
        };
        manifest.place_in(&found.resource, namespace);
        if !flags.on("volumes") && holds_data(&client, &manifest.object).await? {
            writeln!(stdout(), "{} kept; --volumes deletes it", manifest.label())?;
            continue;
        }
        if flags.on("dry-run") {
            writeln!(stdout(), "delete {}", manifest.label())?;
            continue;
        }
        delete(&client, &found.resource, &manifest.object).await?;
        if flags.on("volumes") && found.resource == Resource::STATEFUL_SETS {
            delete_claims(&client, &manifest).await?;
        }
    }
    Ok(())
}

async fn holds_data(client: &Client, object: &Value) -> Result<bool> {
    Ok(match object["kind"].text() {
        "Namespace" => !client
            .list(&Resource::PERSISTENT_VOLUME_CLAIMS, &Query::in_namespace(object.name()))
            .await?
            .is_empty(),
        kind => kind.starts_with("PersistentVolume"),
    })
}

/// Deletes the claims that a StatefulSet created, which are named `TEMPLATE-SET-ORDINAL`.
async fn delete_claims(client: &Client, Manifest { object: set, .. }: &Manifest) -> Result<()> {
    for claim in client
        .list(&Resource::PERSISTENT_VOLUME_CLAIMS, &Query::in_namespace(set.namespace()))
        .await?
    {
        let is_source = |template: &Value| {
            let ordinal =
                claim.name().strip_prefix(&format!("{}-{}-", template.name(), set.name()));
            ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
        };
        if set["spec"]["volumeClaimTemplates"].items().iter().any(is_source) {
            delete(client, &Resource::PERSISTENT_VOLUME_CLAIMS, &claim).await?;
        }
    }
    Ok(())
}

pub(crate) async fn delete(client: &Client, resource: &Resource, object: &Value) -> Result<()> {
    if delete_quietly(client, resource, object).await? {
        writeln!(stdout(), "{} deleted", manifests::label(object))?;
    }
    Ok(())
}

/// Deletes an object, and returns whether it still existed.
pub(crate) async fn delete_quietly(
    client: &Client,
    resource: &Resource,
    object: &Value,
) -> Result<bool> {
    match client.delete(resource, &object.key(), &json!({"propagationPolicy": "Background"})).await
    {
        Ok(_) => Ok(true),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => {
            Err(error).with_context(|| format!("cannot delete {}", manifests::label(object)))
        }
    }
}
