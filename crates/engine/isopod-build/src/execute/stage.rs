//! Executes the steps of one stage in order, and takes each from the cache if it can.

use super::builder::Job;
use super::copy::{self, Prepared};
use super::key::Key;
use super::state::State;
use super::views::View;
use super::{dates, layer_limit, run, stamp};
use crate::border::Sandboxes;
use crate::cache::{Cache, CacheEntry};
use crate::cancel::Cancel;
use crate::error::BuildError;
use crate::event::Event;
use crate::plan::{Input, Op, Step};
use crate::request::Request;
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_images::{Images, chain_ids};
use isopod_oci::image::Descriptor;
use rustix::fs::{CWD, Mode, OFlags, openat};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;

/// The context of a stage's steps.
pub(super) struct Work<'a> {
    pub(super) job: &'a Job<'a>,
}

/// The sources of a copy.
pub(super) struct Inputs {
    pub(super) root: Option<Root>,
    /// An identifier of the content of `root`. A build context has none, since it may change.
    pub(super) identity: Option<String>,
    /// Whether files keep their owners.
    pub(super) keeps_owners: bool,
}

/// The root of a tree of files.
pub(super) enum Root {
    Directory(OwnedFd),
    View(View),
}

impl AsFd for Root {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Directory(fd) => fd.as_fd(),
            Self::View(view) => view.root(),
        }
    }
}

