//! The Ingress controller's routing table.
//!
//! [`Routes`] is a pure function of API objects, and `isopod-proxy` serves it. The caller watches
//! the objects, binds the ports, and gives the proxy each new table. [`gateway::Plan`] adds the
//! routes of the Gateway API.
//!
//! ```
//! fn apply(routes: isopod_kube_ingress::Routes, proxy: &isopod_proxy::Proxy) {
//!     proxy.configure(routes.into_config());
//! }
//! ```

mod annotations;
mod backend;
pub mod gateway;
mod middlewares;
mod references;
mod routes;
mod spec;
#[cfg(test)]
mod tests;

pub use middlewares::TraefikMiddleware;
pub use references::{Cluster, referenced_secrets, referenced_services};
pub use references::{
    Reach, automatic_hosts, certificate_options, renewal_mark, secret_text, wildcard_secrets,
};
pub use routes::{Problem, Routes};
