//! `/openapi`: the documents are generated at their first request, and kept until the APIs change.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::HeaderMap;
use isopod_base::lock;
use isopod_kube_openapi::{
    Dialect, PROTOBUF_MEDIA_TYPE, Resource, Subresource, document, encode_v2,
};
use isopod_kube_patch::Schema;
use serde_json::{Map, Value, json};

use crate::aggregation::{Extension, Extensions};
use crate::discovery::respond_cached;
use crate::encode::{JSON, Response, header};
use crate::registry::{Registry, Served};
use crate::{ApiError, KUBERNETES_VERSION, Result};

/// Serves the OpenAPI documents.
pub(crate) struct OpenApi {
    registry: Arc<Registry>,
    extensions: Arc<Extensions>,
    cache: Mutex<Cache>,
}

/// The documents of one state of the registry.
#[derive(Default)]
struct Cache {
    resources: Arc<[Arc<Served>]>,
    extensions: Arc<[Extension]>,
    /// By path and media type.
    bodies: HashMap<(String, &'static str), Bytes>,
}

impl OpenApi {
    pub(crate) fn new(registry: Arc<Registry>, extensions: Arc<Extensions>) -> Self {
        Self { registry, extensions, cache: Mutex::default() }
    }

    /// Serves the path below `/openapi`.
    pub(crate) fn document(&self, path: &[&str], headers: &HeaderMap) -> Result<Response> {
        // Clients spell the protobuf type with a dot or an at sign after this prefix.
        let wants_protobuf =
            header(headers, "accept").contains("application/com.github.proto-openapi.spec.v2");
        let media_type = if path == ["v2"] && wants_protobuf { PROTOBUF_MEDIA_TYPE } else { JSON };
        let resources = self.registry.all();
        let key = (path.join("/"), media_type);

        let extensions = self.extensions.all();
        let is_current = |cache: &Cache| {
            Arc::ptr_eq(&cache.resources, &resources) && Arc::ptr_eq(&cache.extensions, &extensions)
        };
        let mut cache = lock(&self.cache);
        if !is_current(&cache) {
            *cache = Cache {
                resources: Arc::clone(&resources),
                extensions: Arc::clone(&extensions),
                bodies: HashMap::new(),
            };
        }

        let cached = cache.bodies.get(&key).cloned();
        drop(cache);
        if let Some(body) = cached {
            return Ok(respond_cached(media_type, body, headers));
        }

        let body = Bytes::from(
            generate(path, media_type, &resources, &extensions).ok_or_else(ApiError::no_route)?,
        );
        let mut cache = lock(&self.cache);
        if is_current(&cache) {
            cache.bodies.insert(key, body.clone());
        }
        drop(cache);
        Ok(respond_cached(media_type, body, headers))
    }
}

fn generate(
    path: &[&str],
    media_type: &str,
    all: &[Arc<Served>],
    extensions: &[Extension],
) -> Option<Vec<u8>> {
    let json = match path {
        ["v2"] => {
            let mut merged = document(
                Dialect::V2,
                KUBERNETES_VERSION,
                &all.iter().map(describe).collect::<Vec<_>>(),
            );
            extensions.iter().for_each(|extension| merge_v2(&mut merged, extension));
            merged
        }
        ["v3"] => {
            let entry = |path: String| {
                (path.clone(), json!({"serverRelativeURL": format!("/openapi/v3/{path}")}))
            };
            let remote = extensions.iter().filter(|extension| extension.has_openapi_v3);
            let remote =
                remote.map(|extension| format!("apis/{}/{}", extension.group, extension.version));
            let paths = all.iter().map(|served| served.version_path()).chain(remote);
            json!({"paths": paths.map(entry).collect::<Map<_, _>>()})
        }
        ["v3", rest @ ..] => {
            let own: Vec<_> = all
                .iter()
                .filter(|served| served.version_path() == rest.join("/"))
                .map(describe)
                .collect();
            (!own.is_empty()).then(|| document(Dialect::V3, KUBERNETES_VERSION, &own))?
        }
        _ => return None,
    };
    Some(if media_type == JSON { json.to_string().into() } else { encode_v2(&json) })
}

/// Adds an extension's own paths, and the definitions that the document lacks.
fn merge_v2(merged: &mut Value, extension: &Extension) {
    let document: Value = serde_json::from_slice(&extension.openapi_v2).unwrap_or_default();
    let prefix = format!("/apis/{}/{}/", extension.group, extension.version);
    for section in ["paths", "definitions", "parameters"] {
        for (name, entry) in document[section].as_object().into_iter().flatten() {
            if merged[section][name].is_null() && (section != "paths" || name.starts_with(&prefix))
            {
                merged[section][name] = entry.clone();
            }
        }
    }
}

fn describe(served: &Arc<Served>) -> Resource<'_> {
    let subresources = served.subresources.iter().map(|subresource| {
        let (api_version, kind) = served.body_kind(subresource.name);
        Subresource { name: subresource.name, api_version, kind, verbs: subresource.verbs }
    });
    Resource {
        api_version: &served.api_version,
        kind: &served.kind,
        list_kind: &served.list_kind,
        plural: &served.plural,
        namespaced: served.namespaced,
        verbs: &served.verbs,
        patch_types: served.patch_types(),
        subresources: subresources.collect(),
        schema: match served.strategy.schema() {
            Schema::Builtin(_) => None,
            Schema::Custom(schema) => Some(schema),
        },
    }
}
