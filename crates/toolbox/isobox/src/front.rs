//! The binary's own commands: find an applet, list all applets, and install links to them.

use std::ffi::{CString, OsStr, OsString};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, open};

use isobox_applet::{
    Applet, Context, Error, Output, Place, ProcessVariables, Registry, Result, Status, banner,
    program,
};

const USAGE: &str = "[FUNCTION [ARGUMENT]...]\n   \
     or: isobox --list[-full]\n   \
     or: isobox --install [-s] [DIR]\n   \
     or: isobox --version\n   \
     or: FUNCTION [ARGUMENT]...";

/// The binary under its own names.
pub(crate) static APPLETS: &[Applet] = &[
    Applet::new("isobox", isobox, USAGE).at(Place::Bin).with_own_help().privileged(),
    Applet::new("busybox", isobox, USAGE).at(Place::Bin).with_own_help().privileged(),
];

/// Applets that earlier releases installed in another directory than Alpine does. They keep a link
/// there too, because scripts and `/etc/passwd` name them by path.
const FORMER_PLACES: [(&str, Place); 14] = [
    ("chattr", Place::UsrBin),
    ("cpio", Place::Bin),
    ("fdflush", Place::Sbin),
    ("fsync", Place::UsrBin),
    ("getopt", Place::UsrBin),
    ("iostat", Place::UsrBin),
    ("killall5", Place::Sbin),
    ("link", Place::UsrBin),
    ("lsattr", Place::UsrBin),
    ("mpstat", Place::UsrBin),
    ("nologin", Place::UsrSbin),
    ("rev", Place::UsrBin),
    ("vi", Place::Bin),
    ("watch", Place::UsrBin),
];

