//! TokenRequest: the `token` subresource of a service account.

use isopod_kube_auth::{Cluster, Grant};
use isopod_kube_schema::{FieldPath, format_time};
use serde_json::{Value, json};

use super::{string, strings};
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::{set_metadata, text};
use crate::verbs::new_uid;
use crate::{ApiError, Result, Server};

const LIFETIME_DEFAULT_S: i64 = 3600;
/// The lifetime in the volume that admission adds to a pod. It marks the token as extensible.
const LIFETIME_PROJECTED_S: i64 = 3607;
const LIFETIME_EXTENDED_S: i64 = 365 * 24 * 3600;

impl Server {
    /// Completes a TokenRequest's metadata and spec, and returns its status.
    pub(super) async fn issue_token(&self, call: &Call, request: &mut Value) -> Result<Value> {
        self.storage.sync().await?;
        let account = self.storage.get(&call.key()).ok_or_else(|| call.not_found())?.parse();
        self.mutate(call, Operation::Create, request, None).await?;
        let asked_s = lifetime_s(call, &request["spec"])?;
        let longest_s = self.hardening.max_token_lifetime.map(|it| it.as_secs().cast_signed());
        let lifetime_s = asked_s.min(longest_s.unwrap_or(i64::MAX));
        if lifetime_s < asked_s {
            call.warnings.add(format!(
                "requested expiration of {asked_s} seconds shortened to {lifetime_s} seconds"
            ));
        }
        self.admit(call, Operation::Create, request, None).await?;
        let mut audiences = strings(&request["spec"]["audiences"]);
        if audiences.is_empty() {
            audiences.push(self.access.issuer.name.clone());
        }
        let bound = self.bound_objects(call, &request["spec"]["boundObjectRef"])?;

        // Older clients read their pod's token only once, so it outlasts the expiry that the node
        // is told and renews it by. It still ends with its pod.
        let is_extended = !self.hardening.keeps_token_expiration
            && lifetime_s == LIFETIME_PROJECTED_S
            && request["spec"]["boundObjectRef"]["kind"] == "Pod"
            && audiences.iter().all(|audience| *audience == self.access.issuer.name);
        let issued_s = call.now_s;
        let extended_s = LIFETIME_EXTENDED_S.min(longest_s.unwrap_or(i64::MAX));
        let expires_s = issued_s + if is_extended { extended_s } else { lifetime_s };
        let id = new_uid();
        let grant = Grant {
            id: &id,
            account: &account,
            bound: &bound,
            audiences: &audiences,
            issued_s,
            expires_s,
        };
        let token = self
            .access
            .issuer
            .issue(&grant)
            .ok_or_else(|| ApiError::internal("failed to sign the token"))?;
        set_metadata(request, "name", call.name.as_str());
        set_metadata(request, "uid", id);
        set_metadata(request, "creationTimestamp", call.now.as_str());
        request["spec"]["audiences"] = audiences.into();
        request["spec"]["expirationSeconds"] = lifetime_s.into();
        Ok(json!({"token": token, "expirationTimestamp": format_time(issued_s + lifetime_s)}))
    }

    /// Returns the object that a token is bound to, and for a scheduled pod its node.
    fn bound_objects(&self, call: &Call, reference: &Value) -> Result<Vec<Value>> {
        if reference.is_null() {
            return Ok(Vec::new());
        }
        let [version, kind, name, uid] =
            ["apiVersion", "kind", "name", "uid"].map(|field| string(&reference[field]));
        if !matches!((version, kind), ("v1" | "", "Pod" | "Secret" | "Node")) {
            let group = if version.contains('/') { "" } else { "/" };
            return Err(ApiError::bad_request(format!(
                "cannot bind token to object of type {group}{version}, Kind={kind}"
            )));
        }
        let get = |kind: &str, name: &str| {
            Cluster::get(self, kind, &call.namespace, name).map(|object| Value::clone(&object))
        };
        let object = get(kind, name)
            .ok_or_else(|| ApiError::not_found("", &self.registry.builtin(kind).plural, name))?;
        if kind == "Pod" && object["spec"]["serviceAccountName"] != call.name {
            return Err(ApiError::bad_request(format!(
                "cannot bind token for serviceaccount {:?} to pod running with different serviceaccount name.",
                call.name
            )));
        }
        if !uid.is_empty() && uid != text(&object, "uid") {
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

fn lifetime_s(call: &Call, spec: &Value) -> Result<i64> {
    let seconds = spec["expirationSeconds"].as_i64().unwrap_or(LIFETIME_DEFAULT_S);
    let detail = match seconds {
        ..600 => "may not specify a duration less than 10 minutes",
        0x1_0000_0001.. => "may not specify a duration larger than 2^32 seconds",
        _ => return Ok(seconds),
    };
    let error = FieldPath::new("spec.expirationSeconds").invalid(seconds, detail);
    Err(ApiError::invalid("authentication.k8s.io", "TokenRequest", &call.name, &[error]))
}
