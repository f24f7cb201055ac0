//! Output: the command-line kit's tables and streams, and the engine's documents and progress.

mod inspect;
mod progress;
mod typed;

pub(crate) use inspect::{Lookup, print_found};
pub use isopod_command::output::{
    Columns, Listing, Out, ago, align, ellipsis, format_flags, sanitize, short_id, stderr, stdout,
};
pub(crate) use isopod_command::output::{Progress, align_from, check_rows, go_quote, local_time};
pub(crate) use progress::show_progress;

use crate::template::Value;

/// Prints rows as `listing` says.
pub fn print_rows(columns: &Columns, listing: &Listing, rows: &[Value]) -> anyhow::Result<()> {
    Ok(isopod_command::output::print_rows(columns, listing, rows)?)
}

/// Whether the reader of our output went away (`isopod ps | head -1`), which is no error.
pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    isopod_command::output::is_broken_pipe(error.as_ref())
}
