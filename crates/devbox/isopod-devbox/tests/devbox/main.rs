//! `isopod devbox` as a user runs it.
#![allow(clippy::unwrap_used, reason = "tests")]

mod boxes;
mod containers;
mod fixture;
mod guests;
mod machines;
mod provisioners;
mod rehearsal;
mod stock_box;
mod storage;
mod vagrantfiles;
