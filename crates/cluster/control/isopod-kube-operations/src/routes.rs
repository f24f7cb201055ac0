//! The server's routes for members, snapshots and upgrades. `DESIGN.md` lists them.
//!
//! The API server authorizes a request as a non-resource URL before it arrives here, except below
//! [`MACHINE_ROUTES`]. There a node may speak for itself, and a server for any machine.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use isopod_base::{Digest, chain};
use isopod_kube_client::Config;
use isopod_kube_storage::{Key, Storage, StorageError, Write};
use isopod_store::Store;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::snapshot::{self, Snapshots};
use crate::status::{self, Members};
use crate::upgrade::records::{CHUNK_BYTES, Records};

/// The start of every route's path.
pub const PREFIX: &str = "/v1-isopod/";
/// The start of the paths, after [`PREFIX`], whose callers are checked here.
pub const MACHINE_ROUTES: &str = "machine/";
/// The route that lists the servers.
pub const MEMBERS: &str = "members";
/// The route at which a server gives its own name.
pub(crate) const SERVER_NAME: &str = "server-name";

pub(crate) const LEASES: &str = "leases.coordination.k8s.io";
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
/// The size of one part of a snapshot's download.
const PART_BYTES: usize = 8 << 20;
const REPORT_BYTES_MAX: usize = 16 << 10;

/// A request below [`PREFIX`].
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The HTTP method.
    pub method: &'a str,
    /// The path after the prefix.
    pub path: &'a str,
    /// The authenticated user's name.
    pub user: &'a str,
    /// The name of the node, if the user is one.
    pub node: Option<&'a str>,
    /// Whether the user is in the group `system:masters`.
    pub is_master: bool,
    /// The body.
    pub body: &'a Bytes,
}

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The HTTP status code.
    pub code: u16,
    /// The cause.
    pub message: String,
}

type Reply = Result<Bytes, Refusal>;

/// The routes of one server.
pub struct Routes {
    /// The server's node name.
    pub name: String,
    /// Its member of the embedded store; `None` on an external datastore.
    pub store: Option<Store>,
    /// Its snapshots.
    pub snapshots: Arc<Snapshots>,
    /// Returns the current credentials for probing the other servers.
    pub access: Box<dyn Fn() -> Config + Send + Sync>,
}

impl Routes {
    /// Answers a request, unless no route matches it.
    pub async fn respond(&self, storage: &Storage, request: Request<'_>) -> Option<Reply> {
        let path: Vec<&str> = request.path.split('/').collect();
        Some(match (request.method, &path[..]) {
            ("GET", [MEMBERS]) => encode(&self.members(storage).await),
            ("GET", [SERVER_NAME]) => encode(&self.name),
            ("DELETE", [MEMBERS, name]) => self.remove_member(storage, name, request.user).await,
            (method, ["snapshots", rest @ ..]) => self.snapshots(storage, method, rest).await,
            (_, ["machine", ..]) if request.node.is_none() && !request.is_master => {
                Err(refusal(403, format!("{} is neither a node nor a server", request.user)))
            }
            (_, ["machine", ..]) => machines(storage, request, &path).await,
            (_, ["upgrade", ..]) => upgrades(storage, request, &path).await,
            _ => return None,
        })
    }

    async fn members(&self, storage: &Storage) -> Members {
        let leases: Vec<_> =
            storage.all(LEASES, "kube-system").iter().map(|lease| lease.parse()).collect();
        let access = (self.access)();
        let (synced, servers) = tokio::join!(
            tokio::time::timeout(QUORUM_TIMEOUT, storage.sync()),
            status::servers(&self.name, self.store.as_ref(), &leases, &access),
        );
        // A sync is a linearizable read, so it fails or times out without a quorum.
        Members { servers, has_quorum: matches!(synced, Ok(Ok(()))) }
    }

    async fn remove_member(&self, storage: &Storage, name: &str, user: &str) -> Reply {
        storage.sync().await?;
        let leases = storage.all(LEASES, "kube-system");
        let lease = leases.iter().find(|lease| status::server_name(&lease.parse()) == Some(name));
        let members = self.store.iter().flat_map(Store::members).collect::<Vec<_>>();
        let member = members.iter().find(|member| status::member_name(member) == name);

        if member.is_none() && lease.is_none() {
            return Err(refusal(404, format!("the cluster has no server {name}")));
        }
        if member.is_some() && members.len() == 1 {
            return Err(refusal(409, format!("{name} is the only server")));
        }

        // The Lease goes first, because a server that removes itself can write nothing afterwards.
        if let Some(lease) = lease {
            let key = Key::new(LEASES, lease.namespace(), lease.name());
            storage.delete(Write::new(&key, lease.revision, user)).await?;
        }
        if let (Some(store), Some(member)) = (&self.store, member) {
            let removed = store.member_remove(member.id).await;
            removed.map_err(|error| refusal(409, format!("cannot remove {name}: {error}")))?;
        }
        encode(&())
    }

