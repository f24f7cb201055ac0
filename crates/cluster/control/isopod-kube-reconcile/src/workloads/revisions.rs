//! The ControllerRevisions of StatefulSets and DaemonSets: one for each template that they had.

use isopod_kube_types::apps::{ControllerRevision, DaemonSet, StatefulSet};
use isopod_kube_types::core::PodTemplateSpec;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{HasStatus, Json, Meta, OtherFields, message};

use super::{beyond_limit, name_hash};
use crate::plan::Plan;
use crate::selector::{Selecting, claim};

pub(super) const REVISION_LABEL: &str = "controller-revision-hash";

message! {
    /// A revision's `data`: a strategic merge patch, which `kubectl rollout undo` sends as it is.
    struct Patch {
        spec: PatchSpec = always("spec"),
    }
}

message! {
    struct PatchSpec {
        template: PodTemplateSpec = always("template"),
    }
}

/// A kind that keeps its history in ControllerRevisions.
pub(super) trait Revised: Selecting + HasStatus {
    /// The label in which a revision has the hash of its template.
    const HASH_LABEL: &'static str;

    fn template(&self) -> &PodTemplateSpec;

    fn history_limit(&self) -> Option<i64>;

    fn collision_count(status: &mut Self::Status) -> &mut Option<i64>;
}

impl Revised for DaemonSet {
    const HASH_LABEL: &'static str = REVISION_LABEL;

    fn template(&self) -> &PodTemplateSpec {
        &self.spec.template
    }

    fn history_limit(&self) -> Option<i64> {
        self.spec.revision_history_limit
    }

    fn collision_count(status: &mut Self::Status) -> &mut Option<i64> {
        &mut status.collision_count
    }
}

impl Revised for StatefulSet {
    const HASH_LABEL: &'static str = "controller.kubernetes.io/hash";

    fn template(&self) -> &PodTemplateSpec {
        &self.spec.template
    }

    fn history_limit(&self) -> Option<i64> {
        self.spec.revision_history_limit
    }

    fn collision_count(status: &mut Self::Status) -> &mut Option<i64> {
        &mut status.collision_count
    }
}

pub(super) struct History<'a> {
    /// The revision of the current template.
    pub(super) latest: &'a ControllerRevision,
    /// All revisions, oldest first.
    pub(super) all: Vec<&'a ControllerRevision>,
}

impl<'a> History<'a> {
    /// Returns the owner's history, or plans the writes that bring it up to date.
    pub(super) fn sync(plan: &mut Plan<'a>, owner: &impl Revised) -> Option<Self> {
        let mut all = claim::<ControllerRevision>(plan, owner)?;
        all.sort_by_key(|own| (own.revision, own.created()));
        let highest = all.last().map_or(0, |own| own.revision);

        let has_template =
            |own: &&ControllerRevision| template(own).as_ref() == Some(owner.template());
        match all.iter().copied().rfind(has_template) {
            Some(latest) if latest.revision == highest => return Some(Self { latest, all }),
            _ if owner.is_terminating() => {}
            // A rollback reuses the old revision, so that pods which still have it are up to date.
            Some(restored) => {
                plan.update(restored, |new| new.revision = highest.saturating_add(1));
            }
            None => create(plan, owner, highest.saturating_add(1)),
        }
        None
    }

    /// Deletes the oldest unused revisions beyond the owner's limit.
    pub(super) fn truncate(
        &self,
        plan: &mut Plan<'_>,
        owner: &impl Revised,
        is_used: impl Fn(&ControllerRevision) -> bool,
    ) {
        let mut unused = self.all.clone();
        unused
            .retain(|own| own.uid() != self.latest.uid() && !own.is_terminating() && !is_used(own));
        for &revision in beyond_limit(&unused, owner.history_limit()) {
            plan.delete(revision);
        }
    }
}

/// Returns `None` if the data holds no template. The server does not check that.
pub(super) fn template(revision: &ControllerRevision) -> Option<PodTemplateSpec> {
    let template = Patch::from_json(&revision.data).ok()?.spec.template;
    // This drops the directive `$patch`.
    Some(PodTemplateSpec { other: OtherFields::default(), ..template })
}

fn create<K: Revised>(plan: &mut Plan<'_>, owner: &K, number: i64) {
    let mut status = owner.status().clone();
    let collisions = K::collision_count(&mut status).unwrap_or_default();
    let hash = name_hash(&owner.template().to_json(), collisions);
    let name = format!("{:.223}-{hash}", owner.name());
    if plan.cache.has::<ControllerRevision>(owner.namespace(), &name) {
        *K::collision_count(&mut status) = Some(collisions + 1);
        plan.set_status(owner, &status);
        return;
    }

    let mut template = owner.template().clone();
    let mut metadata = ObjectMeta {
        labels: template.metadata.labels.clone(),
        annotations: owner.meta().annotations.clone(),
        owner_references: vec![owner.as_controller()],
        ..ObjectMeta::named(owner.namespace(), &name)
    };
    metadata.labels.insert(K::HASH_LABEL, hash);
    template.other.insert("$patch", "replace".into());

    let data = Patch { spec: PatchSpec { template } }.to_json();
    plan.create(&ControllerRevision { metadata, data, revision: number, ..Default::default() });
}
