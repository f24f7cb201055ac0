//! The sandbox, the host's tools, persistent volumes and the volumes of a ContainerInfo.

use isopod_base::Digest;
use isopod_kube_types::core::{self, AccessMode, PersistentVolumeClaim, VolumeMount as Mount};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Map, Meta, Quantity};
use isopod_offers_allocator::Quantities;
use serde::Serialize;
use serde_json::json;

use super::pod::insert;
use super::{Draft, Process, SANDBOX, Translation};
use crate::caller::Rights;
use crate::error::{Checked, FieldError, refuse, require};
use crate::messages::{
    DockerVolume, HostPath, SandboxKind, SandboxPath, SecretReference, Volume, VolumeMode,
    VolumeSource,
};
use crate::resources::{Pool, quantity};
use crate::sandboxes::sandbox_volume;

/// The agent copies the image's files into the empty volumes at these paths, as Docker does.
pub(super) const POPULATE_ANNOTATION: &str = "isopod.io/populate";
/// The annotation of a claim with the name of the Docker volume that it stands for.
const VOLUME_ANNOTATION: &str = "offers.isopod.io/docker-volume";
const NAMED_PREFIX: &str = "offers-docker-";
/// A Docker volume has no size, and a claim needs one.
const NAMED_SIZE_MIB: u64 = 1024;
/// The volume that stands for the sandbox of a group's executor. A pod group shares it by this name.
const PARENT_VOLUME: &str = "group";

/// The content of a pod's volume. Its JSON form names the volume, so equal ones are shared.
#[derive(Serialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum VolumeKind {
    Directory,
    Memory(#[serde(skip)] Option<Quantity>),
    HostPath { path: String },
    Secret { secret_name: String },
    PersistentVolumeClaim { claim_name: String },
}

impl VolumeKind {
    fn named(self, name: &str) -> core::Volume {
        let mut volume = core::Volume { name: name.to_owned(), ..Default::default() };
        match self {
            Self::Directory => volume.empty_dir = Some(Box::default()),
            Self::Memory(size_limit) => {
                let source = volume.empty_dir.get_or_insert_default();
                source.medium = "Memory".into();
                source.size_limit = size_limit;
            }
            Self::HostPath { path } => volume.host_path.get_or_insert_default().path = path,
            Self::Secret { secret_name } => {
                volume.secret.get_or_insert_default().secret_name = secret_name;
            }
            Self::PersistentVolumeClaim { claim_name } => {
                volume.persistent_volume_claim.get_or_insert_default().claim_name = claim_name;
            }
        }
        volume
    }
}

/// Returns the name of the PersistentVolumeClaim that holds a persistent volume's data.
pub(crate) fn claim_name(agent: &str, pool: &Pool) -> String {
    let role = pool.role.as_deref().unwrap_or_default();
    let id = pool.volume.as_ref().map_or("", |volume| volume.id());
    format!("offers-{}", short_hash(&format!("{agent}\n{role}\n{id}")))
}

/// Returns whether a claim stands for a Docker volume, which no operation destroys.
pub(super) fn is_named_volume(claim: &str) -> bool {
    claim.starts_with(NAMED_PREFIX)
}

fn short_hash(text: &str) -> String {
    Digest::sha256(text.as_bytes()).hex()[..20].to_owned()
}

pub(super) fn check_relative(field: &str, path: &str) -> Checked<()> {
    if path.is_empty() || path.starts_with('/') || path.split('/').any(|part| part == "..") {
        return Err(FieldError::new(field, format!("{path:?} is not a path within the sandbox")));
    }
    Ok(())
}

pub(super) fn check_driver(field: &str, driver: Option<&str>) -> Checked<()> {
    let is_local = matches!(driver, None | Some("" | "local"));
    require(is_local, field, "only the volume driver local is supported")
}

/// Returns a mount at a path, which is within the sandbox if it is relative.
fn target(path: &str, read_only: bool) -> Checked<Mount> {
    let mut mount_path = path.to_owned();
    if !path.starts_with('/') {
        check_relative("container_path", path)?;
        mount_path = format!("{SANDBOX}/{path}");
    }
    Ok(Mount { mount_path, read_only, ..Mount::default() })
}

impl<'a> Translation<'a> {
    /// Mounts the sandbox, and the persistent volumes among the resources of a process.
    pub(super) fn add_sandbox(
        &mut self,
        process: &Process<'a>,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let mount = Mount { name: sandbox_volume(draft.index), ..target(SANDBOX, false)? };
        self.mount(VolumeKind::Directory, mount, draft);

        for (pool, volume, amount) in process.resources.volumes() {
            let source = self.persistent_claim(pool, amount.scalars)?;
            let Volume { container_path, mode, host_path, image, source: other } = &volume.0.volume;
            if host_path.is_some() || image.is_some() || *other != VolumeSource::default() {
                let field = "resources.disk.volume.host_path, image and source";
                self.ignore(field, "a claim holds the data of a persistent volume");
            }
            let mount = target(container_path, *mode == VolumeMode::ReadOnly)?;
            self.mount(source, mount, draft);
        }
        Ok(())
    }

