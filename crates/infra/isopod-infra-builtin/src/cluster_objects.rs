//! `isopod_manifest`: one object of a Kubernetes cluster, managed by server-side apply.
//!
//! The kubeconfig is an argument of the resource, and a plan to create reads none. So one `apply`
//! can create a cluster and its objects.

use std::path::Path;
use std::time::{Duration, Instant};

use http::Method;
use isopod_infra_model::{AttributeSchema as Attribute, Schema};
use isopod_infra_values::{Type, Value};
use isopod_kube_client::{Client, Config, Discovery, Object, Patch, default_data_directory};
use serde_json::{Value as Json, json};

use crate::{BuiltinError, text, with};

pub(crate) const KIND: &str = "isopod_manifest";
const MANAGER: &str = "isopod-infra";
/// The time for a new CRD's resource to appear in discovery.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for a deleted object's finalizers.
const DELETE_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) fn schema() -> Schema {
    let attributes = [
        ("id", Attribute::computed(Type::String)),
        ("manifest", Attribute::required(Type::String)),
        ("kubeconfig", Attribute::optional(Type::String)),
        ("context", Attribute::optional(Type::String)),
        ("in_sync", Attribute::computed(Type::Bool)),
    ];
    Schema::new(attributes, [])
}

/// Parses a manifest, which must name one object.
pub(crate) fn parse(manifest: &str) -> Result<Json, BuiltinError> {
    let object =
        isopod_yaml::parse_one(manifest, &isopod_yaml::Options::kubernetes())?.to_json()?;
    match ["/apiVersion", "/kind", "/metadata/name"]
        .into_iter()
        .find(|field| object.pointer(field).is_none_or(|value| value.text().is_empty()))
    {
        Some(field) => Err(BuiltinError::ManifestLacks(field[1..].replace('/', "."))),
        None => Ok(object),
    }
}

/// Tells whether two manifests may name different objects. A new API version names the same one.
pub(crate) fn changes_identity(old: &Value, new: &Value) -> bool {
    let identity = |manifest: &Value| {
        let object = parse(manifest.as_str()?).ok()?;
        let group = object["apiVersion"].text().rsplit_once('/').map(|parts| parts.0.to_owned());
        Some((group, object["kind"].clone(), object.key()))
    };
    // An imported object has no manifest yet.
    !old.is_null() && new.is_known() && identity(old) != identity(new)
}

/// Returns the resource with `in_sync` up to date, or null if the object is gone.
pub(crate) async fn read(resource: &Value) -> Result<Value, BuiltinError> {
    let cluster = Cluster::connect(resource)?;
    let Some(live) = cluster.find(text(resource, "id")).await? else {
        return Ok(Value::Null(resource.ty()));
    };
    let Some(manifest) = resource.get("manifest").as_str() else { return Ok(resource.clone()) };
    let applied = cluster.apply(text(resource, "id"), &parse(manifest)?, "&dryRun=All").await;
    let in_sync = applied.is_ok_and(|applied| settings(applied) == settings(live));
    Ok(with(resource, [("in_sync", in_sync.into())]))
}

/// Creates or updates the object. Its `id` is its path in the API.
pub(crate) async fn apply(prior: &Value, planned: &Value) -> Result<Value, BuiltinError> {
    let cluster = Cluster::connect(planned)?;
    let object = parse(text(planned, "manifest"))?;
    let path = cluster.path(&object).await?;
    let existing = cluster.find(&path).await?;
    if prior.is_null() && existing.is_some() {
        return Err(BuiltinError::Exists(path.to_string()));
    }
    if !prior.is_null() && text(prior, "id") != path {
        let uid = |object: Option<Json>| object.map(|object| object["metadata"]["uid"].clone());
        if uid(cluster.find(text(prior, "id")).await?) != uid(existing) {
            let old = text(prior, "id");
            return Err(BuiltinError::OtherObject { path: path.to_string(), old: old.to_string() });
        }
    }
    cluster.apply(&path, &object, "").await?;
    Ok(with(planned, [("id", path.as_str().into()), ("in_sync", true.into())]))
}

/// Deletes the object, and waits until it is gone, so that a replacement can take its name.
pub(crate) async fn delete(resource: &Value) -> Result<(), BuiltinError> {
    let cluster = Cluster::connect(resource)?;
    let path = text(resource, "id");
    let options = json!({"propagationPolicy": "Background"});
    match cluster.client.send(Method::DELETE, path, &options).await {
        Err(error) if !error.is_not_found() => return Err(error.into()),
        _ => {}
    }
    let deadline = Instant::now() + DELETE_TIMEOUT;
    while cluster.find(path).await?.is_some() {
        if Instant::now() > deadline {
            return Err(BuiltinError::StillDeleting(path.to_string()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns an object without the fields that change by themselves.
fn settings(mut object: Json) -> Json {
    object["status"].take();
    for field in ["managedFields", "resourceVersion", "generation"] {
        object["metadata"][field].take();
    }
    object
}

struct Cluster {
    client: Client,
    namespace: String,
}

impl Cluster {
    /// As `isopod up`, it reads `~/.kube/config` only if that is named: it may lead to production.
    fn connect(resource: &Value) -> Result<Self, BuiltinError> {
        let local = default_data_directory().join("kubeconfig");
        let is_listed = std::env::var_os("KUBECONFIG").is_some_and(|list| !list.is_empty());
        let named = resource.get("kubeconfig").as_str().map(Path::new);
        let path = named.or((!is_listed).then_some(local.as_path()));
        let config = Config::load(path, resource.get("context").as_str())?;
        Ok(Self { client: Client::new(&config, MANAGER)?, namespace: config.namespace })
    }

    async fn find(&self, path: &str) -> Result<Option<Json>, BuiltinError> {
        match self.client.send(Method::GET, path, &Json::Null).await {
            Err(error) if error.is_not_found() => Ok(None),
            result => Ok(Some(result?)),
        }
    }

    async fn apply(
        &self,
        path: &str,
        object: &Json,
        parameters: &str,
    ) -> Result<Json, BuiltinError> {
        let path =
            format!("{path}?fieldManager={MANAGER}&force=true&fieldValidation=Strict{parameters}");
        Ok(self.client.patch(&path, Patch::Apply, object).await?)
    }

    async fn path(&self, object: &Json) -> Result<String, BuiltinError> {
        let version = object["apiVersion"].text();
        let kind = object["kind"].text();
        let mut key = object.key();
        if key.namespace.is_empty() {
            key.namespace.clone_from(&self.namespace);
        }
        let deadline = Instant::now() + DISCOVERY_TIMEOUT;
        loop {
            if let Some(found) = Discovery::fetch(&self.client).await?.of_kind(version, kind) {
                return Ok(found.resource.path(&key));
            }
            if Instant::now() > deadline {
                return Err(BuiltinError::UnknownKind {
                    kind: kind.to_string(),
                    version: version.to_string(),
                });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
