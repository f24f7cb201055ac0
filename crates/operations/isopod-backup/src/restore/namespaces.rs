//! Restores namespaces and single claims into a running cluster, which need not be the saved one.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_kube_client::{Discovery, Key, Object, Patch, Query, Resource};
use serde_json::{Value, json};

use super::cluster::{ClaimStep, saved_claims};
use super::selection::Selection;
use super::transfer::Transfer;
use super::{Outline, Session, objects, secrets};
use crate::cluster::{
    self, Cluster, HOSTNAME_LABEL, Node, PersistentVolume, PersistentVolumeClaim, VOLUME_DATA,
};
use crate::manifest::{Claim, Data, Outcome, Owner};
use crate::output::{note, warn};

const NODE_ANNOTATION: &str = "local.path.provisioner/selected-node";
/// A new namespace refuses pods until its service account exists, which takes a moment.
const CREATE_ATTEMPTS: u32 = 5;

pub(super) struct NamespacePlan<'a> {
    cluster: Cluster,
    pub(super) claims: Vec<ClaimStep<'a>>,
    /// The retained volumes that still point at a deleted claim.
    to_rebind: Vec<Key>,
    /// The volumes of nodes that have left the cluster. A volume's node cannot change, so each is
    /// deleted and created again.
    to_move: Vec<Key>,
    objects: Vec<(Resource, Value)>,
}

impl<'a> NamespacePlan<'a> {
    pub(super) fn new(
        session: &Session<'a>,
        selection: &Selection,
        kubeconfig: Option<&str>,
        outline: &mut Outline,
    ) -> Result<Self> {
        let data_dir = crate::places::cluster_directory(session.settings, session.engine)?;
        ensure!(
            cluster::is_member(&data_dir),
            "{} holds no server or agent; start one first, or pass --data-dir",
            data_dir.display()
        );
        let runtime = session.engine.runtime.clone();
        let cluster = Cluster::connect(&data_dir, kubeconfig.map(Path::new), runtime)?;
        let node = cluster.own_node().context("a namespace or a claim needs a running cluster")?;
        let mut plan = Self::empty(cluster);

        for (data, claim) in saved_claims(session) {
            let node =
                node.as_ref().context("this machine is no node, so it cannot take claims")?;
            match plan.place(session, data, claim, node, outline) {
                Ok(target) => {
                    plan.claims.extend(ClaimStep::plan(session, data, claim, &target, outline)?)
                }
                Err(error) => outline.obstacles.push(format!("{}: {error:#}", data.name())),
            }
        }
        plan.plan_objects(session, selection, outline)?;
        plan.note_role_bindings(session, selection, outline);
        Ok(plan)
    }

    pub(super) fn empty(cluster: Cluster) -> Self {
        Self {
            cluster,
            claims: Vec::new(),
            to_rebind: Vec::new(),
            to_move: Vec::new(),
            objects: Vec::new(),
        }
    }

    pub(super) fn has_volume(&self, name: &str) -> Result<bool> {
        Ok(self
            .cluster
            .find::<Value>(&Resource::PERSISTENT_VOLUMES, &Key::new("", name))?
            .is_some())
    }

    /// Names the saved ClusterRoleBindings that are missing. They are left to the user, because the
    /// restore of one namespace must not grant rights in the whole cluster.
    fn note_role_bindings(
        &self,
        session: &Session<'_>,
        selection: &Selection,
        outline: &mut Outline,
    ) {
        // If they cannot be listed, all saved bindings are named, which is the safe side.
        let current = self.cluster.service_account_bindings().unwrap_or_default();
        let saved = session.manifest.cluster.iter().flat_map(|cluster| &cluster.role_bindings);
        for (namespace, names) in saved.filter(|(name, _)| selection.namespaces.contains(name)) {
            for name in names
                .iter()
                .filter(|name| current.get(namespace).is_none_or(|it| !it.contains(*name)))
            {
                let reason = format!(
                    "it gave rights to a service account of {namespace}; apply it yourself"
                );
                outline.step("note", format!("clusterrolebinding/{name}: {reason}"));
            }
        }
    }

