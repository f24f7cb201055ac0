//! The unmodified `docker` client against a running engine: what a user types, and what it
//! prints.
//!
//! The engine is the `isopod` binary of this tree; with `ISOPOD_CLIENT_PEER=dockerd`
//! the same tests run against Debian's dockerd instead, to know that the tests are right. They
//! need root, the `docker` command and a static busybox, and are skipped without.

mod daemon;

mod buildkit;
mod builds;
mod containers;
mod contexts;
mod copy;
mod disk;
mod errors;
mod exec;
mod exports;
mod hosts;
mod images;
mod inspect;
mod logs;
mod networks;
mod platforms;
mod plugins;
mod python;
mod replicas;
mod round_trips;
mod run;
mod rust;
mod settings;
mod sockets;
mod streams;
mod system;
mod tls;
mod volumes;
mod wire;
