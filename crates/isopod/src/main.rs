//! isopod: selects the part of the product that a command line names, and nothing else.
//!
//! The program's name decides first, its leading arguments second. No thread and no async runtime
//! exists before that decision: the runtime and the supervisor need a process with one thread.

#[cfg(feature = "offers")]
mod mesos;
mod parts;

use std::ffi::OsString;
use std::process::ExitCode;

use parts::PARTS;

#[cfg(feature = "cluster")]
#[global_allocator]
static ALLOCATOR: isopod_sys::mimalloc::Selectable = isopod_sys::mimalloc::Selectable;

fn main() -> ExitCode {
    isopod_sys::nss::use_built_in_services();
    isopod_command::version::set(env!("ISOPOD_VERSION"), env!("ISOPOD_COMMIT"));

    // The set-up below lies all over the file, and its page faults would delay each container.
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if parts::starts_container(&arguments) {
        return dispatch(arguments);
    }

    // Compose's scheduled jobs use the cron parser of Kubernetes' CronJobs.
    #[cfg(any(feature = "engine", feature = "cluster"))]
    isopod_compose::jobs::set_cron(|expression, zone, since_s, now_s| {
        let timetable = isopod_kube_cron::Timetable::parse_crontab(expression, zone);
        timetable
            .map(|timetable| timetable.around(since_s, now_s))
            .map_err(|error| error.to_string())
    });

    #[cfg(feature = "engine")]
    parts::probes().connect();

    // A command line that names a server runs there. Under another program's name, such as
    // `kubectl`, the flags are that program's, so nothing is forwarded.
    #[cfg(feature = "operations")]
    if !parts::is_link(&arguments)
        && let Some(code) = isopod_site_cli::forward(&mut arguments)
    {
        return exit_code(code);
    }

    // A command that arrives over SSH gets the system's engine. A failure is already reported.
    #[cfg(feature = "engine")]
    if !isopod_cli::enter_account(&arguments) {
        return ExitCode::FAILURE;
    }
    dispatch(arguments)
}

fn dispatch(mut arguments: Vec<OsString>) -> ExitCode {
    let code = match isopod_command::find_part(PARTS, &mut arguments) {
        Some(part) => (part.main)(arguments),
        None => run_command(arguments),
    };
    exit_code(code)
}

/// Converts a part's exit code. A code outside 0 to 255 is a failure, and must not wrap to 0.
fn exit_code(code: i32) -> ExitCode {
    u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from)
}

/// Runs a command line that names no part as one of docker's commands.
#[cfg(feature = "engine")]
fn run_command(arguments: Vec<OsString>) -> i32 {
    isopod_cli::main(arguments, PARTS, isopod_swarm_cli::EXTENSION)
}

/// Handles a command line that names no part, in a build without docker's commands.
#[cfg(not(feature = "engine"))]
fn run_command(arguments: Vec<OsString>) -> i32 {
    use isopod_command::{Program, run_without_commands};

    let program =
        Program::new("isopod", "From ISO to pod in one binary (built without the engine)");
    run_without_commands(Program { parts: PARTS, ..program }, &arguments)
}
