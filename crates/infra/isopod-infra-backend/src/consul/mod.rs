//! The `consul` backend. A workspace is the key `PATH`, or `PATH-env:NAME`.
//!
//! A state that is too large for one key is cut into chunks, and its key lists them.

mod api;
mod lock;

use std::collections::HashMap;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use isopod_base::hex;
use isopod_base::lock;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::api::Api;
use self::lock::{Held, Lock};
use crate::settings::Settings;
use crate::{BackendError, DEFAULT_WORKSPACE, LockInfo, MAX_STATE_BYTES, Storage};

const WORKSPACE_INFIX: &str = "-env:";
/// Consul's default limit for a value, and for a transaction.
const CHUNK_BYTES: usize = 512 << 10;
/// The largest value that fits a transaction after base64.
const MAX_UNCHUNKED_BYTES: usize = 360 << 10;
const GZIP_MAGIC: u8 = 0x1f;

struct Consul {
    api: Arc<Api>,
    path: String,
    compresses: bool,
    locks: bool,
    /// The index of each key as last read or written; zero if it was absent.
    indexes: Mutex<HashMap<String, u64>>,
    held: Mutex<Option<Held>>,
}

/// The value of a key whose state is in chunks.
#[derive(Serialize, Deserialize)]
struct Chunks {
    /// The MD5 of the uncompressed state.
    #[serde(rename = "current-hash")]
    hash: String,
    #[serde(rename = "chunks")]
    keys: Vec<String>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let path = settings.required("path", &[])?;
    if path.starts_with('/') {
        return Err(BackendError::InvalidSetting("the path must not begin with a slash"));
    }
    let consul = Consul {
        api: Api::new(settings)?.into(),
        path,
        compresses: settings.flag("gzip", &[]),
        locks: settings.optional_flag("lock", &[]).unwrap_or(true),
        indexes: Mutex::default(),
        held: Mutex::default(),
    };
    settings.done();
    Ok(Box::new(consul))
}

fn chunk_prefix(key: &str, hash: &str) -> String {
    format!("{}/tfstate.{hash}/", key.trim_end_matches('/'))
}

impl Consul {
    fn key(&self, workspace: &str) -> String {
        match workspace {
            DEFAULT_WORKSPACE => self.path.clone(),
            _ => format!("{}{WORKSPACE_INFIX}{workspace}", self.path),
        }
    }

    fn stored_chunks(&self, key: &str) -> Result<Option<Chunks>, BackendError> {
        let value = self.api.get(key)?.unwrap_or_default().bytes()?;
        Ok(serde_json::from_slice(&value).ok())
    }

    /// Stores the chunks of a state, and returns the value that lists them.
    fn put_chunks(&self, key: &str, hash: &str, payload: &[u8]) -> Result<Vec<u8>, BackendError> {
        let mut keys = Vec::new();
        for (index, chunk) in payload.chunks(CHUNK_BYTES).enumerate() {
            let chunk_key = format!("{}{index}", chunk_prefix(key, hash));
            self.api.put(&chunk_key, "", chunk)?;
            keys.push(chunk_key);
        }
        Ok(serde_json::to_vec(&Chunks { hash: hash.into(), keys })?)
    }

    /// Writes a key unless another run has written it since this one read it.
    fn compare_and_set(&self, key: &str, value: &[u8]) -> Result<(), BackendError> {
        let mut indexes = lock(&self.indexes);
        let encoded = BASE64.encode(value);
        let operation = match indexes.get(key) {
            Some(index) => json!({"Verb": "cas", "Key": key, "Value": encoded, "Index": index}),
            None => json!({"Verb": "set", "Key": key, "Value": encoded}),
        };

        let written = match self.api.transact(&[operation])? {
            Some(mut entries) => entries.pop(),
            // A retried request finds the write of its first attempt.
            None => {
                self.api.get(key)?.filter(|entry| entry.bytes().is_ok_and(|stored| stored == value))
            }
        };
        let written = written.ok_or_else(|| BackendError::KeyChanged(key.to_string()))?;
        indexes.insert(key.into(), written.modify_index);
        Ok(())
    }
}

impl Storage for Consul {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let key = self.key(workspace);
        let entry = self.api.get(&key)?.unwrap_or_default();
        lock(&self.indexes).insert(key.clone(), entry.modify_index);

        let mut state = entry.bytes()?;
        let chunks = serde_json::from_slice::<Chunks>(&state).ok();
        if let Some(Chunks { keys, .. }) = &chunks {
            state.clear();
            for chunk in keys {
                let entry = self.api.get(chunk)?;
                state.extend(
                    entry.ok_or_else(|| BackendError::MissingChunk(chunk.to_string()))?.bytes()?,
                );
            }
        }
        if state.first() == Some(&GZIP_MAGIC) {
            let compressed = std::mem::take(&mut state);
            GzDecoder::new(&compressed[..]).take(MAX_STATE_BYTES as u64).read_to_end(&mut state)?;
        }

        if chunks.is_some_and(|chunks| chunks.hash != hex::encode(Md5::digest(&state))) {
            return Err(BackendError::DamagedChunks(key.to_string()));
        }
        Ok(Some(state).filter(|state| !state.is_empty()))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let key = self.key(workspace);
        let old_chunks = self.stored_chunks(&key)?;
        let hash = hex::encode(Md5::digest(bytes));

        let mut value = bytes.to_vec();
        if self.compresses {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            encoder.write_all(bytes)?;
            value = encoder.finish()?;
        }
        if value.len() > MAX_UNCHUNKED_BYTES {
            value = self.put_chunks(&key, &hash, &value)?;
        }
        self.compare_and_set(&key, &value)?;

        // The state is saved, and chunks that stay behind do no harm.
        if let Some(old) = old_chunks.filter(|old| old.hash != hash) {
            self.api.delete(&chunk_prefix(&key, &old.hash), "recurse").ok();
        }
        Ok(())
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        let key = self.key(workspace);
        let chunks = self.stored_chunks(&key)?;
        self.api.delete(&key, "")?;
        lock(&self.indexes).remove(&key);
        chunks
            .map_or(Ok(()), |chunks| self.api.delete(&chunk_prefix(&key, &chunks.hash), "recurse"))
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let prefix = format!("{}{WORKSPACE_INFIX}", self.path);
        let keys = self.api.keys(&prefix)?;
        let names = keys.iter().filter_map(|key| key.strip_prefix(&prefix));
        Ok(names.filter(|name| !name.contains('/')).map(Into::into).collect())
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        if !self.locks {
            return Ok(None);
        }
        let outcome = Lock::new(&self.api, &self.key(workspace)).take(info)?;
        Ok(outcome.map(|held| *lock(&self.held) = Some(held)).err())
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        if !self.locks {
            return Ok(());
        }
        let state_lock = Lock::new(&self.api, &self.key(workspace));
        if let Some(held) = lock(&self.held).take() {
            return state_lock.release(&held.into_session());
        }

        let Some(session) = state_lock.session()? else { return Ok(()) };
        info.check_holder(&LockInfo { id: session, ..LockInfo::default() })?;
        state_lock.release(&info.id)
    }

    fn location(&self, workspace: &str) -> Option<String> {
        let server = self.api.server.split("://").last().unwrap_or_default();
        Some(format!("consul {server} {} {}", self.api.scope.join("&"), self.key(workspace)))
    }
}
