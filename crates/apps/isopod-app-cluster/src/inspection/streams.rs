//! The log of a pod and a shell in it, and the decision whether that shell could leave the pod.

use std::path::Path;

use anyhow::Result;
use bytes::Bytes;
use http::{HeaderMap, Method};
use isopod_app_service::is_data_path;
use isopod_client::query;
use isopod_kube_client::{Body, Key, Resource};
use isopod_kube_inspect::{Api, ApiOptions};
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    AppArmorProfile, AppArmorProfileType, Container, PersistentVolume, Pod, PodSpec, ProcMount,
    SeccompProfile, SeccompProfileType, Volume,
};
use isopod_streams::Stream;

use crate::lifecycle::{claim_name, host_path};
use crate::{Deployed, compose};

/// The annotation of a volume that was made for its claim, and so is no path that a person has chosen.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const TIME_ZONE_FILES: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

impl Deployed {
    /// Returns the last lines of a pod's log, and then those that follow.
    pub async fn follow_log(&self, pod: &str, tail: usize) -> Result<Body> {
        let parameters = query(&[("follow", "true"), ("tailLines", &tail.to_string())]);
        let path = format!("{}/log{parameters}", self.pod_path(pod));
        let answer = self.client().request(Method::GET, &path, HeaderMap::new(), Bytes::new());
        Ok(answer.await?.into_body())
    }

    /// Runs a command on a terminal. The streams are its input, output, errors, status and size.
    pub async fn open_terminal(&self, pod: &str, command: &[&str]) -> Result<[Stream; 5]> {
        let mut parameters = vec![("stdin", "true"), ("stdout", "true"), ("tty", "true")];
        parameters.extend(command.iter().map(|word| ("command", *word)));
        let path = format!("{}/exec{}", self.pod_path(pod), query(&parameters));
        let api = Api::new(self.client().clone(), ApiOptions::default());
        Ok(api.channels(&path, "v4.channel.k8s.io").await?)
    }

    /// Returns the reason why a process in a pod may reach its node, the cluster or another's data.
    pub async fn host_access(&self, pod: &str) -> Result<Option<&'static str>> {
        let client = self.client();
        let pod: Pod = objects::get(client, &Key::new(self.namespace(), pod)).await?;

        let mut claims = Vec::new();
        for claim in self.claims().await?.iter().filter(|it| !it.spec.volume_name.is_empty()) {
            let key = Key::new("", &claim.spec.volume_name);
            let volume: Option<PersistentVolume> = objects::find(client, &key).await?;
            if volume.is_some_and(|it| it.annotation(PROVISIONED_BY).is_some()) {
                claims.push(claim.name().to_owned());
            }
        }
        let locations = compose::data::read(client, &self.query, &self.name).await?;
        let paths = Vec::from_iter(locations.values().map(|it| it.path.as_path()));
        Ok(host_access(&pod.spec, &claims, &paths))
    }

    fn pod_path(&self, pod: &str) -> String {
        Resource::PODS.path(&Key::new(self.namespace(), pod))
    }
}

/// Judges a pod, whose application has these claims and paths.
fn host_access(pod: &PodSpec, claims: &[String], paths: &[&Path]) -> Option<&'static str> {
    let containers = || pod.containers.iter().chain(&pod.init_containers);
    let is_written = |volume: &Volume| {
        let mut mounts = containers().flat_map(|it| &it.volume_mounts);
        mounts.any(|it| it.name == volume.name && !it.read_only)
    };
    // A volume has exactly one source, so one of a kind that is not listed here is refused.
    let is_own = |volume: &Volume| match (claim_name(volume), host_path(volume)) {
        (Some(claim), _) => claims.iter().any(|own| own == claim),
        (_, Some(path)) if TIME_ZONE_FILES.contains(&path) => !is_written(volume),
        (_, Some(path)) => paths.contains(&Path::new(path)) && is_data_path(Path::new(path)),
        (None, None) => {
            let is_file = volume.secret.is_some() || volume.config_map.is_some();
            is_file || volume.empty_dir.is_some() || volume.image.is_some()
        }
    };
    let has_lesser_sandbox = pod.security_context.as_ref().is_some_and(|it| {
        it.se_linux_options.is_some() || is_unconfined(&it.seccomp_profile, &it.app_armor_profile)
    });

    if pod.host_network || pod.host_pid || pod.host_ipc {
        Some("it shares a namespace with its node")
    } else if pod.automount_service_account_token != Some(false) {
        Some("it may have a token of the cluster")
    } else if !pod.volumes.iter().all(is_own) {
        Some("it mounts more than the application's data")
    } else if !pod.resource_claims.is_empty() || containers().any(has_device) {
        Some("it has a device")
    } else if has_lesser_sandbox
        || !pod.ephemeral_containers.is_empty()
        || containers().any(has_privileges)
    {
        Some("it has more than the usual privileges")
    } else {
        None
    }
}

