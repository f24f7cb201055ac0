//! The decisions on a pod's volumes. The agent's module `volumes` uses their known fields.

use isopod_kube_types::OtherFields;
use isopod_kube_types::core::Volume;

use super::Unsupported;

impl Unsupported {
    pub(super) fn volume(&mut self, volume: &Volume) {
        let Volume {
            name,
            host_path,
            empty_dir,
            secret,
            nfs,
            persistent_volume_claim,
            downward_api,
            config_map,
            projected,
            csi,
            image,
            // A controller makes the claim from the template.
            ephemeral: _,
            // A volume of another type fails to mount, with an Event.
            other: _,
        } = volume;

        for (source, unknown) in [
            ("hostPath", host_path.as_ref().map(|it| &it.other)),
            ("emptyDir", empty_dir.as_ref().map(|it| &it.other)),
            ("secret", secret.as_ref().map(|it| &it.other)),
            ("nfs", nfs.as_ref().map(|it| &it.other)),
            ("persistentVolumeClaim", persistent_volume_claim.as_ref().map(|it| &it.other)),
            ("downwardAPI", downward_api.as_ref().map(|it| &it.other)),
            ("configMap", config_map.as_ref().map(|it| &it.other)),
            ("projected", projected.as_ref().map(|it| &it.other)),
            ("csi", csi.as_ref().map(|it| &it.other)),
            ("image", image.as_ref().map(|it| &it.other)),
        ] {
            if let Some(fields) = unknown {
                self.ignore_unknown(&format!("spec.volumes{{{name}}}.{source}"), fields);
            }
        }

        if has_file_owner(volume) {
            self.ignored.push(format!("the `user` of files in spec.volumes{{{name}}}"));
        }
    }
}

/// Returns whether any file has a `user`, which a server with `AtomicWriteVolumeUserFields` allows.
fn has_file_owner(volume: &Volume) -> bool {
    let mut files: Vec<&OtherFields> = Vec::new();
    files.extend(volume.secret.iter().flat_map(|it| &it.items).map(|it| &it.other));
    files.extend(volume.config_map.iter().flat_map(|it| &it.items).map(|it| &it.other));
    files.extend(volume.downward_api.iter().flat_map(|it| &it.items).map(|it| &it.other));
    for source in volume.projected.iter().flat_map(|it| &it.sources) {
        files.extend(source.secret.iter().flat_map(|it| &it.items).map(|it| &it.other));
        files.extend(source.config_map.iter().flat_map(|it| &it.items).map(|it| &it.other));
        files.extend(source.downward_api.iter().flat_map(|it| &it.items).map(|it| &it.other));
        files.extend(source.service_account_token.as_ref().map(|it| &it.other));
        files.extend(source.cluster_trust_bundle.as_ref().map(|it| &it.other));
        files.extend(source.pod_certificate.as_ref().map(|it| &it.other));
    }
    files.into_iter().flat_map(OtherFields::iter).any(|(field, _)| field == "user")
}
