//! The issuer of service account tokens: TokenRequest, and the documents that publish its keys.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use isopod_base::uuid;
use isopod_kube_auth::{Cluster, Grant, Issuer, KeySet};
use isopod_kube_schema::{FieldPath, format_time};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::strings;
use crate::admission::{Admission, Operation};
use crate::call::Call;
use crate::decode::{metadata_text, set_metadata};
use crate::encode::{JSON, Response, respond};
use crate::objects::Objects;
use crate::{ApiError, Config, Hardening, Result};

const LIFETIME_DEFAULT_S: i64 = 3600;
const LIFETIME_MIN_S: i64 = 600;
const LIFETIME_MAX_S: i64 = 1 << 32;
/// The lifetime in the volume that admission adds to a pod. It marks the token as extensible.
const LIFETIME_PROJECTED_S: i64 = 3607;
const LIFETIME_EXTENDED_S: i64 = 365 * 24 * 3600;

/// Signs service account tokens.
pub(crate) struct TokenIssuer {
    objects: Objects,
    admission: Arc<Admission>,
    pub(crate) issuer: Arc<Issuer>,
    /// The address at which the public keys are served.
    address: SocketAddr,
    longest_lifetime_s: i64,
    extends_pod_tokens: bool,
}

impl TokenIssuer {
    /// Reads the keys. Without a signing key it generates one, whose tokens end with the process.
    pub(crate) fn new(
        config: &Config,
        hardening: &Hardening,
        objects: Objects,
        admission: Arc<Admission>,
    ) -> Result<Self> {
        let mut keys = match &config.service_account_signing_key {
            Some(path) => read_key(path, KeySet::from_pem)?,
            None => KeySet::generate().map_err(ApiError::internal)?,
        };

        for path in &config.service_account_keys {
            read_key(path, |pem| keys.trust(pem))?;
        }

        let longest_s = hardening.max_token_lifetime.map(|limit| limit.as_secs().cast_signed());
        Ok(Self {
            objects,
            admission,
            issuer: Arc::new(Issuer { name: config.service_account_issuer.clone(), keys }),
            address: config.address(),
            longest_lifetime_s: longest_s.unwrap_or(i64::MAX),
            extends_pod_tokens: !hardening.keeps_token_expiration,
        })
    }

    /// Serves `/.well-known/openid-configuration`.
    pub(crate) fn configuration(&self) -> Response {
        let keys = self.issuer.keys.jwks();
        let algorithms =
            BTreeSet::from_iter(items(&keys["keys"]).iter().map(|key| text(&key["alg"])));
        let address = self.address;
        let document = json!({
            "issuer": self.issuer.name,
            "jwks_uri": format!("https://{address}/openid/v1/jwks"),
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": algorithms,
        });
        respond(200, JSON, document.to_string())
    }

    /// Serves `/openid/v1/jwks`.
    pub(crate) fn keys(&self) -> Response {
        respond(200, "application/jwk-set+json", self.issuer.keys.jwks().to_string())
    }

    /// Completes a TokenRequest's metadata and spec, and returns its status.
    pub(super) async fn issue_token(&self, call: &Call, request: &mut Value) -> Result<Value> {
        self.objects.storage.sync().await?;
        let account =
            self.objects.storage.get(&call.key()).ok_or_else(|| call.not_found())?.parse();
        self.admission.mutate(call, Operation::Create, request, None).await?;
        refuse_attestations(call, &request["spec"])?;
        let lifetime_s = self.granted_lifetime_s(call, &request["spec"])?;

        let mut audiences = strings(&request["spec"]["audiences"]);
        if audiences.is_empty() {
            audiences.push(self.issuer.name.clone());
        }
        let id = uuid::random();
        set_metadata(request, "name", call.name.as_str());
        set_metadata(request, "uid", id.as_str());
        set_metadata(request, "creationTimestamp", call.now.as_str());
        request["spec"]["audiences"] = audiences.clone().into();
        self.admission.admit(call, Operation::Create, request, None).await?;
        let bound = self.bound_objects(call, &request["spec"]["boundObjectRef"])?;

        let issued_s = call.now_s;
        let expires_s = issued_s + self.signed_lifetime_s(lifetime_s, &request["spec"], &audiences);
        let grant = Grant {
            id: &id,
            account: &account,
            bound: &bound,
            audiences: &audiences,
            issued_s,
            expires_s,
        };

        let token = self
            .issuer
            .issue(&grant)
            .ok_or_else(|| ApiError::internal("failed to sign the token"))?;
        request["spec"]["expirationSeconds"] = lifetime_s.into();
        Ok(json!({"token": token, "expirationTimestamp": format_time(issued_s + lifetime_s)}))
    }

