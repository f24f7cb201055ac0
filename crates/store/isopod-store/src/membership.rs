//! The members' names, addresses and IDs, and the changes to them that the log carries.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft::eraftpb::{ConfChange, ConfChangeType};
use sha1::{Digest, Sha1};

use crate::bytes_reader::Reader;
use crate::error::StoreError;

/// A member of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    /// Its id, never 0.
    pub id: u64,
    /// Its name; empty until it has started.
    pub name: String,
    /// URLs at which members reach it.
    pub peer_urls: Vec<String>,
    /// URLs at which clients reach it; empty until it has started.
    pub client_urls: Vec<String>,
    /// Whether it only learns and does not vote.
    pub learner: bool,
    /// Whether it holds no data, as it said when it started.
    pub witness: bool,
}

/// The members of a cluster, by id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Membership {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The members.
    pub members: BTreeMap<u64, Member>,
    /// Ids of members that left, which never come back.
    pub removed: BTreeSet<u64>,
}

/// A change of the membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// A member joins.
    Add(Member),
    /// A learner comes to vote.
    Promote(u64),
    /// A member leaves.
    Remove(u64),
    /// A member is reached elsewhere.
    Move {
        /// The member's id.
        id: u64,
        /// URLs at which the others reach it.
        peer_urls: Vec<String>,
    },
    /// A member that has started publishes its attributes.
    Publish {
        /// The member's id.
        id: u64,
        /// Its name.
        name: String,
        /// URLs at which clients reach it.
        client_urls: Vec<String>,
        /// Whether it holds no data.
        witness: bool,
    },
}

const ADD: u8 = 1;
const REMOVE: u8 = 2;
const PROMOTE: u8 = 3;
const MOVE: u8 = 4;
const PUBLISH: u8 = 5;
const PUBLISH_WITNESS: u8 = 6;

/// Returns a member's id as etcd computes it, so that configurations which name ids keep their
/// meaning. `salt` distinguishes members that are added later; founders have none.
#[must_use]
pub fn member_id(peer_urls: &[String], cluster_token: &str, salt: Option<u64>) -> u64 {
    let mut sorted = peer_urls.to_vec();
    sorted.sort();
    let mut hasher = Sha1::new();
    hasher.update(sorted.concat());
    hasher.update(cluster_token);
    if let Some(salt) = salt {
        hasher.update(salt.to_string());
    }
    first_bytes(hasher)
}

/// The id of the cluster that these members begin.
pub(crate) fn cluster_id<'a>(members: impl Iterator<Item = &'a u64>) -> u64 {
    let mut ids: Vec<u64> = members.copied().collect();
    ids.sort_unstable();
    let mut hasher = Sha1::new();
    ids.iter().for_each(|id| hasher.update(id.to_be_bytes()));
    first_bytes(hasher)
}

fn first_bytes(hasher: Sha1) -> u64 {
    let digest = hasher.finalize();
    u64::from_be_bytes(digest[..8].try_into().expect("a digest has 20 bytes"))
}

impl Membership {
    /// Whether a change can be made. Every member comes to the same answer.
    pub(crate) fn check(&self, change: &MemberChange) -> Result<(), StoreError> {
        let known = |id: &u64| self.members.get(id).ok_or(StoreError::MemberNotFound);
        match change {
            MemberChange::Add(member) => {
                if self.members.contains_key(&member.id) || self.removed.contains(&member.id) {
                    return Err(StoreError::MemberExists);
                }
                self.check_urls(member.id, &member.peer_urls)?;
                if member.learner && self.members.values().any(|member| member.learner) {
                    return Err(StoreError::TooManyLearners);
                }
                Ok(())
            }
            MemberChange::Promote(id) => match known(id)? {
                Member { learner: true, .. } => Ok(()),
                Member { witness: true, .. } => Err(StoreError::RoleIsFixed),
                _ => Err(StoreError::MemberNotLearner),
            },
            MemberChange::Move { id, peer_urls } => {
                known(id)?;
                self.check_urls(*id, peer_urls)
            }
            MemberChange::Remove(id) => {
                known(id)?;
                let has_data = |other: &Member| other.id != *id && !other.learner && !other.witness;
                match self.witness().is_some_and(|witness| witness != *id)
                    && !self.members.values().any(has_data)
                {
                    true => Err(StoreError::OnlyWitness),
                    false => Ok(()),
                }
            }
            MemberChange::Publish { id, witness, .. } => {
                let own = known(id)?;
                // Client URLs show that a member has started with data.
                if own.witness != *witness && (own.witness || !own.client_urls.is_empty()) {
                    return Err(StoreError::RoleIsFixed);
                }
                match *witness && self.witness().is_some_and(|witness| witness != *id) {
                    true => Err(StoreError::TooManyWitnesses),
                    false => Ok(()),
                }
            }
        }
    }

