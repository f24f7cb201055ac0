//! A pod's `log`, `exec`, `attach` and `portforward`, which its node's kubelet API serves.

use bytes::Bytes;
use http::request::Parts;
use http_body_util::{BodyExt, Limited};
use isopod_yaml::lenient::{items, text};
use serde_json::Value;
use url::form_urlencoded::Serializer;

use super::Connector;
use crate::call::Call;
use crate::encode::Response;
use crate::request::Query;
use crate::{ApiError, Result};

const LOG_OPTIONS: [&str; 5] = ["sinceSeconds", "sinceTime", "tailLines", "limitBytes", "stream"];
const REFUSAL_BYTES_MAX: usize = 64 << 10;

impl Connector {
    pub(super) async fn connect_to_pod(
        &self,
        call: &Call,
        query: &Query,
        parts: &Parts,
    ) -> Result<Response> {
        let pod = self.stored("Pod", &call.namespace, &call.name)?;
        let path = kubelet_path(call, &pod, query)?;
        let is_log = call.subresource == "log";
        let node = match text(&pod["spec"]["nodeName"]) {
            "" if is_log => return Ok(crate::encode::respond(204, "text/plain", "")),
            "" => {
                return Err(ApiError::bad_request(format!(
                    "pod {} does not have a host assigned",
                    call.name
                )));
            }
            // Kubernetes reports any missing object under the request's own resource.
            name => {
                self.stored("Node", "", name).map_err(|_| ApiError::not_found("", "pods", name))?
            }
        };

        if !is_log && !parts.headers.contains_key("upgrade") {
            return Err(ApiError::bad_request("Upgrade request required"));
        }
        let kubelet = self.kubelet(&node)?;
        let response =
            self.repeat(&kubelet, &path, parts, Bytes::new()).await.map_err(ApiError::internal)?;
        let code = response.status().as_u16();
        if code < 300 {
            return Ok(if is_log {
                crate::websocket::upgrade_log(parts, response)
            } else {
                response
            });
        }

        let body = Limited::new(response.into_body(), REFUSAL_BYTES_MAX).collect().await;
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        let text = String::from_utf8_lossy(&body).trim().to_owned();
        Err(match code {
            400 => ApiError::bad_request(text),
            404 => ApiError::new(404, "NotFound", text),
            _ => ApiError::internal(text),
        })
    }
}

fn kubelet_path(call: &Call, pod: &Value, query: &Query) -> Result<String> {
    let namespace = &call.namespace;
    let name = &call.name;
    let mut parameters = Serializer::new(String::new());
    let path = match call.subresource.as_str() {
        "portforward" => {
            parameters.extend_pairs(query.all("ports").into_iter().map(|ports| ("port", ports)));
            format!("/portForward/{namespace}/{name}")
        }
        "log" => {
            let flags = ["follow", "previous", "timestamps"].into_iter();
            parameters.extend_pairs(
                flags.filter(|flag| query.boolean(flag) == Some(true)).map(|flag| (flag, "true")),
            );
            let options = LOG_OPTIONS.into_iter().map(|option| (option, query.get(option)));
            parameters.extend_pairs(options.filter(|(_, value)| !value.is_empty()));
            format!("/containerLogs/{namespace}/{name}/{}", container(pod, query.get("container"))?)
        }
        verb => {
            for (own, kubelets) in
                [("stdin", "input"), ("stdout", "output"), ("stderr", "error"), ("tty", "tty")]
            {
                if query.boolean(own) == Some(true) {
                    parameters.append_pair(kubelets, "1");
                }
            }
            parameters.extend_pairs(query.all("command").into_iter().map(|word| ("command", word)));
            format!("/{verb}/{namespace}/{name}/{}", container(pod, query.get("container"))?)
        }
    };
    Ok(format!("{path}?{}", parameters.finish()))
}

/// Checks a container's name, or chooses the pod's only container.
fn container<'a>(pod: &'a Value, asked: &'a str) -> Result<&'a str> {
    let names = |list: &str| {
        items(&pod["spec"][list]).iter().map(|one| text(&one["name"])).collect::<Vec<_>>()
    };
    let all = ["initContainers", "containers", "ephemeralContainers"].map(names).concat();
    let name = text(&pod["metadata"]["name"]);
    match (asked, &names("containers")[..]) {
        ("", &[only]) => Ok(only),
        ("", _) => Err(ApiError::bad_request(format!(
            "a container name must be specified for pod {name}, choose one of: [{}]",
            all.join(" ")
        ))),
        _ if all.contains(&asked) => Ok(asked),
        _ => Err(ApiError::bad_request(format!("container {asked} is not valid for pod {name}"))),
    }
}
