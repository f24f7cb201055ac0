//! Kubernetes' streaming protocols for exec, attach and port-forward: SPDY/3.1, WebSocket channels
//! and SPDY inside a WebSocket.
//!
//! A server calls [`negotiate`] on the request, and then [`accept_process`] or [`accept_ports`] on
//! the upgraded connection. A client asks for the subprotocol [`CHANNELS_V5`] and calls [`channels`]:
//!
//! ```no_run
//! # async fn example(upgraded: tokio::io::DuplexStream) {
//! use isopod_streams::{Role, channels};
//!
//! // Standard input, standard output, standard error, the status and terminal sizes.
//! let mut streams = channels(Box::new(upgraded), Role::Client, 5).await;
//! while let Some(output) = streams[1].input.recv().await {
//!     println!("{output:?}");
//! }
//! # }
//! ```

mod negotiate;
mod ports;
mod process;
mod spdy;
mod spdy_headers;
mod stream;
mod websocket;

pub use negotiate::{CHANNELS_V5, Protocol, Purpose, negotiate};
pub use ports::{Forward, accept_ports};
pub use process::{Process, ProcessOptions, accept_process, parse_size};
pub use stream::{Connection, Output, Stream, Transport};
pub use tokio_tungstenite::tungstenite::protocol::Role;
pub use websocket::channels;
