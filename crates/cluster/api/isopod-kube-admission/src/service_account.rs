//! The ServiceAccount plugin: gives a pod its account, that account's token and its pull secrets.

use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    ConfigMapProjection, DownwardAPIProjection, DownwardAPIVolumeFile, KeyToPath,
    ObjectFieldSelector, PodSpec, ProjectedVolumeSource, ServiceAccount,
    ServiceAccountTokenProjection, Volume, VolumeMount, VolumeProjection,
};

use crate::kinds::{AzureFileSource, SecretRefSource};
use crate::object::{Candidate, Draft, decode};
use crate::pods::{containers, is_mirror, projections};
use crate::{Refusal, Request, Verdict, forbid, require};

const DEFAULT_ACCOUNT: &str = "default";
const VOLUME_PREFIX: &str = "kube-api-access-";
const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The lifetime of the mounted token. The issuer recognizes this odd value, and may extend it.
const TOKEN_LIFETIME_S: i64 = 3607;
/// The annotation with which an account limits its pods to the secrets that it lists.
const ENFORCE_ANNOTATION: &str = "kubernetes.io/enforce-mountable-secrets";

/// Gives a new pod its account, the token's volume and the account's pull secrets.
pub(crate) fn mutate(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }
    // A mirror pod must stay as its kubelet runs it.
    let pod = draft.pod()?;
    if is_mirror(pod) {
        return check_mirror(&pod.spec);
    }

    let spec = &mut pod.spec;
    if spec.service_account_name.is_empty() {
        spec.service_account_name = DEFAULT_ACCOUNT.into();
        // This is the field's deprecated name, which the API keeps equal.
        spec.service_account = DEFAULT_ACCOUNT.into();
    }
    let account = account(request, spec)?;

    let automount =
        spec.automount_service_account_token.or(account.automount_service_account_token);
    if automount.unwrap_or(true) {
        mount_token(request, spec);
    }
    if spec.image_pull_secrets.is_empty() {
        spec.image_pull_secrets = account.image_pull_secrets;
    }
    Ok(())
}

/// Keeps a pod to its account's secrets, if the account asks for that.
pub(crate) fn validate(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !(request.creates("Pod") || request.updates("Pod", "ephemeralcontainers")) {
        return Ok(());
    }
    // A webhook may have changed the pod since the mutating phase.
    let pod = object.pod()?;
    if is_mirror(pod) {
        return check_mirror(&pod.spec);
    }

    // These are the spellings that Go's `strconv.ParseBool` reads as true.
    let account = account(request, &pod.spec)?;
    let setting = account.annotation(ENFORCE_ANNOTATION);
    if !matches!(setting, Some("1" | "t" | "T" | "true" | "True" | "TRUE")) {
        return Ok(());
    }

    let refusal = |place: &str, secret: &str, noun: &str| {
        format!(
            "{place}={secret:?} is not allowed because service account {} does not reference that {noun}",
            account.name()
        )
    };
    for SecretUse { secret, place } in secret_uses(&pod.spec) {
        let is_listed = account.secrets.iter().any(|listed| listed.name == secret);
        require(is_listed, || refusal(&place, secret, "secret"))?;
    }
    for (index, secret) in pull_secrets(&pod.spec) {
        let is_listed = account.image_pull_secrets.iter().any(|listed| listed.name == secret);
        require(is_listed, || {
            refusal(&format!("imagePullSecrets[{index}].name"), secret, "imagePullSecret")
        })?;
    }
    Ok(())
}

fn account(request: &Request<'_>, spec: &PodSpec) -> Result<ServiceAccount, Refusal> {
    let namespace = request.namespace;
    let name = &spec.service_account_name;
    match request.get(namespace, name)? {
        Some(account) => Ok(account),
        // Only a controller creates this account, and a server without one must still take pods.
        None if name == DEFAULT_ACCOUNT => Ok(ServiceAccount::default()),
        None => Err(Refusal::Forbidden(format!(
            "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
        ))),
    }
}

/// Mounts the token in each container that has nothing else at its path.
fn mount_token(request: &Request<'_>, spec: &mut PodSpec) {
    // The plugin runs again after a webhook, and then finds its own volume.
    let existing = spec.volumes.iter().find(|volume| volume.name.starts_with(VOLUME_PREFIX));
    let has_volume = existing.is_some();
    let name = match existing {
        Some(volume) => volume.name.clone(),
        None => request.context.generate_name(VOLUME_PREFIX),
    };

    let mut is_mounted = false;
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        if container.volume_mounts.iter().all(|mount| mount.mount_path != MOUNT_PATH) {
            container.volume_mounts.push(VolumeMount {
                name: name.clone(),
                read_only: true,
                mount_path: MOUNT_PATH.into(),
                ..VolumeMount::default()
            });
            is_mounted = true;
        }
    }

    if is_mounted && !has_volume {
        spec.volumes.push(token_volume(name));
    }
}

