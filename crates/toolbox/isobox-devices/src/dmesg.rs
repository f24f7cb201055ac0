//! `dmesg`: the kernel's messages.

use std::io::Read;

use isobox_applet::time::{Civil, now};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::kernel_log::{Action, control, read_all};

/// The `dmesg` applet, which prints the kernel's log.
pub(crate) const DMESG: Applet = Applet::new(
    "dmesg",
    dmesg,
    "[-cCrTtwx] [-n LEVEL] [-l LEVEL,...] [-s BYTES]\n\n\
     Show or manage the kernel log buffer\n\n\
     \t-c\tClear the buffer after printing\n\
     \t-C\tClear the buffer\n\
     \t-n LEVEL\tSet the console log level (1 to 8)\n\
     \t-r\tRaw output with <N> level prefixes; -x: decode the levels\n\
     \t-l LEVELS\tFilter by level: emerg alert crit err warn notice info debug\n\
     \t-T\tHuman-readable timestamps\n\
     \t-t\tOmit timestamps\n\
     \t-w\tFollow: wait for new messages\n\
     \t-s BYTES\tBuffer size",
)
.at(Place::Bin);

const SPEC: Spec = Spec::new(
    "cCrTtwHkxn:l:s:DE",
    "read-clear:c clear:C console-level=:n raw:r level=:l ctime:T notime:t follow:w \
     buffer-size=:s console-off:D console-on:E kernel:k decode:x",
);

const LEVELS: [&str; 8] = ["emerg", "alert", "crit", "err", "warn", "notice", "info", "debug"];
/// The syslog facilities. Nearly all messages here are the kernel's.
const FACILITIES: [&str; 12] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp",
];

#[derive(Default)]
struct Form {
    raw: bool,
    words: bool,
    dates: bool,
    no_times: bool,
    levels: Vec<u32>,
}

fn dmesg(cx: &mut Context<'_>) -> Result<Status> {
    let mut form = Form::default();
    let mut clear = false;
    let mut follow = false;
    let mut limit = None;
    let fail = |error| Error::path("klogctl", error);
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => clear = true,
            'r' => form.raw = true,
            'x' => form.words = true,
            'T' => form.dates = true,
            't' => form.no_times = true,
            'w' => follow = true,
            'l' => form.levels = levels(&arguments.text()?)?,
            's' => limit = Some(number::size(&arguments.value())? as usize),
            'n' => {
                let text = arguments.text()?;
                let named = LEVELS.iter().position(|level| *level == text);
                let level = named.map(|level| level + 1).or_else(|| text.parse().ok());
                let level = level.filter(|level| (1..=8).contains(level));
                let level = level.ok_or_else(|| number::invalid(text.as_ref()))?;
                control(Action::ConsoleLevel, level as i32).map_err(fail)?;
                return Ok(Status::SUCCESS);
            }
            'C' | 'D' | 'E' => {
                let action = match option {
                    'C' => Action::Clear,
                    'D' => Action::ConsoleOff,
                    _ => Action::ConsoleOn,
                };
                control(action, 0).map_err(fail)?;
                return Ok(Status::SUCCESS);
            }
            // Accepted for compatibility; no effect.
            'H' | 'k' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    if follow {
        return form.follow(cx);
    }
    let capacity = control(Action::Capacity, 0).unwrap_or(1 << 20);
    let text = read_all(limit.unwrap_or(capacity), clear).map_err(fail)?;
    for line in text.split(|&byte| byte == b'\n').filter(|line| !line.is_empty()) {
        form.put(cx, line)?;
    }
    Ok(Status::SUCCESS)
}

fn levels(list: &str) -> Result<Vec<u32>> {
    list.split(',')
        .map(|name| {
            let level = LEVELS.iter().position(|level| *level == name);
            level
                .map(|level| level as u32)
                .ok_or_else(|| Error::usage(format!("unknown level '{name}'")))
        })
        .collect()
}

