//! An SSH server with login by public key: shells, commands, terminals, SFTP and local forwarding.
//!
//! It reads OpenSSH's `sshd_config`, and takes passwords only where that asks for them.
//! A session's process is started through a
//! helper command that calls [`enter_session`], because a threaded process cannot do that work after fork.
//!
//! ```no_run
//! # async fn example(listener: tokio::net::TcpListener) -> std::io::Result<()> {
//! let helper = vec!["/usr/bin/isopod".into(), "host".into(), "ssh-session".into()];
//! isopod_sshd::Server { root: "/".into(), helper }.serve(listener).await
//! # }
//! ```

mod account;
mod authorized_keys;
mod config;
mod connection;
mod error;
mod password;
mod pattern;
mod policy;
mod server;
mod session;
mod sftp;

pub use account::enter_session;
pub use authorized_keys::check_key_options;
pub use config::{Config, ConfigError};
pub use server::Server;
pub use server::ensure_host_key;
