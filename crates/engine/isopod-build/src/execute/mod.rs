//! Carrying a plan out.

mod agent;
mod builder;
mod cache_image;
mod copy;
mod copying;
mod dates;
mod index;
mod key;
mod known_sums;
mod layer_limit;
mod mode;
mod mounts;
mod package;
mod run;
mod scans;
mod source;
mod squash;
mod stage;
mod stamp;
mod state;
mod stubs;
mod sum;
mod tree;
mod views;

pub use builder::{Builder, Contexts, Outcome, OutcomeImage, clean, import_cache};
pub use cache_image::is_cache_image;
pub use index::PlatformBuild;
pub(crate) use mode::check as check_mode;