    /// Returns the directory for a claim's data, and plans a PersistentVolume if it needs one.
    pub(super) fn place(
        &mut self,
        session: &Session<'_>,
        data: &Data,
        claim: &Claim,
        node: &Node,
        outline: &mut Outline,
    ) -> Result<PathBuf> {
        // A claim that was created again has another volume, which then gets the data.
        let current: Option<PersistentVolumeClaim> = self
            .cluster
            .find(&Resource::PERSISTENT_VOLUME_CLAIMS, &Key::new(&claim.namespace, &claim.name))?;
        if current.as_ref().is_some_and(|it| it.metadata.deletion_timestamp.is_some()) {
            bail!("it is being deleted; wait until it is gone");
        }
        let bound = current.as_ref().map(|it| &it.spec.volume_name).filter(|name| !name.is_empty());
        let key = Key::new("", bound.unwrap_or(&claim.volume_name));
        let claim_uid = current.as_ref().map(|it| it.metadata.uid.as_str());

        let volume: Option<PersistentVolume> =
            self.cluster.find(&Resource::PERSISTENT_VOLUMES, &key)?;
        let is_stranded = match &volume {
            Some(volume) => self.is_stranded(volume, data, claim)?,
            None => false,
        };
        if !is_stranded && let Some(volume) = &volume {
            let path = reusable_path(volume, claim, bound.is_some(), node)?;
            if volume.status.phase == "Released" {
                outline.step("rebind", format!("pv/{}", key.name));
                self.to_rebind.push(key);
            }
            return Ok(path);
        }

        ensure!(
            key.name == claim.volume_name,
            "its volume {} is gone; delete the claim first",
            key.name
        );
        let path = self.new_path(session, data, claim);
        if data.outcome == Outcome::Failed {
            return Ok(path);
        }

        let replacement = new_volume(claim, claim_uid, &path, node);
        self.objects.push((Resource::PERSISTENT_VOLUMES, replacement));
        if is_stranded {
            outline.replace(format!(
                "pv/{}: it moves to node {}, without the later writes on its old node",
                key.name, node.metadata.name
            ));
            self.to_move.push(key);
        } else {
            outline.step("create", format!("pv/{}", key.name));
        }
        Ok(path)
    }

    /// Returns whether a volume is the saved one, and lies on a node that the cluster has lost.
    fn is_stranded(&self, volume: &PersistentVolume, data: &Data, claim: &Claim) -> Result<bool> {
        let spec = &volume.spec;
        let is_saved_one = data.outcome == Outcome::Saved
            && volume.metadata.name == claim.volume_name
            && spec.claim_ref.namespace == claim.namespace
            && spec.claim_ref.name == claim.name;
        if !is_saved_one || !spec.names_nodes() {
            return Ok(false);
        }
        let nodes: Vec<Node> = self.cluster.list(&Resource::NODES, &Query::default())?;
        Ok(!nodes.iter().any(|node| spec.is_on(node)))
    }

    /// A volume in the old server's storage directory moves to this one's. Others keep their path.
    fn new_path(&self, session: &Session<'_>, data: &Data, claim: &Claim) -> PathBuf {
        let below =
            |data_dir: &Path| data_dir.join("storage").join(&claim.volume_name).join(VOLUME_DATA);
        let saved_path = Path::new(objects::text(&claim.volume, "/spec/local/path"));
        let was_standard =
            session.manifest.cluster.as_ref().is_some_and(|old| below(&old.data_dir) == saved_path);
        if was_standard { below(&self.cluster.data_dir) } else { data.path.clone() }
    }

    fn plan_objects(
        &mut self,
        session: &Session<'_>,
        selection: &Selection,
        outline: &mut Outline,
    ) -> Result<()> {
        let discovery = self.cluster.run(Discovery::fetch(&self.cluster.client))?;

        for object in objects::selected(session, selection)? {
            let kind = objects::kind(&object);
            let label = label(&object);
            let Some(found) = discovery.of_kind(objects::text(&object, "/apiVersion"), kind) else {
                outline
                    .obstacles
                    .push(format!("{label}: this cluster lacks the kind; install its CRD first"));
                continue;
            };

            match self.cluster.find::<Value>(&found.resource, &object.key())? {
                Some(current) if current.is_terminating() => {
                    outline
                        .obstacles
                        .push(format!("{label}: it is being deleted; wait until it is gone"));
                }
                Some(current) => {
                    if !self.claims.is_empty() && secrets::have_changed(&object, &current) {
                        warn(format!(
                            "{label} keeps secrets that are newer than this backup. A restored \
                             database expects its old password: return to that, for a compose \
                             project with `isopod rollback RELEASE --passwords`"
                        ));
                    }
                    outline.step("keep", format!("{label}: it exists"));
                }
                None => {
                    let volume_name = objects::text(&object, "/spec/volumeName");
                    let is_here =
                        saved_claims(session).any(|(_, claim)| claim.volume_name == volume_name);
                    if kind == "PersistentVolumeClaim" && !volume_name.is_empty() && !is_here {
                        warn(format!(
                            "{label} waits for its volume; restore that from its node's backup"
                        ));
                    }
                    outline.step("create", label);
                    self.objects.push((found.resource.clone(), object));
                }
            }
        }
        Ok(())
    }

