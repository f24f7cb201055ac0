//! Runs the stages of a plan in parallel, and publishes the resulting image.

use super::cache_image::{StepKeys, forget_mounts, import_mounts, inline_record};
use super::index::PlatformBuild;
use super::layer_limit;
use super::scans;
use super::squash::squash;
use super::stage::{Finished, Work};
use super::stamp;
use super::state::State;
use super::views::PREFIX;
use crate::border::Sandboxes;
use crate::cache::{Cache, CacheEntry};
use crate::cancel::Cancel;
use crate::error::BuildError;
use crate::event::{Event, Teller};
use crate::export::{Export, Scan};
use crate::plan::{Plan, Wanted};
use crate::request::Request;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_images::snapshot::SnapshotKind;
use isopod_images::{Image, Images, Transaction};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// The largest number of stages that are built at once.
const WORKERS: usize = 16;
/// The length of a cache key: a SHA-256 digest in hexadecimal.
const KEY_DIGITS: usize = 64;

/// Builds images. Cheap to clone.
#[derive(Clone)]
pub struct Builder {
    pub(super) images: Images,
    pub(super) cache: Arc<Cache>,
    pub(super) border: Arc<dyn Sandboxes>,
    pub(super) is_classic: bool,
    pub(super) export: Arc<Export>,
}

/// Directories of files to copy from.
#[derive(Debug, Clone, Default)]
pub struct Contexts {
    /// The main build context.
    pub main: Option<PathBuf>,
    /// The additional contexts of `--build-context`, by name.
    pub named: BTreeMap<String, PathBuf>,
}

/// The result of a build.
#[derive(Debug)]
pub struct Outcome {
    /// The image.
    pub image: Image,
}

/// The base images of a plan.
pub type OutcomeImage = BTreeMap<Wanted, Image>;

/// A running build.
pub(super) struct Job<'a> {
    pub(super) builder: &'a Builder,
    pub(super) plan: &'a Plan,
    pub(super) request: &'a Request,
    pub(super) images: &'a BTreeMap<Wanted, Image>,
    pub(super) contexts: &'a Contexts,
    pub(super) transaction: &'a Transaction,
    pub(super) scratch: Scratch,
    pub(super) cancel: &'a Cancel,
    on_event: &'a Teller,
    board: Mutex<Board>,
    changed: Condvar,
}

/// The progress of the stages. Both lists are indexed by stage number.
struct Board {
    taken: Vec<bool>,
    done: Vec<Option<Finished>>,
    failed: Option<BuildError>,
}

impl Builder {
    /// Creates a builder. `border` supplies the engine's services, such as containers and
    /// downloads.
    #[must_use]
    pub fn new(images: Images, cache: Arc<Cache>, border: Arc<dyn Sandboxes>) -> Self {
        Self { images, cache, border, is_classic: false, export: Arc::default() }
    }

    /// Follows Docker's classic builder: a `COPY` whose patterns all match nothing is an error, and
    /// a `RUN` finds the directories of the image's volumes.
    #[must_use]
    pub fn classic(self, is_classic: bool) -> Self {
        Self { is_classic, ..self }
    }

    /// Packages results as `export` says.
    #[must_use]
    pub fn exporting(self, export: Export) -> Self {
        Self { export: Arc::new(export), ..self }
    }

    /// Carries out a plan; blocks until the build succeeds, fails or is cancelled.
    pub fn build(
        &self,
        plan: &Arc<Plan>,
        request: &Request,
        images: &BTreeMap<Wanted, Image>,
        contexts: &Contexts,
        on_event: &Teller,
        cancel: &Cancel,
    ) -> Result<Outcome, BuildError> {
        let build = PlatformBuild {
            plan: Arc::clone(plan),
            request: request.clone(),
            images: images.clone(),
        };
        if self.export.changes_image() {
            return self.build_package(&[build], false, contexts, on_event, cancel);
        }

        let transaction = self.images.begin("build")?;
        let mut steps = StepKeys::default();
        let (state, _) = self.run(&transaction, &build, &mut steps, contexts, on_event, cancel)?;
        let image = self.publish(&transaction, &state, request)?;
        self.cache.record_image(&image.id, &steps.all_stages)?;
        self.publish_caches(&transaction, &build, &steps)?;
        Ok(Outcome { image })
    }

