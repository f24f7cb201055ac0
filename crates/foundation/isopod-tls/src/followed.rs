//! Settings that follow their files, so that a certificate is replaced without a restart.

use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use crate::TlsError;

/// A value built from files, and rebuilt when one of them changes.
pub struct Followed<T> {
    source: Option<Source<T>>,
    current: Mutex<Current<T>>,
}

struct Source<T> {
    files: Vec<PathBuf>,
    read: Box<dyn Fn() -> Result<T, TlsError> + Send + Sync>,
    on_reload: fn(Result<(), TlsError>),
}

struct Current<T> {
    stamps: Vec<Option<SystemTime>>,
    made: T,
}

impl<T: Clone> Followed<T> {
    /// Reads the files for the first time. `on_reload` hears of each later time, and why new files
    /// cannot be used: most often one of them is replaced and the other not yet.
    ///
    /// # Errors
    /// Fails if the first `read` does.
    pub fn new(
        files: Vec<PathBuf>,
        read: impl Fn() -> Result<T, TlsError> + Send + Sync + 'static,
        on_reload: fn(Result<(), TlsError>),
    ) -> Result<Self, TlsError> {
        // Before reading: what changes meanwhile is read once more.
        let stamps = stamps(&files);
        let current = Mutex::new(Current { stamps, made: read()? });
        Ok(Self { source: Some(Source { files, read: Box::new(read), on_reload }), current })
    }

    /// Returns a value that depends on no file and never changes.
    pub fn fixed(made: T) -> Self {
        Self { source: None, current: Mutex::new(Current { stamps: Vec::new(), made }) }
    }

    /// Returns the value built from the newest usable files.
    pub fn get(&self) -> T {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Source { files, read, on_reload }) = &self.source {
            let stamps = stamps(files);
            if stamps != current.stamps {
                on_reload(read().map(|made| *current = Current { stamps, made }));
            }
        }
        current.made.clone()
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Option<SystemTime>> {
    let modified = |path: &PathBuf| fs::metadata(path).and_then(|it| it.modified()).ok();
    files.iter().map(modified).collect()
}

impl<T> fmt::Debug for Followed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = self.source.as_ref().map(|source| &source.files);
        f.debug_struct("Followed").field("files", &files).finish_non_exhaustive()
    }
}
