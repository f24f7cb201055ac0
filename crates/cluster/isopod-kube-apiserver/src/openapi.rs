//! `/openapi`: the documents are generated at their first request, and kept until a CRD changes.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use http::HeaderMap;
use isopod_kube_openapi::{
    Dialect, PROTOBUF_MEDIA_TYPE, Resource, Subresource, document, encode_v2,
};
use isopod_kube_patch::Schema;
use serde_json::{Map, json};

use crate::discovery::respond_cached;
use crate::encode::{JSON, Response, header};
use crate::registry::Served;
use crate::{ApiError, KUBERNETES_VERSION, Result, Server};

/// The documents of one state of the registry.
#[derive(Default)]
pub(crate) struct Documents(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    resources: Arc<[Arc<Served>]>,
    /// By path and media type.
    bodies: HashMap<(String, &'static str), Bytes>,
}

impl Server {
    /// Serves the path below `/openapi`.
    pub(crate) fn openapi(&self, path: &[&str], headers: &HeaderMap) -> Result<Response> {
        // Clients spell the protobuf type with a dot or an at sign after this prefix.
        let wants_protobuf =
            header(headers, "accept").contains("application/com.github.proto-openapi.spec.v2");
        let media_type = if path == ["v2"] && wants_protobuf { PROTOBUF_MEDIA_TYPE } else { JSON };
        let (resources, key) = (self.registry.all(), (path.join("/"), media_type));
        let lock = || self.documents.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut cache = lock();
        if !Arc::ptr_eq(&cache.resources, &resources) {
            *cache = Cache { resources: Arc::clone(&resources), bodies: HashMap::new() };
        }
        let cached = cache.bodies.get(&key).cloned();
        drop(cache);
        if let Some(body) = cached {
            return Ok(respond_cached(media_type, body, headers));
        }
        let body =
            Bytes::from(generate(path, media_type, &resources).ok_or_else(ApiError::no_route)?);
        let mut cache = lock();
        if Arc::ptr_eq(&cache.resources, &resources) {
            cache.bodies.insert(key, body.clone());
        }
        drop(cache);
        Ok(respond_cached(media_type, body, headers))
    }
}

fn generate(path: &[&str], media_type: &str, all: &[Arc<Served>]) -> Option<Vec<u8>> {
    let json = match path {
        ["v2"] => {
            document(Dialect::V2, KUBERNETES_VERSION, &all.iter().map(describe).collect::<Vec<_>>())
        }
        ["v3"] => {
            let entry = |path: String| {
                (path.clone(), json!({"serverRelativeURL": format!("/openapi/v3/{path}")}))
            };
            json!({"paths": all.iter().map(|served| entry(served.version_path())).collect::<Map<_, _>>()})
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