impl<'a> Work<'a> {
    pub(super) fn images(&self) -> &'a Images {
        &self.job.builder.images
    }

    pub(super) fn cache(&self) -> &'a Cache {
        &self.job.builder.cache
    }

    pub(super) fn border(&self) -> &'a dyn Sandboxes {
        &*self.job.builder.border
    }

    pub(super) fn cancel(&self) -> &'a Cancel {
        self.job.cancel
    }

    pub(super) fn request(&self) -> &'a Request {
        self.job.request
    }

    /// Returns an unused path in the build's temporary directory.
    pub(super) fn scratch(&self, kind: &str) -> Result<PathBuf, BuildError> {
        let path = self.job.scratch.made()?;
        Ok(path.join(format!("{kind}-{}", isopod_base::id::full())))
    }

    /// The directory of a context, if the input is one.
    pub(super) fn input_path(&self, input: &Input) -> Result<Option<PathBuf>, BuildError> {
        let Input::Context(name) = input else { return Ok(None) };
        let contexts = self.job.contexts;
        let path = match name {
            None => contexts.main.as_ref(),
            Some(name) => contexts.named.get(name),
        };
        Ok(path.cloned())
    }

    /// The snapshot of a stage or image.
    pub(super) fn input_chain(&self, input: &Input) -> Result<Option<Digest>, BuildError> {
        match input {
            Input::Stage(number) => Ok(self.job.result(*number)?.chain()),
            Input::Image(wanted) => {
                let image = self.job.images.get(wanted).ok_or_else(|| BuildError::Copy {
                    keyword: "COPY",
                    reason: format!("image {} not found", wanted.name),
                })?;
                self.job.unpack(image)?;
                Ok(image.chain.clone())
            }
            _ => Ok(None),
        }
    }

    /// Returns an identifier of an input's content, if that never changes.
    pub(super) fn identity(&self, input: &Input) -> Result<Option<String>, BuildError> {
        Ok(match input {
            Input::Stage(_) | Input::Image(_) => Some(
                self.input_chain(input)?.map_or_else(|| "nothing".to_owned(), |c| c.to_string()),
            ),
            Input::Scratch => Some("nothing".to_owned()),
            Input::Context(_) => None,
        })
    }

    /// Opens an input's files.
    pub(super) fn open_input(&self, input: &Input) -> Result<Option<Root>, BuildError> {
        match input {
            Input::Scratch => Ok(None),
            Input::Context(_) => {
                let Some(path) = self.input_path(input)? else { return Ok(None) };
                let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
                let fd = openat(CWD, &path, flags, Mode::empty())
                    .map_err(|error| BuildError::io("open", &path)(error.into()))?;
                Ok(Some(Root::Directory(fd)))
            }
            Input::Stage(_) | Input::Image(_) => match self.input_chain(input)? {
                None => Ok(None),
                chain => Ok(Some(Root::View(View::readable(self.images(), chain.as_ref())?))),
            },
        }
    }

    /// Carries out a stage.
    pub(super) fn stage(&self, number: usize) -> Result<State, BuildError> {
        let stage = &self.job.plan.stages[number];
        let mut state = match &stage.base {
            Input::Stage(other) => {
                let mut state = State::clone(&*self.job.result(*other)?);
                // The base's `ONBUILD` triggers run in this stage, and are not passed on.
                state.config.config.on_build.clear();
                state
            }
            Input::Image(wanted) => {
                let image = self.job.images.get(wanted).expect("the plan was made with it");
                State::of_image(image)
            }
            Input::Scratch | Input::Context(_) => State::scratch(stage),
        };
        let mut entries = Vec::new();
        let outcome = self.steps(&stage.steps, &mut state, &mut entries);
        // The finished steps are cached even if a later step has failed.
        let stored = self.cache().put(&entries);
        outcome?;
        stored?;
        Ok(state)
    }

    fn steps(
        &self,
        steps: &[usize],
        state: &mut State,
        entries: &mut Vec<(String, CacheEntry)>,
    ) -> Result<(), BuildError> {
        for &number in steps {
            if self.cancel().is_cancelled() {
                return Err(BuildError::Cancelled);
            }
            if self.job.has_failed() {
                return Err(BuildError::Elsewhere);
            }
            let step = &self.job.plan.steps[number];
            tracing::debug!(step = number, line = step.lines.0, "starting a build step");
            self.job.emit(Event::Started(number));
            if let Err(error) = self.step(number, step, state, entries) {
                // The error names the command, whose arguments may be secret.
                tracing::debug!(step = number, line = step.lines.0, "the build step failed");
                let text = isopod_base::chain(&error).to_string();
                self.job.emit(Event::Failed(number, text));
                return Err(error);
            }
            let id = self.request().step_ids.then(|| state.id());
            self.job.emit(Event::Done(number, id));
        }
        Ok(())
    }

    fn step(
        &self,
        number: usize,
        step: &Step,
        state: &mut State,
        entries: &mut Vec<(String, CacheEntry)>,
    ) -> Result<(), BuildError> {
        match &step.op {
            Op::From => {
                if let Some(image) = &state.untouched {
                    self.job.unpack(image)?;
                }
                Ok(())
            }
            Op::Config => self.apply_config_step(number, step, state, entries),
            Op::Workdir { path, user } => {
                let mut key = self.file_key("workdir", state);
                key.text(path).text(user);
                self.apply_file_step(number, step, key, state, entries, &mut |view| {
                    copy::workdir(self, view.root(), path, user)
                })
            }
            Op::Run(run) => {
                let mut key = self.file_key("run", state);
                run::add_to_key(run, self, &mut key)?;

                // The classic builder mounts the image's volumes, so their directories exist.
                let volumes: Vec<&String> = if self.job.builder.is_classic {
                    step.config.volumes.keys().collect()
                } else {
                    Vec::new()
                };
                if !volumes.is_empty() {
                    key.text("volumes").list(volumes.iter().copied());
                }

                self.apply_file_step(number, step, key, state, entries, &mut |view| {
                    run::create_volume_directories(&volumes, view)?;
                    run::carry_out(run, self, view, &mut |stream, bytes| {
                        self.job.emit(Event::Output(number, stream, bytes.to_vec()));
                    })
                })
            }
            Op::Copy(copy) => {
                let input = copy.from.clone().unwrap_or(Input::Scratch);
                let inputs = Inputs {
                    root: self.open_input(&input)?,
                    identity: self.identity(&input)?,
                    keeps_owners: matches!(input, Input::Stage(_) | Input::Image(_)),
                };
                let mut key = self.file_key("copy", state);
                let mut prepared = Some(Prepared::new(copy, &inputs, self, &mut key)?);
                self.apply_file_step(number, step, key, state, entries, &mut |view| {
                    let prepared = prepared.take().expect("done once");
                    prepared.carry_out(&inputs, self, view.root())
                })
            }
        }
    }

    /// Begins the cache key of a step that may change files, with the layers below that step.
    fn file_key(&self, kind: &str, state: &State) -> Key {
        let mut key = Key::new(kind);
        let chain = state.chain().map(|chain| chain.to_string());
        key.optional(chain.as_deref());
        if let Some(epoch) = self.request().epoch {
            key.number(epoch as u64);
        }
        if stamp::is_wanted(self.request()) {
            key.begin_portable();
        }
        key
    }

    /// Returns the date for a step: the request's epoch, or else the current time.
    fn now(&self) -> Timestamp {
        match self.request().epoch {
            Some(epoch) => Timestamp::from_nanos(i128::from(epoch) * 1_000_000_000),
            None => Timestamp::now(),
        }
    }

    /// Applies a step that changes no file. The cache supplies only its date.
    fn apply_config_step(
        &self,
        number: usize,
        step: &Step,
        state: &mut State,
        entries: &mut Vec<(String, CacheEntry)>,
    ) -> Result<(), BuildError> {
        let mut key = Key::new("config");
        key.text(&state.id().to_string()).text(&step.created_by);
        key.bytes(&serde_json::to_vec(&step.config).expect("plain data"));
        let key = key.finish();
        let known = self.cache_entry(&key, step);
        if known.is_some() {
            self.job.emit(Event::Cached(number));
        }
        // This key lacks the epoch, so the cached date may be that of a build with another one.
        let created = match &known {
            Some(entry) if self.request().epoch.is_none() => entry.created,
            _ => self.now(),
        };
        entries.push((key.clone(), renewed(known, None, created, step)));
        state.advance(step, created, None);
        state.keys.push((key, state.layers.len()));
        Ok(())
    }

    /// Applies a step that may change files, from the cache or else with `carry_out`.
    fn apply_file_step(
        &self,
        number: usize,
        step: &Step,
        key: Key,
        state: &mut State,
        entries: &mut Vec<(String, CacheEntry)>,
        carry_out: &mut dyn FnMut(&View) -> Result<(), BuildError>,
    ) -> Result<(), BuildError> {
        state.inputs.extend(key.portable());
        let key = key.finish();
        let mut known = self.cache_entry(&key, step);
        if let Some(entry) = &known
            && !self.restore_layer(&key, entry, state)?
        {
            tracing::debug!(step = number, key, "the cached step has lost its layer");
            known = None;
        }
        tracing::debug!(step = number, key, is_cached = known.is_some(), "looked up the cache");

        let (created, layer) = match &known {
            Some(entry) => {
                self.job.emit(Event::Cached(number));
                (entry.created, entry.layer.clone())
            }
            None => {
                let layer = self.build_layer(&key, state, carry_out)?;
                (self.now(), layer)
            }
        };
        let entry = renewed(known, layer.clone(), created, step);
        let layers = state.layers.len() + usize::from(layer.is_some());
        // A new layer already has its lease. Its entry is stored at once, or a crash of the engine
        // would leave a lease that the cache does not know.
        let is_new_layer = entry.uses == 0 && layer.is_some();
        if is_new_layer {
            self.cache().put(&[(key.clone(), entry)])?;
        } else {
            entries.push((key.clone(), entry));
        }
        layer_limit::check(layers, self.images().limits().image_layers, step)?;
        state.advance(step, created, layer);
        state.keys.push((key, state.layers.len()));
        Ok(())
    }

    fn cache_entry(&self, key: &str, step: &Step) -> Option<CacheEntry> {
        if step.no_cache { None } else { self.cache().step(key) }
    }

    /// Unpacks an entry's layer on top of `state`, unless that is done already. Returns `false` if
    /// the store has lost the layer.
    fn restore_layer(
        &self,
        key: &str,
        entry: &CacheEntry,
        state: &State,
    ) -> Result<bool, BuildError> {
        let Some((blob, diff_id)) = &entry.layer else { return Ok(true) };
        let mut all = state.diff_ids.clone();
        all.push(diff_id.clone());
        let chain = chain_ids(&all).pop().expect("one for each layer");
        let transaction = self.job.transaction;
        if transaction.has_step(&blob.digest, &chain)? {
            return Ok(true);
        }
        if !transaction.has_blob(&blob.digest) {
            return Ok(false);
        }
        transaction.adopt_step(blob, diff_id, &state.diff_ids, &Cache::lease(key))?;
        Ok(true)
    }

    /// Runs `carry_out` on a writable view of `state`, and commits its changes as a layer, if any.
    fn build_layer(
        &self,
        key: &str,
        state: &State,
        carry_out: &mut dyn FnMut(&View) -> Result<(), BuildError>,
    ) -> Result<Option<(Descriptor, Digest)>, BuildError> {
        let mut view = View::writable(self.images(), state.chain().as_ref())?;
        carry_out(&view)?;
        if let Some(epoch) = self.request().epoch {
            dates::set_back(self.images().snapshots(), view.key(), view.root(), epoch)?;
        }
        view.close();
        let lease = Cache::lease(key);
        let layer = self.job.transaction.commit_step(view.key(), &state.diff_ids, &lease)?;
        view.keep();
        Ok(layer.map(|layer| (layer.blob, layer.diff_id)))
    }
}

/// Returns the updated entry of a cache hit, or a new one for a step that has run.
fn renewed(
    known: Option<CacheEntry>,
    layer: Option<(Descriptor, Digest)>,
    created: Timestamp,
    step: &Step,
) -> CacheEntry {
    match known {
        Some(entry) => CacheEntry { used: Timestamp::now(), uses: entry.uses + 1, ..entry },
        None => CacheEntry {
            size: layer.as_ref().map_or(0, |(blob, _)| blob.size),
            layer,
            created,
            used: Timestamp::now(),
            uses: 0,
            description: step.text.chars().take(256).collect(),
        },
    }
}

/// A finished stage, shared by those that use it.
pub(super) type Finished = Arc<State>;
