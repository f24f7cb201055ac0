//! Operations on the whole repository: check, prune and repair. They never read from the cache.

mod census;
mod check;
mod prune;
mod repair;

pub use self::check::{Damage, DamagedSnapshot};
pub(crate) use self::repair::{LOSS_RECORD, LossRecord};
