//! The claims behind named volumes, anonymous volumes and an image's `VOLUME`s.

use std::path::Path;

use isopod_compose::Node;
use isopod_kube_workload::{Mount, MountSource, Workload, claim, label_value, object_name};
use serde_json::{Value, json};

use crate::{Converter, PROJECT_LABEL, text};

/// Annotation of a claim: the volume's name, which identifies it when its key in the file changes.
pub const VOLUME_NAME: &str = "isopod.io/volume-name";
/// Annotation of a claim: the service and the path of an anonymous volume, as `SERVICE:PATH`.
pub const ANONYMOUS_VOLUME: &str = "isopod.io/anonymous-volume";
/// Annotation of a controller: its image's `VOLUME`s as a JSON array, if they were known.
pub const IMAGE_VOLUMES: &str = "isopod.io/image-volumes";

impl Converter<'_> {
    /// Adds a claim to the application.
    pub(crate) fn add_claim(&mut self, name: &str) -> &mut Value {
        let mut claim = claim(&self.target.namespace, name, &self.target.volume_size);
        claim["metadata"]["labels"][PROJECT_LABEL] = label_value(&self.project.name).into();
        if let Some(class) = &self.target.storage_class {
            claim["spec"]["storageClassName"] = class.as_str().into();
        }
        self.application.claims.entry(name.to_owned()).or_insert(claim)
    }

    /// Adds the claim of a named volume, and returns the claim's name.
    pub(crate) fn named_claim(&mut self, key: &str, definition: &Node) -> String {
        let volume = text(definition, "name");
        let name = self.existing_claim(key, volume).unwrap_or_else(|| self.new_claim_name(volume));
        self.add_claim(&name)["metadata"]["annotations"][VOLUME_NAME] = volume.into();
        name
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

    /// Returns the volume's name without the project's, unless another volume has a right to that.
    fn new_claim_name(&self, volume: &str) -> String {
        let prefix = format!("{}_", self.project.name);
        let short = object_name(volume.strip_prefix(&prefix).unwrap_or(volume));

        let holder = self.target.claims.get(&short);
        let is_rival = |(key, other): (&String, &Node)| {
            let name = text(other, "name");
            let has_default_name = name == format!("{prefix}{volume}");
            let has_old_claim = holder == Some(&None) && object_name(key) == short;
            name != volume && (has_default_name || has_old_claim)
        };
        if holder.is_some_and(Option::is_some) || self.project.volumes.iter().any(is_rival) {
            return object_name(&format!("{volume}."));
        }
        short
    }

    /// Returns the source of an anonymous volume. `field` is the one to name in a warning.
    ///
    /// Compose gives a service's new container the volumes of the old one, so this is a claim. But
    /// replicas would share a claim, where each must have its own volume.
    pub(crate) fn anonymous(&mut self, field: &str, path: &str, populate: bool) -> MountSource {
        if self.service.scale() > 1 || self.text("deploy.mode") == "global" {
            let text = format!(
                "has an anonymous volume at {path}, which starts afresh in each new pod of a replicated service"
            );
            self.warn(field, &text);
            return MountSource::Anonymous { populate };
        }

        let place = format!("{}:{}", self.service.name, path.trim_end_matches('/'));
        let name = object_name(&place.replace(":/", "/"));
        self.add_claim(&name)["metadata"]["annotations"][ANONYMOUS_VOLUME] = place.into();
        MountSource::Claim { name, subpath: String::new(), populate }
    }

    /// Mounts an anonymous volume at each `VOLUME` of the image that has no mount yet.
    pub(crate) fn add_image_volumes(&mut self, workload: &mut Workload) {
        let Some(paths) = self.image_volumes(&self.service.name) else { return };
        workload.annotations.insert(IMAGE_VOLUMES.to_owned(), json!(paths).to_string());

        let mounts = &mut workload.container.mounts;
        for path in paths {
            let path = Path::new("/").join(path);
            if mounts.iter().all(|mount| Path::new(&mount.target) != path) {
                let target = path.display().to_string();
                let source = self.anonymous("image", &target, true);
                mounts.push(Mount { source, target, read_only: false });
            }
        }
    }

    /// Returns the `VOLUME`s of a service's image, if they are known.
    pub(crate) fn image_volumes(&self, service: &str) -> Option<Vec<String>> {
        let Some(config) = self.target.image_configs.get(service) else {
            return self.target.image_volumes.get(&object_name(service)).cloned();
        };
        let volumes = config["Volumes"].as_object().into_iter().flatten();
        Some(volumes.map(|(path, _)| path.clone()).collect())
    }
}
