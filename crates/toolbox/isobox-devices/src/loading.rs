//! `insmod`, `rmmod`: modules by file and name.

use std::ffi::{CString, OsString};
use std::fs::File;
use std::path::Path;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use rustix::io::Errno;
use rustix::system::{delete_module, finit_module, init_module};

use crate::unpacked;

/// The `insmod` applet, which loads a kernel module from a file.
pub(crate) const INSMOD: Applet =
    Applet::new("insmod", insmod, "FILE [SETTING=VALUE]...\n\nLoad a kernel module")
        .at(Place::Sbin);

const INSMOD_SPEC: Spec = Spec::new("+fsv", "force:f verbose:v syslog:s");

fn insmod(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&INSMOD_SPEC);
    arguments.skip_options()?;
    let words = arguments.operands_between(1, usize::MAX)?;
    let settings: Vec<String> =
        words[1..].iter().map(|word| quoted(&word.to_string_lossy())).collect();
    match load(cx, Path::new(&words[0]), &settings.join(" "))? {
        Ok(()) => Ok(Status::SUCCESS),
        Err(errno) => Err(Error::doing("can't insert", &words[0], std::io::Error::from(errno))),
    }
}

/// The kernel splits settings at blanks that are not in quotes.
pub(crate) fn quoted(word: &str) -> String {
    match word.split_once('=') {
        Some((name, value)) if value.contains(' ') && !value.starts_with('"') => {
            format!("{name}=\"{value}\"")
        }
        _ => word.to_owned(),
    }
}

/// Loads a file; the inner result is what the kernel says.
pub(crate) fn load(cx: &mut Context<'_>, path: &Path, settings: &str) -> Result<Result<(), Errno>> {
    let settings = CString::new(settings)
        .map_err(|_| Error::usage("a module parameter contains a NUL byte"))?;
    if unpacked::is_packed(path) {
        let image = unpacked::read(cx, path)?;
        return Ok(init_module(&image, &settings));
    }
    let file = File::open(path).map_err(|error| Error::doing("can't insert", path, error))?;
    Ok(match finit_module(&file, &settings, 0) {
        // Linux before 3.8.
        Err(Errno::NOSYS) => init_module(&unpacked::read(cx, path)?, &settings),
        other => other,
    })
}

/// The `rmmod` applet, which unloads kernel modules.
pub(crate) const RMMOD: Applet = Applet::new(
    "rmmod",
    rmmod,
    "[-afw] MODULE...\n\n\
     Unload kernel modules\n\n\
     \t-w\tWait until the module is unused\n\
     \t-f\tForce unloading\n\
     \t-a\tUnload all unused modules",
)
.at(Place::Sbin);

const RMMOD_SPEC: Spec = Spec::new("wfasv", "wait:w force:f all:a syslog:s verbose:v");

/// `O_NONBLOCK`, `O_TRUNC`, as the kernel reads them here.
const AT_ONCE: i32 = 0x800;
const BY_FORCE: i32 = 0x200;

fn rmmod(cx: &mut Context<'_>) -> Result<Status> {
    let mut flags = AT_ONCE;
    let mut all = false;
    let mut arguments = cx.parse(&RMMOD_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'w' => flags &= !AT_ONCE,
            'f' => flags |= BY_FORCE,
            'a' => all = true,
            // Accepted for compatibility; no effect.
            's' | 'v' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let names = arguments.operands_between(usize::from(!all), usize::MAX)?;
    if all {
        // What one held may be free after it is gone.
        while unused().into_iter().any(|name| remove(&name, flags).is_ok()) {}
    }
    for name in names {
        let name: OsString = name;
        let module = isopod_kmod::name(&name.to_string_lossy());
        if let Err(errno) = remove(&module, flags) {
            cx.report(&Error::doing("can't unload module", &name, errno));
        }
    }
    Ok(cx.status())
}

/// Unloads one.
pub(crate) fn remove(name: &str, flags: i32) -> Result<(), Errno> {
    let name = CString::new(name).map_err(|_| Errno::INVAL)?;
    delete_module(&name, flags)
}

/// Unloads one that nobody uses, without waiting.
pub(crate) fn remove_now(name: &str) -> Result<(), Errno> {
    remove(name, AT_ONCE)
}

/// Modules that nobody uses.
fn unused() -> Vec<String> {
    let text = std::fs::read_to_string("/proc/modules").unwrap_or_default();
    let unused = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        let name = words.next()?;
        let users = words.nth(1)?;
        (users == "0").then(|| name.to_owned())
    };
    text.lines().filter_map(unused).collect()
}

/// Whether a module is loaded.
pub(crate) fn is_loaded(name: &str) -> bool {
    Path::new("/sys/module").join(name).join("initstate").exists()
}
