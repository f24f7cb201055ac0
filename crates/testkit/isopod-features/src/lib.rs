//! Makes `cargo test -p CRATE` and `cargo test --workspace` share their compiled dependencies.
//!
//! Cargo enables the features that the selected packages ask for, so each selection would
//! otherwise compile its own `syn`, `tokio` or `libc`, and everything above them. This crate has
//! no code. It depends on every third-party crate of the workspace, and every other crate has it
//! as a dev-dependency. `cargo xtask tidy` checks both. Release builds do not include it.
