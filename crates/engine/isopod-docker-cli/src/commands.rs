//! The table of commands: what parsing, help and completion share.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use anyhow::Result;

use isopod_command::Completer;
pub use isopod_command::Operands;

use crate::session::Session;
use crate::{build, cert, container, image, network, plugin, proxy, socket, system, volume};

/// A command at work; its result is the exit code.
pub type Running = Pin<Box<dyn Future<Output = Result<i32>>>>;

/// The names that completion offers for operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Names {
    /// Nothing in particular: files.
    Files,
    /// All containers.
    Containers,
    /// Running containers.
    Running,
    /// Images.
    Images,
    /// Volumes.
    Volumes,
    /// Networks.
    Networks,
    /// Plugins.
    Plugins,
}

impl Completer for Names {
    const FILES: Self = Self::Files;

    fn lister(self) -> Option<&'static str> {
        Some(match self {
            Self::Files => return None,
            Self::Containers => "ps -a --format '{{.Names}}'",
            Self::Running => "ps --format '{{.Names}}'",
            Self::Images => "images --format '{{.Repository}}:{{.Tag}}'",
            Self::Volumes => "volume ls -q",
            Self::Networks => "network ls --format '{{.Name}}'",
            Self::Plugins => "plugin ls --format '{{.Name}}'",
        })
    }
}

/// A command that talks to the engine.
pub type Command = isopod_command::Command<Rc<Session>, Running, Names>;

/// All commands.
pub fn all() -> impl Iterator<Item = &'static Command> {
    [
        build::COMMANDS,
        container::COMMANDS,
        image::COMMANDS,
        volume::COMMANDS,
        network::COMMANDS,
        plugin::COMMANDS,
        proxy::COMMANDS,
        socket::COMMANDS,
        system::COMMANDS,
        cert::COMMANDS,
    ]
    .into_iter()
    .flatten()
    .copied()
}

/// The command called `name`.
pub fn find(name: &str) -> Option<&'static Command> {
    all().find(|command| command.names.contains(&name))
}
