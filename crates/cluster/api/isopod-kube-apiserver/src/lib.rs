//! The Kubernetes API server: HTTP, the request pipeline and every verb.
//!
//! A request passes through `connection` (TLS and HTTP), `pipeline` (authentication, flow control,
//! authorization, routing), one of the `verbs` (decoding, defaults, admission, validation,
//! storage) and `encode`. Each job is a type that holds only what it needs, and `wiring` connects
//! them. This crate reads no flags and writes no files.
//!
//! ```no_run
//! # async fn example(tls: isopod_kube_apiserver::Tls) -> Result<(), Box<dyn std::error::Error>> {
//! use isopod_kube_apiserver::{Config, Server};
//! use isopod_kube_storage::{Embedded, Storage};
//!
//! let storage = Storage::open(Box::new(Embedded::open("db".as_ref()).await?), Vec::new()).await?;
//! let listener = isopod_http::listener::Listener::bind("127.0.0.1:6443".parse()?, None)?;
//! let server = Server::start(Config::default(), Default::default(), storage).await?;
//! server.serve(listener, tls, std::future::pending()).await;
//! # Ok(()) }
//! ```

mod access;
mod admission;
mod aggregation;
mod audit;
mod call;
mod client_ca;
mod config;
mod connect;
mod connection;
mod controllers;
mod cork;
mod custom;
mod decode;
mod device_selectors;
mod discovery;
mod duplicates;
mod encode;
mod event_limits;
mod fence;
mod filter;
mod flow_control;
mod health;
mod history;
mod list_body;
mod metrics;
mod notices;
mod objects;
mod openapi;
mod outbound;
mod parsed;
mod paths;
mod pipeline;
mod policies;
mod registry;
mod relay;
mod request;
mod routes;
mod server;
mod services;
mod shutdown;
mod skew;
mod status;
mod store;
mod strategy;
mod tls;
mod verbs;
mod versions;
mod webhooks;
mod websocket;
mod wiring;
mod zpages;

pub use access::{NODE_EPOCHS, NODE_PASSWORDS, SERVER_NODE_MARK};
pub use audit::{Audit, AuditSink};
pub use config::{Config, FrontProxy, Hardening, Oidc, ServiceRange};
pub use event_limits::EventLimit;
pub use history::HISTORY_PATH;
pub use isopod_kube_admission::PodSecurityConfig;
pub use isopod_kube_auth::{AuditPolicy, OIDC_ALGORITHMS, OidcProvider, User};
pub use routes::{ROUTES_PATH, RouteRequest, RouteResult, Routes};
pub use server::Server;
pub use status::ApiError;
pub use tls::Tls;

/// The Kubernetes release whose API is served.
pub const KUBERNETES_VERSION: &str = isopod_kube_kinds::release::VERSION;

type Result<T> = std::result::Result<T, ApiError>;
