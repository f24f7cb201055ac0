//! The proxy and the issuer, in this process and on loopback.

#![expect(clippy::unwrap_used, reason = "a fixture that cannot be set up fails its test")]

mod acme;
mod backends;
mod interim;
mod issuer;
mod link;
mod requests;
mod serving;
mod sources;
