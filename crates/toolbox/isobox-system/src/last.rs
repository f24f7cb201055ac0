//! `last`: who was logged in, as `/var/log/wtmp` remembers it.

use isobox_applet::time::Civil;
use isobox_applet::utmp::{self, Record};
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};

/// The `last` applet, which lists past logins.
pub(crate) const LAST: Applet = Applet::new(
    "last",
    last,
    "[-W] [-f FILE] [-n COUNT]\n\n\
     Show recent logins\n\n\
     \t-W\tDo not truncate host names\n\
     \t-f FILE\tLogin records to read (default /var/log/wtmp)\n\
     \t-n COUNT\tShow at most COUNT lines",
);

const SPEC: Spec = Spec::new("Wf:n:", "fullnames:W file=:f limit=:n");

/// The event that ended the sessions without a logout record.
#[derive(Clone, Copy)]
enum End {
    /// The machine still runs.
    None,
    Shutdown(i64),
    Crash(i64),
}

fn last(cx: &mut Context<'_>) -> Result<Status> {
    let mut wide = false;
    let mut path = utmp::HISTORY.into();
    let mut limit = usize::MAX;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'W' => wide = true,
            'f' => path = arguments.value(),
            'n' => limit = usize::try_from(number::unsigned(&arguments.value())?).unwrap_or(limit),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let mut bytes = Vec::new();
    let mut input = cx.open_file(&path)?;
    input.read_to_end(&mut bytes).map_err(|error| Error::path(&path, error))?;
    let records = utmp::parse(&bytes);
    let mut lines = Vec::new();
    // From the newest to the oldest: an end is met before its beginning.
    let mut ends = Vec::<&Record>::new();
    let mut all = End::None;
    let mut stopped = None;
    for record in records.iter().rev() {
        let is_system = record.line.starts_with('~');
        match record.kind {
            _ if is_system && record.user == "shutdown" => {
                (all, stopped) = (End::Shutdown(record.seconds), Some(record.seconds));
                ends.clear();
            }
            utmp::BOOT_TIME => {
                let end = stopped.take().unwrap_or_else(|| isobox_applet::time::now().0);
                let shown = Record { line: "system boot".into(), ..record.clone() };
                lines.push(line(&shown, &clock(end), &duration(record, end), wide));
                all = End::Crash(record.seconds);
                ends.clear();
            }
            utmp::DEAD_PROCESS if !record.line.is_empty() => ends.push(record),
            utmp::USER_PROCESS if !record.line.is_empty() && !record.user.is_empty() => {
                let own = ends.iter().position(|end| end.line == record.line);
                let (until, how_long) = match (own.map(|at| ends.remove(at).seconds), all) {
                    (Some(end), _) => (clock(end), duration(record, end)),
                    (None, End::Shutdown(end)) => ("- down".into(), duration(record, end)),
                    (None, End::Crash(end)) => ("- crash".into(), duration(record, end)),
                    (None, End::None) if is_alive(record.pid) => {
                        ("  still".into(), "logged in".into())
                    }
                    (None, End::None) => ("   gone".into(), "- no logout".into()),
                };
                lines.push(line(record, &until, &how_long, wide));
                // Whoever came before on this line was gone by then.
                ends.retain(|end| end.line != record.line);
                ends.push(record);
            }
            _ => {}
        }
    }
    for line in lines.iter().take(limit) {
        writeln!(cx.stdout, "{line}")?;
    }
    let first = match records.first() {
        Some(record) => record.seconds,
        None => rustix::fs::fstat(&input).map_or(0, |status| status.st_ctime),
    };
    writeln!(cx.stdout, "\nwtmp begins {}", Civil::local(first, 0).format("%a %b %e %H:%M:%S %Y"))?;
    Ok(Status::SUCCESS)
}

fn is_alive(pid: i32) -> bool {
    pid > 0 && std::path::Path::new(&format!("/proc/{pid}")).exists()
}

fn clock(seconds: i64) -> String {
    Civil::local(seconds, 0).format("- %H:%M")
}

/// `(0+01:30)`: days, hours, minutes.
fn duration(record: &Record, end: i64) -> String {
    let minutes = (end - record.seconds).max(0) / 60;
    format!("({}+{:02}:{:02})", minutes / 1440, minutes / 60 % 24, minutes % 60)
}

fn line(record: &Record, until: &str, how_long: &str, wide: bool) -> String {
    let host = if wide { 46 } else { 16 };
    let since = Civil::local(record.seconds, 0).format("%a %b %e %H:%M");
    let user = &record.user;
    let line = &record.line;
    let from = &record.host;
    format!("{user:<8.8} {line:<12.12} {from:<host$.host$} {since} {until:<7.7} {how_long}")
}