    /// The member that holds no data, if there is one.
    pub(crate) fn witness(&self) -> Option<u64> {
        self.members.values().find(|member| member.witness).map(|member| member.id)
    }

    /// Refuses addresses that another member has.
    fn check_urls(&self, id: u64, urls: &[String]) -> Result<(), StoreError> {
        let taken = |other: &Member| other.peer_urls.iter().any(|url| urls.contains(url));
        let taken = self.members.values().any(|other| other.id != id && taken(other));
        if taken { Err(StoreError::PeerUrlExists) } else { Ok(()) }
    }

    /// Makes a committed change that [`Self::check`] allows.
    pub(crate) fn apply(&mut self, change: &MemberChange) {
        match change {
            MemberChange::Add(member) => {
                self.members.insert(member.id, member.clone());
            }
            MemberChange::Remove(id) => {
                self.members.remove(id);
                self.removed.insert(*id);
            }
            MemberChange::Promote(id) => self.alter(*id, |member| member.learner = false),
            MemberChange::Move { id, peer_urls } => {
                self.alter(*id, |member| member.peer_urls.clone_from(peer_urls));
            }
            MemberChange::Publish { id, name, client_urls, witness } => {
                self.alter(*id, |member| {
                    member.name.clone_from(name);
                    member.client_urls.clone_from(client_urls);
                    member.witness = *witness;
                });
            }
        }
    }

    /// Whether a change was made already, and nothing came after it.
    pub(crate) fn shows(&self, change: &MemberChange) -> bool {
        let mut changed = self.clone();
        changed.apply(change);
        changed == *self
    }

    fn alter(&mut self, id: u64, alter: impl FnOnce(&mut Member)) {
        if let Some(member) = self.members.get_mut(&id) {
            alter(member);
        }
    }

    /// The member that is reached at exactly these addresses.
    #[must_use]
    pub fn at(&self, peer_urls: &[String]) -> Option<&Member> {
        let wanted: BTreeSet<&String> = peer_urls.iter().collect();
        self.members
            .values()
            .find(|member| member.peer_urls.iter().collect::<BTreeSet<_>>() == wanted)
    }

    /// Encodes the membership for a member that is about to join.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        bytes
    }

    /// Reads what [`Self::to_bytes`] gave; none if it is something else.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        Self::decode(&mut reader).filter(|_| reader.is_empty())
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.cluster_id.to_le_bytes());
        put_count(bytes, self.members.len());
        self.members.values().for_each(|member| member.encode(bytes));
        put_count(bytes, self.removed.len());
        self.removed.iter().for_each(|id| bytes.extend_from_slice(&id.to_le_bytes()));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let cluster_id = reader.u64()?;
        let count = reader.u32()?;
        let mut members = BTreeMap::new();
        for _ in 0..count {
            let member = Member::decode(reader)?;
            members.insert(member.id, member);
        }

        let count = reader.u32()?;
        let removed = (0..count).map(|_| reader.u64()).collect::<Option<_>>()?;
        Some(Self { cluster_id, members, removed })
    }
}

impl Member {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.id.to_le_bytes());
        bytes.push(u8::from(self.learner) | u8::from(self.witness) << 1);
        put_text(bytes, &self.name);
        put_texts(bytes, &self.peer_urls);
        put_texts(bytes, &self.client_urls);
    }

    fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let id = reader.u64()?;
        let kind = reader.u8().filter(|kind| *kind < 4)?;
        let learner = kind & 1 != 0;
        let witness = kind & 2 != 0;
        let name = text(reader)?;
        let peer_urls = texts(reader)?;
        let client_urls = texts(reader)?;
        Some(Self { id, name, peer_urls, client_urls, learner, witness })
    }
}

impl MemberChange {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut head = |kind, id: &u64| {
            bytes.push(kind);
            bytes.extend_from_slice(&id.to_le_bytes());
        };

