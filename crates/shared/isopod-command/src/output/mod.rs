//! Output: standard streams, tables, templates, JSON and progress.

mod columns;
mod format;
mod progress;
mod text;
mod writer;

pub use columns::{align, align_from};
pub use format::{Columns, Listing, OutputError, check_rows, format_flags, print_json, print_rows};
pub use progress::{Progress, Update};
pub use text::{ago, ellipsis, go_quote, local_time, sanitize, short_id};
pub use writer::{Out, is_broken_pipe, stderr, stdout};
