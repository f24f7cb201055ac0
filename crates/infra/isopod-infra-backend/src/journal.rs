//! The journal of an apply: one line for each operation that begins and each result that arrives.
//! The area's DESIGN.md has the format and the order of syncs.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use isopod_base::files::optional;
use isopod_infra_engine::{Journal, Operation};
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::{Object, ObjectId, State};
use serde::{Deserialize, Serialize};

use crate::Encryption;
use crate::local::directory_of;

const VERSION: u32 = 1;
/// The file grows in steps of zeros, because a sync that need not change its size is much faster.
const GROWTH_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Record {
    /// The results continue this state, or any later serial that a further `Base` announces.
    Base {
        version: u32,
        lineage: String,
        serial: u64,
    },
    Begin {
        id: ObjectId,
        operation: String,
    },
    Results(Vec<(ObjectId, Option<Arc<Object>>)>),
}

/// The contents of a journal that an earlier run left.
#[derive(Default)]
pub(crate) struct Recovered {
    pub bases: Vec<(String, u64)>,
    pub results: BTreeMap<ObjectId, Option<Arc<Object>>>,
    pub in_flight: BTreeMap<ObjectId, String>,
    /// Its apply is still running.
    pub live: bool,
}

/// The open journal of a running apply.
pub struct ApplyJournal {
    path: PathBuf,
    file: File,
    encryption: Encryption,
    tail: Mutex<Tail>,
}

struct Tail {
    offset: u64,
    allocated: u64,
    state: State,
    changed: bool,
    in_flight: BTreeMap<ObjectId, String>,
}

fn failure(path: &Path, error: impl std::fmt::Display) -> Diagnostic {
    Diagnostic::error("Failed to use the apply journal", format!("{}: {error}.", path.display()))
}

pub(crate) fn recover(path: &Path, encryption: &Encryption) -> Result<Option<Recovered>> {
    let Some(mut file) = optional(File::open(path)).map_err(|error| failure(path, error))? else {
        return Ok(None);
    };
    let (mut bytes, mut recovered) =
        (Vec::new(), Recovered { live: file.try_lock_shared().is_err(), ..Recovered::default() });
    file.read_to_end(&mut bytes).map_err(|error| failure(path, error))?;
    // A line that fails its checksum was cut by the crash, and so was never acknowledged.
    let checked = bytes.split(|byte| *byte == b'\n').filter_map(|line| {
        line.split_at_checked(9).filter(|(sum, payload)| *sum == checksum(payload).as_bytes())
    });
    for (_, payload) in checked {
        match serde_json::from_slice(&encryption.open(payload.to_vec())?.0)
            .map_err(|error| failure(path, error))?
        {
            Record::Base { version: VERSION, lineage, serial } => {
                recovered.bases.push((lineage, serial))
            }
            Record::Base { version, .. } => {
                return Err(failure(
                    path,
                    format!("its format version {version} needs a newer isopod"),
                ));
            }
            Record::Begin { id, operation } => drop(recovered.in_flight.insert(id, operation)),
            Record::Results(results) => {
                for (id, object) in results {
                    recovered.in_flight.remove(&id);
                    recovered.results.insert(id, object);
                }
            }
        }
    }
    Ok(Some(recovered))
}

fn checksum(payload: &[u8]) -> String {
    format!("{:08x} ", crc32fast::hash(payload))
}

impl ApplyJournal {
    /// Replaces the journal by one that continues `state` and lists only the operations `in_flight`.
    pub(crate) fn create(
        path: &Path,
        encryption: &Encryption,
        state: &State,
        stored: (&str, u64),
        in_flight: &BTreeMap<ObjectId, String>,
    ) -> Result<Self> {
        let io = |error: io::Error| failure(path, error);
        std::fs::create_dir_all(directory_of(path)).map_err(io)?;
        let (file, temporary) = tempfile::Builder::new()
            .prefix(".journal-")
            .tempfile_in(directory_of(path))
            .map_err(io)?
            .into_parts();
        // Nobody else can hold a new temporary file, so this fails only on a file system without
        // locks.
        file.try_lock().ok();
        let tail = Tail {
            offset: 0,
            allocated: 0,
            state: state.clone(),
            changed: false,
            in_flight: BTreeMap::new(),
        };
        let journal =
            Self { path: path.into(), file, encryption: encryption.clone(), tail: tail.into() };
        for (id, operation) in in_flight {
            journal.append(
                &Record::Begin { id: id.clone(), operation: operation.clone() },
                false,
                |_| {},
            )?;
        }
        journal.announce(stored.0, stored.1)?;
        temporary.persist(path).map_err(|error| io(error.error))?;
        File::open(directory_of(path)).and_then(|directory| directory.sync_all()).map_err(io)?;
        Ok(journal)
    }

    /// Notes that the stored state has, or is about to have, this lineage and serial.
    pub(crate) fn announce(&self, lineage: &str, serial: u64) -> Result<()> {
        self.append(
            &Record::Base { version: VERSION, lineage: lineage.into(), serial },
            true,
            |_| {},
        )
    }

    /// Returns the state with all results so far, if there are new ones.
    pub(crate) fn take_changes(&self) -> Option<State> {
        let mut tail = self.tail();
        std::mem::take(&mut tail.changed).then(|| tail.state.clone())
    }

    pub(crate) fn in_flight(&self) -> BTreeMap<ObjectId, String> {
        self.tail().in_flight.clone()
    }

    fn tail(&self) -> MutexGuard<'_, Tail> {
        isopod_base::lock(&self.tail)
    }

    fn append(&self, record: &Record, sync: bool, update: impl FnOnce(&mut Tail)) -> Result<()> {
        let io = |error: io::Error| failure(&self.path, error);
        let payload = self.encryption.seal(
            serde_json::to_vec(record).map_err(|error| io(error.into()))?,
            serde_json::Value::Null,
        )?;
        let mut line = [checksum(&payload).as_bytes(), &payload, b"\n"].concat();
        let mut tail = self.tail();
        update(&mut tail);
        let (offset, end) = (tail.offset, tail.offset + line.len() as u64);
        if end > tail.allocated {
            line.resize(line.len() + GROWTH_BYTES, 0);
        }
        self.file.write_all_at(&line, offset).map_err(io)?;
        (tail.offset, tail.allocated) = (end, tail.allocated.max(offset + line.len() as u64));
        // Syncing outside the lock lets the kernel serve several threads with one flush.
        drop(tail);
        if sync { self.file.sync_data().map_err(io) } else { Ok(()) }
    }
}

impl Journal for ApplyJournal {
    fn begin(&self, id: &ObjectId, operation: Operation, sync: bool) -> Result<()> {
        let operation = format!("{operation:?}").to_lowercase();
        self.append(&Record::Begin { id: id.clone(), operation: operation.clone() }, sync, |tail| {
            drop(tail.in_flight.insert(id.clone(), operation))
        })
    }

    fn record(&self, objects: &[(ObjectId, Option<Arc<Object>>)], sync: bool) -> Result<()> {
        self.append(&Record::Results(objects.to_vec()), sync, |tail| {
            for (id, object) in objects {
                tail.in_flight.remove(id);
                tail.state.set(id.clone(), object.clone());
                tail.changed = true;
            }
        })
    }
}
