//! Builds: contexts arrive, images that a Dockerfile stands on are pulled, the builder works.

mod bases;
mod cache;
mod context;
mod emulation;
mod keychain;
mod sandbox;

pub use cache::CacheBounds;
pub use keychain::Keychain;

use crate::engine::blocking;
use crate::error::{Error, ErrorKind, Result};
use crate::images::canonical_name;
use crate::{ByteStream, Engine, HostConfig, Progress, RegistryAuth};
use isopod_build::{
    BuildError, Builder, Cache, Cancel, Event, PlanError, PlatformBuild, Request, Teller,
};
use isopod_images::{Images, platform};
use isopod_oci::image::Platform;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::mpsc;

/// Events that wait for a slow client before the build waits with them.
const QUEUED: usize = 1024;

/// A request to build an image.
#[derive(Clone, Debug, Default)]
pub struct BuildImage {
    /// What is asked of the builder itself.
    pub build: Request,
    /// Path of the Dockerfile in the context; empty for `Dockerfile`.
    pub dockerfile: String,
    /// Where the context is, if it does not come with the request.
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
    /// Who is asked for those that are not among them.
    pub keychain: Option<Keychain>,
    /// What the containers of `RUN` get of the host: network, limits, hosts.
    pub host: HostConfig,
    /// Whether the body holds several trees: `context/`, `contexts/NAME/`, `secrets/ID`.
    pub bundle: bool,
    /// Whether what `.dockerignore` names was left out by who sends the context.
    pub filtered: bool,
}

/// Further options of a build.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct BuildOptions {
    /// Platforms to build for, in place of the request's. Several give an image index.
    pub platforms: Vec<Platform>,
    /// Whether the client expects the errors of Docker's classic builder.
    pub is_classic: bool,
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
}

impl BuildStream {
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

/// What builds share.
#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) cache: Arc<Cache>,
    scratch: PathBuf,
}

impl Service {
    /// Opens the cache, and removes what builds of an engine that was killed left.
    pub(crate) fn open(config: &crate::Config, images: &Images) -> Result<Self> {
        let root = config.data_root.join("build");
        let scratch = root.join("scratch");
        isopod_build::clean(images, &scratch);
        let cache = Cache::open(&root)
            .map_err(|source| Error::internal("open the build cache").because(source))?;
        crate::engine::make_directory(&scratch, 0o700)?;
        Ok(Self { cache: Arc::new(cache), scratch })
    }
}

impl Engine {
    /// A directory for what builds need while they run. What a crash leaves there is gone after the
    /// next start.
    #[must_use]
    pub fn build_scratch(&self) -> &Path {
        &self.builds.scratch
    }

    /// Builds an image. Mistakes in the request and in the Dockerfile are the error; what goes
    /// wrong later is in the stream.
    pub async fn build_image(
        self: &Arc<Self>,
        request: BuildImage,
        context: ByteStream,
    ) -> Result<BuildStream> {
        self.build_image_with(request, BuildOptions::default(), context).await
    }

    /// Like [`Self::build_image`], with further options.
    pub async fn build_image_with(
        self: &Arc<Self>,
        mut request: BuildImage,
        mut options: BuildOptions,
        context: ByteStream,
    ) -> Result<BuildStream> {
        match options.platforms.first() {
            Some(first) => request.build.platform = first.clone(),
            None => options.platforms.push(request.build.platform.clone()),
        }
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
        self.check_step_network(&request.host)?;
        let cancel = Cancel::new().map_err(Error::io("begin a build"))?;
        let prepared = self.prepare_context(&mut request, context, &cancel).await?;
        // Mistakes that need no image to be seen.
        isopod_build::plan(&prepared.file, &request.build, &Default::default()).map_err(refused)?;
        let (sender, events) = mpsc::channel(QUEUED);
        let stream = BuildStream { events, cancel: cancel.clone() };
        let (engine, cache) = (Arc::clone(self), Arc::clone(&self.builds.cache));
        let prepared = Arc::new(prepared);
        tokio::spawn(async move {
            let context = Arc::clone(&prepared);
            let outcome =
                engine.work(request, options, context, sender.clone(), cancel, shown).await;
            if let Err(error) = outcome {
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
        });
        Ok(stream)
    }

    async fn work(
        self: Arc<Self>,
        mut request: BuildImage,
        options: BuildOptions,
        prepared: Arc<context::Prepared>,
        sender: mpsc::Sender<Result<BuildProgress>>,
        cancel: Cancel,
        shown: Vec<String>,
    ) -> Result<()> {
        self.import_caches(&request, &sender).await;
        let is_index = options.platforms.len() > 1;
        let mut builds = Vec::new();
        for platform in options.platforms {
            request.build.platform = platform;
            let (mut plan, images) =
                self.resolve_bases(&mut request, &prepared, &sender, &cancel).await?;
            plan.warnings.extend(emulation::warning(&plan));
            if is_index {
                prefix_stages(&mut plan, &request.build.platform);
            }
            builds.push(PlatformBuild {
                plan: Arc::new(plan),
                request: request.build.clone(),
                images,
            });
        }
        let border = sandbox::Border {
            engine: Arc::clone(&self),
            host: request.host.clone(),
            runtime: tokio::runtime::Handle::current(),
        };
        let builder = Builder::new(
            Images::clone(self.images_store()),
            Arc::clone(&self.builds.cache),
            Arc::new(border),
        )
        .classic(options.is_classic);
        let teller: Teller = {
            let sender = sender.clone();
            Arc::new(move |event| {
                // Nobody listens any more: the build is being given up.
                let _ = sender.blocking_send(Ok(BuildProgress::Event(event)));
            })
        };
        let codes = sender.clone();
        let outcome = blocking(move || {
            let contexts = &prepared.contexts;
            let outcome = match builds.as_slice() {
                [one] => {
                    builder.build(&one.plan, &one.request, &one.images, contexts, &teller, &cancel)
                }
                several => builder.build_index(several, contexts, &teller, &cancel),
            };
            if let Err(BuildError::Command { code, .. }) = &outcome {
                let _ = codes.blocking_send(Ok(BuildProgress::ExitCode(*code)));
            }
            outcome.map_err(failed)
        })
        .await?;
        let id = outcome.image.id.to_string();
        self.tell_created(&outcome.image);
        for name in &shown {
            self.tell_tagged(&id, name, &outcome.image);
        }
        self.budget_turn.notify_one();
        // The id names one platform's image, which may also exist outside of the index.
        let id = if is_index { outcome.image.target.digest.to_string() } else { id };
        let _ = sender.send(Ok(BuildProgress::Built(id, shown))).await;
        Ok(())
    }
}

/// Puts the platform in front of the stage names that progress displays show.
fn prefix_stages(plan: &mut isopod_build::Plan, target: &Platform) {
    for stage in &mut plan.stages {
        let unnamed = if stage.name.parse::<usize>().is_ok() { "stage-" } else { "" };
        stage.name = format!("{} {unnamed}{}", platform::format(target), stage.name);
    }
}

/// Why a Dockerfile is refused, in docker's words.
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
