//! `isopod init`: shows the files and changes that make a project ready for a server, and writes
//! them when told.
//!
//! The crate is part of the client for macOS and Windows, so it knows no engine and no cluster.

mod command;
mod disk;
mod draft;
mod edit;
mod merge;
mod rules;

pub use command::{SERVERS_FILE, command, run};