/// Runs what the name in `words` means, or their second word; returns the exit status.
pub(crate) fn main(registry: Registry, mut words: impl Iterator<Item = OsString>) -> u8 {
    // A reader that goes away ends a filter quietly, as it does everywhere else on Unix.
    isopod_sys::signals::default_on_broken_pipe();
    let called = words.next().unwrap_or_default();
    let name = Path::new(&called).file_name().unwrap_or_default();
    // A login shell's name begins with a minus sign.
    let name = name.as_encoded_bytes().strip_prefix(b"-").map_or(name, |_| OsStr::new("sh"));
    let applet = registry.find(name).or_else(|| {
        // `isobox.old` and the like are still the binary itself.
        let own = ["isobox", "busybox"];
        let own = own.iter().find(|own| name.as_encoded_bytes().starts_with(own.as_bytes()));
        own.and_then(|own| registry.find(OsStr::new(own)))
    });
    let Some(applet) = applet else {
        return missing(name);
    };
    keep_privileges_if(applet.privileged);
    name_process(applet);
    let variables = ProcessVariables;
    // Writing to a file that is open for reading fails as writing to no file does.
    let closed = isopod_sys::standard_streams::stdout_was_closed()
        .then(|| open("/dev/null", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok())
        .flatten();
    let stdout = closed.as_ref().map_or(rustix::stdio::stdout(), |closed| closed.as_fd());
    let mut cx = Context {
        applet,
        args: words.collect(),
        stdin: rustix::stdio::stdin(),
        stdout: Output::new(stdout),
        stderr: rustix::stdio::stderr(),
        variables: &variables,
        dir: rustix::fs::CWD,
        registry,
        failed: false,
    };
    applet.run(&mut cx)
}

/// Names the process after the applet where the kernel would call it `exe`.
fn name_process(applet: &Applet) {
    if rustix::thread::name().is_ok_and(|name| name.as_bytes() == b"exe")
        && let Ok(name) = CString::new(applet.name)
    {
        // Only `ps` and `pidof` would notice a failure.
        rustix::thread::set_name(&name).ok();
    }
}

/// `su` and its like need a binary that is set-user-id root; nothing else in it may profit.
fn keep_privileges_if(needed: bool) {
    if !needed {
        isobox_applet::identity::drop_privileges();
    }
}

fn missing(name: &OsStr) -> u8 {
    let mut text = name.as_encoded_bytes().to_vec();
    text.extend_from_slice(b": applet not found\n");
    // A failure on standard error has nowhere to be reported.
    isobox_applet::write_all(rustix::stdio::stderr(), &text).ok();
    127
}

fn isobox(cx: &mut Context<'_>) -> Result<Status> {
    let mut words = std::mem::take(&mut cx.args).into_iter();
    // Skipped here, so that `busybox busybox ...` does not recurse.
    let first = words.find(|word| APPLETS.iter().all(|own| word != own.name));
    let applet = first.as_deref().and_then(|name| cx.registry.find(name));
    keep_privileges_if(applet.is_some_and(|applet| applet.privileged));
    let Some(first) = first else {
        return overview(cx);
    };
    match first.to_str() {
        Some("--list") => list(cx, false),
        Some("--list-full" | "--list-all") => list(cx, true),
        Some("--install") => install(cx, words.collect()),
        Some("--version") => version(cx),
        Some("--help") => match words.next() {
            None => overview(cx),
            Some(name) => help(cx, &name),
        },
        _ => {
            let Some(applet) = applet else {
                return Err(Error::silent(missing(&first)));
            };
            cx.args = words.collect();
            Ok(Status::new(applet.run(cx)))
        }
    }
}

fn version(cx: &mut Context<'_>) -> Result<Status> {
    writeln!(
        cx.stdout,
        "isobox version {}, commit {}",
        env!("ISOPOD_VERSION"),
        env!("ISOPOD_COMMIT")
    )?;
    Ok(Status::SUCCESS)
}

fn help(cx: &mut Context<'_>, name: &OsStr) -> Result<Status> {
    match cx.registry.find(name) {
        Some(applet) if APPLETS.iter().any(|own| own.name == applet.name) => overview(cx),
        Some(applet) => {
            cx.stdout.put(applet.usage_text(cx.registry).as_bytes())?;
            Ok(Status::SUCCESS)
        }
        None => Err(Error::silent(missing(name))),
    }
}

/// Prints the overview for a call without an applet.
fn overview(cx: &mut Context<'_>) -> Result<Status> {
    write!(
        cx.stdout,
        "{}Licensed under Apache-2.0. Part of isopod.\n\n\
         Usage: isobox {USAGE}\n\n\
         \tisobox is a multi-call binary that contains many Unix utilities.\n\
         \tIt runs the applet named by argv[0], so create a link for each applet,\n\
         \tor pass the applet's name as the first argument.\n\n\
         Currently defined functions:\n",
        banner()
    )?;
    let mut column = 0;
    for applet in cx.registry.all() {
        let width = applet.name.len() + 2;
        if column == 0 {
            cx.stdout.put(b"\t")?;
            column = 6;
        } else if column + width > 78 {
            cx.stdout.put(b",\n\t")?;
            column = 6;
        } else {
            cx.stdout.put(b", ")?;
        }
        cx.stdout.put(applet.name.as_bytes())?;
        column += width;
    }
    cx.stdout.put(b"\n")?;
    Ok(Status::SUCCESS)
}

fn list(cx: &mut Context<'_>, full: bool) -> Result<Status> {
    for applet in cx.registry.all() {
        if full {
            write!(cx.stdout, "{}/", applet.place.directory())?;
        }
        writeln!(cx.stdout, "{}", applet.name)?;
        if let Some(place) = former_place(applet).filter(|_| full) {
            writeln!(cx.stdout, "{}/{}", place.directory(), applet.name)?;
        }
    }
    Ok(Status::SUCCESS)
}

fn former_place(applet: &Applet) -> Option<Place> {
    FORMER_PLACES.iter().find(|(name, _)| *name == applet.name).map(|(_, place)| *place)
}

/// `--install [-s] [DIR]`: hard or symbolic links to this binary, in DIR or where each belongs.
fn install(cx: &mut Context<'_>, mut words: Vec<OsString>) -> Result<Status> {
    let symbolic = words.first().is_some_and(|word| word == "-s");
    if symbolic {
        words.remove(0);
    }
    if words.len() > 1 {
        return Err(Error::usage("--install takes one directory"));
    }
    // An initramfs installs the links before it mounts /proc.
    let binary = std::fs::canonicalize(program::own_executable())
        .map_err(|error| Error::path(program::own_executable(), error))?;
    for applet in cx.registry.all() {
        let path_in = |place: Place| PathBuf::from("/").join(place.directory()).join(applet.name);
        let link = match words.first() {
            Some(directory) => Path::new(directory).join(applet.name),
            None => path_in(applet.place),
        };
        if link == binary {
            continue;
        }
        add_link(cx, &binary, &link, symbolic);

        // This leads to the first link, so that it does not hide a full version installed there.
        if let Some(place) = former_place(applet).filter(|_| words.is_empty()) {
            add_link(cx, &link, &path_in(place), true);
        }
    }
    Ok(cx.status())
}

fn add_link(cx: &mut Context<'_>, target: &Path, link: &Path, symbolic: bool) {
    let outcome = if symbolic {
        rustix::fs::symlinkat(target, cx.dir, link)
    } else {
        rustix::fs::linkat(rustix::fs::CWD, target, cx.dir, link, rustix::fs::AtFlags::empty())
    };
    // Existing names are left alone: they may be the full versions of these tools.
    if let Err(errno) = outcome
        && errno != rustix::io::Errno::EXIST
    {
        cx.report(&Error::path(link, errno));
    }
}
