//! The rotation of the key of Secrets.
//!
//! At every instant, each server holds every key that a stored Secret has. So a key reaches all
//! servers' disks before it encrypts, and leaves them only after the store has forgotten its use.

use isopod_kube_storage::{EncryptionKey, KeyRotation, KeyStage, Revision, Storage, StorageError};
use serde::{Deserialize, Serialize};

use super::key_file::{self, KeyBytes};
use super::{Result, Rotations, check_is_durable, failed};
use crate::routes::refusal;
use crate::status::Server;

/// The first segment of the routes.
pub const ROUTE: &str = "secrets-encrypt";

/// The Secrets that one request writes again, which keeps it far below a route's time limit.
const BATCH_SECRETS: usize = 250;

/// The answer to `GET secrets-encrypt`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyStatus {
    /// The stage of the latest rotation, unless there has been none.
    pub stage: Option<KeyStage>,
    /// The ID of the key that encrypts.
    pub active_key: String,
    /// The keys of each server.
    pub servers: Vec<ServerKeys>,
}

/// The keys that a server holds.
#[derive(Debug, Serialize, Deserialize)]
pub struct ServerKeys {
    /// The server's name.
    pub name: String,
    /// The keys' IDs, the oldest first.
    pub keys: Vec<String>,
    /// The reason why they are not known.
    pub problem: Option<String>,
}

