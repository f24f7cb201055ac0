//! Keeps the engine from starting any container on data that is being exchanged: by a restart
//! policy, for a swarm, for a pod or for a user. `crates/operations/DESIGN.md` has the protocol.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::transfer::Transfer;

const VERSION: u32 = 1;
const GATE: &str = "volumes";
const HOLD_FILE: &str = "backup/hold.json";
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const GATE_LIMIT: Duration = Duration::from_secs(300);

/// A hold, until it is dropped or the process ends.
pub(super) struct Hold {
    path: PathBuf,
    _file: File,
}

#[derive(Serialize)]
struct Record<'a> {
    version: u32,
    volumes: Vec<&'a str>,
    paths: Vec<&'a Path>,
}

impl Hold {
    /// Takes a hold, and waits for the starts that began before it.
    pub(super) fn take(data_root: &Path, transfers: &[&Transfer<'_>]) -> Result<Self> {
        let record = Record {
            version: VERSION,
            volumes: transfers.iter().filter_map(|it| it.data.volume_name()).collect(),
            paths: transfers.iter().map(|it| it.target.as_path()).collect(),
        };
        let path = data_root.join(HOLD_FILE);
        let file =
            publish(&path, &record).with_context(|| format!("cannot write {}", path.display()))?;

        let hold = Self { path, _file: file };
        await_starts(&data_root.join(GATE))?;
        Ok(hold)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // A destructor cannot report an error.
        fs::remove_file(&self.path).ok();
    }
}

/// The file is whole and locked before the engine can see it.
fn publish(path: &Path, record: &Record<'_>) -> Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(&serde_json::to_vec(record)?)?;
    file.lock()?;
    fs::rename(temporary, path)?;
    Ok(file)
}

fn await_starts(gate: &Path) -> Result<()> {
    let gate = match File::open(gate) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        opened => opened.with_context(|| format!("cannot open {}", gate.display()))?,
    };

    let began = Instant::now();
    loop {
        match gate.try_lock() {
            Err(TryLockError::WouldBlock) => {}
            locked => return locked.context("cannot wait for the containers that are starting"),
        }
        ensure!(began.elapsed() < GATE_LIMIT, "a container has been starting for five minutes");
        std::thread::sleep(POLL_INTERVAL);
    }
}
