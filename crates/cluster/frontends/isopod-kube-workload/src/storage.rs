//! Mounts as volumes of a pod, and the objects that hold their content.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::extension::{FILE_OWNERS, POPULATE};
use crate::{File, Mount, MountSource, Pairs, Store, unless_default};

/// The key of a Secret or ConfigMap that holds a single file.
pub const DATA_KEY: &str = "data";
/// The most content that a Secret or ConfigMap can hold.
pub const STORE_LIMIT_BYTES: usize = 1024 * 1024;

impl Store {
    /// Returns the Secret or ConfigMap with these keys and contents.
    #[must_use]
    pub fn object(&self, namespace: &str, entries: &[(&str, &[u8])]) -> Value {
        let (kind, name) = match self {
            Self::Secret(name) => ("Secret", name),
            Self::ConfigMap(name) => ("ConfigMap", name),
        };
        let mut object = json!({"apiVersion": "v1", "kind": kind,
            "metadata": {"name": name, "namespace": namespace}});
        for &(key, bytes) in entries {
            match (self, std::str::from_utf8(bytes)) {
                (Self::Secret(_), _) => object["data"][key] = STANDARD.encode(bytes).into(),
                (_, Ok(text)) => object["data"][key] = text.into(),
                (_, Err(_)) => object["binaryData"][key] = STANDARD.encode(bytes).into(),
            }
        }
        object
    }

    fn volume<'a>(&self, files: impl Iterator<Item = (&'a str, &'a File)>) -> Value {
        let item = |(path, file): (&str, &File)| json!({"key": file.key, "path": path, "mode": file.mode & 0o777});
        let items: Vec<_> = files.map(item).collect();
        match self {
            Self::Secret(name) => json!({"secret": {"secretName": name, "items": items}}),
            Self::ConfigMap(name) => json!({"configMap": {"name": name, "items": items}}),
        }
    }
}

/// Returns a PersistentVolumeClaim of the default storage class. `size` is a quantity such as `10Gi`.
#[must_use]
pub fn claim(namespace: &str, name: &str, size: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}},
    })
}

/// A pod's volumes and its container's mounts.
#[derive(Default)]
pub(crate) struct Volumes {
    pub(crate) volumes: Vec<Value>,
    pub(crate) mounts: Vec<Value>,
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

    pub(crate) fn annotate(&self, annotations: &mut Pairs) {
        if !self.owners.is_empty() {
            annotations.insert(FILE_OWNERS.to_owned(), self.owners.join(" "));
        }
        if !self.populated.is_empty() {
            annotations.insert(POPULATE.to_owned(), json!(self.populated).to_string());
        }
    }

    fn add(&mut self, Mount { source, target, read_only }: &Mount, is_privileged: bool) {
        let mut volume = volume(source);
        // A pod that names one claim in two volumes does not start on a kubelet.
        let same_claim = self.volumes.iter().find(|other| {
            volume
                .get("persistentVolumeClaim")
                .is_some_and(|it| *it == other["persistentVolumeClaim"])
        });
        let name = if let Some(other) = same_claim {
            other["name"].as_str().unwrap_or_default().to_owned()
        } else {
            let name = format!("mount-{}", self.volumes.len());
            volume["name"] = name.as_str().into();
            self.volumes.push(volume);
            name
        };
        let mut mount =
            json!({"name": name, "mountPath": target, "readOnly": unless_default(*read_only)});
        let mut owner = None;
        let mut is_populated = false;
        match source {
            MountSource::Claim { subpath, populate, .. } => {
                mount["subPath"] = unless_default(subpath.as_str());
                is_populated = *populate && subpath.is_empty();
            }
            MountSource::Anonymous { populate } => is_populated = *populate,
            MountSource::Bind { propagation, .. } => {
                mount["mountPropagation"] = match propagation.trim_start_matches('r') {
                    "shared" if is_privileged => "Bidirectional".into(),
                    "shared" | "slave" => "HostToContainer".into(),
                    _ => Value::Null,
                };
            }
            MountSource::Tmpfs { .. } => {}
            MountSource::File(_, file) => {
                mount["subPath"] = DATA_KEY.into();
                owner = Some(file);
            }
            MountSource::Directory(_, files) => owner = files.first().map(|(_, file)| file),
        }
        if let Some(File { uid, gid, .. }) = owner.filter(|file| (file.uid, file.gid) != (0, 0)) {
            self.owners.push(format!("{name}={uid}:{gid}"));
        }
        self.populated.extend(is_populated.then(|| target.clone()));
        self.mounts.push(mount);
    }
}

fn volume(source: &MountSource) -> Value {
    let host_path = |path: &str, create: bool| json!({"hostPath": {"path": path, "type": create.then_some("DirectoryOrCreate")}});
    match source {
        MountSource::Claim { name, .. } => json!({"persistentVolumeClaim": {"claimName": name}}),
        MountSource::Anonymous { .. } => json!({"emptyDir": {}}),
        MountSource::Bind { path, create, .. } => host_path(path, *create),
        MountSource::Tmpfs { size_bytes } => {
            let limit = (*size_bytes > 0).then(|| size_bytes.to_string());
            json!({"emptyDir": {"medium": "Memory", "sizeLimit": limit}})
        }
        MountSource::File(store, file) => store.volume([(DATA_KEY, file)].into_iter()),
        MountSource::Directory(store, files) => {
            store.volume(files.iter().map(|(path, file)| (path.as_str(), file)))
        }
    }
}
