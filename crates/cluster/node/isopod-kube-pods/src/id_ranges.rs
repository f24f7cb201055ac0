//! The ranges of the node's IDs that pods with `hostUsers: false` get.

use std::collections::BTreeSet;
use std::ops::Range;

/// The number of users, and of groups, in a pod's user namespace.
pub const IDS_PER_POD: u32 = 65_536;
/// The user whose entry in `/etc/subuid` sets the IDs of pods, as it does for the kubelet.
const OWNER: &str = "kubelet";
/// IDs that nothing else uses by default. They lie above those of `useradd`, systemd's containers,
/// SSSD and FreeIPA, and below systemd's foreign range and the sign bit.
const DEFAULT_IDS: Range<u64> = 30_521 << 16..32_766 << 16;

/// The IDs that a node has for pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdPool {
    ids: Range<u64>,
    /// The subordinate IDs of other users.
    foreign: Vec<Range<u64>>,
}

/// Entries for the user `kubelet` that cannot be followed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "/etc/subuid and /etc/subgid must have the same single range for the user kubelet, \
     whose start and size are multiples of 65536 and above 0"
)]
pub struct InvalidIdPool;

impl IdPool {
    /// Reads the pool from the texts of `/etc/subuid` and `/etc/subgid`.
    pub fn parse(subuid: &str, subgid: &str) -> Result<Self, InvalidIdPool> {
        let own = |text| Vec::from_iter(entries(text).filter(|(user, _)| *user == OWNER));
        let is_aligned = |id: u64| id > 0 && id.is_multiple_of(IDS_PER_POD.into());
        let ids = match own(subuid).as_slice() {
            users if users != own(subgid) => return Err(InvalidIdPool),
            [] => DEFAULT_IDS,
            [(_, Some(ids))] if is_aligned(ids.start) && is_aligned(ids.end) => ids.clone(),
            _ => return Err(InvalidIdPool),
        };

        let others = entries(subuid).chain(entries(subgid)).filter(|(user, _)| *user != OWNER);
        Ok(Self { ids, foreign: others.filter_map(|(_, ids)| ids).collect() })
    }

    /// Returns the start of the lowest range that is neither in `taken` nor another user's.
    pub fn first_free(&self, taken: &BTreeSet<u32>) -> Option<u32> {
        let starts = self.ids.clone().step_by(IDS_PER_POD as usize);
        // The highest ID of all is not valid.
        let mut starts = starts.map_while(|start| {
            u32::try_from(start).ok().filter(|start| start.checked_add(IDS_PER_POD).is_some())
        });
        starts.find(|start| {
            let own = u64::from(*start)..u64::from(start + IDS_PER_POD);
            let overlaps = |other: &Range<u64>| other.start < own.end && own.start < other.end;
            !taken.contains(start) && !self.foreign.iter().any(overlaps)
        })
    }
}

/// Returns the user and, if they can be read, the IDs of each line `USER:START:SIZE`.
fn entries(text: &str) -> impl Iterator<Item = (&str, Option<Range<u64>>)> {
    let range = |text: &str| {
        let (start, size) = text.split_once(':')?;
        let start = u64::from(start.parse::<u32>().ok()?);
        Some(start..start + u64::from(size.parse::<u32>().ok()?))
    };
    let lines = text.lines().filter_map(|line| line.trim().split_once(':'));
    lines.map(move |(user, ids)| (user, range(ids)))
}
