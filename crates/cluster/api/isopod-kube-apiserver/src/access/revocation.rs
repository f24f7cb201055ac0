//! Revokes the certificates of a joined machine when its Node is deleted.
//!
//! A node's name has an epoch, which is empty until its Node is first deleted, and then that Node's
//! UID. The routes of joining write the epoch into the client certificates as an alternative name.
//! A certificate of another epoch is refused. Times alone would not do: certificates are backdated,
//! and the servers' clocks differ.
//!
//! The store changes one object at a time. So the next epoch is recorded before the deletion, and
//! begins only when the Node with that UID is gone. A crash or a failure in between neither leaves
//! a valid certificate behind, nor locks out a node that still exists.
//!
//! Names that never joined with a token, such as those of kubelets, are left as in Kubernetes.

use isopod_kube_auth::User;
use isopod_kube_storage::{Key, Object, StorageError, Write};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::call::Call;
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::tls::Subject;
use crate::{ApiError, Result};

/// The collection with a record for each name that has joined.
pub const NODE_PASSWORDS: &str = "isopod-node-passwords";
/// The alternative name in the certificates that a server signs for its own node. A machine that
/// has the CA's key cannot be locked out.
pub const SERVER_NODE_MARK: &str = "server.node.isopod.invalid";
/// The collection with a record for each joined name whose Node has ever been deleted.
pub const NODE_EPOCHS: &str = "isopod-node-epochs";

const EPOCH_KEY: &str = "isopod.io/node-epoch";
const EPOCH_SUFFIX: &str = ".node.isopod.invalid";

#[derive(Deserialize)]
struct Record {
    epoch: String,
    /// The epoch that lasts until the deletion succeeds.
    previous: Option<Epoch>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Epoch {
    id: String,
    written_s: i64,
}

impl Epoch {
    /// Returns the current epoch of a name, given its record and its Node.
    fn current(stored: &Object, node: Option<&Object>) -> Option<Self> {
        let written_s = stored.written_s;
        // A record that cannot be read matches no earlier certificate.
        let Ok(Record { epoch, previous }) = Record::deserialize(stored.value()) else {
            return Some(Self { id: "unknown".into(), written_s });
        };

        if node.is_some_and(|node| metadata_text(node.value(), "uid") == epoch) {
            previous
        } else {
            Some(Self { id: epoch, written_s })
        }
    }

    fn mark(&self) -> String {
        format!("{}{EPOCH_SUFFIX}", self.id)
    }
}

/// The epochs of the nodes' names.
#[derive(Clone)]
pub(crate) struct NodeEpochs {
    objects: Objects,
}

impl NodeEpochs {
    pub(crate) fn new(objects: Objects) -> Self {
        Self { objects }
    }

    /// Returns the alternative name that new client certificates of a node need, if any.
    pub(crate) fn certificate_mark(&self, node: &str) -> Option<String> {
        self.node_epoch(node).as_ref().map(Epoch::mark)
    }

    fn node_epoch(&self, name: &str) -> Option<Epoch> {
        let stored = self.objects.storage.get(&Key::new(NODE_EPOCHS, "", name))?;
        let node = self.objects.find("Node", "", name);
        Epoch::current(&stored, node.as_deref())
    }

    /// Records the next epoch if the call is about to delete the Node of a joined machine.
    pub(crate) async fn revoke_if_node(&self, call: &Call, uid: &str) -> Result<()> {
        let name = &call.name;
        let has_joined = || self.objects.storage.get(&Key::new(NODE_PASSWORDS, "", name)).is_some();
        if !call.served.is("Node") || !has_joined() {
            return Ok(());
        }

        let key = Key::new(NODE_EPOCHS, "", name);
        loop {
            let revision = self.objects.storage.get(&key).map_or(0, |stored| stored.revision);
            let previous = self.node_epoch(name);
            // Another request has deleted this Node. A later epoch must not be overwritten.
            if self
                .objects
                .storage
                .get(&call.key())
                .is_none_or(|node| metadata_text(&node.parse(), "uid") != uid)
            {
                return Ok(());
            }

            let record = json!({"metadata": {"name": name}, "version": 1, "epoch": uid, "previous": previous});
            match self
                .objects
                .storage
                .put(Write::new(&key, revision, &call.user.name), &record)
                .await
            {
                Ok(_) => break,
                Err(StorageError::Conflict) => self.objects.storage.sync().await?,
                Err(error) => return Err(error.into()),
            }
        }
        tracing::info!(node = name, "deleting a node, which revokes its certificates");
        Ok(())
    }

    /// Returns whether the epoch with this mark had begun when a node's request was authenticated.
    pub(crate) fn was_checked_in_epoch(&self, user: &User, mark: Option<&str>) -> bool {
        user.extra.get(EPOCH_KEY).and_then(|marks| marks.first()).map(String::as_str) == mark
    }

    /// Refuses a certificate that a node got before it was deleted. Otherwise it notes the epoch
    /// in the user's `extra`.
    pub(crate) fn check_not_revoked(&self, user: &mut User, subject: &Subject) -> Result<()> {
        let Some(node) = user.node().or(user.addons_node()) else { return Ok(()) };
        let Some(epoch) = self.node_epoch(node) else { return Ok(()) };

        let mark = epoch.mark();
        let is_marked =
            subject.dns_names.iter().any(|name| name == SERVER_NODE_MARK || *name == mark);
        // A kubelet that takes over the name gets its certificate from a signing request.
        if is_marked || subject.not_before_s > epoch.written_s {
            user.extra.insert(EPOCH_KEY.to_owned(), vec![mark]);
            return Ok(());
        }

        let message = format!(
            "Unauthorized: node {node} was deleted, which revoked this certificate; \
             to join again, restart isopod on it with --token"
        );
        // By this reason the node knows that its pods are deleted too.
        Err(ApiError::new(401, "NodeDeleted", message))
    }

    /// Returns whether a node's certificate was revoked after its request was authenticated.
    pub(crate) fn was_revoked_since(&self, user: &User) -> bool {
        // An impersonated node has no certificate.
        let has_certificate = user.extra.contains_key("authentication.kubernetes.io/credential-id");
        user.node().or(user.addons_node()).filter(|_| has_certificate).is_some_and(|node| {
            !self.was_checked_in_epoch(user, self.certificate_mark(node).as_deref())
        })
    }

    /// Returns whether a user is a node that was deleted and has not come back. Other nodes check
    /// its certificate themselves, and then ask about its name.
    pub(crate) fn is_deleted_node(&self, user: &User) -> bool {
        user.node().or(user.addons_node()).is_some_and(|node| {
            self.objects.storage.get(&Key::new(NODE_EPOCHS, "", node)).is_some()
                && self.objects.find("Node", "", node).is_none()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_begins_only_when_its_node_is_gone() {
        let first = json!({"id": "first", "written_s": 5});
        for (previous, node_uid, expected) in [
            (None, Some("second"), None),
            (Some(&first), Some("second"), Some("first")),
            (Some(&first), None, Some("second")),
            (Some(&first), Some("third"), Some("second")),
        ] {
            let record =
                json!({"metadata": {"name": "a"}, "epoch": "second", "previous": previous});
            let node = node_uid.map(|uid| json!({"metadata": {"name": "a", "uid": uid}}));
            let node = node.map(|node| Object::detached("/a", 1, &node));

            let epoch = Epoch::current(&Object::detached("/a", 2, &record), node.as_ref());
            assert_eq!(epoch.map(|epoch| epoch.id).as_deref(), expected, "{node_uid:?}");
        }
    }
}
