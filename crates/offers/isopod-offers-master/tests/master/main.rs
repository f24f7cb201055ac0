//! The master between a simulated API server, the real pod scheduler and scripted frameworks.

mod api;
mod calls;
mod simulation;