    /// Creates the objects. Returns those that the server refuses.
    pub(super) fn run(
        &self,
        session: &Session<'_>,
        flawed: &[Transfer<'_>],
    ) -> Result<Vec<String>> {
        // Creating the objects would start pods at once, on data that lacks files.
        let is_claim = |it: &&Transfer<'_>| matches!(it.data.owner, Owner::Claim(_));
        if let Some(Transfer { data, .. }) = flawed.iter().find(is_claim)
            && !session.options.accepts_damage
        {
            let advice = "pass --accept-damage if its pods can do without them";
            return Ok(vec![format!(
                "the objects are not created: {} lacks files; {advice}",
                data.name()
            )]);
        }

        let patch = json!({"spec": {"claimRef": {"uid": null, "resourceVersion": null}}});
        for key in &self.to_rebind {
            let path = Resource::PERSISTENT_VOLUMES.path(key);
            let patched = self.cluster.run(self.cluster.client.patch(&path, Patch::Merge, &patch));
            patched.with_context(|| format!("cannot rebind pv/{}", key.name))?;
        }

        for key in &self.to_move {
            self.delete_volume(key).with_context(|| {
                format!(
                    "cannot move pv/{}; on an agent, pass an administrator's --kubeconfig",
                    key.name
                )
            })?;
        }

        if !self.objects.is_empty() {
            note(format!("Creating the objects ({})", self.objects.len()));
        }
        let results =
            self.objects.iter().map(|(resource, object)| create(&self.cluster, resource, object));
        Ok(results.filter_map(Result::err).map(|error| format!("{error:#}")).collect())
    }

    /// Deletes a volume's object. Its finalizers would keep it for as long as its claim exists.
    fn delete_volume(&self, key: &Key) -> Result<()> {
        let client = &self.cluster.client;
        let volumes = &Resource::PERSISTENT_VOLUMES;
        let patch = json!({"metadata": {"finalizers": null}});

        let deleted = self.cluster.run(async {
            client.delete(volumes, key, &json!({})).await?;
            client.patch(&volumes.path(key), Patch::Merge, &patch).await
        });
        match deleted {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Creates an object unless it exists. A pod that is forbidden is retried: see [`CREATE_ATTEMPTS`].
pub(super) fn create(cluster: &Cluster, resource: &Resource, object: &Value) -> Result<()> {
    let second = std::time::Duration::from_secs(1);
    let mut backoff = isopod_base::Backoff::new(second, 4 * second, 0);
    let mut attempt = 1;
    loop {
        match cluster.run(cluster.client.create(resource, object)) {
            Err(error)
                if error.code() == 403 && resource.kind == "Pod" && attempt < CREATE_ATTEMPTS =>
            {
                std::thread::sleep(backoff.next_wait());
                attempt += 1;
            }
            Err(error) if error.reason() != "AlreadyExists" => {
                return Err(anyhow!(error).context(format!("cannot create {}", label(object))));
            }
            _ => return Ok(()),
        }
    }
}

pub(super) fn label(object: &Value) -> String {
    format!("{}/{}", objects::kind(object).to_lowercase(), object.key())
}

/// Returns the directory of an existing volume, unless the claim cannot get it on this node.
/// `is_bound` tells whether a claim of that name exists, and is bound to the volume.
fn reusable_path(
    volume: &PersistentVolume,
    claim: &Claim,
    is_bound: bool,
    node: &Node,
) -> Result<PathBuf> {
    let PersistentVolume { metadata, spec, status } = volume;
    let name = &metadata.name;

    let is_doomed = !is_bound
        && spec.persistent_volume_reclaim_policy == "Delete"
        && ["Released", "Bound"].contains(&status.phase.as_str());
    ensure!(!is_doomed, "its old volume is being deleted; wait until that is gone");

    let is_reserved =
        spec.claim_ref.namespace == claim.namespace && spec.claim_ref.name == claim.name;
    ensure!(is_reserved, "its volume {name} is not reserved for it any more");

    match spec.path() {
        Some(path) if spec.is_on(node) => Ok(path.to_owned()),
        _ => bail!(
            "its volume {name} is not on this node; restore it there, or if that node is lost for \
             good, run `kubectl delete node` first"
        ),
    }
}

/// Returns the saved PersistentVolume, moved to a path on this node and reserved for its claim.
fn new_volume(claim: &Claim, claim_uid: Option<&str>, path: &Path, node: &Node) -> Value {
    let mut volume = claim.volume.clone();
    objects::prepare(&mut volume);

    // A claim that has been bound accepts only a volume that names its UID.
    let reference = volume.pointer_mut("/spec/claimRef").and_then(Value::as_object_mut);
    if let (Some(reference), Some(uid)) = (reference, claim_uid) {
        reference.insert("uid".into(), uid.into());
    }

    let name = &node.metadata.name;
    let host = node.hostname();
    let term =
        json!({"matchExpressions": [{"key": HOSTNAME_LABEL, "operator": "In", "values": [host]}]});
    for (pointer, value) in [
        ("/spec/local/path".to_owned(), json!(path)),
        ("/spec/nodeAffinity/required/nodeSelectorTerms".to_owned(), json!([term])),
        (format!("/metadata/annotations/{}", NODE_ANNOTATION.replace('/', "~1")), json!(name)),
    ] {
        if let Some(field) = volume.pointer_mut(&pointer) {
            *field = value;
        }
    }
    volume
}
