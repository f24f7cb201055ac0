//! The claims behind named volumes, anonymous volumes and an image's `VOLUME`s.

use std::path::Path;

use isopod_compose::ComposeError;
use isopod_kube_types::core::{AccessMode, PersistentVolumeClaim};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Map, Quantity};
use isopod_kube_workload::{Mount, MountSource, Workload, label_value, object_name};
use serde_json::json;

use crate::spec::Volume;
use crate::{Converter, PROJECT_LABEL, Result};

/// Annotation of a claim: the volume's name, which identifies it when its key in the file changes.
pub const VOLUME_NAME: &str = "isopod.io/volume-name";
/// Annotation of a claim: the service and the path of an anonymous volume, as `SERVICE:PATH`.
pub const ANONYMOUS_VOLUME: &str = "isopod.io/anonymous-volume";
/// Annotation of a controller: its image's `VOLUME`s as a JSON array, if they were known.
pub const IMAGE_VOLUMES: &str = "isopod.io/image-volumes";

impl Converter<'_> {
    /// Adds a claim to the application, and returns its annotations.
    pub(crate) fn add_claim(&mut self, name: &str) -> Result<&mut Map> {
        let size = &self.target.volume_size;
        let size = size.trim().parse::<Quantity>().map_err(|_| {
            ComposeError::Project(format!(
                "invalid volume size {size:?}: expected one such as 10Gi"
            ))
        })?;

        let metadata = ObjectMeta::named(&self.target.namespace, name);
        let mut claim = PersistentVolumeClaim { metadata, ..Default::default() };
        claim.metadata.labels.insert(PROJECT_LABEL, label_value(&self.project.name));
        claim.spec.access_modes = vec![AccessMode::ReadWriteOnce];
        claim.spec.resources.requests.insert("storage", size);
        claim.spec.storage_class_name.clone_from(&self.target.storage_class);
        if self.project.is_replicated()? {
            claim.spec.storage_class_name = Some(crate::copies::CLASS.to_owned());
            claim.metadata.annotations.insert(crate::COPIES, "2");
        }
        Ok(&mut self.claims.entry(name.to_owned()).or_insert(claim).metadata.annotations)
    }

    /// Adds the claim of a named volume, and returns the claim's name.
    pub(crate) fn named_claim(&mut self, key: &str, volume: &str) -> Result<String> {
        let name = self.existing_claim(key, volume).unwrap_or_else(|| self.new_claim_name(volume));
        self.add_claim(&name)?.insert(VOLUME_NAME, volume);
        Ok(name)
    }

    /// Returns the name of the claim that already holds a volume.
    fn existing_claim(&self, key: &str, volume: &str) -> Option<String> {
        // The first release made a claim for each key, even for two keys with one volume name, and
        // recorded no volume name. So that each key keeps its data, the claim of the key goes first.
        let claims = &self.target.claims;
        let key_claim = object_name(key);
        if let Some(recorded) = claims.get(&key_claim)
            && recorded.as_deref().is_none_or(|name| name == volume)
        {
            return Some(key_claim);
        }
        let found = claims.iter().find(|(_, recorded)| recorded.as_deref() == Some(volume));
        found.map(|(claim, _)| claim.clone())
    }

    /// Returns the volume's name without the project's prefix. If another volume has a claim of that
    /// name, or would get one, the result is the full name with a digest.
    fn new_claim_name(&self, volume: &str) -> String {
        let prefix = format!("{}_", self.project.name);
        let short = object_name(volume.strip_prefix(&prefix).unwrap_or(volume));

        // A claim that records no volume name belongs to the key that it is named after.
        let existing = self.target.claims.get(&short);
        let is_taken = existing.is_some_and(Option::is_some);
        let is_owned_by_key = existing.is_some_and(Option::is_none);
        let competes = |(key, Volume { name, .. }): (&String, &Volume)| {
            let has_same_short_name = *name == format!("{prefix}{volume}");
            let owns_claim = is_owned_by_key && object_name(key) == short;
            name != volume && (has_same_short_name || owns_claim)
        };
        if is_taken || self.all.volumes.iter().any(competes) {
            // The dot is invalid in a name, so `object_name` appends a digest.
            return object_name(&format!("{volume}."));
        }
        short
    }

    /// Returns the source of an anonymous volume. `field` is the one to name in a warning.
    ///
    /// Compose gives a service's new container the volumes of the old one, so the source is a
    /// claim. Replicas must not share a volume, so each of them gets one that ends with its pod.
    pub(crate) fn anonymous(
        &mut self,
        field: &str,
        path: &str,
        populate: bool,
    ) -> Result<MountSource> {
        if self.has_replicas() {
            let text = format!(
                "has an anonymous volume at {path}, which starts afresh in each new pod of a replicated service"
            );
            self.warn(field, &text);
            return Ok(MountSource::Anonymous { populate });
        }

        let place = format!("{}:{}", self.service.name, path.trim_end_matches('/'));
        let name = object_name(&place.replace(":/", "/"));
        self.add_claim(&name)?.insert(ANONYMOUS_VOLUME, place);
        Ok(MountSource::Claim { name, subpath: String::new(), populate })
    }

    /// Mounts an anonymous volume at each `VOLUME` of the image that has no mount yet.
    pub(crate) fn add_image_volumes(&mut self, workload: &mut Workload) -> Result<()> {
        let Some(paths) = self.image_volumes(&self.service.name) else { return Ok(()) };
        workload.annotations.insert(IMAGE_VOLUMES.to_owned(), json!(paths).to_string());

        let mounts = &mut workload.container.mounts;
        for path in paths {
            let path = Path::new("/").join(path);
            if mounts.iter().all(|mount| Path::new(&mount.target) != path) {
                let target = path.display().to_string();
                let source = self.anonymous("image", &target, true)?;
                mounts.push(Mount { source, target, read_only: false });
            }
        }
        Ok(())
    }

    /// Returns the `VOLUME`s of a service's image, if they are known.
    pub(crate) fn image_volumes(&self, service: &str) -> Option<Vec<String>> {
        match self.image_configs.get(service) {
            Some(config) => Some(config.volumes.keys().cloned().collect()),
            None => self.target.image_volumes.get(&object_name(service)).cloned(),
        }
    }
}
