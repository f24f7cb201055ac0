//! The accept loop and the HTTP connection that the project's servers share.
//!
//! They are two steps, so that a server can look at its client in between (the TLS handshake, a
//! certificate, a user id), and so that one with its own protocol can use the loop alone.
//!
//! ```no_run
//! # async fn example(listener: isopod_http::listener::Listener) {
//! use isopod_http::server::{self, Http};
//!
//! server::serve_forever(listener, 128, |incoming| async move {
//!     let Ok(stream) = incoming.establish().await else { return };
//!     let handler = |_request| async { http::Response::new(String::from("hello")) };
//!     Http::new().serve(stream, handler).await;
//! })
//! .await;
//! # }
//! ```

mod accept;
mod connection;

pub use accept::{Accept, Draining, Shutdown, next_client, serve_forever, serve_until};
pub use connection::Http;
