//! HTTP for every area: a client with a connection pool, proxies (HTTP, HTTPS, SOCKS5) and
//! redirects; a TLS [`listener`]; the loop that serves its clients; and [`websocket`] streams.
//!
//! Every client of an outside service gets the same conduct from here:
//!
//! - [`Timeouts`] limit silence, and never the total time of a transfer.
//! - [`connect`] tries every address of a name.
//! - [`Setback`] says which failures may pass, and [`Retries`] how long to wait, with `Retry-After`.
//! - A [`Download`] continues where its connection broke.
//! - A redirect never turns a write into a read.
//!
//! Synchronous programs use [`blocking`]. The client refers to no server module, so the
//! linker leaves them out of a binary that only downloads. Names are resolved in Rust, because a
//! static binary cannot load the C library's resolver modules.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use isopod_http::{Client, Downgrade, Options, Request};
//! let client = Client::new(&Options::from_environment())?;
//! let request = Request::get("https://example.org/file")?;
//! let mut response = client.fetch(request, Downgrade::Refuse).await?.error_for_status()?;
//! while let Some(chunk) = response.body.chunk().await? {
//!     let _ = chunk;
//! }
//! # Ok(()) }
//! ```

pub mod blocking;
mod body;
mod dial;
mod dns;
mod download;
mod error;
pub mod http1;
pub mod listener;
mod message;
mod meter;
mod options;
mod pool;
mod proxy;
mod redirect;
mod retry;
pub mod server;
mod socks;
mod source;
mod tls;
mod transport;
mod url;
pub mod websocket;

pub use http::{HeaderMap, Method, StatusCode};

pub use crate::body::{BlobPart, Payload, ResponseBody};
pub use crate::dial::connect;
pub use crate::dns::{LookupError, lookup};
pub use crate::download::Download;
pub use crate::error::{
    ConfigError, ConnectError, Error, RequestError, io_words, is_transient_status, method_name,
};
pub use crate::message::{Request, Response, basic_authorization};
pub use crate::options::{Options, Timeouts};
pub use crate::proxy::ProxySettings;
pub use crate::redirect::{Downgrade, MAX_REDIRECTS};
pub use crate::retry::{Retries, RetryPolicy, Setback, retry_after};
pub use crate::source::BlobSource;
pub use crate::tls::{TlsSupport, Trust, Verification};
pub use crate::transport::Client;
pub use crate::url::{Scheme, Url, UrlError, encode, split_authority};
