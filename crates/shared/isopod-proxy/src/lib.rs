//! A reverse proxy with automatic certificates, for the engine and the cluster.
//!
//! A front end turns containers or Ingresses into a [`Config`], and gives it to a [`Proxy`], or
//! through a [`Supervisor`] to one in a confined process. The crate knows neither API.
//!
//! ```no_run
//! # async fn example() -> std::io::Result<()> {
//! use isopod_proxy::{Config, PathMatch, Proxy, Route};
//!
//! let mut route = Route::new("web", "app.localhost", PathMatch::Prefix("/".into()));
//! route.endpoints.push(([127, 0, 0, 1], 3000).into());
//! let mut config = Config::default();
//! config.routes.push(route);
//!
//! let proxy = Proxy::new();
//! proxy.configure(config);
//! proxy.serve(isopod_http::listener::Listener::bind(([127, 0, 0, 1], 8080).into(), None)?).await;
//! # Ok(())
//! # }
//! ```

mod access_log;
mod admission;
mod certificates;
mod clock;
mod compress;
mod config;
pub mod differential;
mod exchange;
mod failing_paths;
mod forward;
mod forward_auth;
mod health;
mod health_path;
mod hold;
mod http2;
mod interim;
pub mod issuer;
mod lenient;
mod location;
mod metrics;
mod middleware;
pub mod parent;
mod password;
mod path;
mod probe;
mod proxy_protocol;
mod rate;
mod redirects;
mod router;
mod selector;
mod server;
pub mod settings;
mod socket;
mod sticky;
mod table;
mod threads;
mod traffic;
mod upload;
mod upstream;
mod visitor;
mod worker;

use isopod_base::lock;

pub use certificates::CertificateError;
pub use config::{Certificate, Challenge, Config, PathMatch, Protocol, Route};
pub use failing_paths::{FailingPath, path_pattern};
pub use forward_auth::ForwardAuth;
pub use forward_auth::split_namespace;
pub use health::{Fault, Health, Limit, RouteHealth};
pub use health_path::{HealthPath, ProbeTargets};
pub use isopod_confine::Launch;
pub use location::{Location, PathChange};
pub use middleware::Middleware;
pub use password::User;
pub use path::Pattern;
pub use probe::{PROBE_TIMEOUT, Probe};
pub use redirects::{Redirect, Redirects};
pub use router::Router;
pub use selector::{Expression, RequestView, Selector, Share, ValueMatch, covers_host};
pub use server::Proxy;
pub use settings::SettingError;
pub use sticky::StickyCookie;
pub use traffic::Traffic;
pub use worker::{Port, Supervisor, run_worker};

/// Any error.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;
type Body = http_body_util::combinators::BoxBody<bytes::Bytes, Cause>;

/// The most header fields of a request or a response.
const HEADERS_MAX: usize = 2048;
/// The header fields that are parsed without an allocation.
const USUAL_HEADERS_MAX: usize = 100;

fn body_of(text: impl Into<bytes::Bytes>) -> Body {
    use http_body_util::BodyExt;
    http_body_util::Full::new(text.into()).map_err(|never| match never {}).boxed()
}
