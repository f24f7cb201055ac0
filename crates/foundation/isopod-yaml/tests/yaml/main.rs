//! Tests of the parser, the deserializer and the emitter.

#![allow(clippy::unwrap_used)]

mod emit;
mod parse;
mod typed;
