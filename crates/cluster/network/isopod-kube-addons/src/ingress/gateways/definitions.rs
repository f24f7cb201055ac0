//! Installs the CustomResourceDefinitions of the Gateway API, and the built-in GatewayClass.

use std::sync::Arc;

use isopod_kube_auth::GATEWAY_CONTROLLER;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_ingress::gateway::GatewayClass;
use isopod_kube_network::decode;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Meta, PartialObject};
use serde::Deserialize;
use serde_json::{Value, json};

use super::caches::CLASSES;
use crate::builtin::{self, BuiltIn, Existing, MANAGED_BY, MANAGER};
use crate::context::{Context, settle, started_queue};
use crate::error::Result;

const CLASS: &str = "traefik";
const VERSIONS: [&str; 2] = ["v1", "v1beta1"];
/// The annotation of the definitions that the Gateway API's project publishes.
const BUNDLE_VERSION: &str = "gateway.networking.k8s.io/bundle-version";

/// `definitions.yaml`. Its `types` only hold anchors.
#[derive(Deserialize)]
struct File {
    kinds: Vec<KindSchema>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct KindSchema {
    names: Names,
    scope: String,
    storage_version: String,
    columns: Value,
    spec: Value,
    status: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Names {
    kind: String,
    plural: String,
    #[serde(default)]
    short_names: Vec<String>,
}

/// Installs the kinds and the class. Only servers run this.
pub(crate) async fn install(context: Arc<Context>) -> Result<()> {
    let Some(server) = &context.options.server else { return Ok(()) };
    let client = &server.client;
    builtin::wait_for_node(&context).await;
    // The definitions stay, since their objects would be deleted with them.
    if context.is_disabled("traefik") {
        builtin::uninstall(client, &CLASSES, &Key::new("", CLASS)).await;
        return Ok(());
    }

    // The queue only provides the back-off between attempts.
    let queue = started_queue();
    loop {
        queue.next().await;
        match define_kinds(client).await {
            Ok(()) => break,
            failure => settle(&queue, &(), "define the kinds of the Gateway API", failure),
        }
    }

    let mut class = GatewayClass { metadata: ObjectMeta::named("", CLASS), ..Default::default() };
    class.spec.controller_name = GATEWAY_CONTROLLER.into();
    BuiltIn::new(CLASSES, class, Existing::Keep).install(client).await;
    Ok(())
}

/// Applies each definition, unless the administrator has installed another in its place.
async fn define_kinds(client: &Client) -> Result<()> {
    const RESOURCE: &Resource = &Resource::CUSTOM_RESOURCE_DEFINITIONS;

    for kind in kinds() {
        let name = format!("{}.gateway.networking.k8s.io", kind.names.plural);
        let existing = client.find(RESOURCE, &Key::new("", &name)).await?;
        // Our label outlasts a `kubectl apply` of the project's definitions.
        let is_ours = |object: PartialObject| {
            object.label(MANAGED_BY) == Some(MANAGER) && object.annotation(BUNDLE_VERSION).is_none()
        };
        if existing.as_ref().map(decode).is_none_or(is_ours) {
            client.apply(RESOURCE, &kind.definition(&name), MANAGER).await?;
        }
    }
    Ok(())
}

fn kinds() -> Vec<KindSchema> {
    let documents = isopod_yaml::parse(include_str!("definitions.yaml"));
    let file = documents.ok().and_then(|documents| documents.first()?.to_json().ok());
    let file: Option<File> = file.and_then(|file| serde_json::from_value(file).ok());
    file.expect("the file is a constant, and a test reads it").kinds
}

impl KindSchema {
    fn definition(&self, name: &str) -> Value {
        let Self { names, scope, storage_version, columns, spec, status } = self;
        let (properties, subresources) = match status {
            Some(status) => (json!({"spec": spec, "status": status}), json!({"status": {}})),
            None => (json!({"spec": spec}), json!({})),
        };
        let schema = json!({"type": "object", "required": ["spec"], "properties": properties});

        let versions = VERSIONS.map(|version| {
            json!({
                "name": version,
                "served": true,
                "storage": version == storage_version,
                "schema": {"openAPIV3Schema": schema},
                "subresources": subresources,
                "additionalPrinterColumns": columns,
            })
        });
        json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {
                "name": name,
                "labels": {MANAGED_BY: MANAGER},
                // A group below k8s.io needs this annotation.
                "annotations": {"api-approved.kubernetes.io": "unapproved, isopod's own schema"},
            },
            "spec": {
                "group": "gateway.networking.k8s.io",
                "scope": scope,
                "names": {
                    "kind": names.kind,
                    "plural": names.plural,
                    "shortNames": names.short_names,
                    "categories": ["gateway-api"],
                },
                "versions": versions,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn gateway_is_defined_last() {
        let kinds = Vec::from_iter(super::kinds().into_iter().map(|kind| kind.names.kind));
        assert_eq!(kinds, ["ReferenceGrant", "HTTPRoute", "GatewayClass", "Gateway"]);
    }
}
