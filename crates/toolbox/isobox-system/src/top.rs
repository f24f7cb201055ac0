//! `top`: the busiest processes, again and again.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use isobox_applet::users::Names;
use isobox_applet::{Applet, Context, Result, Spec, Status, number};
use isopod_sys::caught::{self, Action};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use rustix::time::Timespec;

use crate::counters::{IDLE, IO_WAIT, IRQ, Machine, NICE, SOFT_IRQ, SYSTEM, USER, Values, spent};
use crate::process::{self, Process};

/// The `top` applet, which shows the busiest processes.
pub(crate) const TOP: Applet = Applet::new(
    "top",
    top,
    "[-bH] [-n COUNT] [-d SECONDS]\n\n\
     Show processes by CPU usage\n\n\
     \t-b\tBatch mode\n\
     \t-n COUNT\tExit after COUNT updates\n\
     \t-d SECONDS\tDelay between updates (default 5)\n\
     \t-H\tShow threads\n\n\
     Keys: P M T N sort by CPU, memory, time, PID; R reverses; H toggles threads; Q quits",
);

const SPEC: Spec = Spec::new("bHn:d:m", "");

/// Between the first look and the first list.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const SIGTERM: i32 = 15;

/// The list's sort order, as the keys select it.
struct View {
    by: u8,
    reversed: bool,
    threads: bool,
    batch: bool,
}

/// One look at everything.
struct Look {
    machine: Machine,
    processes: Vec<Process>,
    /// Ticks by process, for the next look.
    ticks: HashMap<i32, u64>,
}

impl Look {
    fn take(threads: bool) -> Result<Self> {
        let mut processes = process::all();
        if threads {
            processes = processes.iter().flat_map(Process::tasks).collect();
        }
        let ticks = processes.iter().map(|process| (process.pid, process.ticks)).collect();
        Ok(Self { machine: Machine::read()?, processes, ticks })
    }
}

fn top(cx: &mut Context<'_>) -> Result<Status> {
    let mut view = View { by: b'p', reversed: false, threads: false, batch: false };
    let mut count = None;
    let mut pause = Duration::from_secs(5);
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'b' => view.batch = true,
            'H' => view.threads = true,
            'n' => count = Some(number::unsigned(&arguments.value())?.max(1)),
            'd' => pause = number::seconds(&arguments.value())?,
            'm' => view.by = b'm',
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    // Also without a terminal: as the first process of a container it would not hear it.
    caught::set_action(SIGTERM, Action::Catch).ok();
    let terminal = if view.batch { None } else { Terminal::take(cx) };
    let outcome = run(cx, &mut view, count, pause, terminal.is_some());
    if let Some(terminal) = terminal {
        terminal.restore(cx);
    }
    // This fails only for a signal that cannot be caught.
    caught::set_action(SIGTERM, Action::Default).ok();
    outcome
}

fn run(
    cx: &mut Context<'_>,
    view: &mut View,
    mut count: Option<u64>,
    pause: Duration,
    has_keys: bool,
) -> Result<Status> {
    let mut before = Look::take(view.threads)?;
    std::thread::sleep(FIRST_PAUSE);
    let mut names = Names::default();
    loop {
        let look = Look::take(view.threads)?;
        show(cx, view, &look, &before, &mut names)?;
        before = look;
        if let Some(left) = &mut count {
            *left -= 1;
            if *left == 0 {
                return Ok(Status::SUCCESS);
            }
        }
        if let Some(end) = wait(cx, view, pause, has_keys) {
            return Ok(end);
        }
    }
}

/// Waits; a key changes the view and ends the pause. The status with which all is to end, if so.
fn wait(cx: &mut Context<'_>, view: &mut View, pause: Duration, has_keys: bool) -> Option<Status> {
    let end = Instant::now() + pause;
    loop {
        let left = end.saturating_duration_since(Instant::now());
        let left =
            Timespec { tv_sec: left.as_secs().cast_signed(), tv_nsec: left.subsec_nanos().into() };
        let mut keys = [PollFd::from_borrowed_fd(cx.stdin, PollFlags::IN)];
        let outcome = poll(if has_keys { &mut keys } else { &mut [] }, Some(&left));
        if caught::take(SIGTERM) {
            return Some(Status::new(128 + SIGTERM as u8));
        }
        match outcome {
            Ok(0) => return None,
            Ok(_) => {}
            Err(_) => continue,
        }
        let mut key = [0];
        if !matches!(isobox_applet::read(cx.stdin, &mut key), Ok(1)) {
            return Some(Status::SUCCESS);
        }
        match key[0].to_ascii_lowercase() {
            // The terminal sends the characters of interrupts as they are.
            b'q' | 3 | 4 => return Some(Status::SUCCESS),
            key @ (b'n' | b'm' | b'p' | b't') => view.by = key,
            b'r' => view.reversed = !view.reversed,
            b'h' => view.threads = !view.threads,
            _ => continue,
        }
        return None;
    }
}

