//! The sandbox, the host's tools, persistent volumes and the volumes of a ContainerInfo.

use isopod_base::Digest;
use isopod_kube_schema::Object;
use isopod_offers_allocator::Quantities;
use serde_json::{Value, json};

use super::command::secret_reference;
use super::{Manifest, Process, SANDBOX, Site, push};
use crate::resources::{Pool, Resources, quantity};

const POD_SECURITY_LABEL: &str = "pod-security.kubernetes.io/enforce";

/// Returns the name of the PersistentVolumeClaim that holds a volume's data.
pub(crate) fn claim_name(agent: &str, pool: &Pool) -> String {
    let (role, id) =
        (pool.role.as_deref().unwrap_or_default(), pool.volume.as_ref().map_or("", |it| it.id()));
    format!("offers-{}", &Digest::sha256(format!("{agent}\n{role}\n{id}").as_bytes()).hex()[..20])
}

pub(super) fn check_relative(field: &str, path: &str) -> Result<(), String> {
    if path.is_empty() || path.starts_with('/') || path.split('/').any(|part| part == "..") {
        return Err(format!("{field}: {path:?} is not a path within the sandbox"));
    }
    Ok(())
}

impl Manifest {
    pub(super) fn add_volumes(
        &mut self,
        site: &Site<'_>,
        process: &Process<'_>,
        index: usize,
        container: &mut Value,
    ) -> Result<(), String> {
        let sandbox = json!({"name": format!("sandbox-{index}"), "emptyDir": {}});
        self.mount(container, sandbox.clone(), json!({"mountPath": SANDBOX}));
        for path in host_paths(site, process) {
            self.mount(
                container,
                json!({"hostPath": {"path": path}}),
                json!({"mountPath": path, "readOnly": true}),
            );
        }
        for (pool, volume, amount) in process.resources.volumes() {
            let source = self.claim(site, pool, amount.scalars)?;
            self.mount(container, source, target(&volume.0["volume"])?);
        }
        for (index, volume) in process.info["container"]["volumes"].items().iter().enumerate() {
            let added = target(volume).and_then(|mut mount| {
                Ok((self.source(site, volume, &sandbox, &mut mount)?, mount))
            });
            let (source, mount) =
                added.map_err(|problem| format!("container.volumes[{index}].{problem}"))?;
            self.mount(container, source, mount);
        }
        if let Some(mib) = process.info["container"]["linux_info"]["shm_size"].as_u64() {
            let source = json!({"emptyDir": {"medium": "Memory", "sizeLimit": format!("{mib}Mi")}});
            self.mount(container, source, json!({"mountPath": "/dev/shm"}));
        }
        Ok(())
    }

    /// Returns the pod's volume for a Volume message, and sets the mount's `subPath`.
    fn source(
        &mut self,
        site: &Site<'_>,
        volume: &Value,
        sandbox: &Value,
        mount: &mut Value,
    ) -> Result<Value, String> {
        let source = &volume["source"];
        let host_path = volume["host_path"].as_str().or(source["host_path"]["path"].as_str());
        if !source["host_path"]["mount_propagation"].is_null() {
            return Err("source.host_path.mount_propagation: this field is not supported".into());
        }
        if let Some(path) = host_path.filter(|path| path.starts_with('/')) {
            site.require_authentication("host_path")?;
            return Ok(json!({"hostPath": {"path": path}}));
        }
        if let Some(secret) = source.get("secret") {
            let reference = secret_reference(site, "source.secret", secret)?;
            mount["subPath"] = reference["key"].clone();
            return Ok(json!({"secret": {"secretName": reference["name"]}}));
        }
        let path = host_path.or(source["sandbox_path"]["path"].as_str());
        let path =
            path.ok_or("source: only host paths, sandbox paths and secrets are supported")?;
        check_relative("source", path)?;
        // A path in the sandbox may be the mount point of a persistent volume.
        let of_executor = Resources::parse("", site.executor["resources"].items())?;
        let volumes = site.resources.volumes().chain(of_executor.volumes());
        if let Some((pool, _, amount)) =
            volumes.into_iter().find(|(_, it, _)| it.0["volume"]["container_path"] == path)
        {
            return self.claim(site, pool, amount.scalars);
        }
        mount["subPath"] = path.into();
        let is_parent = source["sandbox_path"]["type"] == "PARENT";
        Ok(if is_parent { json!({"name": "sandbox", "emptyDir": {}}) } else { sandbox.clone() })
    }

    /// Returns the pod's volume for a persistent volume, whose claim is created at its first use.
    fn claim(&mut self, site: &Site<'_>, pool: &Pool, size: Quantities) -> Result<Value, String> {
        let (name, namespace) =
            (claim_name(site.agent.node.name(), pool), &site.framework.namespace);
        if !site.agent.record.reserved.pools().any(|(own, _)| own == pool) {
            return Err("resources: the persistent volume does not exist on this agent".into());
        }
        if let Some(other) = site.agent.record.claims.get(&name).filter(|other| *other != namespace)
        {
            return Err(format!(
                "resources: the persistent volume belongs to the namespace {other}"
            ));
        }
        let storage = quantity(Quantities::DISK, size.0[Quantities::DISK]);
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": namespace},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": storage}}}});
        if !self.claims.contains(&claim) {
            self.claims.push(claim);
        }
        Ok(json!({"persistentVolumeClaim": {"claimName": name}}))
    }

    /// Adds a volume to the pod, named after its content unless it has a name, and mounts it.
    fn mount(&mut self, container: &mut Value, mut volume: Value, mut mount: Value) {
        if volume["name"].is_null() {
            volume["name"] =
                format!("volume-{}", Digest::sha256(volume.to_string().as_bytes()).short()).into();
        }
        mount["name"] = volume["name"].clone();
        push(&mut self.pod["spec"]["volumes"], volume);
        push(&mut container["volumeMounts"], mount);
    }
}

/// Returns the mount for a Volume message. A relative path is within the sandbox.
fn target(volume: &Value) -> Result<Value, String> {
    let mut path = volume["container_path"].text().to_owned();
    if !path.starts_with('/') {
        check_relative("container_path", &path)?;
        path = format!("{SANDBOX}/{path}");
    }
    Ok(json!({"mountPath": path, "readOnly": volume["mode"] == "RO"}))
}

/// Returns the host's directories that a process sees. Pod Security forbids them above `privileged`.
fn host_paths<'a>(site: &Site<'a>, process: &Process<'_>) -> impl Iterator<Item = &'a String> {
    let is_allowed = process.image().is_none()
        && site.settings.default_image.is_none()
        && site.namespace.label(POD_SECURITY_LABEL).is_none_or(|level| level == "privileged");
    let has_merged_usr = site.agent.runtime.as_ref().is_some_and(|runtime| runtime.has_merged_usr);
    site.settings
        .host_paths
        .iter()
        .filter(move |path| is_allowed && (has_merged_usr || *path != "/usr"))
}
