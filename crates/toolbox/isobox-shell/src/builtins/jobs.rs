//! The builtins for jobs and processes: `jobs`, `fg`, `bg`, `wait` and `kill`.

use isopod_sys::caught;

use super::{Args, Letters};
use crate::jobs::State;
use crate::shell::{Run, Shell};
use crate::signal;

/// Runs `jobs [-lp] [JOB]…`.
pub(super) fn list(shell: &mut Shell, args: Args<'_>) -> Run {
    let mut letters = Letters::new(args, "lp");
    let mut pids = false;
    let mut pids_only = false;
    while let Some((letter, _)) = letters.option(shell)? {
        pids |= letter == b'l';
        pids_only |= letter == b'p';
    }

    shell.jobs.reap();
    let mut wanted = Vec::new();
    for text in args.from(letters.next) {
        wanted.push(shell.job(text)?);
    }

    let mut finished = Vec::new();
    let mut lines = Vec::new();
    for job in &shell.jobs.list {
        if !wanted.is_empty() && !wanted.contains(&job.number) {
            continue;
        }
        lines.push(if pids_only {
            format!("{}\n", job.group()).into_bytes()
        } else {
            shell.jobs.line(job, pids)
        });
        if job.state().is_over() && !pids_only {
            finished.push(job.number);
        }
    }

    for line in lines {
        shell.put(&line);
    }

    // A finished job is reported only once.
    finished.into_iter().for_each(|number| shell.jobs.remove(number));
    Ok(0)
}

impl Shell {
    /// Resolves a job ID such as `%1` to its number, or fails.
    fn job(&mut self, text: &[u8]) -> Run<usize> {
        match self.jobs.find(text) {
            Ok(number) => Ok(number),
            Err(why) => self.fail([text, b": ", why.as_bytes()].concat()),
        }
    }

    /// Resolves the operand of `fg` or `bg`, which defaults to the current job. The job must have
    /// its own process group.
    fn controlled_job(&mut self, text: Option<&[u8]>) -> Run<usize> {
        let number = self.job(text.unwrap_or(b"%%"))?;
        if self.jobs.get(number).is_some_and(|job| job.grouped) {
            return Ok(number);
        }
        self.fail(format!("job {number} not created under job control"))
    }
}

/// Runs `fg [JOB]`.
pub(super) fn foreground(shell: &mut Shell, args: Args<'_>) -> Run {
    let number = shell.controlled_job(args.at(1))?;
    let text = shell.jobs.get(number).map(|job| job.text.to_vec()).unwrap_or_default();
    shell.put(&[&text[..], b"\n"].concat());
    // The job must resume even if its name cannot be printed.
    shell.flush().ok();
    shell.resume(number, true)
}

/// Runs `bg [JOB]…`.
pub(super) fn background(shell: &mut Shell, args: Args<'_>) -> Run {
    let words: Vec<Option<&[u8]>> =
        if args.len() > 1 { args.from(1).map(Some).collect() } else { vec![None] };
    for text in words {
        let number = shell.controlled_job(text)?;
        let text = shell.jobs.get(number).map(|job| job.text.to_vec()).unwrap_or_default();
        shell.put(&[format!("[{number}] ").as_bytes(), &text[..], b"\n"].concat());
        shell.jobs.make_current(number);
        shell.resume(number, false)?;
    }
    Ok(0)
}

/// Runs `wait [-n] [JOB | PID]…`.
pub(super) fn wait(shell: &mut Shell, args: Args<'_>) -> Run {
    let mut letters = Letters::new(args, "n");
    let mut any = false;
    while let Some((letter, _)) = letters.option(shell)? {
        any |= letter == b'n';
    }

    let mut wanted = Vec::new();
    let mut status = 0;
    for text in args.from(letters.next) {
        if text.first() != Some(&b'%') && !text.iter().all(u8::is_ascii_digit) {
            return shell.fail([b"Illegal number: ", text].concat());
        }
        let number = match shell.jobs.find(text) {
            Ok(number) => number,
            // POSIX gives 127 for a process that the shell does not know.
            Err(_) if text.first() != Some(&b'%') => {
                status = shell.jobs.status_of_removed(text).unwrap_or(127);
                continue;
            }
            Err(why) => return shell.fail([text, b": ", why.as_bytes()].concat()),
        };
        if any {
            wanted.push(number);
            continue;
        }

        status = wait_for_job(shell, number);
        if status > 128 && !shell.traps.is_due() && !shell.interactive {
            shell.report_killed(status - 128)?;
        }

        // A trapped signal ends the wait at once.
        if status > 128 && shell.traps.is_due() {
            return Ok(status);
        }
    }

    if any {
        return Ok(wait_for_any(shell, &wanted));
    }
    if args.len() > letters.next {
        return Ok(status);
    }

    // Without operands, `wait` waits for all jobs, and ignores their statuses.
    Ok(shell.wait_until(|jobs| {
        if jobs.list.iter().any(|job| job.state() == State::Running) {
            return None;
        }
        while let Some(job) = jobs.list.iter().find(|job| job.state().is_over()) {
            jobs.remove(job.number);
        }
        Some(0)
    }))
}

