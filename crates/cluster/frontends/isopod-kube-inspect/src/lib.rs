//! Looks into a cluster with a person's rights, for `kubectl`, `explain` and `status`.
//!
//! It reads no flags. The rules of a diagnosis are in `isopod-kube-diagnosis`.

mod api;
mod survey;

pub use api::{Api, ApiOptions, Change, Lines, Watch};
pub use survey::Survey;
