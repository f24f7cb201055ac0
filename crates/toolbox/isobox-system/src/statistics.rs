//! `vmstat`, `iostat`, `mpstat`: how busy the machine is, again and again.

use std::time::Duration;

use isobox_applet::time::{Civil, now};
use isobox_applet::{Applet, Context, Place, Result, Spec, Status, number};

use crate::counters::{
    Disk, GUEST, GUEST_NICE, IDLE, IO_WAIT, IRQ, Machine, NICE, SOFT_IRQ, STEAL, SYSTEM, Ticks,
    USER, Values, disks, spent,
};
use crate::memory::uptime_seconds;

/// The `vmstat` applet, which reports memory and system activity.
pub(crate) const VMSTAT: Applet = Applet::new(
    "vmstat",
    vmstat,
    "[-anw] [-S UNIT] [SECONDS [COUNT]]\n\n\
     Report process, memory, I/O and CPU statistics\n\n\
     \t-a\tActive and inactive memory\n\
     \t-n\tPrint the header only once\n\
     \t-S UNIT\tk (1000), K (default), m, M",
);
/// The `iostat` applet, which reports processor and disk activity.
pub(crate) const IOSTAT: Applet = Applet::new(
    "iostat",
    iostat,
    "[-cdtzkm] [ALL | DISK...] [SECONDS [COUNT]]\n\n\
     Report CPU and disk I/O statistics\n\n\
     \t-c\tCPU statistics only\n\
     \t-d\tDisk statistics only\n\
     \t-t\tPrint a timestamp\n\
     \t-z\tOmit idle devices\n\
     \t-k, -m\tIn KiB, MiB instead of blocks",
)
.at(Place::Bin);
/// The `mpstat` applet, which reports each processor's activity.
pub(crate) const MPSTAT: Applet = Applet::new(
    "mpstat",
    mpstat,
    "[-P N,...|ALL] [SECONDS [COUNT]]\n\n\
     Report CPU statistics\n\n\
     \t-P\tReport these CPUs individually",
)
.at(Place::Bin);

const VMSTAT_SPEC: Spec = Spec::new("anwS:", "active:a one-header:n unit=:S wide:w");
const IOSTAT_SPEC: Spec = Spec::new("cdtzkm", "");
const MPSTAT_SPEC: Spec = Spec::new("AuP:", "");

/// The number of reports and the pause between them.
struct Pace {
    pause: Duration,
    /// Nothing for ever.
    left: Option<u64>,
}

impl Pace {
    /// Reads the last numbers of the operands.
    fn take(words: &mut Vec<std::ffi::OsString>) -> Result<Self> {
        let is_number = |word: &std::ffi::OsString| {
            word.to_str().is_some_and(|word| word.parse::<f64>().is_ok())
        };
        let from = words.iter().rposition(|word| !is_number(word)).map_or(0, |at| at + 1);
        let numbers = words.split_off(from);
        let pause = numbers.first().map(|text| number::seconds(text)).transpose()?;
        let count = numbers.get(1).map(|text| number::unsigned(text)).transpose()?;
        // Without a pause there is one report.
        let left = if pause.is_some() { count } else { Some(1) };
        Ok(Self { pause: pause.unwrap_or_default(), left })
    }

    /// Waits for the next turn; false after the last.
    fn next(&mut self, cx: &mut Context<'_>) -> Result<bool> {
        cx.stdout.flush()?;
        if let Some(left) = &mut self.left {
            *left = left.saturating_sub(1);
            if *left == 0 {
                return Ok(false);
            }
        }
        std::thread::sleep(self.pause);
        Ok(true)
    }
}