    /// Runs the stages and returns the target, with its SBOMs if any were asked for. Adds the keys
    /// of their steps to `steps`.
    pub(super) fn run(
        &self,
        transaction: &Transaction,
        build: &PlatformBuild,
        steps: &mut StepKeys,
        contexts: &Contexts,
        on_event: &Teller,
        cancel: &Cancel,
    ) -> Result<(State, Vec<Scan>), BuildError> {
        let PlatformBuild { plan, request, images } = build;
        layer_limit::check_plan(plan, self.images.limits().image_layers)?;
        tracing::debug!(stages = plan.stages.len(), steps = plan.steps.len(), "running a build");
        on_event(Event::Planned(Arc::clone(plan)));
        for warning in &plan.warnings {
            on_event(Event::Warning(warning.clone()));
        }

        let keep = |(wanted, image): (&Wanted, _)| Ok((wanted.clone(), transaction.keep(image)?));
        let images: BTreeMap<_, _> = images.iter().map(keep).collect::<Result<_, BuildError>>()?;
        let job = Job {
            builder: self,
            plan,
            request,
            images: &images,
            contexts,
            transaction,
            scratch: Scratch::new(&self.border.scratch()),
            cancel,
            on_event,
            board: Mutex::new(Board {
                taken: vec![false; plan.stages.len()],
                done: vec![None; plan.stages.len()],
                failed: None,
            }),
            changed: Condvar::new(),
        };
        job.build_stages()?;

        let built = job.result(plan.target)?;
        let mut state = if request.squash { squash(&job, &built)? } else { State::clone(&built) };
        if request.platform != request.build_platform {
            state.set_platform(&request.platform);
        }
        steps.all_stages.extend(stamp::apply(&job, &mut state)?);

        for stage in job.lock().done.iter().flatten() {
            steps.all_stages.extend(stage.keys.iter().map(|(key, _)| key.clone()));
        }
        steps.result.extend(state.keys.iter().map(|(key, _)| key.clone()));

        let Some(sbom) = &self.export.sbom else { return Ok((state, Vec::new())) };
        // The SBOM scanner is appended to the plan as its last stage.
        let scanner = job.result(plan.stages.len() - 1)?;
        steps.result.extend(scanner.keys.iter().map(|(key, _)| key.clone()));
        Ok((state, scans::read(&self.images, sbom, &scanner)?))
    }

    /// Encodes the configuration of the resulting image.
    pub(super) fn encode(&self, state: &State, request: &Request) -> Vec<u8> {
        match &state.untouched {
            Some(image) => image.config_bytes.clone(),
            None => state.encode(request.inline_cache.then(|| self.inline(state))),
        }
    }

    fn publish(
        &self,
        transaction: &Transaction,
        state: &State,
        request: &Request,
    ) -> Result<Image, BuildError> {
        if let Some(image) = &state.untouched {
            // No step has changed the base image, so it only gets the names.
            let platform = &image.config.platform;
            return Ok(transaction.commit(&image.target, platform, &request.names)?);
        }
        let config = self.encode(state, request);
        let platform = &state.config.platform;
        Ok(transaction.commit_image(&config, state.layers.clone(), platform, &request.names)?)
    }

    /// Returns the inline cache: the steps that made an image.
    fn inline(&self, state: &State) -> Value {
        let steps: Vec<Value> = state
            .keys
            .iter()
            .filter_map(|(key, layer_count)| {
                let entry = self.cache.step(key)?;
                // A step's own layer, if it has one, is the last of those that exist after it.
                let layer = entry.layer.as_ref().map(|_| layer_count - 1);
                Some(inline_record(key, &entry, layer))
            })
            .collect();
        Value::Array(steps)
    }
}

/// Imports the steps of an image's inline cache, and its cache mounts. Returns the number of steps
/// that were new.
pub fn import_cache(cache: &Cache, images: &Images, image: &Image) -> Result<usize, BuildError> {
    // An image without a readable inline cache only causes cache misses.
    let Ok(Value::Object(config)) = serde_json::from_slice(&image.config_bytes) else {
        return Ok(0);
    };
    let Some(Value::Array(steps)) = config.get(super::state::INLINE) else { return Ok(0) };
    let entries: Vec<(String, CacheEntry)> = steps
        .iter()
        .filter_map(|step| parse_inline_record(step, image))
        .filter(|(key, _)| cache.step(key).is_none())
        .collect();

    tracing::debug!(image = %image.id, steps = entries.len(), "importing a build cache");
    cache.put(&entries)?;
    import_mounts(cache, images, image)?;
    Ok(entries.len())
}

/// Returns the key and the entry of a record, unless it is malformed or `image` lacks its layer.
fn parse_inline_record(record: &Value, image: &Image) -> Option<(String, CacheEntry)> {
    let text = |name: &str| record.get(name).and_then(Value::as_str);
    let key = text("key").filter(|key| key.len() == KEY_DIGITS)?;
    let created = Timestamp::parse(text("created")?).ok()?;
    let layer = match record.get("layer").and_then(Value::as_u64) {
        Some(index) => {
            let index = index as usize;
            Some((image.layers.get(index)?.clone(), image.diff_ids.get(index)?.clone()))
        }
        None => None,
    };

    let entry = CacheEntry {
        size: layer.as_ref().map_or(0, |(blob, _)| blob.size),
        layer,
        created,
        used: Timestamp::now(),
        uses: 0,
        description: text("description").unwrap_or_default().to_owned(),
    };
    Some((key.to_owned(), entry))
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder").finish_non_exhaustive()
    }
}

