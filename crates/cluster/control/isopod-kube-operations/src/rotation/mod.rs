//! Rotations of the keys that all servers share. `DESIGN.md` has the stages and the routes.
//!
//! A record in the store says how far a rotation has come, and holds no secret. Keys go from server
//! to server over TLS. Every step can be repeated, by any server.

pub mod key_file;
pub mod secrets;
mod servers;

use std::path::{Path, PathBuf};

use bytes::Bytes;
use isopod_kube_client::Config;
use isopod_kube_storage::Storage;
use isopod_store::Store;

use crate::routes::{Refusal, Request, decode, encode, refusal};

type Result<T> = std::result::Result<T, Refusal>;

const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// The rotation routes of one server.
pub struct Rotations {
    /// The server's name.
    pub name: String,
    /// The server's directory.
    pub directory: PathBuf,
    /// Its member of the embedded store; `None` on an external datastore.
    pub store: Option<Store>,
    /// Returns the current credentials for calling the other servers.
    pub access: Box<dyn Fn() -> Config + Send + Sync>,
    /// Held from reading a record until the files agree with it.
    pub files: tokio::sync::Mutex<()>,
}

impl Rotations {
    /// Answers a request, unless no route matches it.
    pub async fn respond(&self, storage: &Storage, request: Request<'_>) -> Option<Result<Bytes>> {
        let is_match = request.path.split('/').next() == Some(secrets::ROUTE);
        if !is_match {
            return None;
        }
        Some(self.route(storage, request).await)
    }

    async fn route(&self, storage: &Storage, request: Request<'_>) -> Result<Bytes> {
        let path: Vec<&str> = request.path.split('/').collect();
        // These routes take keys, so no role may grant them.
        if path.get(1) == Some(&"server") && !request.is_master {
            return Err(refusal(403, format!("{} is not a server", request.user)));
        }
        match (request.method, &path[..]) {
            ("GET", [secrets::ROUTE]) => encode(&self.key_status(storage).await?),
            ("POST", [secrets::ROUTE, verb @ ("begin" | "continue")]) => {
                encode(&self.rotate_key(storage, *verb == "begin", request.user).await?)
            }
            ("POST", [secrets::ROUTE, "server"]) => {
                encode(&self.obey_key_order(storage, decode(request.body)?).await?)
            }
            _ => Err(crate::routes::no_route()),
        }
    }
}

/// Refuses a new server while keys are being handed out, since it could miss one.
pub async fn check_server_may_join(storage: &Storage) -> Result<()> {
    storage.sync().await?;
    if secrets::is_under_way(storage)? {
        let advice = "if it was interrupted, run: isopod cluster secrets-encrypt rotate-keys";
        return Err(refusal(503, format!("the key of Secrets is being rotated; {advice}")));
    }
    Ok(())
}

/// Refuses keys that a swarm's autolock has moved to memory. It saves them only after a delay, in
/// which a power cut would lose a new one.
pub fn check_is_durable(directory: &Path) -> Result<()> {
    let is_in_memory = rustix::fs::statfs(directory).is_ok_and(|it| it.f_type == TMPFS_MAGIC);
    if directory.is_symlink() && is_in_memory {
        let advice = "run `docker swarm update --autolock=false` first";
        return Err(refusal(409, format!("{} is kept in memory; {advice}", directory.display())));
    }
    Ok(())
}

/// Returns the refusal for a fault of the server.
pub fn failed(error: impl std::error::Error + 'static) -> Refusal {
    refusal(500, isopod_base::chain(&error).to_string())
}
