//! The add-ons against a real API server and the kernel. Network namespaces stand in for pods.

#![expect(clippy::unwrap_used, reason = "a fixture that cannot be set up fails its test")]

mod dns;
mod fixture;
mod gateways;
mod https;
mod ingress;
mod manifests;
mod metrics;
mod policy;
mod services;
mod storage;
