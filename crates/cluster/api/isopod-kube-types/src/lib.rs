//! Types of the Kubernetes objects that controllers reason about, generated from the schema table.
//!
//! Fields that a type does not know stay in its `other`, and an unknown value in an enum's `Other`.
//! To save memory, all types drop `managedFields`, and the views in [`lean`] drop more. Quantities
//! are written in their canonical form. The structs are exhaustive, so that programs can build them
//! and name every field.
//!
//! | in Go | here |
//! | --- | --- |
//! | any integer | `i64`, so that sums of 32-bit counts cannot overflow |
//! | a pointer | `Option<T>`, or `Option<Box<T>>` for a struct |
//! | a time, or a string from a closed set | `Option<T>` |
//! | any list of conditions | [`Conditions`] |
//!
//! ```
//! use isopod_kube_types::apps::{Deployment, DeploymentStrategyType};
//! use isopod_kube_types::{Json, Meta, merge_patch};
//! use serde_json::json;
//!
//! let old = Deployment::from_json(&json!({"metadata": {"name": "web"},
//!     "spec": {"replicas": 2, "strategy": {"type": "Recreate"}, "addedLater": true}}))?;
//! assert_eq!(old.name(), "web");
//! assert_eq!(old.spec.strategy.r#type, Some(DeploymentStrategyType::Recreate));
//!
//! let mut new = old.clone();
//! new.spec.replicas = Some(3);
//! assert_eq!(new.to_json()["spec"]["addedLater"], true);
//! assert_eq!(merge_patch(&old, &new), Some(json!({"spec": {"replicas": 3}})));
//! # Ok::<(), isopod_kube_types::DecodeError>(())
//! ```

mod conditions;
mod generated;
mod json;
mod lossy;
mod macros;
mod map;
mod object;
mod patch;
mod pod;
mod scalars;
mod selectors;
mod silence;
mod sysctls;

pub use conditions::{Condition, ConditionStatus, ConditionType, Conditions};
pub use generated::{
    admissionregistration, apiextensions, apps, authentication, authorization, autoscaling, batch,
    certificates, coordination, core, discovery, lean, meta, networking, node, policy, storage,
    storagemigration,
};
pub use isopod_kube_schema::{IndexSet, Key, Quantity, Schedule};
pub use json::{DecodeError, Json, OtherFields};
pub use lossy::decode_lossy;
pub use map::Map;
pub use object::{HasStatus, Kind, Meta, PartialObject};
pub use patch::merge_patch;
pub use pod::ClaimUse;
pub use scalars::{Bytes, CronSchedule, Indexes, IntOrString, MicroTime, Rounding, Time};
pub use sysctls::{SAFE_SYSCTLS, is_safe_sysctl};

/// The items that the macros expand to.
pub mod private {
    pub use serde;
    pub use serde_json::Value;

    pub use crate::json::{Encoder, Message, Slot, decode_message, deserialize, text};
}
