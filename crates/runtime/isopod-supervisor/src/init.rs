//! The init process of a container with `--init`: a PID 1 that forwards signals and reaps orphans.

use isopod_sys::signals::{hold_signals, spawn_with_mask, wait_for_signal};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, wait};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The program name that makes the init only hold its namespaces open, until `SIGTERM`.
const PAUSE: &str = "isopod-pause";

/// The exit codes that shells use for a program that cannot be run.
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;

/// Runs `[--env NAME=VALUE]… [--] PROGRAM [ARGUMENT…]` and returns its exit code.
pub(crate) fn run(mut args: &[OsString]) -> i32 {
    let mut env = Vec::new();
    while let [flag, variable, rest @ ..] = args
        && flag == "--env"
    {
        env.extend(variable.to_str().and_then(|variable| variable.split_once('=')));
        args = rest;
    }

    let args = match args {
        [first, rest @ ..] if first == "--" => rest,
        other => other,
    };
    let Some((program, rest)) = args.split_first() else {
        return report("no command specified", &io::ErrorKind::InvalidInput.into(), NOT_FOUND);
    };

    match if program == PAUSE { pause() } else { run_program(program, rest, &env) } {
        Ok(code) => code,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            report(&program.to_string_lossy(), &error, NOT_FOUND)
        }
        Err(error) => report(&program.to_string_lossy(), &error, NOT_EXECUTABLE),
    }
}

fn pause() -> io::Result<i32> {
    hold_signals()?;
    while !wait_for_signal().is_ok_and(|number| number == Signal::TERM.as_raw()) {}
    Ok(0)
}

/// Runs the program in its own process group, and forwards signals to it until it exits.
fn run_program(program: &OsString, args: &[OsString], env: &[(&str, &str)]) -> io::Result<i32> {
    // Signals are blocked before the spawn, so that none is missed. The child gets the old mask.
    let mask = hold_signals()?;
    let mut command = Command::new(program);
    command.args(args).envs(env.iter().copied()).process_group(0);
    let child = spawn_with_mask(&mut command, mask)?;
    let pid =
        i32::try_from(child.id()).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidData)?;

    // Make the program the terminal's foreground group. This fails if there is no terminal.
    // `SIGTTOU` is blocked, so the call cannot stop this process.
    let _ = rustix::termios::tcsetpgrp(rustix::stdio::stdin(), pid);

    loop {
        match wait_for_signal() {
            Ok(number) if number == Signal::CHILD.as_raw() => {
                if let Some(code) = reap(pid) {
                    return Ok(code);
                }
            }
            Ok(number) => {
                if let Some(signal) = Signal::from_named_raw(number) {
                    // If the program has just exited, `SIGCHLD` follows.
                    let _ = kill_process(pid, signal);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Reaps every child that has exited. Returns the exit code of `main` if it is among them.
fn reap(main: Pid) -> Option<i32> {
    let mut code = None;
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if pid == main {
            code = Some(exit_code(status));
        }
    }
    code
}

fn exit_code(status: WaitStatus) -> i32 {
    status
        .exit_status()
        .or_else(|| status.terminating_signal().map(|signal| 128 + signal))
        .unwrap_or(255)
}

/// Prints an error, and returns `code`.
fn report(what: &str, error: &io::Error, code: i32) -> i32 {
    use io::Write as _;
    // There is nowhere else to report to.
    let _ = writeln!(io::stderr(), "init: {what}: {error}");
    code
}