fn has_device(container: &Container) -> bool {
    // The resources of device plugins have a domain, as `nvidia.com/gpu` does.
    let mut resources = container.resources.limits.keys();
    !container.volume_devices.is_empty() || resources.any(|name| name.contains('/'))
}

fn has_privileges(container: &Container) -> bool {
    container.security_context.as_ref().is_some_and(|it| {
        it.privileged == Some(true)
            || it.capabilities.as_ref().is_some_and(|all| !all.add.is_empty())
            || it.proc_mount.as_ref().is_some_and(|mount| *mount != ProcMount::Default)
            || it.se_linux_options.is_some()
            || is_unconfined(&it.seccomp_profile, &it.app_armor_profile)
    })
}

fn is_unconfined(
    seccomp: &Option<Box<SeccompProfile>>,
    app_armor: &Option<Box<AppArmorProfile>>,
) -> bool {
    seccomp.as_ref().is_some_and(|it| it.r#type != Some(SeccompProfileType::RuntimeDefault))
        || app_armor
            .as_ref()
            .is_some_and(|it| it.r#type != Some(AppArmorProfileType::RuntimeDefault))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::lifecycle::view;

    #[test]
    fn only_a_pod_that_keeps_to_its_own_data_is_confined() {
        let volume = |source: Value| json!({"volumes": [source]});
        let container = |fields: Value| json!({"containers": [fields]});
        let context = |fields: Value| container(json!({"securityContext": fields}));
        let zone = |is_read_only: bool| {
            json!({"volumes": [{"name": "a", "hostPath": {"path": "/etc/localtime"}}],
                "containers": [{"volumeMounts": [{"name": "a", "readOnly": is_read_only}]}]})
        };
        for (fields, is_confined) in [
            (json!({}), true),
            (volume(json!({"persistentVolumeClaim": {"claimName": "data"}})), true),
            (volume(json!({"hostPath": {"path": "/srv/shop/data"}})), true),
            (volume(json!({"secret": {"secretName": "key"}})), true),
            (context(json!({"seccompProfile": {"type": "RuntimeDefault"}})), true),
            (zone(true), true),
            (zone(false), false),
            (volume(json!({"persistentVolumeClaim": {"claimName": "other"}})), false),
            (volume(json!({"hostPath": {"path": "/srv/shop"}})), false),
            (volume(json!({"hostPath": {"path": "/run/data"}})), false),
            (volume(json!({"projected": {}})), false),
            (volume(json!({"iscsi": {}})), false),
            (json!({"hostPID": true}), false),
            (json!({"hostNetwork": true}), false),
            (json!({"automountServiceAccountToken": null}), false),
            (json!({"securityContext": {"seccompProfile": {"type": "Unconfined"}}}), false),
            (context(json!({"privileged": true})), false),
            (context(json!({"capabilities": {"add": ["SYS_ADMIN"]}})), false),
            (context(json!({"appArmorProfile": {"type": "Unconfined"}})), false),
            (container(json!({"resources": {"limits": {"nvidia.com/gpu": "1"}}})), false),
        ] {
            let mut pod = json!({"automountServiceAccountToken": false});
            pod.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
            let paths = ["/srv/shop/data", "/run/data"].map(Path::new);
            let access = host_access(&view(&pod), &["data".to_owned()], &paths);
            assert_eq!(access.is_none(), is_confined, "{fields}: {access:?}");
        }
    }
}
