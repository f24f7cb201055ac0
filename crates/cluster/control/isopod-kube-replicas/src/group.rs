//! A group of volumes that share one DRBD resource, and its record in the API.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use isopod_base::{Digest, stored};
use isopod_kube_client::{Client, Key, Query, Resource, TypedInformer};
use isopod_kube_types::core::Secret;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Bytes, Json, Meta};
use isopod_replication::{Handover, Roles};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Error, Result, decode};

/// The namespace of the records.
pub const NAMESPACE: &str = "isopod-replicas";
/// The prefix of the label that a group's primary has.
pub(crate) const PRIMARY_LABEL_PREFIX: &str = "replicas.isopod.io/";
/// The value of that label, which the group's volumes select.
pub(crate) const PRIMARY: &str = "primary";
/// Its value during a planned handover, so that no new pod starts on the volumes.
pub(crate) const LEAVING: &str = "leaving";
/// The TCP ports of groups. A group's port is also its DRBD minor.
pub const PORTS: std::ops::RangeInclusive<u16> = 7700..=7799;
/// The number of low bits of an epoch that the protocol increments. The higher bits rise only when
/// an administrator promotes a copy.
pub(crate) const COUNTER_BITS: u32 = 24;
/// The largest size of a group, which is all that a copy's DRBD metadata can track.
pub(crate) const MAX_BYTES: u64 = 1 << 40;
/// The directory through which pods reach volumes. It is the same on every node, whatever its
/// data directory, because a PersistentVolume has only one path.
pub(crate) const RUN_DIRECTORY: &str = "/run/isopod-replicas";
/// The directory of the volumes in a group's file system.
pub(crate) const VOLUMES: &str = "volumes";

const VERSION: u32 = 1;
const SECRET_TYPE: &str = "isopod.io/replica-group";
const DATA_KEY: &str = "record";
/// Admission lets only the nodes that this annotation lists write the record.
const MEMBERS_ANNOTATION: &str = "isopod.io/members";

/// A group at one revision of its record.
#[derive(Clone, PartialEq)]
pub struct Group {
    pub(crate) metadata: ObjectMeta,
    pub(crate) record: Record,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Record {
    pub(crate) version: u32,
    /// The namespace of its claims.
    pub(crate) namespace: String,
    /// The group's name in that namespace. It is empty for the group of claims that name no group.
    pub(crate) name: String,
    pub(crate) port: u16,
    /// The key from which the peers derive DRBD's shared secret.
    pub(crate) secret: String,
    pub(crate) roles: Roles,
    /// The size of the device and its file system.
    pub(crate) size_bytes: u64,
    /// The size to grow to, once both members have reserved it.
    pub(crate) desired_bytes: u64,
    /// Whether the device has its file system. Once this is set, nothing formats the device.
    pub(crate) is_formatted: bool,
    /// Whether the members are to delete their copies. A missing record deletes nothing.
    pub(crate) is_deleted: bool,
    /// The volumes by the names of their PersistentVolumes.
    pub(crate) volumes: BTreeMap<String, VolumeState>,
    /// The members' reports by their names.
    pub(crate) reports: BTreeMap<String, Report>,
    /// The reason why a node could not start the pods, which counts while that node is the standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) standby_obstacle: Option<Obstacle>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Obstacle {
    pub(crate) node: String,
    pub(crate) reason: String,
    /// A third node that has the room and the images.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replacement: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum VolumeState {
    /// The primary is to create its directory.
    Requested,
    /// The directory exists, and no pod can have used it.
    Created,
    /// It has a PersistentVolume, or had one.
    Published,
    /// The primary is to delete its directory.
    Released,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    pub(crate) reserved_bytes: u64,
    /// Whether the member's copy could be mounted, however stale it is.
    pub(crate) is_complete: bool,
    pub(crate) problem: Option<String>,
    /// Whether the copy cannot serve, or on a standby, has lately lost its role for that reason.
    #[serde(default)]
    pub(crate) is_failing: bool,
}

/// A cache of all records. One that cannot be read stays in it as its error.
pub(crate) type Groups = TypedInformer<Result<Group>>;

pub(crate) fn watch(client: &Client) -> Groups {
    TypedInformer::start(client, &Resource::SECRETS, query(), decode_and_log)
}

/// The nodes and the controller pass over an unreadable record, so each version of one is logged.
fn decode_and_log(json: Value) -> Result<Group> {
    Group::decode(json).inspect_err(|error| tracing::warn!("{error}"))
}

/// Returns the query for the Secrets that hold the records.
pub fn query() -> Query {
    let mut query = Query::with_fields(format!("type={SECRET_TYPE}"));
    query.namespace = NAMESPACE.into();
    query
}

/// Returns a record's Secret as a restore of a snapshot must store it, or `None` for any other Secret.
pub fn restored(mut secret: Value) -> Option<Value> {
    // No node acts on a record that cannot be read.
    let mut group = Group::decode(secret.clone()).ok().filter(|_| secret["type"] == SECRET_TYPE)?;
    group.record.roles = group.record.roles.restored();
    secret["data"] = group.encode()["data"].take();
    Some(secret)
}

pub(crate) fn key(id: &str) -> Key {
    Key::new(NAMESPACE, id)
}

fn short_hash(text: &str) -> String {
    Digest::sha256(text.as_bytes()).short().to_owned()
}

impl Record {
    pub(crate) fn new(namespace: &str, name: &str, port: u16, roles: Roles, bytes: u64) -> Self {
        Self {
            version: VERSION,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            port,
            secret: isopod_base::id::full(),
            roles,
            size_bytes: bytes,
            desired_bytes: bytes,
            is_formatted: false,
            is_deleted: false,
            volumes: BTreeMap::new(),
            reports: BTreeMap::new(),
            standby_obstacle: None,
        }
    }

