//! `setarch`, `linux32`, `linux64`, `cttyhack`, `ttysize`, `readahead`: small things around
//! programs.

use std::ffi::OsString;
use std::fs::File;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program};
use isopod_sys::scheduling::set_personality;
use rustix::fs::Advice;

/// The `setarch` applet, which runs a program with another personality.
pub(crate) const SETARCH: Applet = Applet::new(
    "setarch",
    setarch,
    "ARCHITECTURE [-R] [PROGRAM [ARGUMENT]...]\n\n\
     Run PROGRAM with a different reported architecture (personality)\n\n\
     \t-R\tDisable address space randomization",
);
/// The `linux32` applet, which runs a program with another personality.
pub(crate) const LINUX32: Applet = Applet::new(
    "linux32",
    setarch,
    "[-R] [PROGRAM [ARGUMENT]...]\n\nRun PROGRAM with the 32-bit personality",
)
.at(Place::Bin);
/// The `linux64` applet, which runs a program with another personality.
pub(crate) const LINUX64: Applet = Applet::new(
    "linux64",
    setarch,
    "[-R] [PROGRAM [ARGUMENT]...]\n\nRun PROGRAM with the 64-bit personality",
)
.at(Place::Bin);

const SETARCH_SPEC: Spec = Spec::new("+Rv", "addr-no-randomize:R");

/// `PER_LINUX32` and `ADDR_NO_RANDOMIZE` of `linux/personality.h`.
const LINUX_32: u32 = 8;
const NOT_RANDOM: u32 = 0x4_0000;

fn setarch(cx: &mut Context<'_>) -> Result<Status> {
    let name = if cx.applet.name == "setarch" {
        if cx.args.is_empty() {
            return Err(Error::usage("no architecture given"));
        }
        cx.args.remove(0).to_string_lossy().into_owned()
    } else {
        cx.applet.name.to_owned()
    };
    let mut domain = match name.as_str() {
        "linux32" | "i386" | "i486" | "i586" | "i686" | "athlon" | "arm" | "armv7l" | "armv8l" => {
            LINUX_32
        }
        "linux64" | "x86_64" | "amd64" | "aarch64" | "arm64" => 0,
        other => return Err(Error::message(format!("unknown architecture '{other}'"))),
    };
    let mut arguments = cx.parse(&SETARCH_SPEC);
    while let Some(option) = arguments.next()? {
        if option == 'R' {
            domain |= NOT_RANDOM;
        }
    }
    let mut words = arguments.operands();
    if words.is_empty() {
        words.push("/bin/sh".into());
    }
    set_personality(domain).map_err(|error| Error::path(&name, error))?;
    Err(program::execute(cx, &words, None))
}

/// The `cttyhack` applet, which runs a program with a controlling terminal.
pub(crate) const CTTYHACK: Applet = Applet::new(
    "cttyhack",
    cttyhack,
    "PROGRAM [ARGUMENT]...\n\nRun a program with the console as its controlling terminal, if it has none",
)
.at(Place::Bin);

const PROGRAM: Spec = Spec::new("+", "");

fn cttyhack(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&PROGRAM);
    arguments.skip_options()?;
    let words = arguments.operands_between(1, usize::MAX)?;
    if File::open("/dev/tty").is_err()
        && let Some(console) = console()
    {
        // Only who leads a session can have a terminal; the first process may lead none yet.
        rustix::process::setsid().ok();
        if rustix::process::ioctl_tiocsctty(&console).is_ok() {
            // A stream that cannot be redirected stays as it is.
            rustix::stdio::dup2_stdin(&console).ok();
            rustix::stdio::dup2_stdout(&console).ok();
            rustix::stdio::dup2_stderr(&console).ok();
        }
    }
    Err(program::execute(cx, &words, None))
}

/// The device behind `/dev/console`, which itself can control nothing.
fn console() -> Option<File> {
    let active = std::fs::read_to_string("/sys/class/tty/console/active").ok()?;
    let mut name = active.split_ascii_whitespace().last()?.to_owned();
    if name == "tty0" {
        name = std::fs::read_to_string("/sys/class/tty/tty0/active").ok()?.trim().to_owned();
    }
    File::options().read(true).write(true).open(format!("/dev/{name}")).ok()
}

/// The `ttysize` applet, which prints the terminal's size.
pub(crate) const TTYSIZE: Applet = Applet::new(
    "ttysize",
    ttysize,
    "[w] [h]\n\nShow the terminal's width and height (80 and 24 if there is none)",
);

fn ttysize(cx: &mut Context<'_>) -> Result<Status> {
    let words = std::mem::take(&mut cx.args);
    let size = [cx.stdin, cx.stdout.fd(), cx.stderr]
        .into_iter()
        .find_map(|fd| rustix::termios::tcgetwinsize(fd).ok())
        .filter(|size| size.ws_col > 0);
    let (width, height) = size.map_or((80, 24), |size| (size.ws_col, size.ws_row));
    let wanted = if words.is_empty() { vec!["w".into(), "h".into()] } else { words };
    let numbers: Vec<String> = wanted
        .iter()
        .filter_map(|word: &OsString| match word.to_str()?.chars().next()? {
            'w' => Some(width.to_string()),
            'h' => Some(height.to_string()),
            _ => None,
        })
        .collect();
    writeln!(cx.stdout, "{}", numbers.join(" "))?;
    Ok(Status::SUCCESS)
}

/// The `readahead` applet, which loads files into the page cache.
pub(crate) const READAHEAD: Applet =
    Applet::new("readahead", readahead, "FILE...\n\nPreload FILEs into the page cache")
        .at(Place::UsrSbin);

const NONE: Spec = Spec::new("", "");

fn readahead(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    for path in arguments.operands_between(1, usize::MAX)? {
        let outcome = File::open(&path).and_then(|file| {
            let length = std::num::NonZeroU64::new(file.metadata()?.len());
            Ok(rustix::fs::fadvise(&file, 0, length, Advice::WillNeed)?)
        });
        if let Err(error) = outcome {
            cx.report(&Error::path(&path, error));
        }
    }
    Ok(cx.status())
}