    /// Gives a process without an image the default one, and the host's directories with it.
    pub(super) fn use_default_image(&mut self, draft: &mut Draft<'a>) -> Checked<()> {
        let site = self.site;
        let (image, policy) = site.default_image()?;
        image.clone_into(&mut draft.container.image);
        draft.container.image_pull_policy = Some(policy);
        if site.settings.default_image.is_some() || !site.allows_host_access {
            return Ok(());
        }

        let has_merged_usr = site.node.runtime.as_ref().is_some_and(|it| it.has_merged_usr);
        for entry in &site.settings.host_paths {
            let writable = entry.strip_suffix(":rw");
            let path = writable.unwrap_or(entry);
            if has_merged_usr || path != "/usr" {
                let mount = target(path, writable.is_none())?;
                self.mount(VolumeKind::HostPath { path: path.to_owned() }, mount, draft);
            }
        }
        Ok(())
    }

    /// Mounts a Volume message. With `has_driver`, a relative host path names a Docker volume.
    pub(super) fn add_volume(
        &mut self,
        volume: &Volume,
        has_driver: bool,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let Volume { container_path, host_path, mode, image, source } = volume;
        let VolumeSource {
            r#type: _, // The field that is set tells it.
            docker_volume,
            sandbox_path,
            secret,
            host_path: host_source,
            csi_volume,
        } = source;
        refuse(image, "image")?;
        refuse(csi_volume, "source.csi_volume")?;
        let mut mount = target(container_path, *mode == VolumeMode::ReadOnly)?;

        let mut host_path = host_path.as_deref();
        if let Some(HostPath { path, mount_propagation }) = host_source {
            refuse(mount_propagation, "source.host_path.mount_propagation")?;
            let problem = "it differs from host_path";
            require(host_path.is_none_or(|own| own == path), "source.host_path.path", problem)?;
            host_path = Some(path);
        }
        let source = match (host_path, docker_volume, secret, sandbox_path) {
            (Some(path), None, None, None) if path.starts_with('/') => {
                self.site.require_authentication("host_path")?;
                VolumeKind::HostPath { path: path.to_owned() }
            }
            (Some(name), None, None, None) if has_driver => self.named_claim(name, &mount)?,
            (Some(path), None, None, None) => {
                self.sandbox_source(path, sandbox_volume(draft.index), &mut mount)?
            }
            (None, Some(DockerVolume { driver, name, driver_options }), None, None) => {
                check_driver("source.docker_volume.driver", driver.as_deref())?;
                refuse(&driver_options.parameter.first(), "source.docker_volume.driver_options")?;
                self.named_claim(name, &mount)?
            }
            (None, None, Some(secret), None) => {
                let SecretReference { name, key } = self.site.secret("source.secret", secret)?;
                mount.sub_path = key.clone().unwrap_or_default();
                VolumeKind::Secret { secret_name: name.clone() }
            }
            (None, None, None, Some(SandboxPath { r#type, path })) => {
                let sandbox = match r#type {
                    SandboxKind::Parent => PARENT_VOLUME.to_owned(),
                    SandboxKind::Own => sandbox_volume(draft.index),
                };
                self.sandbox_source(path, sandbox, &mut mount)?
            }
            _ => {
                let problem = "expected one host path, sandbox path, secret or Docker volume";
                return Err(FieldError::new("source", problem));
            }
        };
        self.mount(source, mount, draft);
        Ok(())
    }

    /// Mounts the value of Docker's `--volume`: `[SOURCE:]TARGET[:OPTION,...]`.
    pub(super) fn add_docker_bind(&mut self, value: &str, draft: &mut Draft<'a>) -> Checked<()> {
        let (source, path, options) = match value.split(':').collect::<Vec<_>>()[..] {
            [path] => (None, path, ""),
            [source, path] => (Some(source), path, ""),
            [source, path, options] => (Some(source), path, options),
            _ => return Err(FieldError::new("", "expected [SOURCE:]TARGET[:OPTIONS]")),
        };
        require(path.starts_with('/'), "", "the target must be an absolute path")?;
        let mut mount = target(path, false)?;
        for option in options.split(',') {
            match option {
                "ro" => mount.read_only = true,
                // The others matter only with SELinux or on macOS.
                "" | "rw" | "z" | "Z" | "rprivate" | "cached" | "delegated" | "consistent" => {}
                _ => return Err(FieldError::new("", format!("{option} is not supported"))),
            }
        }

        let source = match source {
            Some(path) if path.starts_with('/') => {
                self.site.require_authentication("")?;
                VolumeKind::HostPath { path: path.to_owned() }
            }
            Some(name) => self.named_claim(name, &mount)?,
            None => {
                mount.name = format!("anonymous-{}", short_hash(path));
                self.populated.push(path.to_owned());
                VolumeKind::Directory
            }
        };
        self.mount(source, mount, draft);
        Ok(())
    }

    pub(super) fn mount_memory(
        &mut self,
        path: &str,
        size: Option<String>,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        // Containers that ask for the same share it, as the tasks of a group share /dev/shm.
        let name = format!("memory-{}", short_hash(&format!("{path}\n{size:?}")));
        let mount = Mount { name, mount_path: path.to_owned(), ..Mount::default() };
        let size = size.map(|text| text.parse()).transpose();
        let size = size.map_err(|_| FieldError::new("", "the size is too large"))?;
        self.mount(VolumeKind::Memory(size), mount, draft);
        Ok(())
    }

    /// Returns the volume for a path in a sandbox, and points the mount at it.
    fn sandbox_source(
        &mut self,
        path: &str,
        sandbox: String,
        mount: &mut Mount,
    ) -> Checked<VolumeKind> {
        check_relative("source", path)?;

        // The path may be the mount point of a persistent volume.
        let site = self.site;
        let of_executor = site.executor_resources()?;
        let mut volumes = site.resources.volumes().chain(of_executor.volumes());
        if let Some((pool, _, amount)) = volumes.find(|it| it.1.0.volume.container_path == path) {
            return self.persistent_claim(pool, amount.scalars);
        }
        mount.name = sandbox;
        mount.sub_path = path.to_owned();
        Ok(VolumeKind::Directory)
    }

    /// Returns the volume for a persistent volume, whose claim is created at its first use.
    fn persistent_claim(&mut self, pool: &Pool, size: Quantities) -> Checked<VolumeKind> {
        let is_unprivileged = self.site.framework.user.is_unprivileged();
        require(!is_unprivileged, "resources", "a persistent volume needs credentials")?;
        let record = self.site.record;
        let exists = record.reserved.pools().any(|(own, _)| own == pool);
        require(exists, "resources", "the persistent volume does not exist on this agent")?;

        let name = claim_name(self.site.node.name(), pool);
        let namespace = &self.site.framework.namespace;
        if let Some(other) = record.claims.get(&name).filter(|other| *other != namespace) {
            let problem = format!("the persistent volume belongs to the namespace {other}");
            return Err(FieldError::new("resources", problem));
        }
        Ok(self.claim(name, quantity(Quantities::DISK, size.0[Quantities::DISK]), Map::new()))
    }

    /// Returns the volume for a Docker volume. As in Docker, each node has its own of each name.
    fn named_claim(&mut self, name: &str, mount: &Mount) -> Checked<VolumeKind> {
        let is_letter = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
        if !(1..=255).contains(&name.len()) || name.starts_with('.') || !name.chars().all(is_letter)
        {
            return Err(FieldError::new("", format!("{name:?} is not the name of a volume")));
        }
        self.populated.push(mount.mount_path.clone());

        // Local users share a namespace, and must not reach each other's data.
        let owner = match &self.site.rights {
            Rights::Account(account) => account.uid,
            Rights::Full | Rights::Container => 0,
        };
        let hash = short_hash(&format!("{}\n{owner}\n{name}", self.site.node.name()));
        let annotations = Map::from([(VOLUME_ANNOTATION, name)]);
        let size = quantity(Quantities::DISK, NAMED_SIZE_MIB * 1000);
        Ok(self.claim(format!("{NAMED_PREFIX}{hash}"), size, annotations))
    }

    fn claim(&mut self, name: String, size: Quantity, annotations: Map) -> VolumeKind {
        let metadata =
            ObjectMeta { annotations, ..ObjectMeta::named(&self.site.framework.namespace, &name) };
        let mut claim = PersistentVolumeClaim { metadata, ..Default::default() };
        claim.spec.access_modes = vec![AccessMode::ReadWriteOnce];
        claim.spec.resources.requests.insert("storage", size);
        insert(&mut self.claims, claim);
        VolumeKind::PersistentVolumeClaim { claim_name: name }
    }

    /// Adds a volume to the pod, named after its content unless the mount names it, and mounts it.
    fn mount(&mut self, source: VolumeKind, mut mount: Mount, draft: &mut Draft<'a>) {
        if mount.name.is_empty() {
            mount.name = format!("volume-{}", short_hash(&json!(source).to_string()));
        }
        if !self.spec.volumes.iter().any(|volume| volume.name == mount.name) {
            self.spec.volumes.push(source.named(&mount.name));
        }
        insert(&mut draft.container.volume_mounts, mount);
    }
}
