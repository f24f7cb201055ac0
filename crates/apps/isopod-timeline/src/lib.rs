//! The stored metrics and events of applications, and the comparison of a period with the time before it.
//!
//! The crate knows no engine and no clock: its callers bring the samples and the times. DESIGN.md has
//! the layout and the promises.
//!
//! ```
//! use isopod_timeline::{Batch, Range, Sample, Store};
//!
//! let data_root = tempfile::tempdir()?;
//! let store = Store::of(data_root.path());
//! let mut batch = Batch::default();
//! batch.push("shop", 90, &Sample::Size { volume: "db", bytes: 4096 });
//! store.append(&mut batch)?;
//!
//! let timeline = store.timeline("shop", Range::by_minute(0, 179))?;
//! assert_eq!(timeline.volumes[0].size_bytes, [None, Some(4096), Some(4096)]);
//! # Ok::<(), std::io::Error>(())
//! ```

mod excerpt;
mod new_lines;
mod period;
mod releases;
mod sample;
mod sampling;
mod series;
mod store;
#[cfg(test)]
mod tests;
pub mod transfer;

pub use excerpt::Excerpt;
pub use new_lines::new_lines;
pub use period::{compare, lookback, troubled_minutes};
pub use releases::{
    add_releases, differences, judge, lasting_error_rise, needs_judgement, release_at,
};
pub use sample::{Batch, SITE, Sample, Usage, name_on_cluster};
pub use sampling::{MaintenancePages, Meter, Reading, Walks, middle_of, rest_of_minute};
pub use series::Range;
pub use store::Store;

const MINUTE_S: i64 = 60;
const HOUR_S: i64 = 60 * MINUTE_S;
const DAY_S: i64 = 24 * HOUR_S;
