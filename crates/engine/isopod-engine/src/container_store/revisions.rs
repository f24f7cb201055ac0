//! Numbers the changes of containers, so that a client can ask for those since its last list.
//!
//! A change gets its number when a reader first sees it. Writers therefore share no lock, and no
//! change that a list could show is ever missed.

use crate::HealthStatus;
use std::collections::HashMap;

/// The facts that differ after every change of a container's entry in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(super) edits: u64,
    pub(super) health: Option<HealthStatus>,
}

/// The revision at which each container was last seen to change.
#[derive(Debug)]
pub(super) struct Revisions {
    current: u64,
    /// The revision at which a container was last added or removed.
    membership: u64,
    by_id: HashMap<String, (Stamp, u64)>,
}

/// The changes since a revision.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Delta {
    pub(crate) revision: u64,
    /// The positions of the containers that are new or have changed.
    pub(crate) changed: Vec<usize>,
    /// Whether a container was added or removed.
    pub(crate) has_other_members: bool,
}

impl Revisions {
    /// `first` must be far from the revisions of the engine's earlier runs, which clients may still hold.
    pub(super) fn new(first: u64) -> Self {
        Self { current: first, membership: first, by_id: HashMap::new() }
    }

    /// Notes the present containers, and returns the changes after `since`. For a revision of
    /// another run, those are all.
    pub(super) fn observe(&mut self, present: &[(&str, Stamp)], since: u64) -> Delta {
        let since = if since > self.current { 0 } else { since };
        let next = self.current + 1;

        let mut changed = Vec::new();
        for (position, &(id, stamp)) in present.iter().enumerate() {
            let revision = match self.by_id.get(id) {
                Some(&(known, revision)) if known == stamp => revision,
                _ => {
                    if self.by_id.insert(id.to_owned(), (stamp, next)).is_none() {
                        self.membership = next;
                    }
                    self.current = next;
                    next
                }
            };
            if revision > since {
                changed.push(position);
            }
        }

        if self.by_id.len() > present.len() {
            let remaining = present.iter().filter_map(|(id, _)| self.by_id.remove_entry(*id));
            self.by_id = remaining.collect();
            self.membership = next;
            self.current = next;
        }
        Delta { revision: self.current, changed, has_other_members: self.membership > since }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(edits: u64) -> Stamp {
        Stamp { edits, health: None }
    }

    #[test]
    fn a_reader_gets_only_what_has_changed_since_its_revision() {
        let healthy = Stamp { edits: 0, health: Some(HealthStatus::Healthy) };
        let mut revisions = Revisions::new(100);
        let mut since = 0;
        for (present, changed, has_other_members) in [
            (&[("a", stamp(0)), ("b", stamp(0))][..], &[0, 1][..], true),
            (&[("a", stamp(0)), ("b", stamp(0))], &[], false),
            (&[("a", stamp(0)), ("b", stamp(1))], &[1], false),
            (&[("a", healthy), ("b", stamp(1))], &[0], false),
            (&[("a", healthy), ("c", stamp(0))], &[1], true),
            (&[("c", stamp(0))], &[], true),
            (&[("c", stamp(0))], &[], false),
        ] {
            // Another reader sees each change first.
            revisions.observe(present, 0);

            let delta = revisions.observe(present, since);
            assert_eq!(delta.changed, changed, "{present:?}");
            assert_eq!(delta.has_other_members, has_other_members, "{present:?}");
            since = delta.revision;
        }
    }

    #[test]
    fn a_revision_of_another_run_gets_everything() {
        for since in [50, 5000] {
            let delta = Revisions::new(100).observe(&[("a", stamp(0))], since);
            assert_eq!(delta, Delta { revision: 101, changed: vec![0], has_other_members: true });
            assert!(Revisions::new(100).observe(&[], since).has_other_members);
        }
    }
}
