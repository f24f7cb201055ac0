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

    fn existing_claim(&self, key: &str, volume: &str) -> Option<String> {
        let claims = &self.target.claims;
        // The first release made a claim for each key, even for two keys with one name, and recorded
        // no name. Each key keeps its own data.
        let of_key = claims.get_key_value(&object_name(key));
        let of_key = of_key.filter(|(_, own)| own.as_deref().is_none_or(|own| own == volume));
        let of_name = claims.iter().find(|(_, own)| own.as_deref() == Some(volume));
        of_key.or(of_name).map(|(name, _)| name.clone())
    }

    /// Returns the volume's name without the project's prefix, unless another volume has that claim
    /// or would get it.
    fn new_claim_name(&self, volume: &str) -> String {
        let prefix = format!("{}_", self.project.name);
        let short = object_name(volume.strip_prefix(&prefix).unwrap_or(volume));

        let holder = self.target.claims.get(&short);
        let is_rival = |(key, Volume { name, .. }): (&String, &Volume)| {
            let has_default_name = *name == format!("{prefix}{volume}");
            let has_old_claim = holder == Some(&None) && object_name(key) == short;
            name != volume && (has_default_name || has_old_claim)
        };
        if holder.is_some_and(Option::is_some) || self.all.volumes.iter().any(is_rival) {
            // The dot is invalid in a name, so `object_name` appends a digest.
            return object_name(&format!("{volume}."));
        }
        short
    }

    /// Returns the source of an anonymous volume. `field` is the one to name in a warning.
    ///
    /// Compose gives a service's new container the volumes of the old one, so this is a claim. But
    /// replicas would share a claim, where each must have its own volume.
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