    /// Returns the start of the group's ID. It ties the record to its namespace and name, so that
    /// a member cannot point the record at other claims by editing those.
    fn id_prefix(&self) -> String {
        short_hash(&format!("{}/{}", self.namespace, self.name))
    }
}

impl Group {
    /// Returns a group that is not stored yet. A retry for the same claim gives the same ID.
    pub(crate) fn new(record: Record, first_claim_uid: &str) -> Self {
        let id = format!("{}-{}", record.id_prefix(), short_hash(first_claim_uid));
        Self { metadata: ObjectMeta::named(NAMESPACE, &id), record }
    }

    /// Lists the groups that are not being deleted.
    pub async fn list(client: &Client) -> Result<Vec<Self>> {
        let secrets = client.list(&Resource::SECRETS, &query()).await?;
        let mut groups = secrets.into_iter().map(Self::decode).collect::<Result<Vec<_>>>()?;
        groups.retain(|group| !group.record.is_deleted);
        Ok(groups)
    }

    /// Returns the namespace of a record whose primary is being drained, or shuts down.
    #[must_use]
    pub fn namespace_in_handover(secret: Value) -> Option<String> {
        let Record { roles, namespace, .. } = Self::decode(secret).ok()?.record;
        (roles.handover == Some(isopod_replication::Handover::Planned)).then_some(namespace)
    }

    pub(crate) fn decode(json: Value) -> Result<Self> {
        let secret: Secret = decode(json);
        let unreadable = |reason: &dyn std::fmt::Display| {
            Error::Refused(format!("cannot read the record {}: {reason}", secret.key()))
        };
        let bytes = secret.data.get(DATA_KEY).map_or(&[][..], |bytes| &bytes.0);
        let record: Record = stored::decode(bytes, VERSION).map_err(|error| unreadable(&error))?;

        // Volumes' names become paths on the nodes.
        let is_plain = |name: &String| name.starts_with("pvc-") && !name.contains('/');
        let is_valid = secret.name().starts_with(&record.id_prefix())
            && PORTS.contains(&record.port)
            && record.size_bytes.max(record.desired_bytes) <= MAX_BYTES
            && record.volumes.keys().all(is_plain);
        if !is_valid {
            return Err(unreadable(&"its name, port, size or a volume's name is invalid"));
        }
        Ok(Self { metadata: secret.metadata, record })
    }

    pub(crate) fn encode(&self) -> Value {
        let mut members = self.record.roles.members().map(|member| member.node.as_str());
        members.sort_unstable();
        let record = serde_json::to_vec(&self.record).expect("all keys are strings");

        let metadata = self.metadata.clone();
        let mut secret = Secret { metadata, r#type: SECRET_TYPE.into(), ..Secret::default() };
        secret.metadata.annotations.insert(MEMBERS_ANNOTATION, members.join(","));
        secret.data.insert(DATA_KEY, Bytes(record));
        secret.to_json()
    }

    /// Replaces the record, unless it has changed since this revision. Returns the stored Secret.
    pub(crate) async fn swap(&self, client: &Client, record: Record) -> Result<Value> {
        let next = Self { metadata: self.metadata.clone(), record };
        Ok(client.update(&Resource::SECRETS, &next.encode()).await?)
    }

    pub(crate) fn id(&self) -> &str {
        &self.metadata.name
    }

    pub(crate) fn primary_label(&self) -> String {
        format!("{PRIMARY_LABEL_PREFIX}{}", self.id())
    }

    /// Returns the value that the primary's label should have.
    pub(crate) fn primary_label_value(&self) -> &'static str {
        if self.record.roles.handover == Some(Handover::Planned) { LEAVING } else { PRIMARY }
    }

    /// Returns the path at which the primary's pods find a volume.
    pub(crate) fn volume_path(&self, volume: &str) -> PathBuf {
        Path::new(RUN_DIRECTORY).join(self.id()).join(VOLUMES).join(volume)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop() -> Group {
        Group::new(Record::new("shop", "shop", 7700, Roles::new("b", "a"), 1 << 30), "uid")
    }

    #[test]
    fn the_first_form_of_a_record_is_read() {
        let text = r#"{"version": 1, "namespace": "shop", "name": "shop", "port": 7700, "secret": "s",
            "roles": {"epoch": 3, "primary": {"node": "a", "seat": 0},
                "standby": {"node": "b", "seat": 0}, "state": "Current", "handover": null},
            "sizeBytes": 1, "desiredBytes": 1, "isFormatted": true, "isDeleted": false, "volumes": {},
            "reports": {"a": {"reservedBytes": 1, "isComplete": true, "problem": null}}}"#;
        let record: Record = serde_json::from_str(text).unwrap();
        assert!(!record.reports["a"].is_failing && record.roles.successor.is_none());
    }

    #[test]
    fn a_record_is_read_back_unless_it_is_newer_or_invalid() {
        let read = Group::decode(shop().encode()).unwrap();
        assert_eq!(read.record.roles, shop().record.roles);
        assert_eq!(read.metadata.annotations.get_str(MEMBERS_ANNOTATION), Some("a,b"));

        let error = |edit: fn(&mut Record)| {
            let mut group = shop();
            edit(&mut group.record);
            Group::decode(group.encode()).err().unwrap().to_string()
        };
        assert!(error(|it| it.version = 2).contains("newer isopod"));
        assert!(error(|it| it.port = 22).contains("invalid"));
        assert!(error(|it| it.namespace = "other".into()).contains("invalid"));
        let escaping = error(|it| it.volumes = [("pvc-/..".into(), VolumeState::Released)].into());
        assert!(escaping.contains("invalid"));
    }
}
