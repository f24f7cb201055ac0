//! The cluster's CA on one server: which CAs it trusts, and which signs, at each stage of a rotation.
//!
//! The record in the store decides, and the files follow it. `isopod-kube-cli` moves the record
//! from stage to stage. The area's `DESIGN.md` has the reasons.

pub mod agents;
mod files;
mod record;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_certificates::{Authority, CertificateError};
use isopod_kube_apiserver::ApiError;
use isopod_kube_storage::{Revision, Storage, StorageError};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};

use self::files::CaFiles;
pub use self::record::{Rotation, Stage};
use crate::token_records::{TokenRecords, replace_stored_ca};
use crate::{CA, NEXT_CA, sha256_hex};

/// The lifetime of a CA.
pub const CA_DAYS: u32 = 3650;

type Result<T> = std::result::Result<T, CaError>;

/// A failure to follow or change the CA.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// The record is not understood.
    #[error("the rotation of the CA was recorded by a newer isopod; upgrade this one")]
    Newer,
    /// A file is not that of the CA which the record names.
    #[error(
        "{} is not the CA that the cluster's store names; copy it and its key from another server, \
         or restore a snapshot",
        .0.display()
    )]
    Missing(PathBuf),
    /// The record has changed meanwhile.
    #[error("another command is rotating the CA; wait until it ends")]
    Superseded,
    /// The store cannot be used.
    #[error(transparent)]
    Storage(StorageError),
    /// A file cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// A CA cannot be read or made.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
}

impl From<StorageError> for CaError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Conflict => Self::Superseded,
            other => Self::Storage(other),
        }
    }
}

pub(crate) fn api_error(error: CaError) -> ApiError {
    match error {
        CaError::Storage(error) => error.into(),
        other => ApiError::internal(isopod_base::chain(&other)),
    }
}

/// The CAs as every machine must know them at one stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    /// A name that changes whenever a machine needs other certificates or another bundle.
    pub id: String,
    /// The CA that signs the certificates of servers, and that tokens pin, in PEM.
    pub ca: String,
    /// All CAs to trust, in PEM.
    pub bundle: String,
    /// The hashes of all CAs that the cluster has or had, the oldest first.
    pub hashes: Vec<String>,
}

impl Trust {
    /// Returns that of a cluster whose CA has never been rotated.
    pub fn of(ca: &str) -> Self {
        Self::new(ca, ca, &[ca], Vec::new())
    }

    fn new(servers: &str, clients: &str, trusted: &[&str], mut hashes: Vec<String>) -> Self {
        for hash in trusted.iter().map(sha256_hex) {
            if !hashes.contains(&hash) {
                hashes.push(hash);
            }
        }
        let bundle = trusted.join("\n");
        let id = sha256_hex([servers, clients, &bundle].concat());
        Self { id, ca: servers.into(), bundle, hashes }
    }

    /// Returns the name of the cluster, which no rotation changes.
    pub fn cluster_id(&self) -> &str {
        self.hashes.first().map_or("", String::as_str)
    }
}

/// A server's CAs at one revision of the record.
pub struct Authorities {
    /// The record, unless the CA has never been rotated.
    pub rotation: Option<Rotation>,
    /// Its revision, or 0.
    pub revision: Revision,
    /// Signs serving certificates.
    pub servers: Arc<Authority>,
    /// Signs client certificates.
    pub clients: Arc<Authority>,
    /// The CAs to trust.
    pub trust: Trust,
}

impl Authorities {
    /// Brings the files to the stage of a record, and reads them.
    fn load(files: &CaFiles, record: Option<(Rotation, Revision)>) -> Result<Self> {
        let (rotation, revision) = record.unzip();
        if let Some(rotation) = rotation.as_ref().filter(|it| it.stage >= Stage::Servers) {
            files.promote(rotation)?;
        }

        let servers = Arc::new(files.current()?);
        let own = servers.certificate();
        let (clients, trusted) = match &rotation {
            None | Some(Rotation { stage: Stage::Finished, .. }) => (servers.clone(), vec![own]),
            Some(Rotation { stage, old, new, .. }) => {
                if own != if *stage >= Stage::Servers { new } else { old } {
                    return Err(CaError::Missing(files.path(CA)));
                }
                let both = vec![old.as_str(), new.as_str()];
                match stage {
                    // This stage needs no new key, but must not be confirmed without it.
                    Stage::Trust => files.next(new).map(|_| (servers.clone(), both))?,
                    Stage::Clients => (Arc::new(files.next(new)?), both),
                    Stage::Servers => (servers.clone(), both),
                    Stage::Prepare | Stage::Retire | Stage::Finished => {
                        (servers.clone(), vec![own])
                    }
                }
            }
        };
        let earlier = rotation.as_ref().map(|it| it.earlier.clone()).unwrap_or_default();
        let trust = Trust::new(own, clients.certificate(), &trusted, earlier);
        Ok(Self { rotation, revision: revision.unwrap_or(0), servers, clients, trust })
    }

