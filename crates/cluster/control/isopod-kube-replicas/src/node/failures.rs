//! Decides for how long a copy counts as failing, and so is not offered the primary's role.

use std::time::{Duration, Instant};

/// A damaged file system is on both copies. Without this delay the volumes would go back and forth.
const MEMORY: Duration = Duration::from_secs(600);

/// The faults of a copy in one pass.
#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    pub(super) has_file_system_failed: bool,
    pub(super) is_disk_hanging: bool,
}

#[derive(Default)]
pub(super) struct Failures {
    /// The last time at which the file system has failed on this node as the primary.
    failed_at: Option<Instant>,
}

impl Failures {
    /// Records a pass, and returns whether the copy is failing.
    pub(super) fn observe(&mut self, is_primary: bool, faults: Faults) -> bool {
        if is_primary && faults.has_file_system_failed {
            self.failed_at = Some(Instant::now());
        }
        let is_remembered = !is_primary && self.failed_at.is_some_and(|it| it.elapsed() < MEMORY);
        // A hang is not remembered: it does not move with the blocks, and the other disk may be next.
        faults.has_file_system_failed || faults.is_disk_hanging || is_remembered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_primary_is_shunned_for_its_file_system_but_not_for_a_past_hang() {
        let damage = Faults { has_file_system_failed: true, ..Faults::default() };
        let hang = Faults { is_disk_hanging: true, ..Faults::default() };
        for (faults, is_shunned) in [(damage, true), (hang, false)] {
            let mut failures = Failures::default();
            assert!(failures.observe(true, faults));
            assert_eq!(failures.observe(false, Faults::default()), is_shunned);
            assert!(!failures.observe(true, Faults::default()));
        }
    }
}
