//! The Mesos master as a state machine, without IO.
//!
//! A driver feeds it calls, the cluster's objects and the time, and carries out each [`Batch`].
//! Calls and events are values of `isopod-offers-wire`. Every task runs in a pod, which the pod
//! scheduler binds, so the master itself never places anything on a node.
//!
//! ```
//! use isopod_offers_master::{Effect, Master, Settings, User};
//! use serde_json::json;
//!
//! let mut master = Master::new(Settings::default(), [0; 32], 0);
//! let info = json!({"user": "root", "name": "example"});
//! let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
//! master.scheduler_call(&User::default(), None, &call)?;
//! let Effect::Send(_, event) = &master.poll().effects[0] else { panic!() };
//! assert_eq!(event["type"], "SUBSCRIBED");
//! # Ok::<(), isopod_offers_master::Refusal>(())
//! ```

mod agents;
mod allocator;
mod caller;
mod cluster;
mod context;
mod error;
mod frameworks;
mod ids;
mod interface;
mod launch;
mod maintenance;
mod manifest;
mod master;
mod messages;
mod names;
mod outbox;
mod permissions;
mod policy;
mod ports;
mod records;
mod reservations;
mod resources;
mod sandboxes;
mod state;
mod subscriptions;
mod supervisor;
mod tasks;
mod views;
mod workloads;

pub use caller::Account;
pub use interface::{
    Batch, Creation, Effect, LOCAL_USER, MASTER_ANNOTATION, NodeFeatures, Peer, RUNTIME_ANNOTATION,
    Refusal, Reply, Request, Runtime, Settings, User,
};
pub use master::{HEARTBEAT_SECONDS, Master};
pub use permissions::{API_GROUP, Permission, operator_permissions, scheduler_permissions};
pub use records::RecordError;
pub use sandboxes::Sandbox;
pub use views::{AgentQuery, Viewer};
