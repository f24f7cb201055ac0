//! Claims that are not bound, and the mounts of a container.

use isopod_diagnosis::{Mount, Observation, Problem};

use crate::Cluster;
use crate::container::Member;
use crate::model::{Claim, Object, Typed, Volume};

impl Cluster {
    pub(crate) fn claim_and_users(&self, claim: Typed<'_, Claim>) -> Vec<Problem> {
        self.checks(&["claims"]);
        let mut users = self.pods_in(claim.object.namespace());
        users.retain(|pod| !pod.has_ended() && !pod.object.is_terminating());
        users.retain(|pod| pod.claim_names().any(|name| name == claim.object.name()));

        // With WaitForFirstConsumer, a claim that nothing mounts is pending by design.
        let event = self.last_event(claim.object, |_| true);
        let is_unused = users.is_empty() && event.is_none_or(|event| event.kind != "Warning");
        if is_unused && claim.status.phase == "Pending" && self.missing_class(claim).is_none() {
            return Vec::new();
        }
        match self.unbound(claim) {
            Some(problem) => vec![problem],
            None => users.into_iter().flat_map(|pod| self.pod(pod)).collect(),
        }
    }

    pub(crate) fn unbound(&self, claim: Typed<'_, Claim>) -> Option<Problem> {
        let phase = Some(&claim.status.phase).filter(|phase| *phase != "Bound")?;
        let event = self.last_event(claim.object, |_| true);
        if phase == "Lost" && event.is_none_or(|event| event.reason != "ClaimMisbound") {
            return Some(missing_volume(claim));
        }

        let cause = self.missing_class(claim).or(event.map(|event| event.message.clone()));
        let cause = cause.as_deref().unwrap_or("no volume has been found");
        let listing = self.kubectl(claim.object, "get storageclass,pv");
        Some(claim.object.problem(
            format!("the claim is {phase}: {cause}"),
            format!("Compare its storageClassName, size and access modes with {listing}."),
        ))
    }

    fn missing_class(&self, claim: Typed<'_, Claim>) -> Option<String> {
        let class = &claim.spec.storage_class_name;
        let is_missing = self.complete_kinds.contains("StorageClass")
            && !class.is_empty()
            && claim.spec.volume_name.is_empty()
            && self.find("StorageClass", "", class).is_none();
        is_missing.then(|| format!("the StorageClass {class} does not exist"))
    }

    /// Returns the file systems of a container, with its root.
    pub(crate) fn mounts(&self, member: Member<'_>, seen: &Observation) -> Vec<Mount> {
        let mut mounts = vec![Mount {
            path: "/".into(),
            label: "its root file system".into(),
            is_read_only: member.spec.security_context.read_only_root_filesystem,
            read_only_advice: "Mount an emptyDir there, or remove readOnlyRootFilesystem.".into(),
            full_advice: "Free space on the node, as with `isopod system prune`.".into(),
            ..Mount::default()
        }];
        for mount in &member.spec.volume_mounts {
            let volume = member.pod.spec.volumes.iter().find(|volume| volume.name == mount.name);
            let Some(volume) = volume.filter(|it| !it.name.starts_with("kube-api-access-")) else {
                continue;
            };
            let described = self.describe_volume(member.pod.object, volume);
            let is_read_only = mount.read_only || described.is_read_only;
            mounts.push(Mount { path: mount.mount_path.clone(), is_read_only, ..described });
        }
        mounts.iter_mut().for_each(|mount| mount.usage = seen.usage.get(&mount.path).copied());
        mounts
    }

    fn describe_volume(&self, pod: &Object, volume: &Volume) -> Mount {
        let mut mount = Mount {
            label: format!("the volume {}", volume.name),
            read_only_advice: "Remove readOnly from the mount, or write elsewhere.".into(),
            full_advice: "Enlarge it, or delete data through its program.".into(),
            ..Mount::default()
        };
        let generated =
            [&volume.config_map, &volume.secret, &volume.projected, &volume.downward_api];
        if let Some(source) = &volume.persistent_volume_claim {
            let edit = self.kubectl(pod, &format!("edit pvc/{}", source.claim_name));
            mount.label = format!("the claim {}", source.claim_name);
            mount.is_read_only = source.read_only;
            mount.full_advice = format!(
                "Request more storage with {edit}, or delete data through its program. Never delete a database's files by hand."
            );
        } else if volume.empty_dir.is_some() {
            mount.full_advice = "Raise the emptyDir's sizeLimit, or write less.".into();
        } else if generated.iter().any(|source| source.is_some()) {
            mount.is_read_only = true;
            mount.read_only_advice =
                "ConfigMaps and Secrets are always mounted read-only. Copy the \
                                      files to an emptyDir, or write elsewhere."
                    .into();
        }
        mount
    }
}

/// Reports a claim whose PersistentVolume is gone. Its Event says that the data is lost, which may
/// be untrue: a drain removes the object, and leaves the files.
fn missing_volume(claim: Typed<'_, Claim>) -> Problem {
    claim.object.problem(
        format!("the claim's PersistentVolume {} is missing", claim.spec.volume_name),
        "If `isopod cluster drain` or `replace` is running, wait: it brings the volume back. \
         Otherwise create the PersistentVolume again, or restore a backup. Do not delete the claim: \
         a new one is empty.",
    )
}
