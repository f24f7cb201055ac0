//! The versions of all keys one by one, in the order of their revisions: what other formats than
//! the chunks are written from, and read into.

use std::collections::HashMap;

use bytes::Bytes;

use super::Snapshot;
use crate::arena::SealedSegment;
use crate::auth::Auth;
use crate::record::{self, Record, Written};
use crate::state::{Revisions, State};
use crate::{AlarmMember, EventKind, KeyValue, LeaseId, Revision};

/// One version of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// Whether the key was written or deleted.
    pub kind: EventKind,
    /// Its place among the changes of its revision.
    pub sub: u64,
    /// The key as written. Of a deletion only `key` and `mod_revision` are set.
    pub kv: KeyValue,
}

/// All versions that a snapshot holds; can be gone through several times.
pub struct History<'a> {
    snapshot: &'a Snapshot,
    /// Of keys that changed in compacted history that is kept: the version that the compaction left,
    /// by revision and sub.
    left: HashMap<&'a [u8], (Revision, u64)>,
    /// The locations of the base's records, ordered by revision: segment and offset.
    base: Vec<(Revision, u64, u32, u32)>,
}

impl Snapshot {
    /// The oldest revision that can be read; -1 before the first compaction.
    pub fn compact_revision(&self) -> Revision {
        self.revision.compacted
    }

    /// The leases: id, time to live, and what was left of it at the last checkpoint, in seconds.
    pub fn leases(&self) -> impl ExactSizeIterator<Item = (LeaseId, i64, i64)> + '_ {
        self.leases.iter().copied()
    }

    /// The alarms that are raised.
    pub fn alarms(&self) -> impl Iterator<Item = AlarmMember> + '_ {
        self.alarms.iter().copied()
    }

    /// Users and roles.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// All versions but those that only the kept history needs. Of what is compacted there may still
    /// be more than is needed, as memory comes back in steps.
    pub fn history(&self) -> History<'_> {
        let mut base = Vec::new();
        for (index, segment) in self.base.iter().enumerate() {
            let index = u32::try_from(index).expect("memory is smaller than 2^32 segments");
            let places = living(segment)
                .map(|(offset, record)| (record.stamp.revision, record.sub, index, offset as u32));
            base.extend(places);
        }
        base.sort_unstable();

        let mut left = HashMap::new();
        if self.revision.retained < self.revision.compacted {
            for segment in &self.history {
                for (_, record) in living(segment) {
                    if record.stamp.revision > self.revision.compacted {
                        break;
                    }
                    let key = &segment.bytes[record.key.clone()];
                    left.insert(key, (record.stamp.revision, record.sub));
                }
            }
        }
        History { snapshot: self, left, base }
    }
}

impl History<'_> {
    /// The versions, oldest first.
    pub fn versions(&self) -> impl Iterator<Item = Version> + '_ {
        let base = self.base.iter().map(|(_, _, segment, offset)| {
            let bytes = &self.snapshot.base[*segment as usize].bytes;
            let record = record::read(bytes, *offset as usize);
            version(bytes, &record.expect("it was read before"))
        });
        let history = self.snapshot.history.iter();
        let history = history.flat_map(|segment| {
            living(segment).map(|(_, record)| version(&segment.bytes, &record))
        });
        base.chain(history).filter(|version| self.is_left(version))
    }

    /// Returns whether a version survives the compaction, as opposed to being kept only for
    /// history.
    fn is_left(&self, Version { kind, sub, kv }: &Version) -> bool {
        let compacted = self.snapshot.revision.compacted;
        match self.left.get(&kv.key[..]) {
            Some(left) if kv.mod_revision <= compacted => {
                let is_gone = *kind == EventKind::Delete && kv.mod_revision < compacted;
                *left == (kv.mod_revision, *sub) && !is_gone
            }
            _ => true,
        }
    }
}

fn version(bytes: &Bytes, record: &Record) -> Version {
    Version {
        kind: if record.stamp.deleted { EventKind::Delete } else { EventKind::Put },
        sub: record.sub,
        kv: KeyValue {
            key: bytes.slice(record.key.clone()),
            value: bytes.slice(record.value.clone()),
            create_revision: record.create_revision,
            mod_revision: record.stamp.revision,
            version: record.version,
            lease: record.lease,
        },
    }
}

/// The records of a segment that something refers to, and where they are.
pub(super) fn living(segment: &SealedSegment) -> impl Iterator<Item = (usize, Record)> + '_ {
    let mut dead = segment.dead.clone();
    dead.sort_unstable();
    let mut dead = dead.into_iter().peekable();
    let mut next = 0;
    std::iter::from_fn(move || {
        loop {
            let offset = next;
            let record = record::read(&segment.bytes, offset)?;
            next = record.end;
            if dead.next_if_eq(&(offset as u32)).is_none() {
                return Some((offset, record));
            }
        }
    })
}

/// An error importing versions as a history.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// A version is older than the one before.
    #[error("revision {revision} comes after {before}")]
    Order {
        /// The version's.
        revision: Revision,
        /// The one before.
        before: Revision,
    },
    /// Numbers that no history has.
    #[error("a key at revision {revision} has version {version}, created at {create_revision}")]
    Numbers {
        /// The version's revision.
        revision: Revision,
        /// The claimed number of writes to the key.
        version: i64,
        /// The claimed creation revision.
        create_revision: Revision,
    },
}

/// A state that is built from versions.
#[derive(Default)]
pub struct Import {
    state: State,
    last: Revision,
}

impl Import {
    /// Begins: with leases, as versions are attached to them when they come.
    pub fn new(leases: impl IntoIterator<Item = (LeaseId, i64, i64)>) -> Self {
        let mut import = Self::default();
        for (id, ttl, remaining_ttl) in leases {
            import.state.leases.restore(id, ttl, remaining_ttl);
        }
        import
    }

    /// Takes the next version; they come oldest first.
    ///
    /// # Errors
    /// They do not, or the version's numbers cannot be.
    pub fn push(&mut self, version: &Version) -> Result<(), ImportError> {
        let Version { kind, sub, kv } = version;
        let revision = kv.mod_revision;
        if revision < self.last {
            return Err(ImportError::Order { revision, before: self.last });
        }
        self.last = revision;

        let deleted = *kind == EventKind::Delete;
        if !deleted && !(1..=revision).contains(&kv.create_revision) || kv.version < 0 {
            let version = kv.version;
            let create_revision = kv.create_revision;
            return Err(ImportError::Numbers { revision, version, create_revision });
        }

        let State { arena, index, leases, .. } = &mut self.state;
        let mut old_lease = 0;
        index.add(arena, &kv.key, |arena, before| {
            old_lease = before.map_or(0, |before| arena.record(before).0.lease);
            let bound = record::size_bound(&kv.key, &kv.value);
            arena.append(revision, bound, |buffer| {
                if deleted {
                    return record::put_deleted(buffer, revision, *sub, &kv.key);
                }
                let KeyValue { create_revision, version, lease, .. } = *kv;
                let written = Written { create_revision, version, lease };
                record::put_written(buffer, revision, *sub, &kv.key, &kv.value, written);
            })
        });

        if old_lease != kv.lease {
            leases.detach(old_lease, &kv.key);
            leases.attach(kv.lease, &kv.key);
        }
        Ok(())
    }

    /// The state. Its newest revision is that of the last version, or `newest` if that is later.
    pub fn finish(mut self, newest: Revision, compacted: Revision, auth: Auth) -> State {
        let newest = newest.max(self.last).max(compacted).max(1);
        self.state.revision = Revisions { newest, compacted, retained: compacted };
        self.state.auth = auth;
        self.state
    }
}
