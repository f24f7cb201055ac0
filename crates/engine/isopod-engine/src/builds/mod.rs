//! Builds: contexts arrive, images that a Dockerfile stands on are pulled, the builder works.

mod bases;
mod cache;
mod cache_import;
mod client;
mod context;
mod emulation;
mod job;
mod keychain;
mod limits;
mod mirror;
mod mirrors;
mod remote;
mod sandbox;

pub use cache::CacheBounds;
pub use client::{ClientContexts, ContextTransfer};
pub use keychain::Keychain;

use crate::background::blocking;
use crate::directory::make_directory;
use crate::error::{Error, ErrorKind, Result};
use crate::events::EventService;
use crate::images::{ImageService, canonical_name};
use crate::live::LiveSettings;
use crate::networks::NetworkService;
use crate::runtime::RuntimeService;
use crate::spec::SpecService;
use crate::supervision::Launcher;
use crate::{ByteStream, Config, HostConfig, Progress, RegistryAuth};
use isopod_build::{BuildError, Cache, Cancel, Event, Export, LintReport, PlanError, Request};
use isopod_images::{Images, platform};
use isopod_oci::image::Platform;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc;
use tracing::Instrument;

/// Events that wait for a slow client before the build waits with them.
const QUEUED: usize = 1024;

/// The build argument that asks for an index even for one platform.
const MULTI_PLATFORM: &str = "BUILDKIT_MULTI_PLATFORM";

/// A request to build an image.
#[derive(Clone, Debug, Default)]
pub struct BuildImage {
    /// The request to the builder itself.
    pub build: Request,
    /// Path of the Dockerfile in the context; empty for `Dockerfile`.
    pub dockerfile: String,
    /// The location of the context, if it does not come with the request.
    pub remote: String,
    /// Names of the image, as the user wrote them.
    pub tags: Vec<String>,
    /// Whether images are pulled although they are here.
    pub pull: bool,
    /// Names of an image that is to keep the whole cache, as the user wrote them.
    pub cache_to: Vec<String>,
    /// Images whose steps may be taken over.
    pub cache_from: Vec<String>,
    /// Credentials by registry.
    pub auths: BTreeMap<String, RegistryAuth>,
    /// The source of any other credentials.
    pub keychain: Option<Keychain>,
    /// The host configuration for the containers of `RUN`: network, limits and hosts.
    pub host: HostConfig,
    /// The entitlement `network.host`, for `RUN --network=host`.
    pub host_network: Entitlement,
    /// The application that it is for, if it has a compose project's label.
    pub purpose: BuildPurpose,
    /// Whether the body holds several trees: `context/`, `contexts/NAME/`, `secrets/ID`.
    pub bundle: bool,
    /// Whether what `.dockerignore` names was left out by who sends the context.
    pub filtered: bool,
}

/// The kind of application that a build is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BuildPurpose {
    /// The user's own project, or none.
    #[default]
    Own,
    /// A server's application.
    Server,
    /// A server's application, for a caller who must not read the others.
    Confined,
}

/// A client's right to something that a Dockerfile may ask for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Entitlement {
    /// The client has not mentioned it.
    #[default]
    Unstated,
    /// The client has allowed it.
    Granted,
    /// The client lacks the permission.
    Withheld,
}

/// Further options of a build.
#[derive(Clone, Debug, Default)]
pub struct BuildOptions {
    /// Platforms to build for, in place of the request's. Several give an image index.
    pub platforms: Vec<Platform>,
    /// Whether the client expects the errors of Docker's classic builder.
    pub is_classic: bool,
    /// Whether the Dockerfile is only checked. Nothing is built, and a finding is an error.
    pub is_check: bool,
    /// Named contexts to fetch: the URL of a Git repository or of a file, by name.
    pub remote_contexts: BTreeMap<String, String>,
    /// The image's packaging.
    pub export: Export,
    /// The `.dockerignore` patterns that the client applied, for the build checks.
    pub excluded: Vec<String>,
    /// Options of the request that have no effect, to report as the build begins.
    pub warnings: Vec<String>,
    /// Whether the client is on a limited socket.
    pub is_limited: bool,
    /// Whether the client would apply a source policy that lies beside the Dockerfile.
    pub refuses_policy_file: bool,
    /// The contexts that stay with the client until the plan says which of their files are read.
    pub client_contexts: Option<ClientContexts>,
}