    /// Returns the stage of the latest rotation, which counts as finished if there was none.
    pub fn stage(&self) -> Stage {
        self.rotation.as_ref().map_or(Stage::Finished, |rotation| rotation.stage)
    }

    /// Drops what the store holds for earlier CAs: their tokens, and the datastore's tie to one.
    pub async fn forget_earlier(&self, storage: &Storage) -> Result<()> {
        TokenRecords { storage, ca: &self.trust.ca }.revoke_foreign().await?;
        Ok(replace_stored_ca(storage, &self.trust.ca).await?)
    }
}

/// The cluster's CA on one server.
pub struct ClusterCa {
    /// Locked from reading the record until the files agree with it.
    files: Mutex<CaFiles>,
    current: watch::Sender<Arc<Authorities>>,
    /// The ID of the [`Trust`] for which the server has issued its own certificates.
    installed: std::sync::Mutex<String>,
}

impl ClusterCa {
    /// Reads the CAs in a server's directory, after completing any change that a crash interrupted.
    pub fn open(directory: &Path, record: Option<(Rotation, Revision)>) -> Result<Self> {
        let files = CaFiles { directory: directory.to_owned() };
        let current = watch::Sender::new(Arc::new(Authorities::load(&files, record)?));
        Ok(Self { files: files.into(), current, installed: Default::default() })
    }

    /// Returns the CAs as of the last [`Self::refresh`].
    pub fn current(&self) -> Arc<Authorities> {
        Arc::clone(&self.current.borrow())
    }

    /// Returns the CAs, now and whenever they change.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Authorities>> {
        self.current.subscribe()
    }

    /// Follows the newest record, and returns the CAs.
    pub async fn refresh(&self, storage: &Storage) -> Result<Arc<Authorities>> {
        storage.sync().await?;
        let files = self.files.lock().await;
        let record = Rotation::read(storage)?;
        if record.as_ref().map_or(0, |(_, revision)| *revision) != self.current().revision {
            let authorities = Authorities::load(&files, record)?;
            tracing::info!(stage = ?authorities.stage(), "following the rotation of the CA");
            self.current.send_replace(Arc::new(authorities));
        }
        Ok(self.current())
    }

    /// Stores the key of the new CA, if the record is waiting for this one.
    pub async fn store_next(&self, storage: &Storage, certificate: &str, key: &str) -> Result<()> {
        storage.sync().await?;
        let files = self.files.lock().await;
        match Rotation::read(storage)? {
            Some((Rotation { stage: Stage::Prepare, new, .. }, _)) if new == certificate => {
                files.store_next(certificate, key)
            }
            _ => Err(CaError::Superseded),
        }
    }

    /// Returns the ID of the [`Trust`] that the server's own certificates are for.
    pub fn installed(&self) -> String {
        isopod_base::lock(&self.installed).clone()
    }

    /// Notes that the server has issued its own certificates for `trust`.
    pub fn set_installed(&self, trust: &Trust) {
        isopod_base::lock(&self.installed).clone_from(&trust.id);
    }
}

/// Creates the CA for a rotation. Clients tell CAs apart by name, so it has a random part.
pub fn generate() -> Result<Authority> {
    let now = Timestamp::now();
    let name = format!("isopod-ca@{}-{}", now.seconds(), &isopod_base::id::full()[..8]);
    Ok(Authority::create(&name, now, CA_DAYS)?)
}

/// Returns the hashes of the CAs that a server has, had or is about to get. It needs no store.
pub fn known_hashes(directory: &Path) -> Result<Vec<String>> {
    let files = CaFiles { directory: directory.to_owned() };
    let mut hashes = files.retired()?;
    for name in [CA, NEXT_CA] {
        hashes.extend(files.read(name)?.map(sha256_hex));
    }
    Ok(hashes)
}

/// Returns whether a datastore's cluster has this CA, or is changing from or to it.
pub fn is_of_datastore(storage: &Storage, ca: &str) -> Result<bool> {
    let rotation = Rotation::read(storage)?.map(|(rotation, _)| rotation);
    let is_changing = |it: Rotation| it.stage < Stage::Finished && (it.old == ca || it.new == ca);
    Ok(rotation.is_some_and(is_changing) || crate::stored_ca(storage).as_deref() == Some(ca))
}
