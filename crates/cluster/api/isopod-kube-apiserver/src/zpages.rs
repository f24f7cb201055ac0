//! `/statusz` and `/flagz`: the server's version, uptime and main settings.

use std::time::Instant;

use isopod_base::times::Timestamp;
use isopod_kube_schema::format_time;
use isopod_yaml::lenient::{members, text};
use serde_json::{Value, json};

use crate::encode::{Response, respond, respond_json};
use crate::request::RequestInfo;
use crate::{ApiError, Config, Hardening, KUBERNETES_VERSION, Result};

const COMPONENT: &str = "kube-apiserver";
const NOTICE: &str = "Warning: This endpoint is not meant to be machine parseable, has no \
    formatting compatibility guarantees and is for debugging purposes only.";
const PATHS: [&str; 6] = ["/flagz", "/healthz", "/livez", "/metrics", "/readyz", "/version"];

/// The facts on both pages.
pub(crate) struct ZPages {
    started: Instant,
    start_time: String,
    flags: Value,
}

/// A page in both its forms.
struct Page {
    kind: &'static str,
    object: Value,
    text: String,
}

impl ZPages {
    pub(crate) fn new(config: &Config, hardening: &Hardening) -> Self {
        Self {
            started: Instant::now(),
            // Only a clock with an impossible year has no text, and that must not stop a server.
            start_time: format_time(Timestamp::now().seconds()).unwrap_or_default(),
            flags: flags(config, hardening),
        }
    }

    /// Answers a request, or returns `None` if it is for neither page.
    pub(crate) fn respond(&self, info: &RequestInfo, accept: &str) -> Option<Result<Response>> {
        let page = match (info.verb, info.path.as_str()) {
            ("get" | "head", "/statusz") => self.statusz(),
            ("get" | "head", "/flagz") => self.flagz(),
            _ => return None,
        };
        Some(page.encode(accept))
    }

    fn statusz(&self) -> Page {
        let uptime_s = self.started.elapsed().as_secs();
        let binary = KUBERNETES_VERSION.trim_start_matches('v');
        let emulation = format!("1.{}", isopod_kube_kinds::release::minor());

        let text = format!(
            "Started: {}\nUp: {} hr {:02} min {:02} sec\nBinary version: {binary}\n\
             Emulation version: {emulation}\nPaths: {}\n",
            self.start_time,
            uptime_s / 3600,
            uptime_s / 60 % 60,
            uptime_s % 60,
            PATHS.join(" ")
        );
        let object = json!({"startTime": self.start_time, "uptimeSeconds": uptime_s, "goVersion": "",
            "binaryVersion": binary, "emulationVersion": emulation, "paths": PATHS});
        Page { kind: "Statusz", object, text }
    }

    fn flagz(&self) -> Page {
        let lines =
            members(&self.flags).map(|(name, value)| [name, "=", text(value), "\n"].concat());
        Page { kind: "Flagz", object: json!({"flags": self.flags}), text: lines.collect() }
    }
}

impl Page {
    /// Responds in the first form that `accept` names. A structured one must name its version.
    fn encode(self, accept: &str) -> Result<Response> {
        let Self { kind, mut object, text } = self;

        for offer in accept.split(',') {
            let parts: Vec<_> = offer.split(';').map(str::trim).collect();
            if matches!(parts[0], "" | "*/*" | "text/*" | "text/plain") {
                let body = format!("\n{COMPONENT} {}\n{NOTICE}\n\n{text}", kind.to_lowercase());
                return Ok(respond(200, "text/plain; charset=utf-8", body));
            }

            let parameter = |name: &str| parts.iter().find_map(|part| part.strip_prefix(name));
            let Some(version @ ("v1alpha1" | "v1beta1")) = parameter("v=") else { continue };
            if parameter("g=") != Some("config.k8s.io") || parameter("as=") != Some(kind) {
                continue;
            }

            object["apiVersion"] = format!("config.k8s.io/{version}").into();
            object["kind"] = kind.into();
            object["metadata"] = json!({"name": COMPONENT});
            match parts[0] {
                "application/json" => return Ok(respond_json(200, &object)),
                "application/yaml" => {
                    let body = isopod_yaml::to_string(&object).map_err(ApiError::internal)?;
                    return Ok(respond(200, "application/yaml", body));
                }
                _ => {}
            }
        }

        let message = "only the following media types are accepted: application/json, \
                       application/yaml, text/plain";
        Err(ApiError::new(406, "NotAcceptable", message))
    }
}

/// Returns the settings in effect under kube-apiserver's names. The command line itself is not
/// shown, since it may hold the cluster's token.
fn flags(config: &Config, hardening: &Hardening) -> Value {
    let ranges: Vec<_> = config.service_ranges.iter().map(ToString::to_string).collect();
    let ports = &config.node_ports;
    json!({
        "advertise-address": config.advertise_address.to_string(),
        "anonymous-auth": (!hardening.refuses_anonymous).to_string(),
        "authorization-mode": config.authorization_modes.join(","),
        "disable-admission-plugins": config.disabled_admission_plugins.join(","),
        "enable-admission-plugins": config.enabled_admission_plugins.join(","),
        "enable-bootstrap-token-auth": config.accepts_bootstrap_tokens.to_string(),
        "etcd-compaction-interval": format!("{:?}", config.compaction_interval),
        "event-ttl": format!("{:?}", config.event_ttl),
        "secure-port": config.port.to_string(),
        "service-account-extend-token-expiration": (!hardening.keeps_token_expiration).to_string(),
        "service-account-issuer": config.service_account_issuer,
        "service-cluster-ip-range": ranges.join(","),
        "service-node-port-range": format!("{}-{}", ports.start(), ports.end()),
    })
}
