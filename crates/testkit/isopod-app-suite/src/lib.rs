//! Scenarios of a team's commands, which run unchanged on the fake runtime, the engine and the cluster.
//!
//! The application is a site beside a database. The site shows its version, the variable `GREETING`
//! and the password `PASSWORD`, and does not start with `WEB_MODE=exit`. Each scenario begins on an
//! empty server. A runner of a real runtime gets the steps as lines of a shell script.
//!
//! ```
//! let first = &isopod_app_suite::generate(1)[0];
//! assert!(first.to_string().starts_with("step passes '1  ' up 1 ok"));
//! ```

mod model;
mod scenarios;

use std::fmt::{self, Display, Formatter};

pub use model::generate;
pub use scenarios::scenarios;

/// A command, and what must hold after it.
#[derive(Clone, Debug)]
pub struct Step {
    /// The command.
    pub command: Command,
    /// Whether it exits with 0.
    pub passes: bool,
    /// The site's answer: `VERSION GREETING PASSWORD`.
    pub page: String,
}

/// A command that changes the application.
#[derive(Clone, Debug)]
pub enum Command {
    /// Deploys a version that works.
    Up(u32, Sender),
    /// Deploys a version whose site exits at once.
    BrokenUp(u32, Sender),
    /// `env set NAME`
    Set(&'static str, String),
    /// `env set --password PASSWORD`
    SetPassword(String),
    /// `rollback`
    Rollback,
}

/// The place from which a version is deployed.
#[derive(Clone, Copy, Debug)]
pub enum Sender {
    /// One checkout.
    Laptop,
    /// Another checkout.
    Colleague,
    /// A tar archive on standard input, as CI sends it.
    Archive,
}

impl Display for Step {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let result = if self.passes { "passes" } else { "fails" };
        write!(formatter, "step {result} '{}' ", self.page)?;
        match &self.command {
            Command::Up(version, sender) => write!(formatter, "up {version} ok {sender:?}"),
            Command::BrokenUp(version, sender) => write!(formatter, "up {version} exit {sender:?}"),
            Command::Set(name, value) => write!(formatter, "store {value} {name}"),
            Command::SetPassword(value) => write!(formatter, "store {value} PASSWORD --password"),
            Command::Rollback => write!(formatter, "rollback"),
        }
    }
}
