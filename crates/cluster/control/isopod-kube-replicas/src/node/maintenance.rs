//! The worker's periodic background job: each member keeps its space reserved, and the primary serves.

use isopod_base::chain;
use isopod_replication::{Role, State};

use super::filesystem::{Filesystem, Served};
use super::image::Image;
use crate::Result;
use crate::group::{Record, Report};

/// The result of a background job.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) report: Report,
    pub(super) served: Option<Served>,
}

/// One run of the job. It may block for as long as the device is frozen.
pub(super) struct Maintenance {
    pub(super) record: Record,
    pub(super) image: Image,
    pub(super) filesystem: Filesystem,
    pub(super) seat: u64,
    pub(super) role: Role,
    /// The size that is reserved on the disk, and known to DRBD.
    pub(super) reserved_bytes: u64,
}

impl Maintenance {
    /// Attempts every task, and reports the most serious failure.
    pub(super) fn run(mut self) -> Outcome {
        let declared = self.declare_write_through();
        let opened = (self.role == Role::Primary).then(|| self.filesystem.open(&self.record));
        let is_failing = matches!(opened, Some(Err(_)));
        let served = opened.map(|it| it.and_then(|()| self.filesystem.serve(&self.record)));
        let reserved = self.reserve();

        let (served, error) = match served.transpose() {
            Ok(served) => (served, reserved.and(declared).err()),
            Err(error) => (None, Some(error)),
        };
        let problem = error.map(|error| chain(&error).to_string());
        let report = Report {
            reserved_bytes: self.reserved_bytes,
            problem,
            is_failing,
            ..Report::default()
        };
        Outcome { report, served }
    }

    /// Linux 6.12 forgets the declaration whenever the peers connect, and making it waits for IO.
    fn declare_write_through(&self) -> Result<()> {
        if self.image.is_synchronous(self.seat)? {
            self.filesystem.drbd.declare_write_through()?;
        }
        Ok(())
    }

    fn reserve(&mut self) -> Result<()> {
        let desired_bytes = bytes_to_reserve(&self.record, self.role);
        self.image.reserve(self.seat, desired_bytes)?;
        if self.reserved_bytes < desired_bytes {
            self.filesystem.drbd.refresh_backing_size()?;
            self.reserved_bytes = desired_bytes;
        }
        Ok(())
    }
}

/// Returns the room that a member needs. A primary without a current standby cannot grow, and if it
/// reported a lack of room for that, it would get no new standby.
fn bytes_to_reserve(record: &Record, role: Role) -> u64 {
    let is_alone = role == Role::Primary && record.roles.state == State::Stale;
    if is_alone { record.size_bytes } else { record.desired_bytes }
}

#[cfg(test)]
mod tests {
    use isopod_replication::Roles;

    use super::*;

    #[test]
    fn a_primary_needs_room_to_grow_only_beside_a_current_standby() {
        let mut record = Record::new("n", "", 7700, Roles::new("a", "b"), 100);
        record.desired_bytes = 150;
        for (state, bytes) in [(State::Stale, 100), (State::Current, 150)] {
            record.roles.state = state;
            assert_eq!(bytes_to_reserve(&record, Role::Primary), bytes);
        }
    }
}
