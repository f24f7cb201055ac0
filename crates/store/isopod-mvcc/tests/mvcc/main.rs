//! The state against a model of it, and against scripts of what it must answer.

mod auth;
mod large;
mod model;
mod properties;
mod time_travel;
mod watches;
