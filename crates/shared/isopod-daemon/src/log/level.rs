//! The level of a running process's log.

use std::process::Command;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use isopod_base::lock;
use tokio::sync::watch;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::{Registry, reload};

use super::{parse_level, request};

/// The time between two looks at the file of `isopod log-level`.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// Carries a daemon's configured level to the processes that it starts.
const LEVEL_VARIABLE: &str = "ISOPOD_PARENT_LOG_LEVEL";

/// The levels of the process's logger, of which there is only one.
static PUBLISHED: LazyLock<watch::Sender<Levels>> =
    LazyLock::new(|| watch::Sender::new(Levels { configured: LevelFilter::INFO, requested: None }));

/// Changes the level while the process runs.
#[derive(Debug, Clone)]
pub struct Level {
    filter: reload::Handle<Filter, Registry>,
    levels: Arc<Mutex<Levels>>,
}

/// The two places that a level comes from.
#[derive(Debug, Clone, Copy)]
pub struct Levels {
    /// The level of the daemon's flags or configuration file.
    configured: LevelFilter,
    /// The level of `isopod log-level`.
    requested: Option<LevelFilter>,
}

/// Decides which events and spans reach the log.
#[derive(Debug)]
pub(super) struct Filter(pub(super) LevelFilter);

impl Levels {
    /// Returns the level that is in force. A request wins.
    #[must_use]
    pub fn effective(self) -> LevelFilter {
        self.requested.unwrap_or(self.configured)
    }
}

impl Level {
    pub(super) fn new(filter: reload::Handle<Filter, Registry>, configured: LevelFilter) -> Self {
        let levels = Levels { configured, requested: None };
        let level = Self { filter, levels: Arc::new(Mutex::new(levels)) };
        level.apply(levels);
        level
    }

    /// Logs events of `level` and worse from now on, unless `isopod log-level` asks for another.
    pub fn set(&self, level: LevelFilter) {
        let mut levels = lock(&self.levels);
        levels.configured = level;
        self.apply(*levels);
    }

    /// Overrides the configured level, or with `None` returns to it.
    pub fn set_requested(&self, level: Option<LevelFilter>) {
        let mut levels = lock(&self.levels);
        let before = levels.effective();
        if levels.requested == level {
            return;
        }
        levels.requested = level;

        // The line is written at the more verbose of the two levels, so that it also explains
        // why a log falls silent.
        let after = levels.effective();
        let announce = || tracing::info!(from = %before, to = %after, "the log level has changed");
        if after < before {
            announce();
        }
        self.apply(*levels);
        if after > before {
            announce();
        }
    }

    /// Follows `isopod log-level`, from now on. This starts a thread, so a process calls it once it
    /// has entered its namespaces.
    pub fn follow_requests(&self) {
        let file = request::file();
        {
            // A request from before the start is no change, and gets no line.
            let mut levels = lock(&self.levels);
            levels.requested = request::read(&file);
            self.apply(*levels);
        }

        let level = self.clone();
        let follow = move || {
            loop {
                std::thread::sleep(REQUEST_INTERVAL);
                level.set_requested(request::read(&file));
            }
        };
        if let Err(error) = std::thread::Builder::new().name("log-level".into()).spawn(follow) {
            tracing::warn!(%error, "this process will not follow `isopod log-level`");
        }
    }

    fn apply(&self, levels: Levels) {
        // Reloading fails only if another logger was there first. Its level then stays.
        if self.filter.reload(Filter(levels.effective())).is_ok() {
            PUBLISHED.send_replace(levels);
        }
    }
}

/// Returns a receiver of this process's levels, for a child that cannot read the request itself.
#[must_use]
pub fn watch_levels() -> watch::Receiver<Levels> {
    PUBLISHED.subscribe()
}

/// Gives a child this process's configured level, for [`inherited_level`]. A request is left out,
/// since the child follows that itself, and must be able to return from it.
pub fn pass_level_to(child: &mut Command) {
    child.env(LEVEL_VARIABLE, PUBLISHED.borrow().configured.to_string());
}

/// Returns the level that the parent has passed on, or else `info`.
#[must_use]
pub fn inherited_level() -> LevelFilter {
    let name = std::env::var(LEVEL_VARIABLE).unwrap_or_default();
    parse_level(&name).unwrap_or(LevelFilter::INFO)
}

impl Filter {
    fn admits(&self, metadata: &Metadata<'_>) -> bool {
        let limit = if !metadata.target().starts_with("isopod") {
            // Below `info`, libraries log every frame of a connection, and we cannot promise that
            // no secret is in one.
            self.0.min(LevelFilter::INFO)
        } else if metadata.is_span() {
            // A warning needs the id of its pod or release at every level.
            self.0.max(LevelFilter::INFO)
        } else {
            self.0
        };
        *metadata.level() <= limit
    }
}

impl<S: Subscriber> Layer<S> for Filter {
    // Each call site keeps this answer until the next reload, so a silent one costs one comparison.
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.admits(metadata) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.admits(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0.max(LevelFilter::INFO))
    }
}
