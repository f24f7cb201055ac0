//! `isopod init`: shows the files and changes that make a project ready for a server, and writes
//! them when told. It starts from a compose file, a repository's source, or a template.
//!
//! The crate is part of the client for macOS and Windows, so it knows no engine and no cluster.
//!
//! ```
//! let directory = tempfile::tempdir()?;
//! std::fs::write(directory.path().join("index.html"), "<h1>Hello</h1>")?;
//!
//! let project = isopod_app_init::generate(directory.path(), &Default::default())?.expect("a site");
//! let paths = Vec::from_iter(project.iter().map(|(path, _)| path));
//! assert_eq!(paths, [".dockerignore", "Dockerfile", "compose.yaml"]);
//! # Ok::<(), anyhow::Error>(())
//! ```

mod add;
mod advice;
mod command;
mod console;
mod disk;
mod draft;
mod edit;
mod generate;
mod merge;
mod project;
mod proposal;
mod repository;
mod template;

pub use command::{SERVERS_FILE, command, run, run_on};
pub use console::Console;
pub use generate::{DATABASES, Options, UnknownPort, check_domain, generate};
pub use project::{IGNORE_FILE, NewProject};
pub use template::{Conversion, SECRETS_FILE, convert};
