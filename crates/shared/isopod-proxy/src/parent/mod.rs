//! The parts that the engine's and the cluster's parents of a worker have in common: listening
//! sockets and their handover, the access log's files, and the link by which one worker serves both.

pub mod link;
mod log_files;
mod log_line;
mod overview;
pub mod sockets;

pub use self::log_files::{AccessLog, LogCursor, LogPage};
pub use self::log_line::{Failure, LogLine};
pub use self::overview::{Overview, RouteOverview, TrafficTotals};