    async fn snapshots(&self, storage: &Storage, method: &str, path: &[&str]) -> Reply {
        let directory = self.snapshots.directory();
        match (method, path) {
            ("GET", []) => encode(&snapshot::list(directory)?),
            ("POST", [prefix]) => encode(&self.snapshots.save(storage.backend(), prefix).await?),
            ("DELETE", [name]) => encode(&snapshot::delete(directory, name)?),
            // Not a GET, which roles for monitoring often allow on every path.
            ("POST", [name, offset]) => {
                read_part(&snapshot::find(directory, name)?.path, parse(offset)?)
            }
            _ => Err(no_route()),
        }
    }
}

/// Reads one part of a snapshot's file. The part is empty at the file's end.
fn read_part(path: &Path, offset: u64) -> Reply {
    let mut part = vec![0; PART_BYTES];
    let read = std::fs::File::open(path).and_then(|file| file.read_at(&mut part, offset));
    part.truncate(read.map_err(|error| refusal(500, error.to_string()))?);
    Ok(part.into())
}

/// Answers the routes below `upgrade`, which drive an upgrade.
async fn upgrades(storage: &Storage, request: Request<'_>, path: &[&str]) -> Reply {
    let records = Records { storage, user: request.user };
    let body = request.body;
    let unknown = |name: &str| refusal(404, format!("machine {name} has not reported"));
    storage.sync().await?;

    match (request.method, path) {
        ("GET", ["upgrade"]) => {
            let (upgrade, revision) = records.upgrade().unzip();
            encode(&json!({
                "upgrade": upgrade,
                "revision": revision.unwrap_or(0),
                "machines": records.machines(),
            }))
        }
        ("PUT", ["upgrade", expected]) => {
            encode(&records.set_upgrade(&decode(body)?, parse(expected)?).await?)
        }
        ("GET", ["upgrade", "machines", name]) => {
            encode(&records.machine(name).ok_or_else(|| unknown(name))?.0)
        }
        ("PUT", ["upgrade", expected, "machines", name]) => {
            if records.upgrade().map(|(_, revision)| revision) != Some(parse(expected)?) {
                return Err(StorageError::Conflict.into());
            }
            // The machine may report at the same time; the client then tries again.
            let is_known = records.set_step(name, decode(body)?).await.map_err(unavailable)?;
            if is_known { encode(&()) } else { Err(unknown(name)) }
        }
        ("PUT", ["upgrade", "binaries", digest, index]) if body.len() <= CHUNK_BYTES => encode(
            &records.set_chunk(&parse::<Digest>(digest)?, parse(index)?, body.clone()).await?,
        ),
        ("DELETE", ["upgrade", "binaries"]) => encode(&records.delete_chunks().await?),
        _ => Err(no_route()),
    }
}

/// Answers the routes below [`MACHINE_ROUTES`], by which a machine takes part in an upgrade.
async fn machines(storage: &Storage, request: Request<'_>, path: &[&str]) -> Reply {
    let records = Records { storage, user: request.user };
    let body = request.body;
    storage.sync().await?;

    match (request.method, path) {
        ("GET", ["machine", "binaries", digest, index]) => {
            records.chunk(&parse(digest)?, parse(index)?).await?.ok_or_else(no_route)
        }
        ("POST", ["machine", verb @ ("report" | "poll"), name]) => {
            if request.node.is_some_and(|own| own != *name) {
                return Err(refusal(403, format!("{} cannot report for {name}", request.user)));
            }
            if body.len() > REPORT_BYTES_MAX {
                return Err(refusal(413, "a report must be smaller than 16 KiB".into()));
            }
            records.set_report(name, decode(body)?).await?;
            let step = if *verb == "poll" { records.await_step(name).await } else { None };
            encode(&step)
        }
        _ => Err(no_route()),
    }
}

impl From<StorageError> for Refusal {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Conflict => refusal(409, error.to_string()),
            _ => unavailable(error),
        }
    }
}

impl From<snapshot::Error> for Refusal {
    fn from(error: snapshot::Error) -> Self {
        let code = match error {
            snapshot::Error::Name(_) => 400,
            snapshot::Error::NotFound(_) => 404,
            snapshot::Error::Storage(_) => 503,
            _ => 500,
        };
        refusal(code, chain(&error).to_string())
    }
}

/// Returns a refusal with an HTTP status.
pub fn refusal(code: u16, message: String) -> Refusal {
    Refusal { code, message }
}

fn unavailable(error: StorageError) -> Refusal {
    refusal(503, error.to_string())
}

/// Returns the refusal of an unknown path.
pub fn no_route() -> Refusal {
    refusal(404, "the server could not find the requested resource".into())
}

fn parse<T: std::str::FromStr>(segment: &str) -> Result<T, Refusal> {
    segment.parse().map_err(|_| refusal(400, format!("{segment:?} is not valid in this path")))
}

/// Reads a request's JSON body.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|error| refusal(400, format!("invalid body: {error}")))
}

/// Returns a reply in JSON.
pub fn encode(value: &impl Serialize) -> Reply {
    serde_json::to_vec(value).map(Bytes::from).map_err(|error| refusal(500, error.to_string()))
}
