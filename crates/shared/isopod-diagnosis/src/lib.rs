//! The vocabulary of `isopod explain`, and the reasoning that containers and pods have in common.
//!
//! It knows neither the Engine API nor Kubernetes. Only the gathering of evidence does IO. The
//! items are plumbing between isopod's crates, and no stable interface.
//!
//! ```
//! let log = ["wget: bad address 'databse'".to_owned()];
//! let name = isopod_diagnosis::unknown_host(&log).unwrap();
//! assert_eq!(isopod_diagnosis::closest(&name, ["cache", "database"]), Some("database"));
//! ```

mod excerpt;
mod observation;
mod part;
mod programs;
mod references;
mod report;
mod sockets;
mod startup;
mod storage;
mod symptoms;
mod tcp_tables;

pub use {
    excerpt::{EXCERPT_SOURCE_LINES, Excerpt},
    observation::{
        LOG_LINES, Observation, Processes, is_empty_directory, last_lines, listens_only_locally,
        log_lines,
    },
    part::{Finding, PartStatus, Severity},
    programs::{has_refused_login, interpreter_cause, program_cause, unreachable_addresses},
    references::{Reference, closest, is_loopback, references},
    report::{Cause, Certificate, Hop, HopState, Problem, Report, quote},
    sockets::{Listeners, PortState, socket_address},
    startup::startup_cause,
    storage::{Mount, SHARED_MEMORY, Usage, storage_cause},
    symptoms::{
        Refusal, format_error, is_site_failure, may_refuse_host, refused_on_loopback, refused_peer,
        refuses_host, unknown_host,
    },
    tcp_tables::tcp_tables,
};