fn vmstat(cx: &mut Context<'_>) -> Result<Status> {
    /// Lines between two headers.
    const SCREEN: usize = 22;
    let mut active = false;
    let mut one_header = false;
    let mut unit = 1024;
    let mut arguments = cx.parse(&VMSTAT_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => active = true,
            'n' => one_header = true,
            'S' => {
                let text = arguments.value();
                let units = [("k", 1000), ("K", 1024), ("m", 1_000_000), ("M", 1 << 20)];
                let found = units.iter().find(|(name, _)| text == *name);
                unit =
                    found.ok_or_else(|| isobox_applet::Error::usage("-S must be k, K, m or M"))?.1;
            }
            // Accepted for compatibility; no effect.
            'w' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut words = arguments.operands();
    let mut pace = Pace::take(&mut words)?;
    if !words.is_empty() {
        return Err(isobox_applet::Error::usage(""));
    }
    let mut before = Machine::default();
    let mut paging_before = [0; 4];
    let mut seconds = uptime_seconds();
    for line in 0.. {
        if line == 0 || !one_header && line % SCREEN == 0 {
            let (third, fourth) = if active { ("inact", "active") } else { (" buff", " cache") };
            write!(
                cx.stdout,
                "procs -----------memory---------- ---swap-- -----io---- -system-- ------cpu-----\n \
                 r  b   swpd   free  {third} {fourth}   si   so    bi    bo   in   cs us sy id wa st\n"
            )?;
        }
        let machine = Machine::read()?;
        let memory = Values::read("/proc/meminfo")?;
        let paging = Values::read("/proc/vmstat")?;
        let paging = ["pswpin", "pswpout", "pgpgin", "pgpgout"].map(|name| paging.get(name));
        let size = |kib: u64| kib * 1024 / unit;
        let rate =
            |now: u64, before: u64| (now.saturating_sub(before) as f64 / seconds.max(0.01)) as u64;
        let page_kib = rustix::param::page_size() as u64 / 1024;
        let [swapped_in, swapped_out, read, written] =
            std::array::from_fn(|at| rate(paging[at], paging_before[at]));
        let (third, fourth) = if active {
            (memory.get("Inactive"), memory.get("Active"))
        } else {
            (memory.get("Buffers"), memory.get("Cached") + memory.get("SReclaimable"))
        };
        let (ticks, sum) = spent(&machine.total(), &before.total());
        let percent = |ticks: u64| (ticks * 100 + sum / 2) / sum;
        writeln!(
            cx.stdout,
            "{:2} {:2} {:6} {:6} {:6} {:6} {:4} {:4} {:5} {:5} {:4} {:4} {:2} {:2} {:2} {:2} {:2}",
            machine.running,
            machine.blocked,
            size(memory.get("SwapTotal") - memory.get("SwapFree")),
            size(memory.get("MemFree")),
            size(third),
            size(fourth),
            size(swapped_in * page_kib),
            size(swapped_out * page_kib),
            read,
            written,
            rate(machine.interrupts, before.interrupts),
            rate(machine.switches, before.switches),
            percent(ticks[USER] + ticks[NICE]),
            percent(ticks[SYSTEM] + ticks[IRQ] + ticks[SOFT_IRQ]),
            percent(ticks[IDLE]),
            percent(ticks[IO_WAIT]),
            percent(ticks[STEAL]),
        )?;
        (before, paging_before) = (machine, paging);
        let looked = std::time::Instant::now();
        if !pace.next(cx)? {
            break;
        }
        seconds = looked.elapsed().as_secs_f64();
    }
    Ok(Status::SUCCESS)
}

/// `Linux 6.1.0 (host)  12/18/26  _x86_64_  (2 CPU)`
fn put_title(cx: &mut Context<'_>, machine: &Machine) -> Result<()> {
    let system = rustix::system::uname();
    writeln!(
        cx.stdout,
        "{} {} ({}) \t{} \t_{}_\t({} CPU)\n",
        system.sysname().to_string_lossy(),
        system.release().to_string_lossy(),
        system.nodename().to_string_lossy(),
        Civil::local(now().0, 0).format("%m/%d/%y"),
        system.machine().to_string_lossy(),
        machine.processors.len().saturating_sub(1),
    )
}

/// Shares in hundredths of a percent, so that no more than whole numbers is needed.
fn put_shares(cx: &mut Context<'_>, ticks: &[u64], sum: u64) -> Result<()> {
    for ticks in ticks {
        let share = (ticks * 10_000 + sum / 2) / sum;
        write!(cx.stdout, " {:>4}.{:02}", share / 100, share % 100)?;
    }
    cx.stdout.put(b"\n")
}

fn iostat(cx: &mut Context<'_>) -> Result<Status> {
    let mut processors = false;
    let mut devices = false;
    let mut times = false;
    let mut skip_idle = false;
    let mut unit = 1;
    let mut unit_name = "Blk";
    let mut arguments = cx.parse(&IOSTAT_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => processors = true,
            'd' => devices = true,
            't' => times = true,
            'z' => skip_idle = true,
            'k' => (unit, unit_name) = (2, "kB"),
            'm' => (unit, unit_name) = (2048, "MB"),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if !processors && !devices {
        (processors, devices) = (true, true);
    }
    let mut wanted = arguments.operands();
    let mut pace = Pace::take(&mut wanted)?;
    let all = wanted.iter().any(|name| name == "ALL");
    let mut before = Machine::default();
    let mut disks_before = Vec::new();
    let mut seconds = uptime_seconds();
    put_title(cx, &Machine::read()?)?;
    loop {
        let looked = std::time::Instant::now();
        let machine = Machine::read()?;
        let disks = disks()?;
        if times {
            writeln!(cx.stdout, "{}", Civil::local(now().0, 0).format("%m/%d/%y %H:%M:%S"))?;
        }
        if processors {
            writeln!(cx.stdout, "avg-cpu:  %user   %nice %system %iowait  %steal   %idle")?;
            let (ticks, sum) = spent(&machine.total(), &before.total());
            let system = ticks[SYSTEM] + ticks[IRQ] + ticks[SOFT_IRQ];
            cx.stdout.put(b"        ")?;
            let shares =
                [ticks[USER], ticks[NICE], system, ticks[IO_WAIT], ticks[STEAL], ticks[IDLE]];
            put_shares(cx, &shares, sum)?;
            cx.stdout.put(b"\n")?;
        }
        if devices {
            writeln!(
                cx.stdout,
                "Device:            tps   {unit_name}_read/s   {unit_name}_wrtn/s   {unit_name}_read   {unit_name}_wrtn"
            )?;
            let unknown = Disk::default();
            for disk in &disks {
                let is_whole = std::path::Path::new("/sys/block").join(&disk.name).exists();
                if !(all
                    || wanted.is_empty() && is_whole
                    || wanted.iter().any(|name| *name == *disk.name))
                {
                    continue;
                }
                let old = disks_before
                    .iter()
                    .find(|old: &&Disk| old.name == disk.name)
                    .unwrap_or(&unknown);
                let read = disk.sectors_read.saturating_sub(old.sectors_read);
                let written = disk.sectors_written.saturating_sub(old.sectors_written);
                let requests = (disk.reads + disk.writes).saturating_sub(old.reads + old.writes);
                if skip_idle && requests == 0 {
                    continue;
                }
                let rate = |count: u64, unit: u64| count as f64 / unit as f64 / seconds.max(0.01);
                writeln!(
                    cx.stdout,
                    "{:<13} {:>8.2} {:>12.2} {:>12.2} {:>10} {:>10}",
                    disk.name,
                    rate(requests, 1),
                    rate(read, unit),
                    rate(written, unit),
                    read / unit,
                    written / unit,
                )?;
            }
            cx.stdout.put(b"\n")?;
        }
        (before, disks_before) = (machine, disks);
        if !pace.next(cx)? {
            return Ok(Status::SUCCESS);
        }
        seconds = looked.elapsed().as_secs_f64();
    }
}

fn mpstat(cx: &mut Context<'_>) -> Result<Status> {
    let mut wanted = vec![String::new()];
    let mut arguments = cx.parse(&MPSTAT_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'P' => {
                wanted = arguments.text()?.split(',').map(str::to_owned).collect();
                let is_none = |name: &&String| *name != "ALL" && name.parse::<u32>().is_err();
                if let Some(other) = wanted.iter().find(is_none) {
                    return Err(isobox_applet::number::invalid(other.as_ref()));
                }
            }
            'A' => wanted = vec!["ALL".to_owned()],
            // Accepted for compatibility; no effect.
            'u' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut words = arguments.operands();
    let mut pace = Pace::take(&mut words)?;
    if !words.is_empty() {
        return Err(isobox_applet::Error::usage(""));
    }
    let is_wanted = |name: &str| wanted.iter().any(|wanted| wanted == "ALL" || wanted == name);
    let first = Machine::read()?;
    put_title(cx, &first)?;
    // The first report is of all the time since the start, unless more are asked for.
    let repeats = !pace.pause.is_zero();
    let mut before = if repeats { first.clone() } else { Machine::default() };
    if repeats {
        std::thread::sleep(pace.pause);
    }
    let mut last;
    loop {
        let machine = Machine::read()?;
        let time = Civil::local(now().0, 0).format("%H:%M:%S");
        put_processors(cx, &time, &machine, &before, &is_wanted)?;
        cx.stdout.put(b"\n")?;
        last = machine.clone();
        before = machine;
        if !pace.next(cx)? {
            break;
        }
    }
    if repeats {
        put_processors(cx, "Average:", &last, &first, &is_wanted)?;
    }
    Ok(Status::SUCCESS)
}

fn put_processors(
    cx: &mut Context<'_>,
    time: &str,
    machine: &Machine,
    before: &Machine,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<()> {
    writeln!(
        cx.stdout,
        "{time:<11}  CPU    %usr   %nice    %sys %iowait    %irq   %soft  %steal  %guest  %gnice   %idle"
    )?;
    for (at, (name, ticks)) in
        machine.processors.iter().enumerate().filter(|(_, (name, _))| is_wanted(name))
    {
        let old: Ticks = before.processors.get(at).map(|(_, ticks)| *ticks).unwrap_or_default();
        let (ticks, sum) = spent(ticks, &old);
        let shown = if name.is_empty() { "all" } else { name };
        write!(cx.stdout, "{time:<11} {shown:>4}")?;
        let shares = [
            ticks[USER] - ticks[GUEST].min(ticks[USER]),
            ticks[NICE] - ticks[GUEST_NICE].min(ticks[NICE]),
            ticks[SYSTEM],
            ticks[IO_WAIT],
            ticks[IRQ],
            ticks[SOFT_IRQ],
            ticks[STEAL],
            ticks[GUEST],
            ticks[GUEST_NICE],
            ticks[IDLE],
        ];
        put_shares(cx, &shares, sum)?;
    }
    Ok(())
}