/// Waits until a job stops or ends, and returns its status.
fn wait_for_job(shell: &mut Shell, number: usize) -> i32 {
    shell.wait_until(|jobs| {
        let Some(state) = jobs.get(number).map(|job| job.state()) else { return Some(127) };
        match state {
            State::Running => None,
            State::Stopped(_) => Some(state.status()),
            _ => {
                jobs.remove(number);
                Some(state.status())
            }
        }
    })
}

/// Waits until one of the `wanted` jobs ends, or any job if none is named. Returns 127 if none
/// runs.
fn wait_for_any(shell: &mut Shell, wanted: &[usize]) -> i32 {
    shell.wait_until(|jobs| {
        let mut running = false;
        let mut ended = None;
        for job in &jobs.list {
            if !wanted.is_empty() && !wanted.contains(&job.number) {
                continue;
            }
            if job.state().is_over() {
                ended = Some((job.number, job.state().status()));
                break;
            }
            running |= job.state() == State::Running;
        }

        match ended {
            Some((number, status)) => {
                jobs.remove(number);
                Some(status)
            }
            None if running => None,
            None => Some(127),
        }
    })
}

/// Runs `kill [-s SIGNAL | -SIGNAL | -l] TARGET…`.
pub(super) fn kill(shell: &mut Shell, args: Args<'_>) -> Run {
    let mut which = signal::TERM;
    let mut index = 1;
    match args.at(1) {
        Some(b"-l" | b"-L") => return Ok(list_signals(shell, args)),
        Some(b"-s" | b"-n") => {
            let Some(name) = args.at(2) else { return usage(shell) };
            match signal::number(name) {
                Some(number) => which = number,
                None => return bad_signal(shell, name),
            }
            index = 3;
        }
        Some(b"--") => index = 2,
        Some([b'-', name @ ..]) if !name.is_empty() => {
            match signal::number(name) {
                Some(number) => which = number,
                None => return bad_signal(shell, name),
            }
            index = 2;
        }
        _ => {}
    }

    if args.at(index) == Some(b"--") {
        index += 1;
    }
    if index >= args.len() {
        return usage(shell);
    }

    // Reap first, since signalling a zombie would succeed.
    shell.jobs.reap();
    let mut failed = false;
    for text in args.from(index) {
        let target = if text.first() == Some(&b'%') {
            let number = shell.job(text)?;
            shell.jobs.get(number).map(|job| if job.grouped { -job.group() } else { job.group() })
        } else {
            std::str::from_utf8(text).ok().and_then(|text| text.parse::<i32>().ok())
        };
        let Some(target) = target else {
            shell.warn_plain(&[b"invalid number '", text, b"'"].concat());
            failed = true;
            continue;
        };

        if let Err(error) = caught::kill(target, which) {
            let why = isobox_applet::errno_text(&error);
            shell.warn_plain(&[b"can't kill pid ", text, b": ", why.as_bytes()].concat());
            failed = true;
        } else if which != 0 && text.first() == Some(&b'%') {
            // A stopped job acts on `TERM` or `HUP` only once it continues. It may have exited
            // already.
            if which == signal::TERM || which == 1 {
                caught::kill(target, signal::CONT).ok();
            }
        }
    }
    Ok(i32::from(failed))
}

fn usage(shell: &mut Shell) -> Run {
    shell.warn_plain(b"you need to specify whom to kill");
    Ok(1)
}

fn bad_signal(shell: &mut Shell, name: &[u8]) -> Run {
    shell.warn_plain(&[b"bad signal name '", name, b"'"].concat());
    Ok(1)
}

/// Runs `kill -l`, which lists all signals, or converts between names and numbers.
fn list_signals(shell: &mut Shell, args: Args<'_>) -> i32 {
    if args.len() == 2 {
        for (number, name) in signal::listed() {
            shell.put(format!("{number:2}) {name}\n").as_bytes());
        }
        return 0;
    }

    let mut status = 0;
    for text in args.from(2) {
        let number = std::str::from_utf8(text).ok().and_then(|text| text.parse::<i32>().ok());
        match number {
            // An exit status above 128 stands for the signal that caused it.
            Some(number) => {
                let name = signal::name(number & 0x7f);
                shell.put(format!("{name}\n").as_bytes());
            }
            None => match signal::number(text) {
                Some(number) => shell.put(format!("{number}\n").as_bytes()),
                None => {
                    shell.warn_plain(&[b"unknown signal '", text, b"'"].concat());
                    status = 1;
                }
            },
        }
    }
    status
}