/// Returns the volume with the three files that a client in a pod reads. Defaulting has already
/// run, so the volume carries its defaults.
fn token_volume(name: String) -> Volume {
    let token = ServiceAccountTokenProjection {
        path: "token".into(),
        expiration_seconds: Some(TOKEN_LIFETIME_S),
        ..Default::default()
    };
    let ca = ConfigMapProjection {
        name: "kube-root-ca.crt".into(),
        items: vec![KeyToPath {
            key: "ca.crt".into(),
            path: "ca.crt".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let namespace = DownwardAPIVolumeFile {
        path: "namespace".into(),
        field_ref: Some(Box::new(ObjectFieldSelector {
            api_version: "v1".into(),
            field_path: "metadata.namespace".into(),
            ..Default::default()
        })),
        ..Default::default()
    };
    let namespace = DownwardAPIProjection { items: vec![namespace], ..Default::default() };

    let sources = vec![
        VolumeProjection { service_account_token: Some(Box::new(token)), ..Default::default() },
        VolumeProjection { config_map: Some(Box::new(ca)), ..Default::default() },
        VolumeProjection { downward_api: Some(Box::new(namespace)), ..Default::default() },
    ];
    let projected =
        ProjectedVolumeSource { sources, default_mode: Some(0o644), ..Default::default() };
    Volume { name, projected: Some(Box::new(projected)), ..Default::default() }
}

/// Refuses credentials in a mirror pod, since a kubelet could create one to get at them.
fn check_mirror(spec: &PodSpec) -> Verdict {
    if !spec.service_account_name.is_empty() {
        return forbid("a mirror pod may not reference service accounts");
    }

    let mut has_secret = !secret_uses(spec).is_empty() || pull_secrets(spec).next().is_some();
    for volume in &spec.volumes {
        has_secret |= has_indirect_secret(volume)?;
    }
    require(!has_secret, || "a mirror pod may not reference secrets")?;

    let mut sources = spec.volumes.iter().flat_map(projections);
    require(
        sources.all(|source| source.service_account_token.is_none()),
        || "a mirror pod may not use ServiceAccountToken volume projections",
    )
}

/// Returns whether a volume projects a secret, or hands one to its driver.
fn has_indirect_secret(volume: &Volume) -> Result<bool, Refusal> {
    for (_, in_tree) in volume.other.iter() {
        if decode::<SecretRefSource>(in_tree)?.secret_ref.is_some()
            || !decode::<AzureFileSource>(in_tree)?.secret_name.is_empty()
        {
            return Ok(true);
        }
    }

    Ok(projections(volume).iter().any(|source| source.secret.is_some())
        || volume.csi.as_ref().is_some_and(|csi| csi.node_publish_secret_ref.is_some()))
}

/// A pod's reference to a secret.
struct SecretUse<'a> {
    secret: &'a str,
    /// The field, as a refusal names it.
    place: String,
}

/// Returns the secrets in a pod's `secret` volumes and in its containers' environments.
fn secret_uses(spec: &PodSpec) -> Vec<SecretUse<'_>> {
    let mut uses = Vec::new();
    for source in spec.volumes.iter().filter_map(|volume| volume.secret.as_ref()) {
        let place = "volume with secret.secretName".to_owned();
        uses.push(SecretUse { secret: &source.secret_name, place });
    }

    for container in containers(spec) {
        let place = |field: &str| {
            format!("container {} with {field} referencing secret.secretName", container.name)
        };
        for variable in container.env {
            let source = variable.value_from.as_ref();
            if let Some(key) = source.and_then(|source| source.secret_key_ref.as_ref()) {
                let place = place(&format!("envVar {}", variable.name));
                uses.push(SecretUse { secret: &key.name, place });
            }
        }
        for source in container.env_from.iter().filter_map(|source| source.secret_ref.as_ref()) {
            uses.push(SecretUse { secret: &source.name, place: place("envFrom") });
        }
    }

    // Validation has the better message for a reference without a name.
    uses.retain(|entry| !entry.secret.is_empty());
    uses
}

/// Returns a pod's pull secrets with their indexes. The API accepts entries without a name.
fn pull_secrets(spec: &PodSpec) -> impl Iterator<Item = (usize, &str)> {
    let names = spec.image_pull_secrets.iter().map(|secret| secret.name.as_str());
    names.enumerate().filter(|(_, name)| !name.is_empty())
}
