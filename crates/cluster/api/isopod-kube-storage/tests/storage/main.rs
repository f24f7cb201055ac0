//! The backends' conformance suite, and the cache above them.

mod cache;
mod conformance;
mod keys;
