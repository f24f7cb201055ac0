//! Mounts as volumes of a pod, and the objects that hold their content.

use isopod_kube_types::Map;
use isopod_kube_types::core::{
    ConfigMap, ConfigMapVolumeSource, EmptyDirVolumeSource, HostPathType, HostPathVolumeSource,
    KeyToPath, MountPropagation, PersistentVolumeClaimVolumeSource, Secret, SecretVolumeSource,
    Volume, VolumeMount,
};
use isopod_kube_types::meta::ObjectMeta;
use serde_json::json;

use crate::container::quantity;
use crate::extension::{FILE_OWNERS, POPULATE};
use crate::{File, Mount, MountSource, Object, Store};

/// The key of a Secret or ConfigMap that holds a single file.
pub const DATA_KEY: &str = "data";
/// The most content that a Secret or ConfigMap can hold.
pub const STORE_LIMIT_BYTES: usize = 1024 * 1024;

impl Store {
    /// Returns the Secret or ConfigMap with these keys and contents.
    #[must_use]
    pub fn object(&self, namespace: &str, entries: &[(&str, &[u8])]) -> Object {
        match self {
            Self::Secret(name) => {
                let metadata = ObjectMeta::named(namespace, name);
                let data = entries.iter().map(|&(key, bytes)| (key, bytes.to_vec())).collect();
                Secret { metadata, data, ..Default::default() }.into()
            }
            Self::ConfigMap(name) => {
                let metadata = ObjectMeta::named(namespace, name);
                let mut map = ConfigMap { metadata, ..Default::default() };
                for &(key, bytes) in entries {
                    match std::str::from_utf8(bytes) {
                        Ok(text) => map.data.insert(key, text),
                        Err(_) => map.binary_data.insert(key, bytes.to_vec()),
                    }
                }
                map.into()
            }
        }
    }

    /// Returns the volume with some of its keys, each at a path.
    fn volume<'a>(&self, files: impl Iterator<Item = (&'a str, &'a File)>) -> Volume {
        let items = Vec::from_iter(files.map(|(path, file)| {
            let File { key, mode, uid: _, gid: _ /* The owner is an annotation. */ } = file;
            KeyToPath {
                key: key.clone(),
                path: path.to_owned(),
                mode: Some((mode & 0o777).into()),
                ..Default::default()
            }
        }));

        let mut volume = Volume::default();
        match self.clone() {
            Self::Secret(secret_name) => {
                let source = SecretVolumeSource { secret_name, items, ..Default::default() };
                volume.secret = Some(source.into());
            }
            Self::ConfigMap(name) => {
                let source = ConfigMapVolumeSource { name, items, ..Default::default() };
                volume.config_map = Some(source.into());
            }
        }
        volume
    }
}

/// A pod's volumes and its container's mounts.
#[derive(Default)]
pub(crate) struct Volumes {
    pub(crate) volumes: Vec<Volume>,
    pub(crate) mounts: Vec<VolumeMount>,
    owners: Vec<String>,
    populated: Vec<String>,
}

impl Volumes {
    pub(crate) fn of(mounts: &[Mount], is_privileged: bool) -> Self {
        let mut all = Self::default();
        for mount in mounts {
            all.add(mount, is_privileged);
        }
        all
    }

    pub(crate) fn annotate(&self, annotations: &mut Map) {
        if !self.owners.is_empty() {
            annotations.insert(FILE_OWNERS, self.owners.join(" "));
        }
        if !self.populated.is_empty() {
            annotations.insert(POPULATE, json!(self.populated).to_string());
        }
    }

    fn add(&mut self, Mount { source, target, read_only }: &Mount, is_privileged: bool) {
        let mut mount = VolumeMount {
            name: self.add_volume(volume(source)),
            mount_path: target.clone(),
            read_only: *read_only,
            ..Default::default()
        };

        let mut owner = None;
        let mut is_populated = false;
        match source {
            MountSource::Claim { name: _, subpath, populate } => {
                mount.sub_path.clone_from(subpath);
                is_populated = *populate && subpath.is_empty();
            }
            MountSource::Anonymous { populate } => is_populated = *populate,
            MountSource::Bind { path: _, create: _, propagation } => {
                mount.mount_propagation = match propagation.trim_start_matches('r') {
                    "shared" if is_privileged => Some(MountPropagation::Bidirectional),
                    "shared" | "slave" => Some(MountPropagation::HostToContainer),
                    _ => None,
                };
            }
            MountSource::Tmpfs { size_bytes: _ } => {}
            MountSource::File(_, file) => {
                DATA_KEY.clone_into(&mut mount.sub_path);
                owner = Some(file);
            }
            MountSource::Directory(_, files) => owner = files.first().map(|(_, file)| file),
        }

        if let Some(File { uid, gid, .. }) = owner.filter(|file| (file.uid, file.gid) != (0, 0)) {
            self.owners.push(format!("{}={uid}:{gid}", mount.name));
        }
        self.populated.extend(is_populated.then(|| target.clone()));
        self.mounts.push(mount);
    }

    /// Adds a volume, and returns its name.
    fn add_volume(&mut self, volume: Volume) -> String {
        // A pod that names one claim in two volumes does not start on a kubelet.
        let claim = &volume.persistent_volume_claim;
        let has_claim =
            |other: &&Volume| claim.is_some() && other.persistent_volume_claim == *claim;
        if let Some(other) = self.volumes.iter().find(has_claim) {
            return other.name.clone();
        }

        let name = format!("mount-{}", self.volumes.len());
        self.volumes.push(Volume { name: name.clone(), ..volume });
        name
    }
}

/// Returns a volume without its name.
fn volume(source: &MountSource) -> Volume {
    match source {
        MountSource::Claim { name, .. } => {
            let claim_name = name.clone();
            let source = PersistentVolumeClaimVolumeSource { claim_name, ..Default::default() };
            Volume { persistent_volume_claim: Some(source.into()), ..Default::default() }
        }
        MountSource::Anonymous { .. } => {
            Volume { empty_dir: Some(Box::default()), ..Default::default() }
        }
        MountSource::Bind { path, create, .. } => {
            let r#type = create.then_some(HostPathType::DirectoryOrCreate);
            let source = HostPathVolumeSource { path: path.clone(), r#type, ..Default::default() };
            Volume { host_path: Some(source.into()), ..Default::default() }
        }
        MountSource::Tmpfs { size_bytes } => {
            let source = EmptyDirVolumeSource {
                medium: "Memory".to_owned(),
                size_limit: (*size_bytes > 0).then(|| quantity(*size_bytes, "")),
                ..Default::default()
            };
            Volume { empty_dir: Some(source.into()), ..Default::default() }
        }
        MountSource::File(store, file) => store.volume([(DATA_KEY, file)].into_iter()),
        MountSource::Directory(store, files) => {
            store.volume(files.iter().map(|(path, file)| (path.as_str(), file)))
        }
    }
}
