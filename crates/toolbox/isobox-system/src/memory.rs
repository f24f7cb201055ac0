//! `free`, `uptime` and `nproc`: report the machine's memory, load and processors.

use std::collections::HashMap;

use isobox_applet::time::{Civil, now};
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};

/// The `free` applet, which reports memory usage.
pub(crate) const FREE: Applet = Applet::new(
    "free",
    free,
    "[-bkmgh]\n\n\
     Show memory usage\n\n\
     \t-b\tIn bytes\n\
     \t-k\tIn KiB (default)\n\
     \t-m\tIn MiB\n\
     \t-g\tIn GiB\n\
     \t-h\tHuman-readable sizes",
);

const FREE_SPEC: Spec = Spec::new("bkmgh", "bytes:b kibi:k mebi:m gibi:g human:h");

fn free(cx: &mut Context<'_>) -> Result<Status> {
    let mut unit = 'k';
    let mut arguments = cx.parse(&FREE_SPEC);
    while let Some(option) = arguments.next()? {
        unit = option;
    }
    arguments.operands_between(0, 0)?;

    let memory = meminfo()?;
    let kib = |name: &str| memory.get(name).copied().unwrap_or(0);
    let cache = kib("Buffers") + kib("Cached") + kib("SReclaimable");
    let total = kib("MemTotal");
    let used = total.saturating_sub(kib("MemFree") + cache);
    let show = |kib: u64| match unit {
        'b' => (kib << 10).to_string(),
        'm' => (kib >> 10).to_string(),
        'g' => (kib >> 20).to_string(),
        'h' => number::human(kib << 10, 1024),
        _ => kib.to_string(),
    };

    writeln!(
        cx.stdout,
        "              total        used        free      shared  buff/cache   available"
    )?;
    write!(cx.stdout, "Mem:  ")?;
    for value in [total, used, kib("MemFree"), kib("Shmem"), cache, kib("MemAvailable")] {
        write!(cx.stdout, " {:>11}", show(value))?;
    }

    write!(cx.stdout, "\nSwap: ")?;
    let swap = kib("SwapTotal");
    for value in [swap, swap.saturating_sub(kib("SwapFree")), kib("SwapFree")] {
        write!(cx.stdout, " {:>11}", show(value))?;
    }
    cx.stdout.put(b"\n")?;
    Ok(Status::SUCCESS)
}

/// Reads `/proc/meminfo`, whose sizes are in KiB.
fn meminfo() -> Result<HashMap<String, u64>> {
    let path = "/proc/meminfo";
    let text = std::fs::read_to_string(path).map_err(|error| Error::path(path, error))?;
    let line = |line: &str| {
        let (name, rest) = line.split_once(':')?;
        let value = rest.trim().trim_end_matches(" kB").parse().ok()?;
        Some((name.to_owned(), value))
    };
    Ok(text.lines().filter_map(line).collect())
}

/// The `uptime` applet, which reports the uptime and load.
pub(crate) const UPTIME: Applet = Applet::new(
    "uptime",
    uptime,
    "[-ps]\n\n\
     Show the uptime and load averages\n\n\
     \t-p\tPrint only the uptime, in words\n\
     \t-s\tPrint the boot time",
);

const UPTIME_SPEC: Spec = Spec::new("ps", "pretty:p since:s");

/// Returns the seconds since the boot.
pub(crate) fn uptime_seconds() -> f64 {
    let text = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    let first = text.split_ascii_whitespace().next().and_then(|number| number.parse().ok());
    first.unwrap_or_else(|| rustix::system::sysinfo().uptime as f64)
}

