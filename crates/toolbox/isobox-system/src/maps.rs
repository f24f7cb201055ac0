//! `pmap`, `pwdx`: a process's memory, and where it is.

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

use crate::process::{self, Process};

/// The `pmap` applet, which prints a process's memory map.
pub(crate) const PMAP: Applet = Applet::new(
    "pmap",
    pmap,
    "[-xq] PID...\n\n\
     Show the memory maps of processes\n\n\
     \t-x\tAlso show resident and dirty sizes\n\
     \t-q\tOmit the header and total",
);
/// The `pwdx` applet, which prints a process's working directory.
pub(crate) const PWDX: Applet =
    Applet::new("pwdx", pwdx, "PID...\n\nPrint the working directories of processes");

const PMAP_SPEC: Spec = Spec::new("xq", "extended:x quiet:q");
const NONE: Spec = Spec::new("", "");

/// One mapping.
#[derive(Default)]
struct Area {
    address: u64,
    kib: u64,
    mode: String,
    name: String,
    resident: u64,
    dirty: u64,
}

fn areas(pid: i32) -> Result<Vec<Area>> {
    let path = format!("/proc/{pid}/smaps");
    let text = std::fs::read(&path).map_err(|error| Error::path(&path, error))?;
    let mut areas: Vec<Area> = Vec::new();
    for line in String::from_utf8_lossy(&text).lines() {
        let mut words = line.split_ascii_whitespace();
        let Some(first) = words.next() else { continue };
        if let Some((start, end)) = first.split_once('-')
            && let (Ok(start), Ok(end)) =
                (u64::from_str_radix(start, 16), u64::from_str_radix(end, 16))
        {
            let mode = words.next().unwrap_or_default().to_owned();
            let rest: Vec<&str> = words.skip(3).collect();
            let name = rest.join(" ");
            areas.push(Area {
                address: start,
                kib: (end - start) >> 10,
                mode,
                name,
                ..Area::default()
            });
        } else if let Some(area) = areas.last_mut() {
            let value = words.next().and_then(|value| value.parse().ok()).unwrap_or(0);
            match first {
                "Rss:" => area.resident = value,
                "Private_Dirty:" | "Shared_Dirty:" => area.dirty += value,
                _ => {}
            }
        }
    }
    Ok(areas)
}

fn find(pid: &std::ffi::OsStr) -> Result<Process> {
    let number = pid.to_str().and_then(|text| text.parse::<i32>().ok());
    let number = number.ok_or_else(|| isobox_applet::number::invalid(pid))?;
    let found = process::all().into_iter().find(|process| process.pid == number);
    found.ok_or_else(|| Error::message(format!("no process {number}")))
}

fn pmap(cx: &mut Context<'_>) -> Result<Status> {
    let mut extended = false;
    let mut quiet = false;
    let mut arguments = cx.parse(&PMAP_SPEC);
    while let Some(option) = arguments.next()? {
        if option == 'x' { extended = true } else { quiet = true }
    }
    for pid in arguments.operands_between(1, usize::MAX)? {
        let outcome = find(&pid).and_then(|process| show(cx, &process, extended, quiet));
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

fn show(cx: &mut Context<'_>, process: &Process, extended: bool, quiet: bool) -> Result<()> {
    let areas = areas(process.pid)?;
    write!(cx.stdout, "{}: ", process.pid)?;
    cx.stdout.put(&[&process.command()[..], b"\n"].concat())?;
    if extended && !quiet {
        writeln!(cx.stdout, "Address             Kbytes     RSS   Dirty Mode  Mapping")?;
    }
    for area in &areas {
        let file = area.name.rsplit('/').next().unwrap_or_default();
        let name = match area.name.as_str() {
            "" => "  [ anon ]",
            "[stack]" => "  [ stack ]",
            _ => file,
        };
        // As `ls` shows rights, with a place for what does not exist any more.
        let mode = format!("{}-", area.mode.replace('p', "-"));
        let address = area.address;
        let kib = area.kib;
        if extended {
            let resident = area.resident;
            let dirty = area.dirty;
            writeln!(cx.stdout, "{address:016x} {kib:>9} {resident:>7} {dirty:>7} {mode} {name}")?;
        } else {
            writeln!(cx.stdout, "{address:016x} {kib:>6}K {mode} {name}")?;
        }
    }
    let sum = |value: fn(&Area) -> u64| areas.iter().map(value).sum::<u64>();
    let total = sum(|area| area.kib);
    if quiet {
        return Ok(());
    }
    if extended {
        let resident = sum(|area| area.resident);
        let dirty = sum(|area| area.dirty);
        writeln!(cx.stdout, "---------------- ------- ------- -------")?;
        writeln!(cx.stdout, "total kB         {total:>9} {resident:>7} {dirty:>7}")
    } else {
        writeln!(cx.stdout, " total {total:>16}K")
    }
}

fn pwdx(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    for operand in arguments.operands_between(1, usize::MAX)? {
        let text = operand.to_string_lossy();
        let pid = text.rsplit('/').next().unwrap_or_default();
        if pid.parse::<u32>().is_err() {
            return Err(isobox_applet::number::invalid(&operand));
        }
        match std::fs::read_link(format!("/proc/{pid}/cwd")) {
            Ok(path) => writeln!(cx.stdout, "{text}: {}", path.display())?,
            Err(error) => cx.report(&Error::path(&operand, error)),
        }
    }
    Ok(cx.status())
}
