//! The Ingress controller's routing table and reverse proxy.
//!
//! [`Routes`] is a pure function of API objects, and `isopod-proxy` serves it. The caller watches
//! the objects, binds the ports, and gives the [`Proxy`] each new table.
//!
//! ```no_run
//! # async fn example(routes: isopod_kube_ingress::Routes) -> std::io::Result<()> {
//! let proxy = isopod_kube_ingress::Proxy::new();
//! proxy.set_routes(routes);
//! proxy.serve(isopod_http::listener::Listener::bind(([127, 0, 0, 1], 8080).into(), None)?).await;
//! # Ok(())
//! # }
//! ```

mod annotations;
mod backend;
mod middlewares;
mod proxy;
mod references;
mod routes;
mod spec;
#[cfg(test)]
mod tests;

pub use backend::{Backend, Scheme};
pub use middlewares::TraefikMiddleware;
pub use proxy::{Proxy, Source};
pub use references::{Cluster, referenced_secrets, referenced_services};
pub use references::{
    Reach, automatic_hosts, certificate_options, renewal_mark, secret_text, wildcard_secrets,
};
pub use routes::{Problem, Routes};
