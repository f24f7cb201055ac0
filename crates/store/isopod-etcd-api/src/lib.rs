//! etcd's v3 API over the store: gRPC, the JSON gateway, health and metrics on one port, and the
//! process that serves them, `isopod store`.
//!
//! Wire formats live here and end here: what a method does is said in the store's own types. What
//! is not here: the log, Raft, the data, and any decision about keys.

mod api;
mod authority;
mod compactor;
mod convert;
mod descriptors;
mod discovery;
mod error;
mod gateway;
mod grpc;
mod http;
mod listen;
mod loops;
mod method;
mod metrics;
mod peer;
mod peers;
mod process;
mod quota;
mod server;
mod services;
mod settings;
mod standard;
mod tls;
mod tokens;
mod trust;
mod version;
mod wake;

pub use process::main;
