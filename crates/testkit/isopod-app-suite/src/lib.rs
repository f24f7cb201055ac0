//! Histories of a team's commands, which run unchanged on the fake runtime, the engine and the cluster.
//!
//! The application is a site, a worker and a database. The site shows its version, the variable
//! `GREETING` and the password `PASSWORD`, and does not start with `WEB_MODE=exit`. A model of the
//! server's record of releases and variables says what must hold after each command. The programs
//! that run histories on a real runtime get them as JSON.
//!
//! ```
//! let first = &isopod_app_suite::generate(1).steps[0];
//! assert_eq!(first.expected.page.as_deref(), Some("1,,"));
//! ```

mod generator;
mod model;
mod scenarios;

use serde::Serialize;

pub use generator::generate;
pub use scenarios::scenarios;

/// The life of one application.
#[derive(Clone, Debug, Serialize)]
pub struct History {
    /// The application's name.
    pub name: String,
    /// The form of its project, which must change no result.
    pub project: Project,
    /// Its commands.
    pub steps: Vec<Step>,
}

/// The form of a project.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Project {
    /// Whether the database is in `./data`, and not in a named volume.
    pub has_data_path: bool,
    /// Whether production has a second `-f` file, and its worker a profile.
    pub has_overlay: bool,
    /// Whether the site's image is a moving tag in a private registry, to which only one person is logged in.
    pub has_private_image: bool,
    /// Whether the database's image is built, by each sender's own builder.
    pub has_build: bool,
    /// Whether the checkouts have unfinished edits between deployments.
    pub has_edits: bool,
}

/// A command, and what must hold after it.
#[derive(Clone, Debug, Serialize)]
pub struct Step {
    /// The command.
    pub command: Command,
    /// The login, key or dashboard through which it is run.
    pub actor: Actor,
    /// The index of the server through which it goes, if there are several.
    pub server: usize,
    /// The model's prediction.
    pub expected: Expected,
}

/// A command that changes the application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", content = "values", rename_all = "snake_case")]
pub enum Command {
    /// Deploys a version that works.
    Up(u32, Sender),
    /// Deploys a version whose site exits at once.
    BrokenUp(u32, Sender),
    /// Deploys a version through a server that cannot reach the record of releases.
    CutOffUp(u32, Sender),
    /// Deploys a version while somebody else sets the greeting.
    UpAndGreet(u32, String),
    /// `env set NAME`, with either `GREETING`, or `WEB_MODE=exit`, which fails.
    Set(&'static str, String),
    /// `env set --password PASSWORD`
    SetPassword(String),
    /// `rollback`
    Rollback,
    /// `compose scale web=COUNT`
    Scale(u32),
    /// `compose stop worker`
    Stop,
    /// `compose start worker`
    Start,
    /// `backup`
    BackUp,
    /// `restore --project`
    Restore,
    /// `move`, to another machine or to the cluster.
    Move,
    /// `down`
    Down,
}

/// The way in which a version is deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Sender {
    /// `up --host` from one checkout.
    Laptop,
    /// `up --host` from a second checkout, on another machine.
    Colleague,
    /// `up -`
    Archive,
    /// `git push`
    Push,
}

/// The kind of access with which a command is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Actor {
    /// A login as root.
    Root,
    /// A login to an account with sudo.
    Sudo,
    /// A limited key of that account.
    LimitedKey,
    /// The server's dashboard.
    Dashboard,
}

/// The state after a command.
#[derive(Clone, Debug, Serialize)]
pub struct Expected {
    /// Whether the command exits with 0.
    pub passes: bool,
    /// Each replica's answer, `VERSION,GREETING,PASSWORD`, unless the application is down.
    pub page: Option<String>,
    /// The number of the site's replicas, where that is promised.
    pub replicas: Option<u32>,
    /// Whether the worker runs, where that is promised.
    pub has_worker: Option<bool>,
    /// The number of rows in the database. The runner adds one after each step.
    pub rows: u32,
    /// Whether the database may have restarted.
    pub may_restart: bool,
}