        match self {
            Self::Add(member) => {
                bytes.push(ADD);
                member.encode(&mut bytes);
            }
            Self::Promote(id) => head(PROMOTE, id),
            Self::Remove(id) => head(REMOVE, id),
            Self::Move { id, peer_urls } => {
                head(MOVE, id);
                put_texts(&mut bytes, peer_urls);
            }
            Self::Publish { id, name, client_urls, witness } => {
                head(if *witness { PUBLISH_WITNESS } else { PUBLISH }, id);
                put_text(&mut bytes, name);
                put_texts(&mut bytes, client_urls);
            }
        }
        bytes
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        Self::read(&mut reader).filter(|_| reader.is_empty())
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(match reader.u8()? {
            ADD => Self::Add(Member::decode(reader)?),
            REMOVE => Self::Remove(reader.u64()?),
            PROMOTE => Self::Promote(reader.u64()?),
            MOVE => Self::Move { id: reader.u64()?, peer_urls: texts(reader)? },
            kind @ (PUBLISH | PUBLISH_WITNESS) => {
                let id = reader.u64()?;
                let name = text(reader)?;
                let witness = kind == PUBLISH_WITNESS;
                Self::Publish { id, name, client_urls: texts(reader)?, witness }
            }
            _ => return None,
        })
    }

    /// Returns the change as Raft sees it, or `None` if the voters and learners stay the same.
    pub(crate) fn conf_change(&self) -> Option<ConfChange> {
        let (kind, node_id) = match self {
            Self::Add(member) if member.learner => (ConfChangeType::AddLearnerNode, member.id),
            Self::Add(Member { id, .. }) | Self::Promote(id) => (ConfChangeType::AddNode, *id),
            Self::Remove(id) => (ConfChangeType::RemoveNode, *id),
            Self::Move { .. } | Self::Publish { .. } => return None,
        };
        let mut change = ConfChange { node_id, ..ConfChange::default() };
        change.set_change_type(kind);
        Some(change)
    }
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    let count = u32::try_from(count).expect("requests are smaller than 4 GiB");
    bytes.extend_from_slice(&count.to_le_bytes());
}

fn put_text(bytes: &mut Vec<u8>, text: &str) {
    put_count(bytes, text.len());
    bytes.extend_from_slice(text.as_bytes());
}

fn text(reader: &mut Reader<'_>) -> Option<String> {
    let length = reader.u32()? as usize;
    String::from_utf8(reader.bytes(length)?.to_vec()).ok()
}

fn put_texts(bytes: &mut Vec<u8>, texts: &[String]) {
    put_count(bytes, texts.len());
    texts.iter().for_each(|text| put_text(bytes, text));
}

fn texts(reader: &mut Reader<'_>) -> Option<Vec<String>> {
    let count = reader.u32()?;
    (0..count).map(|_| text(reader)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_those_of_etcd() {
        let id = member_id(&["http://localhost:2380".to_owned()], "etcd-cluster", None);
        assert_eq!(format!("{id:x}"), "8e9e05c52164694d");
        assert_eq!(format!("{:x}", cluster_id([id].iter())), "cdf818194e3a8c32");
    }

    #[test]
    fn changes_read_back() {
        let member = Member {
            id: 7,
            name: "a".to_owned(),
            peer_urls: vec!["http://a:2380".to_owned(), String::new()],
            client_urls: vec![],
            learner: true,
            witness: false,
        };
        let client_urls = vec!["http://a:2379".to_owned()];
        let name = "b".to_owned();
        for change in [
            MemberChange::Add(member.clone()),
            MemberChange::Add(Member { learner: false, witness: true, ..member }),
            MemberChange::Remove(9),
            MemberChange::Promote(9),
            MemberChange::Move { id: 1, peer_urls: client_urls.clone() },
            MemberChange::Publish { id: 1, name: name.clone(), client_urls, witness: false },
            MemberChange::Publish { id: 1, name, client_urls: vec![], witness: true },
        ] {
            let bytes = Bytes::from(change.encode());
            assert_eq!(MemberChange::decode(&bytes), Some(change));
            for cut in 0..bytes.len() {
                assert_eq!(MemberChange::decode(&bytes.slice(..cut)), None);
            }
        }
    }

    #[test]
    fn a_cluster_has_one_witness_and_somebody_with_data() {
        use StoreError::{MemberNotLearner, OnlyWitness, RoleIsFixed, TooManyWitnesses};
        let member = |id| Member { id, ..Member::default() };
        let members = [1, 2, 3].into_iter().map(|id| (id, member(id))).collect();
        let mut cluster = Membership { members, ..Membership::default() };
        let publish = |id, witness: bool| MemberChange::Publish {
            id,
            name: id.to_string(),
            client_urls: if witness { vec![] } else { vec![format!("http://{id}:2379")] },
            witness,
        };
        for (change, outcome) in [
            (publish(1, false), Ok(())),
            (publish(1, true), Err(RoleIsFixed)),
            (publish(3, true), Ok(())),
            (publish(3, true), Ok(())),
            (publish(3, false), Err(RoleIsFixed)),
            (publish(2, true), Err(TooManyWitnesses)),
            (publish(2, false), Ok(())),
            (MemberChange::Promote(3), Err(RoleIsFixed)),
            (MemberChange::Promote(2), Err(MemberNotLearner)),
            (MemberChange::Remove(1), Ok(())),
            (MemberChange::Remove(2), Err(OnlyWitness)),
            (MemberChange::Remove(3), Ok(())),
            (MemberChange::Remove(2), Ok(())),
        ] {
            assert_eq!(cluster.check(&change), outcome, "{change:?}");
            if outcome.is_ok() {
                cluster.apply(&change);
            }
        }
    }
}
