//! Keeps the runs of one history on disk, so that it can be replayed without starting `tofu`.
//!
//! A run is used again only for the same configuration and flags, and an equivalent state.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::snapshot;

#[derive(Default)]
pub(crate) struct Recording {
    /// Without a file, nothing is kept.
    path: Option<PathBuf>,
    entries: RefCell<Vec<Entry>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The flags and the configuration.
    input: String,
    /// The state that the run started from.
    pub before: String,
    pub run: Run,
}

/// The outcome of an apply.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The exit status, or -1 after a kill.
    pub code: i32,
    /// The planned changes and the diagnostics, as `-json` prints them.
    pub messages: Vec<Json>,
    /// The graph of the apply, in which each node is followed by its indented dependencies.
    pub graph: Option<String>,
    /// The instances that are replaced with `create_before_destroy`.
    pub creates_first: Vec<String>,
    pub state: String,
}

impl Recording {
    pub(crate) fn open(path: Option<PathBuf>) -> Self {
        let text = path.as_ref().and_then(|path| fs::read_to_string(path).ok());
        let entries = text.map(|text| serde_json::from_str(&text).unwrap()).unwrap_or_default();
        Self { path, entries: RefCell::new(entries) }
    }

    /// Returns the recorded run for an input and a state, or else records one.
    pub(crate) fn find_or_run(
        &self,
        input: String,
        before: String,
        run: impl FnOnce() -> Run,
    ) -> Entry {
        let Some(path) = &self.path else { return Entry { input, before, run: run() } };

        let mut entries = self.entries.borrow_mut();
        let wanted = snapshot::lines(&before, "");
        let matches = |it: &&Entry| it.input == input && snapshot::lines(&it.before, "") == wanted;
        if let Some(entry) = entries.iter().find(matches) {
            return entry.clone();
        }

        let entry = Entry { input, before, run: run() };
        entries.push(entry.clone());
        fs::write(path, serde_json::to_string(&*entries).unwrap()).unwrap();
        entry
    }
}