    /// Returns the requested lifetime, shortened to the server's limit with a warning.
    fn granted_lifetime_s(&self, call: &Call, spec: &Value) -> Result<i64> {
        let asked_s = requested_lifetime_s(call, spec)?;
        let lifetime_s = asked_s.min(self.longest_lifetime_s);
        if lifetime_s < asked_s {
            call.warnings.add(format!(
                "requested expiration of {asked_s} seconds shortened to {lifetime_s} seconds"
            ));
        }
        Ok(lifetime_s)
    }

    /// Returns the lifetime to sign into a token, which can exceed the one that the response states.
    ///
    /// Older clients read their pod's token only once, so that token is extended. The node still
    /// renews it by the stated expiry, and it still becomes invalid when its pod is deleted.
    fn signed_lifetime_s(&self, granted_s: i64, spec: &Value, audiences: &[String]) -> i64 {
        let is_default_pod_token = granted_s == LIFETIME_PROJECTED_S
            && spec["boundObjectRef"]["kind"] == "Pod"
            && audiences.iter().all(|audience| *audience == self.issuer.name);
        if self.extends_pod_tokens && is_default_pod_token {
            LIFETIME_EXTENDED_S.min(self.longest_lifetime_s)
        } else {
            granted_s
        }
    }

    /// Returns the object that a token is bound to, and for a scheduled pod its node.
    fn bound_objects(&self, call: &Call, reference: &Value) -> Result<Vec<Value>> {
        if reference.is_null() {
            return Ok(Vec::new());
        }
        let [version, kind, name, uid] =
            ["apiVersion", "kind", "name", "uid"].map(|field| text(&reference[field]));
        if !matches!((version, kind), ("v1" | "", "Pod" | "Secret" | "Node")) {
            let group = if version.contains('/') { "" } else { "/" };
            return Err(ApiError::bad_request(format!(
                "cannot bind token to object of type {group}{version}, Kind={kind}"
            )));
        }

        let get = |kind: &str, name: &str| {
            self.objects.get(kind, &call.namespace, name).map(|object| Value::clone(&object))
        };
        let object = get(kind, name).ok_or_else(|| {
            ApiError::not_found("", &self.objects.registry.builtin(kind).plural, name)
        })?;
        if kind == "Pod" && object["spec"]["serviceAccountName"] != call.name {
            return Err(ApiError::bad_request(format!(
                "cannot bind token for serviceaccount {:?} to pod running with different serviceaccount name.",
                call.name
            )));
        }

        if !uid.is_empty() && uid != metadata_text(&object, "uid") {
            let cause = format!(
                "the UID in the bound object reference ({uid}) does not match the UID in record. \
                 The object might have been deleted and then recreated"
            );
            return Err(ApiError::conflict("", kind, name, &cause));
        }

        let node = object["spec"]["nodeName"].as_str();
        let node = node.map(|name| {
            get("Node", name).unwrap_or_else(|| json!({"kind": "Node", "metadata": {"name": name}}))
        });
        Ok([object].into_iter().chain(node).collect())
    }
}

/// Refuses a token for an admission webhook, the only kind with attestations. It is an alpha feature.
fn refuse_attestations(call: &Call, spec: &Value) -> Result<()> {
    let version = text(&spec["boundObjectRef"]["apiVersion"]);
    let kind = text(&spec["boundObjectRef"]["kind"]);
    let is_for_webhook = version == "admissionregistration.k8s.io/v1"
        && matches!(kind, "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration");
    if is_for_webhook {
        return Err(ApiError::bad_request(format!(
            "cannot bind token to object of type {version}, Kind={kind} \
             (feature gate APIServerWebhookAuthenticationToken is disabled)"
        )));
    }

    let Some(attestations) = spec.get("attestations") else { return Ok(()) };
    let detail = "attestations may only be specified with a webhook bound object reference";
    let error = FieldPath::new("spec.attestations").invalid(attestations.clone(), detail);
    Err(ApiError::invalid("authentication.k8s.io", "TokenRequest", &call.name, &[error]))
}

fn requested_lifetime_s(call: &Call, spec: &Value) -> Result<i64> {
    let seconds = spec["expirationSeconds"].as_i64().unwrap_or(LIFETIME_DEFAULT_S);
    let detail = if seconds < LIFETIME_MIN_S {
        "may not specify a duration less than 10 minutes"
    } else if seconds > LIFETIME_MAX_S {
        "may not specify a duration larger than 2^32 seconds"
    } else {
        return Ok(seconds);
    };
    let error = FieldPath::new("spec.expirationSeconds").invalid(seconds, detail);
    Err(ApiError::invalid("authentication.k8s.io", "TokenRequest", &call.name, &[error]))
}

fn read_key<T, E: ToString>(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> std::result::Result<T, E>,
) -> Result<T> {
    let fail = |cause: String| {
        ApiError::bad_setting(format!(
            "cannot read the service account key {}: {cause}",
            path.display()
        ))
    };
    parse(&std::fs::read(path).map_err(|error| fail(error.to_string()))?)
        .map_err(|error| fail(error.to_string()))
}
