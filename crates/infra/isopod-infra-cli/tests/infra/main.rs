//! `isopod infra` as its users run it. The recorded expectations are OpenTofu's answers, which
//! `peers` checks, and records again with `UPDATE_EXPECT=1`.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod aws;
mod certificates;
mod clouds;
mod cluster;
mod crashes;
mod deferral;
mod encodings;
mod features;
mod fixture;
mod flags;
mod gcs;
mod installing;
mod kept;
mod link;
mod newest;
mod peers;
mod pipelines;
mod ssh;
mod states;
mod suites;
mod tls;
