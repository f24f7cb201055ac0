//! The table that implements Services.
//!
//! A Service is only elements of a few hashed sets, so the cost of a change does not depend on the
//! number of Services. `DESIGN.md` of `isopod-kube-addons` explains the rules.

mod claims;
mod ignored;
mod planner;
mod rules;
#[cfg(test)]
mod tests;
mod topology;

pub use claims::{Claim, Frontend, Route, claims_of, count_healthy, health_check_port};
pub use ignored::ignored_fields;
pub use planner::{Planner, Update};
pub use rules::MARK;

/// The name of the table, in the `inet` family.
pub const TABLE: &str = "isopod-kube";
