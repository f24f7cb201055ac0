//! The change `up`: lays out the uploaded files, and has them loaded, built and released.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::LocalBoxFuture;
use isopod_app::Place;
use isopod_app_api::upload::Up;
use isopod_app_api::{Caller, Request, Verdict};
use isopod_app_checkout::Upload;
use isopod_app_service::Requester;
use isopod_base::lock;
use isopod_client::{Endpoint, SYSTEM_SOCKET};

use super::Worker;
use super::capture::Capture;
use crate::place::Search;
use crate::uploads::{Layout, Uploads};
use crate::{changes, problem_of};

const OUTPUT_INTERVAL: Duration = Duration::from_millis(100);

/// Loads and builds a project, and releases it in its place. The binary provides this function, since
/// builds belong to a front end. It may print on the standard streams.
pub type Deployer = for<'a> fn(Deployment<'a>) -> LocalBoxFuture<'a, Result<()>>;

/// Makes a change on the engine within the present operation, for which a new one would wait.
pub trait Releaser {
    /// Makes the change, with the consents of the operation.
    fn release(&self, request: Request) -> LocalBoxFuture<'_, Result<()>>;

    /// Stores variables for the release, on the engine or the cluster.
    fn store(&self, request: Request) -> LocalBoxFuture<'_, Result<Verdict>>;
}

struct OnEngine<'a> {
    worker: &'a Worker,
    search: &'a Search<'a>,
    requester: Requester,
    is_used: Cell<bool>,
}

/// An `up` whose files are on the disk.
pub struct Deployment<'a> {
    /// The request.
    pub request: &'a Request,
    /// Its sender. The deployer must keep a project within the limits of that role.
    pub caller: &'a Caller,
    /// Its terms.
    pub terms: &'a Up,
    /// The top of its files.
    pub top: &'a Path,
    /// The same terms with the server's paths.
    pub upload: Upload,
    /// The engine's socket.
    pub engine: Endpoint,
    /// The way to the engine's transaction.
    pub releaser: &'a dyn Releaser,
}

impl Worker {
    pub(super) fn uploads(&self) -> Result<Uploads> {
        // The checks of a project compare paths with their canonical forms.
        Ok(Uploads::of(&self.header.machine.data_root.canonicalize()?, &self.request.application))
    }

    pub(super) async fn up(
        self: &Arc<Self>,
        terms: &Up,
        layout: Layout,
        search: &Search<'_>,
        requester: Requester,
    ) -> Result<Verdict> {
        let Self { header, request, .. } = &**self;
        let data_root = &header.machine.data_root;
        let uploads = self.uploads()?;

        let releaser = OnEngine { worker: self, search, requester, is_used: Cell::new(false) };
        let deployment = Deployment {
            request,
            caller: &header.caller,
            terms,
            top: &layout.0,
            upload: Upload::new(
                terms,
                &layout.0,
                &uploads.store,
                &data_home(data_root, &request.application),
            ),
            engine: self.engine_socket(),
            releaser: &releaser,
        };
        let (result, capture) =
            self.capturing(Some(&layout.0), (self.deployer)(deployment)).await?;

        if let Err(error) = result {
            // The caller must still recognise an interrupted release.
            let mut problem = problem_of(&error);
            problem.message = capture.shorten(&problem.message);
            if self.is_resumed && !releaser.is_used.get() {
                // The first worker may have begun the release, which then goes on without it.
                problem.message += "\nThe outcome is unknown, since the server was interrupted: see `isopod releases`";
            }
            problem.losses.iter_mut().for_each(|loss| loss.text = capture.shorten(&loss.text));
            return Err(error.context(Described(problem)));
        }
        let place = match releaser.is_used.get() {
            true => Some(Place::Engine),
            false if request.is_dry_run => None,
            // The release has succeeded, whether or not its place can be named.
            false => {
                changes::locate(search, request).await.ok().flatten().map(|it| it.deployed.place())
            }
        };
        Ok(Verdict { place, ..Verdict::default() })
    }

    /// Runs `work`, and stores what it prints as events.
    pub(super) async fn capturing<T>(
        self: &Arc<Self>,
        top: Option<&Path>,
        work: impl Future<Output = T>,
    ) -> Result<(T, Capture)> {
        *lock(&self.capture) = Some(Capture::begin(top).context("redirect the output")?);

        // Reading and packing files blocks the runtime, so this is a thread.
        let worker = Arc::clone(self);
        std::thread::Builder::new().spawn(move || {
            while worker.pass_output_on() {
                std::thread::sleep(OUTPUT_INTERVAL);
            }
        })?;
        let result = work.await;

        let mut capture = lock(&self.capture).take().context("the output is no longer captured")?;
        capture.finish(&mut |kind, text| self.store(kind, text));
        Ok((result, capture))
    }

    /// Returns the address by which the deployer and its children reach the engine. Only the system's
    /// socket leads on to the machine's cluster.
    fn engine_socket(&self) -> Endpoint {
        if self.header.machine.is_system {
            return Endpoint::Unix(SYSTEM_SOCKET.into());
        }
        // A socket's path is short, and the run-time directory's need not be.
        Endpoint::Unix(format!("/proc/{}/cwd/engine.sock", std::process::id()).into())
    }
}

impl Releaser for OnEngine<'_> {
    fn release(&self, request: Request) -> LocalBoxFuture<'_, Result<()>> {
        self.is_used.set(true);
        let request =
            Request { accepted_losses: self.worker.request.accepted_losses.clone(), ..request };
        Box::pin(
            async move { self.worker.on_engine(&request, self.requester.clone()).await.map(drop) },
        )
    }

    fn store(&self, request: Request) -> LocalBoxFuture<'_, Result<Verdict>> {
        // The operation's ID stands for its release.
        let requester = Requester { id: isopod_base::id::full(), ..self.requester.clone() };
        Box::pin(async move { self.worker.apply(&request, self.search, requester).await })
    }
}

/// The context of an error whose problem has been put into the sender's terms.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Described(pub(crate) isopod_app_api::Problem);

/// Returns the directory for an application's relative data paths. It lies beside the data root, since
/// backups and `uninstall` take all that is inside for the engine's own.
fn data_home(data_root: &Path, name: &str) -> PathBuf {
    let mut directory = PathBuf::from_iter(data_root.components()).into_os_string();
    directory.push("-data");
    Path::new(&directory).join(name)
}
