//! A developer's checkout: its commit, and the files that a server needs of it. The crate knows no
//! engine, and builds for macOS and Windows too.
//!
//! A client makes a [`Parcel`], and the server that has got its files knows them as an [`Upload`].
//!
//! ```
//! let commit = isopod_app_checkout::parse_commit("1a2b\nA developer\nFix the cart\n");
//! assert_eq!(commit.subject, "Fix the cart");
//! ```

mod commit;
mod content;
mod git;
mod inputs;
mod parcel;
mod promotion;
mod received;
#[cfg(test)]
mod tests;
mod uncommitted;
mod unfetched;

pub use commit::{
    ANCESTORS_QUERY, COMMIT_QUERY, Lineage, Provenance, has_tracked_files, parse_ancestors,
    parse_commit, trace_fetched,
};
pub use parcel::{Loaded, Parcel};
pub use promotion::{build_digest, other_builds, promoted_image};
pub use received::Upload;
pub use uncommitted::has_files;
pub use unfetched::Unfetched;
