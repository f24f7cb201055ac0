//! Tests of the parser, the deserializer and the emitter.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

mod emit;
mod parse;
mod typed;
