//! The ServiceAccount plugin: gives a pod its account, that account's token and its pull secrets.

use serde_json::{Value, json};

use crate::{
    Refusal, Request, Stored, Verdict, containers, forbid, items, items_mut, members, name, push,
    text,
};

const DEFAULT_ACCOUNT: &str = "default";
const VOLUME_PREFIX: &str = "kube-api-access-";
const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

pub(crate) fn mutate(request: &Request<'_>, pod: &mut Value) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }
    if is_mirror(pod) {
        return check_mirror(&pod["spec"]);
    }
    let spec = &mut pod["spec"];
    if spec["serviceAccountName"].is_null() {
        (spec["serviceAccountName"], spec["serviceAccount"]) =
            (DEFAULT_ACCOUNT.into(), DEFAULT_ACCOUNT.into());
    }
    let account = account(request, spec)?;
    let automount = |object: &Value| object["automountServiceAccountToken"].as_bool();
    if automount(spec).or(automount(&account)).unwrap_or(true) {
        mount_token(request, spec);
    }
    if let Some(secrets) =
        account.get("imagePullSecrets").filter(|_| spec["imagePullSecrets"].is_null())
    {
        spec["imagePullSecrets"] = secrets.clone();
    }
    Ok(())
}

/// Keeps a pod to its account's secrets, if the account asks for that.
pub(crate) fn validate(request: &Request<'_>, pod: &Value) -> Verdict {
    if !(request.creates("Pod") || request.updates("Pod", "ephemeralcontainers")) || is_mirror(pod)
    {
        return Ok(());
    }
    let account = account(request, &pod["spec"])?;
    let setting =
        text(&account["metadata"]["annotations"]["kubernetes.io/enforce-mountable-secrets"]);
    if !matches!(setting, "1" | "t" | "T" | "true" | "True" | "TRUE") {
        return Ok(());
    }
    for SecretUse { list, secret, place } in secret_uses(&pod["spec"]) {
        if items(&account[list]).iter().all(|reference| reference["name"] != *secret) {
            let account = name(&account);
            let noun = list.trim_end_matches('s');
            return forbid(format!(
                "{place}={secret} is not allowed because service account {account} does not reference that {noun}"
            ));
        }
    }
    Ok(())
}

fn account<'a>(request: &Request<'a>, spec: &Value) -> Result<Stored<'a>, Refusal> {
    let namespace = request.namespace;
    let name = text(&spec["serviceAccountName"]);
    match request.context.get("ServiceAccount", namespace, name) {
        Some(account) => Ok(account),
        // Only a controller creates this account, and a server without one must still take pods.
        None if name == DEFAULT_ACCOUNT => Ok(Box::new(&Value::Null)),
        None => Err(Refusal::Forbidden(format!(
            "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
        ))),
    }
}

fn mount_token(request: &Request<'_>, spec: &mut Value) {
    let existing = items(&spec["volumes"])
        .iter()
        .map(|volume| text(&volume["name"]))
        .find(|name| name.starts_with(VOLUME_PREFIX));
    let has_volume = existing.is_some();
    let name = existing.map_or_else(|| request.context.generate_name(VOLUME_PREFIX), str::to_owned);
    let mut is_mounted = false;
    for list in ["initContainers", "containers"] {
        for container in items_mut(spec, list) {
            if items(&container["volumeMounts"])
                .iter()
                .all(|mount| mount["mountPath"] != MOUNT_PATH)
            {
                push(
                    &mut container["volumeMounts"],
                    json!({"name": name, "readOnly": true, "mountPath": MOUNT_PATH}),
                );
                is_mounted = true;
            }
        }
    }
    if is_mounted && !has_volume {
        let namespace = json!({"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}});
        let sources = json!([
            {"serviceAccountToken": {"path": "token", "expirationSeconds": 3607}},
            {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
            {"downwardAPI": {"items": [namespace]}},
        ]);
        push(
            &mut spec["volumes"],
            json!({"name": name, "projected": {"defaultMode": 0o644, "sources": sources}}),
        );
    }
}

fn is_mirror(pod: &Value) -> bool {
    !pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_null()
}

/// Refuses credentials in a mirror pod, since a kubelet could create one to get at them.
fn check_mirror(spec: &Value) -> Verdict {
    let projects = |source: &str| {
        let mut sources = items(&spec["volumes"])
            .iter()
            .flat_map(|volume| items(&volume["projected"]["sources"]));
        sources.any(|projection| !projection[source].is_null())
    };
    let mut sources = items(&spec["volumes"]).iter().flat_map(members).map(|(_, source)| source);
    let has_driver_secret = sources.any(|source| {
        ["secretRef", "nodePublishSecretRef", "secretName"]
            .iter()
            .any(|field| !source[field].is_null())
    });
    if !spec["serviceAccountName"].is_null() {
        forbid("a mirror pod may not reference service accounts")
    } else if !secret_uses(spec).is_empty() || projects("secret") || has_driver_secret {
        forbid("a mirror pod may not reference secrets")
    } else if projects("serviceAccountToken") {
        forbid("a mirror pod may not use ServiceAccountToken volume projections")
    } else {
        Ok(())
    }
}

/// A pod's reference to a secret.
struct SecretUse<'a> {
    /// The list of the account that must name it.
    list: &'static str,
    secret: &'a Value,
    /// The field, as a refusal names it.
    place: String,
}

fn secret_uses(spec: &Value) -> Vec<SecretUse<'_>> {
    let mut uses = Vec::new();
    let mut add = |list, secret, place| uses.push(SecretUse { list, secret, place });
    for volume in items(&spec["volumes"]) {
        add("secrets", &volume["secret"]["secretName"], "volume with secret.secretName".into());
    }
    for container in containers(spec) {
        let name = text(&container["name"]);
        for variable in items(&container["env"]) {
            let place = format!(
                "container {name} with envVar {} referencing secret.secretName",
                text(&variable["name"])
            );
            add("secrets", &variable["valueFrom"]["secretKeyRef"]["name"], place);
        }
        for source in items(&container["envFrom"]) {
            add(
                "secrets",
                &source["secretRef"]["name"],
                format!("container {name} with envFrom referencing secret.secretName"),
            );
        }
    }
    for (index, reference) in items(&spec["imagePullSecrets"]).iter().enumerate() {
        add("imagePullSecrets", &reference["name"], format!("imagePullSecrets[{index}].name"));
    }
    uses.retain(|entry| !entry.secret.is_null());
    uses
}
