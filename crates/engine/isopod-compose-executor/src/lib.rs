//! Runs compose projects on an engine: finds the files, observes the engine, and executes plans.
//!
//! The crate prints nothing. Progress goes to a [`Reporter`], and pulls and builds to an
//! [`ImageSource`], because credentials and their display belong to the caller.
//!
//! ```no_run
//! # async fn example(client: isopod_client::Client) -> Result<(), isopod_compose_executor::Error> {
//! use isopod_compose::UpOptions;
//! use isopod_compose_executor::{Event, Executor, ProjectLookup, Reporter, find_project, plan_up};
//!
//! struct Log;
//! impl Reporter for Log {
//!     fn report(&self, event: Event<'_>) {
//!         eprintln!("{event:?}");
//!     }
//! }
//!
//! let found = find_project(&ProjectLookup::default())?;
//! let executor = Executor::new(&client, &found.project, &Log);
//! let plan = plan_up(&executor, &UpOptions::default(), false).await?;
//! executor.execute(&plan).await
//! # }
//! ```

mod archive;
mod container;
mod copies;
pub mod data;
mod devices;
mod discover;
mod drift;
mod early;
mod error;
mod event;
mod execute;
pub mod exposure;
pub mod git;
mod hooks;
mod images;
pub mod jobs;
mod model;
mod mounts;
mod network;
mod observe;
mod planning;
mod pre_start;
pub mod preview_domains;
mod probe;
mod release;
mod request;
mod rollout;
pub mod routes;
mod secrets;
mod supervision;
mod wait;
mod watch;

pub use container::{ContainerSpec, container_spec, create_container, start_container};
pub use copies::{is_copy, mark_copies, remove_copies};
pub use copies::{relay_copy, uncopied_files};
pub use discover::find_project;
pub use discover::{LoadedProject, ProjectFiles, load_source, stored_variables};
pub use drift::changed_volumes;
pub use early::{create_early, stop_dependents_first};
pub use error::{BoxError, Error};
pub use event::{Event, Object, Reporter, Status};
pub use execute::Executor;
pub use images::{
    ImageAction, ImageOptions, ImageSource, check_architecture, ensure_images, plan_images,
};
pub use isopod_compose_files::{FoundProject, ProjectLookup, current_directory, read_env_files};
pub use model::{Model, ServiceModel, WholeModel};
pub use observe::ClusterListing;
pub use observe::{Labeled, adopt, all_containers, containers, label_filter, observe};
pub use planning::{plan_down, plan_up};
pub use release::{Recorded, read_recorded};
pub use release::{Rollback, find_rollback};
pub use rollout::is_standby;
pub use supervision::{Supervision, awaited_kind};
pub use watch::Watcher;
pub use {probe::route_fault, rollout::output_of, wait::last_check};
