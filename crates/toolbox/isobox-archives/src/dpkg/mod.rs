//! `dpkg`: installs and removes Debian packages, and keeps the original's records of them.

mod database;
mod install;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::glob::{self, Flags};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, order};

use crate::dpkg_deb::{dpkg_deb, field};
use database::Database;

/// The `dpkg` applet, which installs and removes Debian packages.
pub(crate) const DPKG: Applet = Applet::new(
    "dpkg",
    dpkg,
    "[-F OPT] -i|-u PACKAGE...\n   \
     or: dpkg [-F OPT] -C|-r|-P NAME...\n   \
     or: dpkg -l [PATTERN]...\n   \
     or: dpkg -s|-L NAME...\n   \
     or: dpkg -c|-x|-e|-f|-I|-b ... (see dpkg-deb)\n\n\
     Install, remove and list Debian packages\n\n\
     \t-i\tInstall\n\
     \t-u, --unpack\tInstall, but do not configure\n\
     \t-C, --configure\tConfigure\n\
     \t-r\tRemove packages, keep configuration files\n\
     \t-P\tPurge packages, including configuration files\n\
     \t-l\tList packages\n\
     \t-s\tShow a package's status\n\
     \t-L\tList a package's files\n\
     \t-F depends\tIgnore unmet dependencies\n\
     \t-F confnew\tReplace configuration files (confold, default: keep them)",
)
.at(Place::UsrBin);

const SPEC: Spec = Spec::new(
    "iluCrPsLF:",
    "install:i list:l unpack:u configure:C remove:r purge:P status:s listfiles:L force-depends \
     force-confnew force-confold",
);
const OPT_FORCE_DEPENDS: char = SPEC.long_only("force-depends");
const OPT_FORCE_CONFNEW: char = SPEC.long_only("force-confnew");
const OPT_FORCE_CONFOLD: char = SPEC.long_only("force-confold");

/// The checks that `--force-…` turns off.
#[derive(Default, Clone, Copy)]
struct Force {
    depends: bool,
    new_configuration: bool,
}

fn dpkg(cx: &mut Context<'_>) -> Result<Status> {
    let first = cx.args.first().map(|word| word.as_bytes()).unwrap_or_default();
    let others = ["-c", "-x", "-X", "-e", "-f", "-I", "-b", "--contents", "--extract", "--build"];
    if others.iter().any(|option| option.as_bytes() == first) {
        return dpkg_deb(cx);
    }
    let mut action = None;
    let mut force = Force::default();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'F' => match arguments.text()?.as_str() {
                "depends" => force.depends = true,
                "confnew" => force.new_configuration = true,
                _ => {}
            },
            OPT_FORCE_DEPENDS => force.depends = true,
            OPT_FORCE_CONFNEW => force.new_configuration = true,
            OPT_FORCE_CONFOLD => {}
            other => action = Some(other),
        }
    }
    let action = action.ok_or_else(|| Error::usage("nothing to do"))?;
    let least = usize::from(action != 'l');
    let operands = arguments.operands_between(least, usize::MAX)?;
    let mut database = Database::read()?;
    match action {
        'l' => list(cx, &database, &operands)?,
        's' | 'L' => {
            for name in &operands {
                let outcome = tell(cx, &database, name, action == 'L');
                cx.attempt(outcome)?;
            }
        }
        'i' | 'u' => install::install(cx, &mut database, &operands, force, action == 'i')?,
        'C' => {
            for name in &operands {
                let done = install::configure(cx, &mut database, name.as_bytes(), force);
                cx.attempt(done)?;
            }
        }
        _ => {
            for name in &operands {
                let name = name.as_bytes();
                let done = install::remove(cx, &mut database, name, force, action == 'P');
                cx.attempt(done)?;
            }
        }
    }
    Ok(cx.status())
}

/// Lists packages: a letter each for the desired and the actual state, the name and the version.
fn list(cx: &mut Context<'_>, database: &Database, patterns: &[OsString]) -> Result<()> {
    cx.stdout.put(b"    Name           Version\n+++-==============-==============\n")?;
    let mut lines = Vec::new();
    for package in &database.packages {
        let [name, status, version] =
            ["Package", "Status", "Version"].map(|name| field(package, name).unwrap_or_default());
        let fits = |pattern: &OsString| glob::matches(pattern.as_bytes(), &name, Flags::default());
        if !patterns.is_empty() && !patterns.iter().any(fits) {
            continue;
        }
        let letter = |word: Option<&[u8]>| word.and_then(<[u8]>::first).map_or('?', |&b| b.into());
        let mut words = status.split(|&byte| byte == b' ');
        let wanted = match letter(words.next()) {
            // To be deinstalled is called to be removed here.
            'd' => 'r',
            other => other,
        };
        let is = letter(words.nth(1));
        let is = if status.ends_with(b"unpacked") { 'U' } else { is };
        let name = String::from_utf8_lossy(&name);
        let version = String::from_utf8_lossy(&version);
        lines.push(format!("{wanted}{is}  {name:<14} {version}\n"));
    }
    order::sort_by(&mut lines, |a, b| a[4..].cmp(&b[4..]));
    cx.stdout.put(lines.concat().as_bytes())?;
    if lines.is_empty() && !patterns.is_empty() {
        return Err(Error::message("no packages found"));
    }
    Ok(())
}

/// All that is recorded of a package, or its files.
fn tell(cx: &mut Context<'_>, database: &Database, name: &OsString, files: bool) -> Result<()> {
    let package = &database.packages[database.find(name.as_bytes())?];
    if files {
        return cx.stdout.put(&database::information(name.as_bytes(), "list"));
    }
    cx.stdout.put(&[&package[..], b"\n\n"].concat())
}
