//! Installs providers and modules, and keeps the dependency lock file.
//!
//! ```no_run
//! let lock = isopod_infra_install::LockFile::read()?;
//! for (source, entry) in &lock.providers {
//!     println!("{source} {}", entry.version);
//! }
//! # Ok::<(), isopod_infra_language::Diagnostic>(())
//! ```

mod credentials;
mod error;
mod hcl1;
mod hosts;
mod lock_file;
mod login;
mod modules;
mod package;
mod providers;
mod registry;
mod settings;
mod signature;

pub use error::InstallError;
pub use hosts::{counterpart, current_source};
pub use lock_file::{LOCK_FILE, LockFile, Locked};
pub use login::obtain_token;
pub use modules::{InstalledModules, ModuleInstaller};
pub use providers::{ProviderInstaller, copy_to_mirror, find_executable, platform};
pub use settings::CliConfig;
pub use signature::check_signature;
