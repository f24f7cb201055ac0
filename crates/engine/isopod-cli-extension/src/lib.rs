//! The interface by which other crates add commands to isopod's docker-style command line.
//!
//! Such a command gets the global flags, contexts, TLS, help and completion of `isopod-cli`, and
//! neither crate depends on the other.
//!
//! ```
//! use isopod_cli_extension::{Command, Extension};
//!
//! static PING: Command = Command {
//!     names: &["ping"],
//!     summary: "Check that the engine answers",
//!     run: |host, _| Box::pin(async move { Ok(host.client().version().await.map(|_| 0)?) }),
//!     ..Command::DEFAULT
//! };
//! static EXTENSION: Extension = Extension { groups: &[], commands: &[&[&PING]] };
//! ```

pub mod account;
pub mod engine;

use std::pin::Pin;
use std::rc::Rc;

use anyhow::Result;
use isopod_client::Client;
use isopod_command::Group;
use serde_json::Value;
use serde_json::value::RawValue;

/// Work on the command's single thread.
pub type Task<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + 'a>>;

/// A command. Its result is the exit code.
pub type Command = isopod_command::Command<Rc<dyn Host>, Task<'static, i32>>;

/// A set of commands.
#[derive(Clone, Copy)]
pub struct Extension {
    /// The groups that its commands form.
    pub groups: &'static [Group],
    /// The commands, in several tables.
    pub commands: &'static [&'static [&'static Command]],
}

impl Extension {
    /// The empty set.
    pub const NONE: Self = Self { groups: &[], commands: &[] };

    /// Returns the commands.
    pub fn all(self) -> impl Iterator<Item = &'static Command> {
        self.commands.iter().flat_map(|table| table.iter().copied())
    }
}

/// The services of the command line that runs a command.
pub trait Host {
    /// Returns the program's name: `isopod` or `docker`.
    fn program(&self) -> &str;

    /// Returns the client of the engine that the user chose.
    fn client(&self) -> &Client;

    /// Returns the `X-Registry-Auth` header for an image's registry.
    fn registry_auth<'a>(&'a self, image: &'a str) -> Task<'a, String>;

    /// Returns the API's `Mount` for a value of `--mount`.
    fn mount(&self, text: &str) -> Result<Value>;

    /// Returns the variables of `--env-file` and `--env`.
    fn environment(&self, files: &[String], arguments: &[String]) -> Result<Vec<String>>;

    /// Returns the API's form of a time flag such as `--since`, or an empty string.
    fn timestamp(&self, text: Option<&str>, flag: &str) -> Result<String>;

    /// Prints documents and errors as `inspect` does, and returns its exit code.
    fn print_inspected(
        &self,
        documents: Vec<Box<RawValue>>,
        problems: Vec<String>,
        format: Option<&str>,
    ) -> Result<i32>;
}
