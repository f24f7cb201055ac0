//! Output: standard streams, tables, templates, JSON and progress.

mod columns;
mod format;
mod progress;
mod text;
mod writer;
#[cfg(target_os = "linux")]
mod zone;

pub use columns::{align, align_from};
pub use format::{
    Columns, Listing, OutputError, check_rows, format_flags, print_json, print_rows, wants_json,
};
pub use progress::{Progress, Update};
pub use text::{ago, ellipsis, go_quote, sanitize, short_id};
pub use writer::{Out, is_broken_pipe, stderr, stdout};
#[cfg(target_os = "linux")]
pub use zone::local_time;
