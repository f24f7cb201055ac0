//! Commands about containers.

mod attach;
mod copy;
mod create;
mod exec;
mod filesystem;
mod lifecycle;
mod list;
mod local_tar;
mod logs;
mod networks;
mod options;
mod ports;
mod run;
mod show;
mod start;
mod stats;
mod terminal;
mod update;
mod values;
mod volumes;
mod wait;

use crate::commands::Command;

pub(crate) use list::CONTAINER_COLUMNS;
pub use list::container_row;
pub(crate) use local_tar::{Pieces, Unpack, pack, receive};
pub use ports::published;
pub(crate) use values::{check, environment, extra_host, ulimit};
pub use volumes::bind_specs;
pub(crate) use volumes::mount;

/// All of them.
pub(crate) const COMMANDS: &[&Command] = &[
    &run::RUN,
    &create::CREATE,
    &start::START,
    &lifecycle::STOP,
    &lifecycle::RESTART,
    &lifecycle::KILL,
    &lifecycle::PAUSE,
    &lifecycle::UNPAUSE,
    &lifecycle::REMOVE,
    &lifecycle::RENAME,
    &wait::WAIT,
    &list::LIST,
    &logs::LOGS,
    &exec::EXEC,
    &attach::ATTACH,
    &copy::COPY,
    &show::INSPECT,
    &show::TOP,
    &show::PORT,
    &stats::STATS,
    &update::UPDATE,
    &filesystem::DIFF,
    &filesystem::COMMIT,
    &filesystem::EXPORT,
    &crate::prune::CONTAINERS,
];