impl BuildOptions {
    /// Adds the platforms of a comma-separated list, each once.
    pub fn add_platforms(&mut self, list: &str) -> Result<()> {
        for text in list.split(',').map(str::trim).filter(|text| !text.is_empty()) {
            let platform = match text {
                "local" => platform::host(),
                text => platform::parse(text).map_err(Error::invalid)?,
            };
            if !self.platforms.contains(&platform) {
                self.platforms.push(platform);
            }
        }
        Ok(())
    }
}

/// Something that happens during a build.
#[derive(Debug)]
pub enum BuildProgress {
    /// Of the builder.
    Event(Event),
    /// Of the pull of an image.
    Pull(Progress),
    /// A command ended with this exit code; the error follows.
    ExitCode(i32),
    /// The image: its id or the digest of its index, and its names in docker's short form.
    Built(String, Vec<String>),
}

/// A build at work; dropping it gives the build up.
#[derive(Debug)]
pub struct BuildStream {
    events: mpsc::Receiver<Result<BuildProgress>>,
    cancel: Cancel,
    report: Arc<OnceLock<LintReport>>,
}

impl BuildStream {
    /// Returns the findings of the build checks, once they have run.
    #[must_use]
    pub fn lint_report(&self) -> Option<&LintReport> {
        self.report.get()
    }

    /// The next thing that happens; the last one is the outcome.
    pub async fn recv(&mut self) -> Option<Result<BuildProgress>> {
        self.events.recv().await
    }
}

impl Drop for BuildStream {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

/// Builds images, and owns the build cache.
#[derive(Debug)]
pub struct BuildService {
    config: Arc<Config>,
    launcher: Arc<Launcher>,
    events: Arc<EventService>,
    settings: Arc<LiveSettings>,
    runtime: Arc<RuntimeService>,
    images: Arc<ImageService>,
    networks: Arc<NetworkService>,
    specs: Arc<SpecService>,

