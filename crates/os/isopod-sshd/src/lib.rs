//! An SSH server with login by public key: shells, commands and terminals.
//!
//! It has no passwords, forwarding or SFTP. A session's process is started through a helper
//! command that calls [`enter_session`], because a threaded process cannot do that work after fork.
//!
//! ```no_run
//! # async fn example(listener: tokio::net::TcpListener) -> std::io::Result<()> {
//! let helper = vec!["/usr/bin/isopod".into(), "host".into(), "ssh-session".into()];
//! isopod_sshd::Server { root: "/".into(), helper }.serve(listener).await
//! # }
//! ```

mod account;
mod server;
mod session;

pub use account::enter_session;
pub use server::Server;
