//! A DNS server over UDP and TCP that answers some names and forwards the rest.
//!
//! The caller binds the sockets and supplies a [`Handler`], which holds all knowledge of names.
//!
//! ```
//! let address = isopod_dns_server::reverse_address("2.0.17.172.in-addr.arpa");
//! assert_eq!(address, "172.17.0.2".parse().ok());
//! ```

mod message;
mod server;
mod upstream;

pub use message::{failure, reply_to, reverse_address};
pub use server::{Action, Finish, Handler, Limits, Server};
pub use upstream::OpenSocket;

/// Size of the largest message.
const LARGEST: usize = 65535;
