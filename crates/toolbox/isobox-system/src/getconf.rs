//! `getconf`: limits and parameters of the system.

use std::ffi::OsStr;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};
use rustix::process::{Resource, getrlimit};

/// The `getconf` applet, which prints system limits and settings.
pub(crate) const GETCONF: Applet = Applet::new(
    "getconf",
    getconf,
    "-a | VARIABLE [PATH]\n\nPrint a system parameter, such as PAGESIZE\n\n\t-a\tPrint all",
);

const SPEC: Spec = Spec::new("a", "");

/// The values that Linux fixes.
const CONSTANTS: [(&str, &str); 13] = [
    ("PATH", "/bin:/usr/bin"),
    ("CHAR_BIT", "8"),
    ("WORD_BIT", "32"),
    ("INT_MAX", "2147483647"),
    ("UINT_MAX", "4294967295"),
    ("HOST_NAME_MAX", "64"),
    ("IOV_MAX", "1024"),
    ("LINE_MAX", "2048"),
    ("LOGIN_NAME_MAX", "256"),
    ("NGROUPS_MAX", "65536"),
    ("PATH_MAX", "4096"),
    ("PIPE_BUF", "4096"),
    ("_POSIX_VERSION", "200809"),
];

fn getconf(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    let mut all = false;
    while arguments.next()?.is_some() {
        all = true;
    }
    let named = usize::from(!all);
    let words = arguments.operands_between(named, named + 1)?;
    let values = values(words.get(named).map_or(OsStr::new("/"), |path| path))?;

    if all {
        for (name, value) in values {
            writeln!(cx.stdout, "{name} = {value}")?;
        }
        return Ok(Status::SUCCESS);
    }
    let found = values.into_iter().find(|(name, _)| words[0] == *name);
    let (_, value) = found.ok_or_else(|| Error::about("unknown variable", &words[0]))?;
    writeln!(cx.stdout, "{value}")?;
    Ok(Status::SUCCESS)
}

fn values(path: &OsStr) -> Result<Vec<(&'static str, String)>> {
    let file_system = rustix::fs::statvfs(path).map_err(|errno| Error::path(path, errno))?;
    let page_bytes = rustix::param::page_size() as u64;
    let processors = rustix::thread::sched_getaffinity(None).map_or(1, |set| set.count());
    let memory = rustix::system::sysinfo();
    let pages = |units: u64| units.saturating_mul(memory.mem_unit.into()) / page_bytes;
    let limit = |resource| getrlimit(resource).current;
    // The kernel gives arguments a quarter of the stack, within these bounds.
    let argument_bytes = (limit(Resource::Stack).unwrap_or(u64::MAX) / 4).clamp(128 << 10, 6 << 20);

    let numbers = [
        ("ARG_MAX", Some(argument_bytes)),
        ("CHILD_MAX", limit(Resource::Nproc)),
        ("CLK_TCK", Some(rustix::param::clock_ticks_per_second())),
        ("LONG_BIT", Some(usize::BITS.into())),
        ("NAME_MAX", Some(file_system.f_namemax)),
        ("OPEN_MAX", limit(Resource::Nofile)),
        ("PAGESIZE", Some(page_bytes)),
        ("PAGE_SIZE", Some(page_bytes)),
        ("_AVPHYS_PAGES", Some(pages(memory.freeram))),
        ("_NPROCESSORS_CONF", Some(processors.into())),
        ("_NPROCESSORS_ONLN", Some(processors.into())),
        ("_PHYS_PAGES", Some(pages(memory.totalram))),
    ];
    let text = |number: Option<u64>| number.map_or("undefined".into(), |number| number.to_string());
    let numbers = numbers.into_iter().map(|(name, number)| (name, text(number)));
    Ok(numbers.chain(CONSTANTS.map(|(name, value)| (name, value.to_owned()))).collect())
}