impl Form {
    /// A line `<LEVEL>[SECONDS] TEXT`.
    fn put(&self, cx: &mut Context<'_>, line: &[u8]) -> Result<()> {
        let (level, rest) = level_of(line);
        if !self.levels.is_empty() && !level.is_some_and(|level| self.levels.contains(&(level & 7)))
        {
            return Ok(());
        }
        if self.raw {
            cx.stdout.put(line)?;
            return cx.stdout.put(b"\n");
        }
        if let Some(level) = level.filter(|_| self.words) {
            let facility = FACILITIES.get(level as usize >> 3).unwrap_or(&"");
            write!(cx.stdout, "{facility:<6}:{:<6}: ", LEVELS[level as usize & 7])?;
        }
        match time_of(rest).filter(|_| self.dates || self.no_times) {
            Some((seconds, text)) => {
                if self.dates {
                    let up = rustix::time::clock_gettime(rustix::time::ClockId::Boottime).tv_sec;
                    let date =
                        Civil::local(now().0 - up + seconds, 0).format("%a %b %e %H:%M:%S %Y");
                    write!(cx.stdout, "[{date}] ")?;
                }
                cx.stdout.put(text)?;
            }
            None => cx.stdout.put(rest)?,
        }
        cx.stdout.put(b"\n")
    }

    /// `/dev/kmsg` gives one message at each read: `LEVEL,NUMBER,MICROSECONDS,FLAGS;TEXT`.
    fn follow(&self, cx: &mut Context<'_>) -> Result<Status> {
        let path = "/dev/kmsg";
        let mut file = std::fs::File::open(path).map_err(|error| Error::path(path, error))?;
        let mut buffer = vec![0; 8192];
        loop {
            let length = match file.read(&mut buffer) {
                Ok(0) => return Ok(Status::SUCCESS),
                Ok(length) => length,
                // Some were overwritten before they were read.
                Err(error) if matches!(error.raw_os_error(), Some(4 | 32)) => continue,
                Err(error) => return Err(Error::path(path, error)),
            };
            let record = &buffer[..length];
            let Some(at) = memchr::memchr(b';', record) else { continue };
            let head = String::from_utf8_lossy(&record[..at]);
            let mut fields = head.split(',');
            let level = fields.next().unwrap_or("6");
            let micros: u64 = fields.nth(1).and_then(|text| text.parse().ok()).unwrap_or(0);
            let text = record[at + 1..].split(|&byte| byte == b'\n').next().unwrap_or_default();
            let mut line =
                format!("<{level}>[{:5}.{:06}] ", micros / 1_000_000, micros % 1_000_000)
                    .into_bytes();
            line.extend_from_slice(text);
            self.put(cx, &line)?;
            cx.stdout.flush()?;
        }
    }
}

fn level_of(line: &[u8]) -> (Option<u32>, &[u8]) {
    let split = || {
        let rest = line.strip_prefix(b"<")?;
        let end = memchr::memchr(b'>', rest)?;
        let level = std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?;
        Some((Some(level), &rest[end + 1..]))
    };
    split().unwrap_or((None, line))
}

fn time_of(line: &[u8]) -> Option<(i64, &[u8])> {
    let rest = line.strip_prefix(b"[")?;
    let end = memchr::memchr(b']', rest)?;
    let text = std::str::from_utf8(&rest[..end]).ok()?;
    let seconds = text.trim().split('.').next()?.parse().ok()?;
    let after = &rest[end + 1..];
    Some((seconds, after.strip_prefix(b" ").unwrap_or(after)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_taken_apart() {
        assert_eq!(level_of(b"<30>[  1.5] a"), (Some(30), &b"[  1.5] a"[..]));
        assert_eq!(level_of(b"<x> a"), (None, &b"<x> a"[..]));
        assert_eq!(time_of(b"[  12.5] a"), Some((12, &b"a"[..])));
        assert_eq!(time_of(b"[x] a"), None);
    }
}
