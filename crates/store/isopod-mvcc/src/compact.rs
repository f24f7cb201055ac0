//! Compaction, a little at a time.
//!
//! A compaction takes effect at once: what it forbids to read cannot be read, but for those who ask
//! for history, which has a budget ([`crate::Timeline`]). Memory of what is over that comes back in
//! steps that the caller makes between other work. Their speed is each member's own affair, and
//! changes nothing that can be seen.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use isopod_base::lock;

use crate::arena::{HistoryPosition, Location};
use crate::state::State;
use crate::{Error, Revision};

/// Revisions that someone is reading piece by piece.
#[derive(Debug, Default)]
pub(crate) struct Pins(Mutex<Vec<(Revision, Weak<()>)>>);

/// Keeps a revision readable while it lives.
#[derive(Debug)]
pub(crate) struct Pin(Arc<()>);

impl Pins {
    pub(crate) fn pin(&self, revision: Revision) -> Pin {
        let pin = Pin(Arc::new(()));
        let mut pins = lock(&self.0);
        pins.push((revision, Arc::downgrade(&pin.0)));
        pin
    }

    /// The oldest revision that is being read.
    fn oldest(&mut self) -> Option<Revision> {
        let pins = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        pins.retain(|(_, pin)| pin.strong_count() > 0);
        pins.iter().map(|(revision, _)| *revision).min()
    }
}

impl State {
    pub(crate) fn compact(&mut self, revision: Revision) -> Result<(), Error> {
        if revision <= self.revision.compacted {
            return Err(Error::Compacted { compact_revision: self.revision.compacted });
        }
        if revision > self.revision.newest {
            return Err(Error::FutureRevision);
        }

        self.revision.compacted = revision;
        self.cut_history();
        Ok(())
    }

    /// Whether all that was compacted is forgotten, but for the history that is kept.
    pub fn is_cleaned(&self) -> bool {
        self.cleaned >= self.revision.retained
    }

    /// Frees compacted records: at most `budget`, at about a microsecond each. Returns true when
    /// nothing is left to do for now.
    pub fn compact_step(&mut self, budget: usize) -> bool {
        let pinned = self.pins.oldest().unwrap_or(Revision::MAX);
        let before = self.revision.retained.min(pinned);

        // Three stages, in order: drop what older revisions superseded, then what the compacted
        // revision superseded, and then empty the sparse segments.
        for _ in 0..budget {
            if let Some(location) = self.arena.next_to_clean(before) {
                self.drop_before(location, false);
            } else if let Some(location) = self.next_at_boundary(before) {
                // Watches may still ask for this revision, but not for what it superseded.
                self.drop_before(location, true);
            } else if let Some(location) = self.arena.next_to_move() {
                self.index.relocate(&mut self.arena, location, |arena, old| arena.relocate(old));
            } else {
                self.cleaned = before;
                return true;
            }
        }
        false
    }

    fn drop_before(&mut self, location: Location, keep: bool) {
        self.index.drop_before(&mut self.arena, location, keep, |arena, dead| arena.kill(dead));
    }

    fn next_at_boundary(&mut self, revision: Revision) -> Option<Location> {
        if self.boundary.0 != revision {
            self.boundary = (revision, HistoryPosition::default());
        }
        self.arena.next_at(revision, &mut self.boundary.1)
    }
}