impl Job<'_> {
    pub(super) fn emit(&self, event: Event) {
        (self.on_event)(event);
    }

    /// The result of a stage that this one waited for.
    pub(super) fn result(&self, stage: usize) -> Result<Finished, BuildError> {
        self.lock().done[stage].clone().ok_or(BuildError::Elsewhere)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.lock().failed.is_some()
    }

    /// Unpacks an image if necessary. Its snapshot stays until the build ends.
    pub(super) fn unpack(&self, image: &Image) -> Result<(), BuildError> {
        let Some(chain) = &image.chain else { return Ok(()) };
        if !self.transaction.has_snapshot(chain)? {
            // Committing an image unpacks it, and no names are given, so no tag changes.
            let unpacking = self.builder.images.begin("unpack")?;
            unpacking.commit(&image.target, &image.config.platform, &[])?;
        }
        Ok(())
    }

    /// Builds all stages, several at once, and returns the first failure.
    fn build_stages(&self) -> Result<(), BuildError> {
        let workers = self.plan.stages.len().min(WORKERS);
        std::thread::scope(|scope| {
            for _ in 1..workers {
                scope.spawn(|| self.work());
            }
            self.work();
        });

        let failure = self.lock().failed.take();
        failure.map_or(Ok(()), Err)
    }

    /// Builds stages until none is left or one has failed.
    fn work(&self) {
        while let Some(number) = self.take() {
            let outcome = Work { job: self }.stage(number);
            let mut board = self.lock();
            match outcome {
                Ok(state) => board.done[number] = Some(Arc::new(state)),
                Err(error) => {
                    // The first failure counts, unless it only says that another stage has failed.
                    let replaces = matches!(board.failed, None | Some(BuildError::Elsewhere));
                    if replaces {
                        board.failed = Some(error);
                    }
                }
            }
            self.changed.notify_all();
        }
    }

    /// Waits for a stage whose dependencies are built, and claims it.
    fn take(&self) -> Option<usize> {
        let mut board = self.lock();
        loop {
            if board.failed.is_some() || board.taken.iter().all(|taken| *taken) {
                return None;
            }
            let ready = (0..self.plan.stages.len()).find(|&number| {
                !board.taken[number]
                    && self.plan.stages[number].needs.iter().all(|need| board.done[*need].is_some())
            });
            if let Some(number) = ready {
                board.taken[number] = true;
                return Some(number);
            }
            board = self.changed.wait(board).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Board> {
        lock(&self.board)
    }
}

/// A build's temporary directory. It is created on first use, and removed on drop.
pub(super) struct Scratch(PathBuf);

impl Scratch {
    fn new(parent: &Path) -> Self {
        Self(parent.join(format!("{PREFIX}{}", isopod_base::id::full())))
    }

    /// Creates the directory if it is missing, and returns its path.
    pub(super) fn made(&self) -> Result<&Path, BuildError> {
        use std::os::unix::fs::DirBuilderExt;
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0)
            .map_err(BuildError::io("create", &self.0))?;
        Ok(&self.0)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        remove_scratch(&self.0);
    }
}

/// Removes the snapshots and temporary files that builds left behind when the engine was killed.
/// Must not be called while a build runs.
pub fn clean(images: &Images, scratch: &Path) {
    let snapshots = images.snapshots().list().unwrap_or_else(|error| {
        let error = isopod_base::chain(&error);
        tracing::warn!(%error, "cannot list the snapshots left by builds");
        Vec::new()
    });
    for snapshot in snapshots {
        if snapshot.kind != SnapshotKind::Committed
            && snapshot.key.starts_with(PREFIX)
            && let Err(error) = images.snapshots().remove(&snapshot.key)
        {
            let error = isopod_base::chain(&error);
            tracing::warn!(snapshot = %snapshot.key, %error, "cannot remove a snapshot left by a build");
        }
    }
    if let Err(error) = forget_mounts(images) {
        tracing::warn!(error = %isopod_base::chain(&error), "cannot remove a layer of cache mounts");
    }
    if let Err(error) = empty_scratch(scratch)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(path = %scratch.display(), %error, "cannot list the files left by builds");
    }
}

/// Keeps the directory itself, since a full disk may not have room for a new one.
fn empty_scratch(scratch: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(scratch)? {
        remove_scratch(&entry?.path());
    }
    Ok(())
}

fn remove_scratch(path: &Path) {
    let removed = match std::fs::remove_dir_all(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotADirectory => {
            std::fs::remove_file(path)
        }
        removed => removed,
    };
    if let Err(error) = removed
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot remove a build's temporary files");
    }
}
