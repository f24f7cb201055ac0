//! `/openapi`: the v3 index, and for each version the PATCH operations, from which kubectl learns
//! that the server validates fields.

use http::HeaderMap;
use serde_json::{Map, Value, json};

use crate::discovery::{group_version_kind, respond_cached};
use crate::encode::{JSON, Response};
use crate::registry::Served;
use crate::{ApiError, KUBERNETES_VERSION, Result, Server};

impl Server {
    /// Serves the path below `/openapi`.
    pub(crate) fn openapi(&self, path: &[&str], headers: &HeaderMap) -> Result<Response> {
        let all = self.registry.all();
        let document = match path {
            ["v3"] => {
                let entry = |path: String| {
                    (path.clone(), json!({"serverRelativeURL": format!("/openapi/v3/{path}")}))
                };
                json!({"paths": all.iter().map(|served| entry(served.version_path())).collect::<Map<_, _>>()})
            }
            ["v3", rest @ ..]
                if all.iter().any(|served| served.version_path() == rest.join("/")) =>
            {
                let own = all.iter().filter(|served| {
                    served.version_path() == rest.join("/") && served.verbs.contains(&"patch")
                });
                json!({"openapi": "3.0.0", "info": {"title": "Kubernetes", "version": KUBERNETES_VERSION},
                    "paths": own.map(|served| patch_operation(served)).collect::<Map<_, _>>(), "components": {"schemas": {}}})
            }
            _ => return Err(ApiError::no_route()),
        };
        Ok(respond_cached(JSON, document.to_string(), headers))
    }
}

fn patch_operation(served: &Served) -> (String, Value) {
    let scope = if served.namespaced { "/namespaces/{namespace}" } else { "" };
    let parameters = ["dryRun", "fieldManager", "fieldValidation"]
        .map(|name| json!({"name": name, "in": "query", "schema": {"type": "string"}}));
    let content: Map<_, _> =
        served.patch_types().iter().map(|media| ((*media).to_owned(), json!({}))).collect();
    let operation = json!({"parameters": parameters, "requestBody": {"content": content},
        "responses": {"200": {"description": "OK"}}, "x-kubernetes-action": "patch",
        "x-kubernetes-group-version-kind": group_version_kind(served, "")});
    (
        format!("/{}{scope}/{}/{{name}}", served.version_path(), served.plural),
        json!({"patch": operation}),
    )
}
