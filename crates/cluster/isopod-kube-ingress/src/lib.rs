//! The Ingress controller's routing table and reverse proxy.
//!
//! [`Routes`] is a pure function of API objects. The caller watches them, binds the ports, and
//! gives the [`Proxy`] each new table.
//!
//! ```no_run
//! # async fn example(routes: isopod_kube_ingress::Routes) -> std::io::Result<()> {
//! let proxy = isopod_kube_ingress::Proxy::new();
//! proxy.set_routes(routes);
//! proxy.serve(isopod_http::listener::Listener::bind(([127, 0, 0, 1], 8080).into(), None)?).await;
//! # Ok(())
//! # }
//! ```

mod certificates;
mod headers;
mod proxy;
mod routes;
mod upstream;

pub use proxy::Proxy;
pub use routes::{Backend, Objects, Problem, Routes, Scheme, secrets_of, services_of};
pub use upstream::Source;

type Cause = Box<dyn std::error::Error + Send + Sync>;
type Body = http_body_util::combinators::BoxBody<bytes::Bytes, hyper::Error>;

fn body_of(text: &'static str) -> Body {
    use http_body_util::BodyExt;
    http_body_util::Full::new(text.into()).map_err(|never| match never {}).boxed()
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
