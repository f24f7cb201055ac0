//! The flags and the output of `up`, `down`, `env`, `rollback`, `deploy` and `compose ...`.
//!
//! `isopod-compose` loads and plans, and `isopod-compose-executor` executes. The top-level `ps`,
//! `logs` and so on are the engine's; those of a project are under `compose`, as in docker.
//!
//! ```
//! assert!(isopod_app_cli::COMMANDS.iter().any(|command| command.names.contains(&"env set")));
//! ```

mod application;
mod bake;
mod build;
mod cluster;
mod conceal;
mod config;
mod console;
mod digests;
mod each;
mod foreground;
mod git;
mod https;
mod images;
mod init;
mod install;
mod lifecycle;
mod logs;
mod named_files;
mod once;
mod one;
mod passwords;
mod plain;
mod project;
mod promote;
mod ps;
mod pushed;
mod release;
mod rollback;
mod ship;
mod shorthand;
mod site;
mod up;
mod uploaded;
mod variables;
mod watch;

use isopod_docker_cli::commands::Command;

pub use cluster::PART as CLUSTER_PART;
pub use isopod_app_commands::flags::{ENVIRONMENT, rewrite};
pub use shorthand::run_or_find_service;
pub use uploaded::worker_main;

/// The commands of this crate.
pub const COMMANDS: &[&Command] = &[
    &init::INIT,
    &up::UP,
    &up::COMPOSE_UP,
    &up::CREATE,
    &promote::PROMOTE,
    &lifecycle::DOWN,
    &lifecycle::COMPOSE_DOWN,
    &rollback::ROLLBACK,
    &plain::RELEASES,
    &plain::CHECKPOINTS,
    &plain::FORK,
    &plain::TIMELINE,
    &plain::SEARCH_LOGS,
    &plain::APPS,
    &plain::TRASH_LIST,
    &plain::TRASH_RESTORE,
    &plain::TRASH_ERASE,
    &plain::JOBS_LIST,
    &plain::JOBS_RUNS,
    &plain::JOBS_RUN,
    &variables::LIST,
    &variables::SET,
    &variables::UNSET,
    &pushed::INIT,
    &pushed::RECEIVE,
    &pushed::ALLOW,
    &pushed::KEYS,
    &pushed::REVOKE,
    &pushed::SHELL,
    &watch::WATCH,
    &config::CONFIG,
    &config::LIST,
    &ps::PS,
    &logs::LOGS,
    &once::RUN,
    &one::EXEC,
    &one::ATTACH,
    &one::EXPORT,
    &one::COMMIT,
    &lifecycle::START,
    &lifecycle::STOP,
    &lifecycle::RESTART,
    &each::KILL,
    &lifecycle::REMOVE,
    &each::PAUSE,
    &each::UNPAUSE,
    &each::TOP,
    &each::STATS,
    &lifecycle::WAIT,
    &each::EVENTS,
    &one::PORT,
    &one::COPY,
    &build::BUILD,
    &images::PULL,
    &images::PUSH,
    &images::IMAGES,
    &up::SCALE,
    &config::VERSION,
    &each::VOLUMES,
];

/// Reports whether a command acts on a project, and so takes `--host` after its name.
pub fn is_own(command: &Command) -> bool {
    COMMANDS.iter().any(|own| own.names == command.names)
}

/// Returns the command with this name.
fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().copied().find(|command| command.names.contains(&name))
}
