//! Addresses, schemas, state, plans and the provider interface: the vocabulary of `isopod infra`.
//!
//! ```
//! let address: isopod_infra_model::Address = r#"module.net["a"].aws_vpc.main[0]"#.parse()?;
//! assert_eq!(address.resource.to_string(), "aws_vpc.main");
//! # Ok::<(), isopod_infra_language::Diagnostic>(())
//! ```

mod address;
mod plan;
mod provider;
mod schema;
mod state;
mod state_file;

pub use address::{
    Address, Key, Mode, ModulePath, ProviderAddress, ProviderSource, Resource, Target,
};
pub use plan::{
    Action, Change, CheckResult, CheckStatus, CheckedObject, OutputChange, Plan, PlanMode,
    PlanOptions, Reason,
};
pub use provider::{
    ChangeRequest, Diagnostics, Function, ImportKey, Problem, Provider, ProviderSchema, Providers,
    Provisioners, Reply, Snapshot,
};
pub use schema::{AttributeSchema, NestedSchema, Nesting, Schema};
pub use state::{Object, ObjectId, Output, State};

/// The OpenTofu release whose behaviour is followed, and which version constraints are checked against.
pub const LANGUAGE_VERSION: &str = "1.13.0";

/// Returns a random identifier in the form of a UUID.
pub fn random_uuid() -> String {
    isopod_base::uuid::format(&isopod_base::id::random_bytes())
}

/// Formats a time in RFC 3339, in UTC and whole seconds.
pub fn timestamp(time: std::time::SystemTime) -> String {
    let seconds = time.duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_secs();
    isopod_base::times::Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000).rfc3339()
}