/// The answer to one step.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    /// The stage after the step.
    pub stage: KeyStage,
    /// The ID of the key that encrypts.
    pub active_key: String,
    /// The number of Secrets that the step wrote again.
    pub reencrypted: usize,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Order {
    server: String,
    action: Action,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Action {
    /// Change nothing.
    Report,
    /// Store the key that the record names as the next.
    Add(KeyBytes),
    /// Delete all but the active key, if the record says so.
    Retire,
}

/// Returns whether a rotation has begun and not finished.
pub(super) fn is_under_way(storage: &Storage) -> Result<bool> {
    let rotation = storage.key_rotation()?;
    Ok(rotation.is_some_and(|(rotation, _)| rotation.stage != KeyStage::ReencryptFinished))
}

fn id(key: &KeyBytes) -> String {
    EncryptionKey::new(key).id().to_owned()
}

impl Rotations {
    pub(super) async fn key_status(&self, storage: &Storage) -> Result<KeyStatus> {
        let mut servers = Vec::new();
        for server in self.key_holders(storage).await? {
            let (keys, problem) = match self.send_key_order(storage, &server, Action::Report).await
            {
                Ok(keys) => (keys, None),
                Err(refusal) => (Vec::new(), Some(refusal.message)),
            };
            servers.push(ServerKeys { name: server.name, keys, problem });
        }
        let rotation = storage.key_rotation()?.map(|(rotation, _)| rotation);
        let stage = rotation.as_ref().map(|rotation| rotation.stage);
        Ok(KeyStatus { stage, active_key: self.active_key(rotation.as_ref())?, servers })
    }

    /// Takes the next step of the rotation that is under way, or the first if `may_begin`.
    pub(super) async fn rotate_key(
        &self,
        storage: &Storage,
        may_begin: bool,
        user: &str,
    ) -> Result<Progress> {
        storage.sync().await?;
        let (rotation, revision) = storage.key_rotation()?.unzip();
        let revision = revision.unwrap_or(0);
        let active = self.active_key(rotation.as_ref())?;
        let stage = rotation.map_or(KeyStage::ReencryptFinished, |rotation| rotation.stage);
        let progress =
            |stage, reencrypted| Progress { stage, active_key: active.clone(), reencrypted };
        if stage == KeyStage::ReencryptFinished && !may_begin {
            return Ok(progress(stage, 0));
        }

        self.order_all(storage, Action::Report, &active).await?;
        let next_stage = match stage {
            // An interrupted handout starts over, so it needs no particular server to survive.
            KeyStage::ReencryptFinished | KeyStage::Prepare => {
                let active_key = self.introduce_key(storage, &active, revision, user).await?;
                return Ok(Progress { active_key, ..progress(KeyStage::ReencryptActive, 0) });
            }
            KeyStage::ReencryptActive => match storage.reencrypt(BATCH_SECRETS).await? {
                0 => KeyStage::Retire,
                found => return Ok(progress(stage, found.min(BATCH_SECRETS))),
            },
            KeyStage::Retire => {
                // A server that starts replays recent revisions, which have the old key.
                match storage.backend().compact(revision).await {
                    Ok(()) | Err(StorageError::Compacted) => {}
                    Err(error) => return Err(error.into()),
                }
                self.order_all(storage, Action::Retire, &active).await?;
                KeyStage::ReencryptFinished
            }
        };
        let rotation = KeyRotation { stage: next_stage, active: active.clone(), next: None };
        record(storage, &rotation, revision, user).await?;
        Ok(progress(next_stage, 0))
    }

    /// Gives every server a new key, makes it the active one, and returns its ID.
    async fn introduce_key(
        &self,
        storage: &Storage,
        active: &str,
        revision: Revision,
        user: &str,
    ) -> Result<String> {
        let key: KeyBytes = isopod_base::id::random_bytes();
        let next = id(&key);
        let prepare = KeyRotation {
            stage: KeyStage::Prepare,
            active: active.into(),
            next: Some(next.clone()),
        };
        let revision = record(storage, &prepare, revision, user).await?;

        self.order_all(storage, Action::Add(key), &next).await?;
        // A server may have been admitted just before the record was written.
        self.order_all(storage, Action::Report, &next).await?;

        let activate =
            KeyRotation { stage: KeyStage::ReencryptActive, active: next.clone(), next: None };
        record(storage, &activate, revision, user).await?;
        Ok(next)
    }

    /// Sends an order to every server, each of which must hold the key `needed` afterwards.
    async fn order_all(&self, storage: &Storage, action: Action, needed: &str) -> Result<()> {
        for server in self.key_holders(storage).await? {
            let keys = self.send_key_order(storage, &server, action).await?;
            if !keys.iter().any(|key| key == needed) {
                let message = format!(
                    "server {} lacks the key {needed}; copy server/{} to it from another server, \
                     and restart it",
                    server.name,
                    key_file::PATH
                );
                return Err(refusal(409, message));
            }
        }
        Ok(())
    }

    async fn send_key_order(
        &self,
        storage: &Storage,
        server: &Server,
        action: Action,
    ) -> Result<Vec<String>> {
        let order = Order { server: server.name.clone(), action };
        if server.name == self.name {
            self.obey_key_order(storage, order).await
        } else {
            self.call(server, ROUTE, &order).await
        }
    }

    /// Changes this server's keys as far as the record allows, and returns their IDs.
    pub(super) async fn obey_key_order(
        &self,
        storage: &Storage,
        order: Order,
    ) -> Result<Vec<String>> {
        self.check_addressee(&order.server)?;
        let path = self.directory.join(key_file::PATH);
        check_is_durable(path.parent().unwrap_or(&path))?;

        let _files = self.files.lock().await;
        storage.sync().await?;
        let rotation = storage.key_rotation()?.map(|(rotation, _)| rotation);
        let held = key_file::read(&path).map_err(failed)?;
        let Some(keys) = keys_after(order.action, rotation.as_ref(), &held) else {
            return Err(superseded());
        };
        if !matches!(order.action, Action::Report) {
            key_file::write(&path, &keys).map_err(failed)?;
            storage.set_keys(key_file::ciphers(&keys));
            tracing::info!(keys = ?Vec::from_iter(keys.iter().map(id)), "changed the keys of Secrets");
        }
        Ok(keys.iter().map(id).collect())
    }

    fn active_key(&self, rotation: Option<&KeyRotation>) -> Result<String> {
        if let Some(rotation) = rotation {
            return Ok(rotation.active.clone());
        }
        let keys = key_file::read(&self.directory.join(key_file::PATH)).map_err(failed)?;
        Ok(id(&keys[0]))
    }
}

/// Returns the keys after an action, or `None` if the record does not call for it.
fn keys_after(
    action: Action,
    rotation: Option<&KeyRotation>,
    held: &[KeyBytes],
) -> Option<Vec<KeyBytes>> {
    let active =
        || held.iter().copied().find(|key| rotation.is_some_and(|it| it.active == id(key)));
    match action {
        Action::Report => Some(held.to_vec()),
        Action::Add(key) if rotation?.next == Some(id(&key)) => Some(vec![active()?, key]),
        Action::Retire if rotation?.stage == KeyStage::Retire => Some(vec![active()?]),
        Action::Add(_) | Action::Retire => None,
    }
}

async fn record(
    storage: &Storage,
    rotation: &KeyRotation,
    expected: Revision,
    user: &str,
) -> Result<Revision> {
    match storage.set_key_rotation(rotation, expected, user).await {
        Err(StorageError::Conflict) => Err(superseded()),
        written => Ok(written?),
    }
}

fn superseded() -> crate::routes::Refusal {
    refusal(409, "another command is rotating the key; wait until it ends".into())
}
