//! `isopod runtime`: an OCI runtime with runc's command line.
//!
//! Commands, flags, messages, exit statuses and JSON are those that runc's callers rely on, such as
//! containerd, dockerd and Podman. [`isopod_runtime`] does the work. A process runs one command,
//! and starts no thread.
//!
//! The exit status is 0 on success, and that of the process for `run` and `exec`. It is 255 if
//! `exec` could not start the process, 3 for an unknown command, and 1 for any other failure.

mod commands;
mod console;
mod definition;
mod error;
mod foreground;
mod globals;
mod help;
mod log;
mod notify;
mod parse;
mod seal;
mod streams;

use std::ffi::OsString;

use crate::error::Error;
use crate::globals::Globals;
use crate::parse::{Invocation, Parsed};

/// The program's name in messages.
const NAME: &str = "isopod-runtime";

/// Runs one command, and returns the exit status. `args[0]` is the program's name.
#[must_use]
pub fn main(args: Vec<OsString>) -> i32 {
    match parse::parse(args.into_iter().skip(1)) {
        Ok(Parsed::Help(topic)) => finish(help::print(topic.as_deref()), None),
        Ok(Parsed::Version) => finish(help::print_version(), None),
        Ok(Parsed::Command(invocation)) => run(&invocation),
        Err(error) => finish(Err(error), None),
    }
}

fn run(invocation: &Invocation) -> i32 {
    // Check the descriptors to preserve before this process opens one that could take their
    // numbers.
    let descriptors = commands::preserved(invocation);
    let globals = match Globals::new(invocation) {
        Ok(globals) => globals,
        Err(error) => return finish(Err(error), None),
    };

    // A process that enters a container must not expose a writable executable (CVE-2019-5736).
    let sealed = match descriptors {
        Ok(_) if invocation.command.enters_container => seal::ensure(),
        other => other.map(|_| None),
    };
    let result = sealed.and_then(|own_file| {
        globals.own_file.replace(own_file);
        commands::run(invocation, &globals)
    });

    match result {
        Ok(status) => status,
        Err(error) => finish(Err(error), Some(&globals)),
    }
}

/// Reports a failure, and returns the exit status.
fn finish(result: Result<(), Error>, globals: Option<&Globals>) -> i32 {
    let Err(error) = result else { return 0 };
    if let Some(topic) = error.usage() {
        help::print_after_mistake(topic, &error);
    }

    let text = isopod_base::chain(&error).to_string();
    match globals {
        Some(globals) => globals.log.failure(&text),
        None => log::Log::default().failure(&text),
    }
    error.status()
}
