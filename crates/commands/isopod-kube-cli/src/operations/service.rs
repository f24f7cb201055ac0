//! The part of `isopod server` that serves the commands of this module, and takes snapshots.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::Bytes;
use isopod_app_cluster::nodes::ServerProjects;
use isopod_app_move::transfer;
use isopod_base::times::Timestamp;
use isopod_command::{Flag, Parsed, boolean, text, typed};
use isopod_kube_apiserver::{ApiError, RouteRequest, RouteResult, Server};
use isopod_kube_client::{Client, Config};
use isopod_kube_join::ca::ClusterCa;
use isopod_kube_join::{ALL_SHARED_FILES, Enrollment, SERVER_NAME};
use isopod_kube_operations::rotation::{self, Rotations};
use isopod_kube_operations::routes::{MACHINE_ROUTES, Refusal, Request, Routes};
use isopod_kube_operations::snapshot::s3::Uploader;
use isopod_kube_operations::snapshot::{DEFAULT_DIRECTORY, Snapshots, check_name};
use isopod_kube_reconcile::next_time;
use isopod_kube_storage::Storage;
use isopod_store::Store;

use super::s3_flags;
use crate::ca_rotation::CaRotation;
use crate::credentials::OWN_KUBECONFIG;

const DEFAULT_SCHEDULE: &str = "0 */12 * * *";
const DEFAULT_NAME: &str = "etcd-snapshot";

/// The flags of `isopod server` for snapshots, which are k3s's.
pub(crate) const FLAGS: &[Flag] = &{
    let mut all = [OWN_FLAGS[0]; OWN_FLAGS.len() + s3_flags::BUCKET.len()];
    let (own, bucket) = all.split_at_mut(OWN_FLAGS.len());
    own.copy_from_slice(OWN_FLAGS);
    bucket.copy_from_slice(s3_flags::BUCKET);
    all
};

const OWN_FLAGS: &[Flag] = &[
    s3_flags::SECRET,
    s3_flags::RETENTION,
    boolean("etcd-disable-snapshots", ' ', "Do not save snapshots on a schedule"),
    boolean("etcd-snapshot-compress", ' ', "Compress snapshots, which is always done"),
    text("etcd-snapshot-dir", ' ', "Directory for snapshots (default: DATA-DIR/server/snapshots)"),
    text("etcd-snapshot-name", ' ', "Start of the names of scheduled snapshots")
        .default(DEFAULT_NAME)
        .check(|name| check_name(name).map_err(|error| error.to_string())),
    typed("etcd-snapshot-retention", ' ', "uint", "Scheduled snapshots to keep; 0 keeps all")
        .default("5"),
    text(
        "etcd-snapshot-schedule-cron",
        ' ',
        "Times of scheduled snapshots, as a cron expression in UTC",
    )
    .default(DEFAULT_SCHEDULE)
    .check(check_schedule),
];

fn check_schedule(expression: &str) -> Result<(), String> {
    let next = next_time(expression, Timestamp::now().seconds());
    next.map(drop).ok_or_else(|| format!("expected a cron expression such as {DEFAULT_SCHEDULE:?}"))
}

/// Adds the routes to a server, and starts its schedule of snapshots.
pub(crate) fn serve(
    server: &Arc<Server>,
    store: Option<&Store>,
    ca: Arc<ClusterCa>,
    flags: &Parsed,
    data: &Path,
) -> Result<()> {
    let (name, own) = (crate::component::machine_name(flags)?, data.join("server"));
    let directory =
        flags.get("etcd-snapshot-dir").map_or_else(|| own.join(DEFAULT_DIRECTORY), PathBuf::from);
    ensure!(
        !directory.is_file(),
        "--etcd-snapshot-dir: {} is not a directory",
        directory.display()
    );
    let directory = std::path::absolute(directory)?;
    let snapshots =
        Arc::new(Snapshots::new(directory, own.clone(), name.clone(), ALL_SHARED_FILES));
    let s3 = s3_flags::of_server(flags)?;
    let uploader = s3.map(|source| {
        Arc::new(Uploader {
            source,
            snapshots: Arc::clone(&snapshots),
            failure: Default::default(),
        })
    });

    // An external datastore has backups of its own, as with k3s.
    if store.is_some() && !flags.on("etcd-disable-snapshots") {
        start_schedule(Arc::clone(server), Arc::clone(&snapshots), uploader.clone(), flags)?;
    } else if uploader.is_some() {
        tracing::warn!("this server has no schedule, so only snapshots on demand go to S3");
    }
    let rotations = Arc::new(Rotations {
        name: name.clone(),
        directory: own.clone(),
        store: store.cloned(),
        access: access(&own),
        files: Default::default(),
    });
    let ca = CaRotation { servers: Arc::clone(&rotations), ca };
    let routes = Routes { name, store: store.cloned(), snapshots, access: access(&own) };
    let volumes = transfer::Source::default();
    server.add_routes(Arc::new(Added { routes, rotations, ca, uploader, volumes }));
    Ok(())
}

/// Returns the server's part in every drain and replacement of a node.
pub(crate) fn transfers(
    client: &Client,
    flags: &Parsed,
    data: &Path,
) -> Result<impl Future<Output = std::convert::Infallible> + use<>> {
    let options = transfer::Options {
        name: crate::component::machine_name(flags)?,
        storage: crate::network::storage_directory(flags, data)?,
        access: access(&data.join("server")),
    };
    let projects = ServerProjects { client: client.clone(), node: options.name.clone() };
    Ok(Box::pin(transfer::run(client.clone(), options, projects)))
}

