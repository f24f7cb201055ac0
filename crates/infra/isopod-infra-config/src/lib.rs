//! Loads and checks a tree of OpenTofu modules. Files arrive through a [`Loader`].
//!
//! ```
//! use isopod_infra_config::Module;
//! use isopod_infra_language::Source;
//!
//! let module = Module::parse(".", &[Source::new("main.tf", "locals { a = 1 }")]);
//! assert!(module.is_ok_and(|module| module.locals.contains_key("a")));
//! ```

mod blocks;
mod language;
mod module;
mod providers;
mod statics;
mod tree;
mod version;

pub use blocks::{
    Check, Condition, Import, ImportBy, ModuleCall, Moved, Output, ProviderBlock, ProviderRef,
    Provisioner, Removed, Repetition, ResourceBlock, Variable, conditions,
};
pub use module::{Module, Requirement, is_override, read_directory, read_file};
pub use statics::{StaticScope, change_directory, starting_directory};
pub use tree::{Config, Loader, ModuleRequest, join_path};
pub use version::{Constraints, Version};