fn show(
    cx: &mut Context<'_>,
    view: &View,
    look: &Look,
    before: &Look,
    names: &mut Names,
) -> Result<()> {
    let size = tcgetwinsize(cx.stdout.fd()).ok().filter(|size| size.ws_col > 0 && size.ws_row > 0);
    let (width, height) = match size {
        _ if view.batch => (446, usize::MAX),
        Some(size) => (size.ws_col.into(), size.ws_row.into()),
        None => (80, 24),
    };
    if !view.batch {
        cx.stdout.put(b"\x1b[H\x1b[J")?;
    }
    let memory = Values::read("/proc/meminfo")?;
    let total = memory.get("MemTotal").max(1);
    let (ticks, sum) = spent(&look.machine.total(), &before.machine.total());
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let mut lines = vec![
        format!(
            "Mem: {}K used, {}K free, {}K shrd, {}K buff, {}K cached",
            total - memory.get("MemFree"),
            memory.get("MemFree"),
            memory.get("Shmem"),
            memory.get("Buffers"),
            memory.get("Cached"),
        ),
        ["usr", "sys", "nic", "idle", "io", "irq", "sirq"]
            .iter()
            .zip([USER, SYSTEM, NICE, IDLE, IO_WAIT, IRQ, SOFT_IRQ])
            .fold("CPU:".to_owned(), |line, (name, at)| {
                format!("{line} {:>3}% {name}", ticks[at] * 100 / sum)
            }),
        format!("Load average: {}", load.trim_end()),
    ];
    let header = "  PID  PPID USER     STAT   VSZ %VSZ %CPU COMMAND";
    lines.push(if view.batch { header.to_owned() } else { format!("\x1b[7m{header}\x1b[m") });

    let spent_by = |process: &Process| {
        process.ticks.saturating_sub(before.ticks.get(&process.pid).copied().unwrap_or(0))
    };
    let mut processes: Vec<&Process> = look.processes.iter().collect();
    // The highest first; equal ones in the order of their numbers.
    isobox_applet::order::sort_by_key(&mut processes, |process| {
        std::cmp::Reverse(match view.by {
            b'n' => process.pid.unsigned_abs().into(),
            b'm' => process.virtual_bytes,
            b't' => process.ticks,
            _ => spent_by(process),
        })
    });
    if view.reversed {
        processes.reverse();
    }
    for process in processes.into_iter().take(height.saturating_sub(lines.len() + 1)) {
        let kib = process.virtual_bytes >> 10;
        let mut user = names.user(process.uid);
        user.truncate(user.char_indices().nth(8).map_or(user.len(), |(at, _)| at));
        lines.push(format!(
            "{:>5} {:>5} {user:<8} {:<4}{:>6}{:>4}%{:>4}% {}",
            process.pid,
            process.parent,
            state(process),
            kib_text(kib),
            kib * 100 / total,
            spent_by(process) * 100 / sum,
            String::from_utf8_lossy(&process.command()),
        ));
    }
    for line in lines {
        let end = line.char_indices().nth(width).map_or(line.len(), |(at, _)| at);
        // Colours take no room.
        let shown = if line.starts_with('\x1b') { &line[..] } else { &line[..end] };
        writeln!(cx.stdout, "{shown}")?;
    }
    cx.stdout.flush()
}

/// `S`, and whether it is swapped out, and nice.
fn state(process: &Process) -> String {
    let mut text = char::from(process.state).to_string();
    if process.resident_pages == 0 && process.state != b'Z' {
        text.push('W');
    }
    match process.nice {
        ..0 => text.push('<'),
        1.. => text.push('N'),
        0 => {}
    }
    text
}

/// Four places: `7700`, `315m`, `1.2g`.
fn kib_text(kib: u64) -> String {
    let mut tenths = kib * 10;
    let mut unit = "";
    for next in ["m", "g", "t"] {
        if tenths < 100_000 {
            break;
        }
        (tenths, unit) = (tenths / 1024, next);
    }
    if unit.is_empty() || tenths >= 1000 {
        format!("{}{unit}", tenths / 10)
    } else {
        format!("{}.{}{unit}", tenths / 10, tenths % 10)
    }
}

/// A terminal that gives keys at once and does not show them.
struct Terminal(Termios);

impl Terminal {
    fn take(cx: &Context<'_>) -> Option<Self> {
        let old = tcgetattr(cx.stdin).ok()?;
        let mut new = old.clone();
        new.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
        tcsetattr(cx.stdin, OptionalActions::Now, &new).ok()?;
        Some(Self(old))
    }

    fn restore(self, cx: &mut Context<'_>) {
        // Restoring is best effort; the terminal may be gone.
        tcsetattr(cx.stdin, OptionalActions::Now, &self.0).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_take_few_places() {
        for (kib, expected) in
            [(7700, "7700"), (322_560, "315m"), (20_000, "19.5m"), (1 << 24, "16.0g")]
        {
            assert_eq!(kib_text(kib), expected);
        }
    }
}