fn uptime(cx: &mut Context<'_>) -> Result<Status> {
    let mut form = None;
    let mut arguments = cx.parse(&UPTIME_SPEC);
    while let Some(option) = arguments.next()? {
        form = Some(option);
    }
    arguments.operands_between(0, 0)?;

    let up = uptime_seconds() as i64;
    let (now, _) = now();
    match form {
        Some('s') => {
            let since = Civil::local(now - up, 0).format("%F %T");
            writeln!(cx.stdout, "{since}")?;
        }
        Some(_) => writeln!(cx.stdout, "up {}", in_words(up))?,
        None => {
            let time = Civil::local(now, 0).format("%T");
            let users = isobox_applet::utmp::sessions().len();
            let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
            let load: Vec<&str> = load.split_ascii_whitespace().take(3).collect();
            writeln!(
                cx.stdout,
                " {time} up {},  {users} users,  load average: {}",
                since(up),
                load.join(", ")
            )?;
        }
    }
    Ok(Status::SUCCESS)
}

/// Formats an uptime as `3 days,  4:05`, with `5 min` for the part below an hour.
fn since(seconds: i64) -> String {
    let days = seconds / 86_400;
    let hours = seconds / 3600 % 24;
    let minutes = seconds / 60 % 60;
    let time = if hours > 0 { format!("{hours:2}:{minutes:02}") } else { format!("{minutes} min") };
    match days {
        0 => time,
        1 => format!("1 day, {time}"),
        days => format!("{days} days, {time}"),
    }
}

/// Formats an uptime for `-p`: `1 day, 2 hours, 3 minutes`.
fn in_words(seconds: i64) -> String {
    let parts = [
        (seconds / 604_800, "week"),
        (seconds / 86_400 % 7, "day"),
        (seconds / 3600 % 24, "hour"),
        (seconds / 60 % 60, "minute"),
    ];
    let words: Vec<String> = parts
        .iter()
        .filter(|(count, unit)| *count > 0 || *unit == "minute")
        .map(|(count, unit)| format!("{count} {unit}{}", if *count == 1 { "" } else { "s" }))
        .collect();
    words.join(", ")
}

/// The `nproc` applet, which prints the number of processors.
pub(crate) const NPROC: Applet = Applet::new(
    "nproc",
    nproc,
    "[--all] [--ignore=N]\n\n\
     Print the number of available CPUs\n\n\
     \t--all\tPrint the number of installed CPUs\n\
     \t--ignore=N\tExclude N CPUs, leaving at least one",
)
.in_process();

const NPROC_SPEC: Spec = Spec::new("", "all ignore=");
const OPT_ALL: char = NPROC_SPEC.long_only("all");
const OPT_IGNORE: char = NPROC_SPEC.long_only("ignore");

fn nproc(cx: &mut Context<'_>) -> Result<Status> {
    let mut all = false;
    let mut ignored = 0;
    let mut arguments = cx.parse(&NPROC_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            OPT_ALL => all = true,
            OPT_IGNORE => ignored = number::unsigned(&arguments.value())?,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;

    let available =
        || rustix::thread::sched_getaffinity(None).map_or(1, |set| u64::from(set.count()));
    // As in GNU's `nproc`, OpenMP's variables override the count. Of a list, the first number
    // counts.
    let variable = |name: &str| {
        let value = cx.variables.get(name)?.into_string().ok()?;
        value.split(',').next()?.trim().parse().ok().filter(|&count: &u64| count > 0)
    };

    let count = if all {
        present().unwrap_or_else(available)
    } else {
        let count = variable("OMP_NUM_THREADS").unwrap_or_else(available);
        count.min(variable("OMP_THREAD_LIMIT").unwrap_or(u64::MAX))
    };
    writeln!(cx.stdout, "{}", count.saturating_sub(ignored).max(1))?;
    Ok(Status::SUCCESS)
}

/// Counts the installed processors, from a list such as `0-3,8`.
fn present() -> Option<u64> {
    let list = std::fs::read_to_string("/sys/devices/system/cpu/present").ok()?;
    list.trim()
        .split(',')
        .map(|part| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            last.checked_sub(first).map(|more| more + 1)
        })
        .sum()
}
