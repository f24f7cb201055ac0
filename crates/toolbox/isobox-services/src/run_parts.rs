//! `run-parts`: runs all programs of a directory.

use std::ffi::OsString;
use std::path::Path;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, program};
use rustix::fs::Mode;

/// The `run-parts` applet, which runs the programs in a directory.
pub(crate) const RUN_PARTS: Applet = Applet::new(
    "run-parts",
    run_parts,
    "[-a ARG]... [-u UMASK] [--reverse] [--test] [--exit-on-error] [--list] DIRECTORY\n\n\
     Run the executable files in DIRECTORY\n\n\
     \t-a ARG\tAdd ARG to each script's arguments\n\
     \t-u UMASK\tSet UMASK before running scripts\n\
     \t-v\tVerbose\n\
     \t--reverse\tReverse execution order\n\
     \t--test\tDry run\n\
     \t--exit-on-error\tStop at the first script that fails\n\
     \t--list\tList matching files, executable or not",
)
.at(Place::Bin);

const SPEC: Spec = Spec::new("a:u:v", "arg=:a umask=:u verbose:v reverse test exit-on-error list");
const OPT_REVERSE: char = SPEC.long_only("reverse");
const OPT_TEST: char = SPEC.long_only("test");
const OPT_EXIT_ON_ERROR: char = SPEC.long_only("exit-on-error");
const OPT_LIST: char = SPEC.long_only("list");

fn run_parts(cx: &mut Context<'_>) -> Result<Status> {
    let mut words = vec![OsString::new()];
    let mut mask = 0o22;
    let (mut reverse, mut test, mut stop, mut list, mut verbose) = Default::default();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => words.push(arguments.value()),
            'u' => {
                let value = arguments.value();
                let parsed = value.to_str().and_then(|text| u32::from_str_radix(text, 8).ok());
                mask =
                    parsed.filter(|mask| *mask <= 0o7777).ok_or_else(|| number::invalid(&value))?;
            }
            'v' => verbose = true,
            OPT_REVERSE => reverse = true,
            OPT_TEST => test = true,
            OPT_EXIT_ON_ERROR => stop = true,
            OPT_LIST => list = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let directory = arguments.operands_between(1, 1)?.remove(0);
    rustix::process::umask(Mode::from_raw_mode(mask));
    let fail = |error: std::io::Error| Error::doing("can't open", &directory, error);
    let mut names = Vec::new();
    for entry in std::fs::read_dir(&directory).map_err(fail)? {
        let name = entry.map_err(fail)?.file_name();
        let path = Path::new(&directory).join(&name).into_os_string();
        let wanted = if list {
            std::fs::metadata(&path).is_ok_and(|status| status.is_file())
        } else {
            program::is_executable(&path, cx)
        };
        if wanted && is_plain(name.as_encoded_bytes()) {
            names.push(path);
        }
    }
    isobox_applet::order::sort(&mut names);
    if reverse {
        names.reverse();
    }
    for name in names {
        if test || list {
            cx.stdout.put(name.as_encoded_bytes())?;
            cx.stdout.put(b"\n")?;
            continue;
        }
        if verbose {
            cx.warn(&Error::message(format!("executing {}", name.display())));
        }
        words[0] = name;
        let name = &words[0];
        match program::command(cx, &words, None).status() {
            Ok(status) if status.success() => continue,
            Ok(status) => {
                use std::os::unix::process::ExitStatusExt;
                let code = status.code().or(status.signal().map(|signal| 128 + signal));
                let text = format!("{}: exit status {}", name.display(), code.unwrap_or(1));
                cx.report(&Error::message(text));
            }
            Err(error) => cx.report(&Error::doing("can't execute", name, error)),
        }
        if stop {
            break;
        }
    }
    Ok(cx.status())
}

/// Returns whether a name is a script's. Files that packages leave beside them (`x.dpkg-old~`,
/// `.hidden`) are not run.
fn is_plain(name: &[u8]) -> bool {
    let good = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-.".contains(byte);
    !name.starts_with(b".") && name.iter().all(good)
}