/// Stops the pods of a server that has found itself removed, if its Node is gone too.
pub(crate) async fn stop_pods_if_replaced(flags: &Parsed) -> Result<()> {
    if !crate::children::has_node(flags) || flags.on("witness") {
        return Ok(());
    }

    // The kubeconfig names the other servers too.
    let kubeconfig = crate::process::data_directory(flags)?.join("server").join(OWN_KUBECONFIG);
    let client = Client::new(&Config::load(Some(&kubeconfig), None)?, "isopod-server")?;
    let agent = crate::agent::options(flags)?;
    Ok(transfer::stop_pods_if_replaced(&client, &agent.node_name, &agent.runtime_endpoint).await?)
}

fn start_schedule(
    server: Arc<Server>,
    snapshots: Arc<Snapshots>,
    uploader: Option<Arc<Uploader>>,
    flags: &Parsed,
) -> Result<()> {
    let prefix = flags.get("etcd-snapshot-name").unwrap_or(DEFAULT_NAME).to_owned();
    let schedule = flags.get("etcd-snapshot-schedule-cron").unwrap_or(DEFAULT_SCHEDULE).to_owned();
    let on_disk = flags.int("etcd-snapshot-retention").unwrap_or(5) as usize;
    let in_s3 = match uploader {
        Some(_) => s3_flags::retention(flags)?.unwrap_or(on_disk),
        None => on_disk,
    };

    tokio::spawn(async move {
        let storage = server.storage();
        let next = |now| next_time(&schedule, now);
        let upload = |saved| async {
            if let Some(uploader) = &uploader {
                uploader.keep(storage, saved, &prefix, in_s3).await;
            }
        };
        tokio::select! {
            () = snapshots.save_on_schedule(storage.backend(), &prefix, on_disk, next, upload) => {}
            () = server.stopped() => {}
        }
    });
    Ok(())
}

/// Returns a reader of the credentials with which a server calls the others.
fn access(server_directory: &Path) -> Box<dyn Fn() -> Config + Send + Sync> {
    // One file holds the CAs, the certificate and its key, so they belong together.
    let kubeconfig = server_directory.join(OWN_KUBECONFIG);
    Box::new(move || {
        let Config { ca, identity, .. } =
            Config::load(Some(&kubeconfig), None).unwrap_or_else(|error| {
                tracing::warn!("cannot call the other servers: {}", isopod_base::chain(&error));
                Config::default()
            });
        // No CA at all would mean the system's.
        let ca = Some(ca.unwrap_or_default());
        Config { ca, identity, tls_server_name: Some(SERVER_NAME.into()), ..Default::default() }
    })
}

/// The routes of joining, which make a new server wait while keys are being handed out.
pub(crate) struct Admission(pub(crate) Arc<Enrollment>);

impl isopod_kube_apiserver::Routes for Admission {
    fn checks_caller(&self, path: &str) -> bool {
        self.0.checks_caller(path)
    }

    fn respond<'a>(
        &'a self,
        server: &'a Server,
        request: &'a RouteRequest,
    ) -> Pin<Box<dyn Future<Output = Option<RouteResult>> + Send + 'a>> {
        Box::pin(async move {
            if request.path == "join/server"
                && let Err(refusal) = rotation::check_server_may_join(server.storage()).await
            {
                return Some(Err(api_error(refusal)));
            }
            self.0.respond(server, request).await
        })
    }
}

struct Added {
    routes: Routes,
    rotations: Arc<Rotations>,
    ca: CaRotation,
    uploader: Option<Arc<Uploader>>,
    volumes: transfer::Source,
}

impl Added {
    async fn reply(
        &self,
        storage: &Storage,
        request: Request<'_>,
    ) -> Option<Result<Bytes, Refusal>> {
        if let Some(uploader) = &self.uploader
            && let Some(reply) = uploader.respond(storage, request).await
        {
            return Some(reply);
        }
        if let Some(reply) = self.volumes.respond(request).await {
            return Some(reply);
        }
        if let Some(reply) = self.ca.respond(storage, request).await {
            return Some(reply);
        }
        match self.rotations.respond(storage, request).await {
            None => self.routes.respond(storage, request).await,
            reply => reply,
        }
    }
}

impl isopod_kube_apiserver::Routes for Added {
    fn checks_caller(&self, path: &str) -> bool {
        path.starts_with(MACHINE_ROUTES)
    }

    fn respond<'a>(
        &'a self,
        server: &'a Server,
        request: &'a RouteRequest,
    ) -> Pin<Box<dyn Future<Output = Option<RouteResult>> + Send + 'a>> {
        let RouteRequest { method, path, user, body, .. } = request;
        let is_master = user.groups.iter().any(|group| group == crate::pki::MASTERS);
        let (method, node) = (method.as_str(), user.node());
        let request = Request { method, path, user: &user.name, node, is_master, body };
        Box::pin(async move {
            let reply = tokio::select! {
                biased;
                reply = self.reply(server.storage(), request) => reply?,
                // A machine's request for its step would otherwise delay the shutdown.
                () = server.stopped() => Err(Refusal { code: 503, message: "the server is shutting down".into() }),
            };
            Some(reply.map(http::Response::new).map_err(api_error))
        })
    }
}

fn api_error(Refusal { code, message }: Refusal) -> ApiError {
    let reason = match code {
        400 => "BadRequest",
        403 => "Forbidden",
        404 => "NotFound",
        409 => "Conflict",
        413 => "RequestEntityTooLarge",
        503 => "ServiceUnavailable",
        _ => "InternalError",
    };
    ApiError::new(code, reason, message)
}