    storage: BuildStorage,
}

impl BuildService {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        config: &Arc<Config>,
        launcher: &Arc<Launcher>,
        events: &Arc<EventService>,
        settings: &Arc<LiveSettings>,
        runtime: &Arc<RuntimeService>,
        images: &Arc<ImageService>,
        networks: &Arc<NetworkService>,
        specs: &Arc<SpecService>,
        storage: BuildStorage,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            launcher: Arc::clone(launcher),
            events: Arc::clone(events),
            settings: Arc::clone(settings),
            runtime: Arc::clone(runtime),
            images: Arc::clone(images),
            networks: Arc::clone(networks),
            specs: Arc::clone(specs),
            storage,
        })
    }

    /// A directory for what builds need while they run. What a crash leaves there is gone after the
    /// next start.
    #[must_use]
    pub fn build_scratch(&self) -> &Path {
        &self.storage.scratch
    }

    /// Builds an image. A mistake in the request or the Dockerfile is returned as the error. Later
    /// failures are reported in the stream.
    pub async fn build_image(
        self: &Arc<Self>,
        mut request: BuildImage,
        mut options: BuildOptions,
        context: ByteStream,
    ) -> Result<BuildStream> {
        match options.platforms.first() {
            Some(first) => request.build.platform = first.clone(),
            None => options.platforms.push(request.build.platform.clone()),
        }

        // Check the request before the context is received.
        let mut shown = Vec::new();
        for tag in &request.tags {
            let (canonical, familiar) = canonical_name(tag)?;
            if !request.build.names.contains(&canonical) {
                request.build.names.push(canonical);
                shown.push(familiar);
            }
        }
        for name in &request.cache_to {
            request.build.cache_names.push(canonical_name(name)?.0);
        }
        for (name, url) in &options.remote_contexts {
            remote::check_url(name, url)?;
        }
        options.export.check_platforms(&options.platforms).map_err(Error::invalid)?;
        if let Some(Some(value)) = request.build.build_args.get(MULTI_PLATFORM) {
            let is_set = isopod_build::boolean_option(MULTI_PLATFORM, value);
            options.export.forces_index |= is_set.map_err(Error::invalid)? && !value.is_empty();
        }
        self.check_step_network(&request.host)?;

        let cancel = Cancel::new().map_err(Error::io("begin a build"))?;
        let prepared = self.prepare_context(&mut request, context, &cancel).await?;
        let policy = format!("{}.rego", prepared.file.name);
        if options.refuses_policy_file
            && prepared
                .contexts
                .main
                .iter()
                .any(|root| root.join(&policy).symlink_metadata().is_ok())
        {
            return Err(Error::invalid(format_args!(
                "{policy}: source policies are not supported: build with --policy disabled=true to go without"
            )));
        }

        request.build.contexts.extend(options.remote_contexts.keys().cloned());
        request
            .build
            .contexts
            .extend(options.client_contexts.iter().flat_map(|client| client.names.clone()));
        // Mistakes that need no image to be seen.
        isopod_build::plan(&prepared.file, &request.build, &Default::default()).map_err(refused)?;

        let (sender, events) = mpsc::channel(QUEUED);
        let report = Arc::default();
        let stream = BuildStream { events, cancel: cancel.clone(), report: Arc::clone(&report) };
        let cache = Arc::clone(&self.storage.cache);
        let prepared = Arc::new(prepared);
        let job = job::Job {
            service: Arc::clone(self),
            request,
            options,
            prepared: Arc::clone(&prepared),
            sender: sender.clone(),
            cancel,
            report,
        };

        let span = tracing::info_span!("build", tags = ?shown);
        let build = async move {
            if let Err(error) = job.run(shown).await {
                // The message may quote a command of the Dockerfile, so only the client gets it.
                tracing::debug!(kind = ?error.kind(), "the build failed");
                // The client may have left.
                let _ = sender.send(Err(error)).await;
            }
            // The client has its answer; this is for the next one.
            drop(sender);
            let flushed = blocking(move || {
                drop(prepared);
                cache.flush().map_err(Error::internal)
            })
            .await;
            if let Err(error) = flushed {
                tracing::warn!(error = %error.full_message(), "cannot record build cache usage");
            }
        };
        tokio::spawn(build.instrument(span));
        Ok(stream)
    }
}

/// The directories and caches that builds share.
#[derive(Debug)]
pub(crate) struct BuildStorage {
    cache: Arc<Cache>,
    scratch: PathBuf,
    mirrors: Arc<mirrors::Mirrors>,
}

impl BuildStorage {
    /// Opens the cache, and removes what builds of an engine that was killed left.
    pub(crate) fn open(config: &crate::Config, images: &Images) -> Result<Self> {
        let root = config.data_root.join("build");
        let scratch = root.join("scratch");
        isopod_build::clean(images, &scratch);
        let cache = Cache::open(&root)
            .map_err(|source| Error::internal("open the build cache").because(source))?;
        make_directory(&scratch, 0o700)?;
        let mirrors = Arc::new(mirrors::Mirrors::new(scratch.clone()));
        Ok(Self { cache: Arc::new(cache), scratch, mirrors })
    }
}

async fn warn(sender: &mpsc::Sender<Result<BuildProgress>>, text: String) {
    // This fails only when nobody listens, and then the build is being cancelled.
    let _ = sender.send(Ok(BuildProgress::Event(Event::Warning(text)))).await;
}

/// The error for a refused Dockerfile, in Docker's wording.
fn refused(error: PlanError) -> Error {
    match error {
        PlanError::At(error) => parse_error(&error),
        other => Error::invalid(other),
    }
}

pub(crate) fn parse_error(error: &isopod_dockerfile::ParseError) -> Error {
    let place = &error.place;
    Error::invalid(format_args!(
        "dockerfile parse error on line {}: {}\n{}:{}:{}\n{}",
        place.line,
        error.message,
        place.file,
        place.line,
        place.column,
        error.excerpt()
    ))
}

fn failed(error: BuildError) -> Error {
    match error {
        BuildError::Plan(error) => refused(error),
        BuildError::Command { .. } | BuildError::Copy { .. } | BuildError::Mount { .. } => {
            Error::invalid(isopod_base::chain(&error))
        }
        other => Error::new(ErrorKind::Internal, isopod_base::chain(&other)),
    }
}
