//! `chpst`, `softlimit`, `envdir`, `envuidgid`, `setuidgid`: programs with another user,
//! environment and limits.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{
    Applet, Context, Error, Result, Spec, Status, identity, number, program, users,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The `chpst` applet, which runs a program in a changed process state.
pub(crate) const CHPST: Applet = Applet::new(
    "chpst",
    chpst,
    "[-vP012] [-u USER[:GRP]] [-U USER[:GRP]] [-e DIR]\n\
    \t[-/ DIR] [-b NAME] [-C DIR] [-n NICE] [-m BYTES] [-d BYTES] [-o N]\n\
    \t[-p N] [-f BYTES] [-c BYTES] PROG ARGS\n\nRun PROG with a different user, environment or limits\n\n\
    \t-u USER[:GRP]\tSet uid and gid\n\t-U USER[:GRP]\tExport their IDs as $UID and $GID\n\
    \t-e DIR\tLoad environment variables from the files\n\
    \t\tin DIR (name: file name, value: first line)\n\
    \t-/ DIR\tChroot to DIR\n\t-C DIR\tChange to DIR\n\t-b NAME\tZeroth argument\n\
    \t-n NICE\tAdd NICE to nice value\n\
    \t-m BYTES\tSet -d, -s and -l to BYTES\n\t-d BYTES\tLimit data segment\n\
    \t-o N\tMaximum open files\n\t-p N\tMaximum processes of the user\n\
    \t-f BYTES\tLimit output file sizes\n\t-c BYTES\tLimit core file size\n\t-v\tVerbose\n\
    \t-P\tCreate new process group\n\t-0\tClose stdin\n\t-1\tClose stdout\n\t-2\tClose stderr",
)
.fails_with(100);
/// The `softlimit` applet, which runs a program with other resource limits.
pub(crate) const SOFTLIMIT: Applet = Applet::new(
    "softlimit",
    chpst,
    "[-a BYTES] [-m BYTES] [-d BYTES] [-s BYTES] [-l BYTES]\n\
    \t[-f BYTES] [-c BYTES] [-r BYTES] [-o N] [-p N] [-t N]\n\tPROG ARGS\n\n\
    Run PROG under soft resource limits\n\n\
    \t-a BYTES\tMaximum address space\n\
    \t-m BYTES\tSet -d, -s, -l and -a to BYTES\n\
    \t-d BYTES\tLimit data segment\n\t-s BYTES\tLimit stack segment\n\
    \t-l BYTES\tLimit locked memory size\n\t-o N\tMaximum open files\n\
    \t-p N\tMaximum processes of the user\n\t-f BYTES\tLimit output file sizes\n\
    \t-c BYTES\tLimit core file size\n\t-r BYTES\tLimit resident set size\n\
    \t-t N\tMaximum CPU time in seconds, then SIGXCPU",
)
.fails_with(100);
/// The `envdir` applet, which runs a program with variables from a directory.
pub(crate) const ENVDIR: Applet = Applet::new(
    "envdir",
    with_first,
    "DIR PROG ARGS\n\nRun PROG with environment variables loaded\n\
    from the files in DIR",
)
.fails_with(111);
/// The `envuidgid` applet, which runs a program with a user's IDs in its environment.
pub(crate) const ENVUIDGID: Applet = Applet::new(
    "envuidgid",
    with_first,
    "USER PROG ARGS\n\nRun PROG with USER's IDs exported as $UID and $GID",
)
.fails_with(111);
/// The `setuidgid` applet, which runs a program as another user.
pub(crate) const SETUIDGID: Applet = Applet::new(
    "setuidgid",
    with_first,
    "USER PROG ARGS\n\nRun PROG with the uid and gid of USER\n\
    and no supplementary groups",
)
.fails_with(111);

const SPEC: Spec = Spec::new("+a:c:d:f:l:m:o:p:r:s:t:u:U:e:/:n:b:C:vP012", "");
const NONE: Spec = Spec::new("+", "");

const LIMITS: [(char, Resource); 10] = [
    ('a', Resource::As),
    ('c', Resource::Core),
    ('d', Resource::Data),
    ('f', Resource::Fsize),
    ('l', Resource::Memlock),
    ('o', Resource::Nofile),
    ('p', Resource::Nproc),
    ('r', Resource::Rss),
    ('s', Resource::Stack),
    ('t', Resource::Cpu),
];

fn chpst(cx: &mut Context<'_>) -> Result<Status> {
    let mut variables = cx.variables.all();
    let mut user = None;
    let mut root = None;
    let mut directory = None;
    let mut nice = 0;
    let mut closed = Vec::new();
    let mut session = false;
    let mut zeroth = None;
    let mut verbose = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'm' => {
                let value = arguments.value();
                let all = if cx.applet.name == "softlimit" { "dsla" } else { "dsl" };
                for letter in all.chars() {
                    limit(letter, &value)?;
                }
            }
            'u' => user = Some(find(&arguments.text()?)?),
            'U' => name_user(&mut variables, &find(&arguments.text()?)?),
            'e' => read_directory(&mut variables, &arguments.value(), cx, verbose)?,
            '/' => root = Some(arguments.value()),
            'C' => directory = Some(arguments.value()),
            'b' => zeroth = Some(arguments.value()),
            'n' => {
                let value = arguments.value();
                let number = i32::try_from(number::signed(&value)?);
                nice = number.map_err(|_| number::invalid(&value))?;
            }
            'v' => verbose = true,
            'P' => session = true,
            '0' => closed.push((-1, 0)),
            '1' => closed.push((-1, 1)),
            '2' => closed.push((-1, 2)),
            letter => limit(letter, &arguments.value())?,
        }
    }
    let words = arguments.operands_between(1, usize::MAX)?;
    if session {
        // This fails if the process leads a group already.
        rustix::process::setsid().ok();
    }
    for (path, is_root) in [(&root, true), (&directory, false)] {
        let Some(path) = path else { continue };
        let fail = |errno| Error::doing("can't change directory to", path, errno);
        if is_root {
            rustix::process::chroot(path).map_err(fail)?;
        }
        rustix::process::chdir(if is_root { OsStr::new("/") } else { path }).map_err(fail)?;
    }
    if nice != 0 {
        rustix::process::nice(nice).map_err(|errno| Error::doing("can't set", "nice", errno))?;
    }
    if let Some((uid, gids)) = user {
        identity::switch(Some(uid), gids.first().copied(), Some(&gids))?;
    }
    let mut command = program::command(cx, &words, Some(variables));
    if let Some(zeroth) = zeroth {
        std::os::unix::process::CommandExt::arg0(&mut command, zeroth);
    }

    // A descriptor that cannot be closed is not open.
    isopod_sys::spawn::set_descriptors(&closed).ok();
    let failure = std::os::unix::process::CommandExt::exec(&mut command);
    Err(program::failed(&words[0], &failure))
}

fn with_first(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let mut words = arguments.operands_between(2, usize::MAX)?;
    let first = words.remove(0);
    let mut variables = cx.variables.all();
    match cx.applet.name {
        "envdir" => read_directory(&mut variables, &first, cx, false)?,
        "envuidgid" => name_user(&mut variables, &find(&first.to_string_lossy())?),
        _ => {
            let (uid, gids) = find(&first.to_string_lossy())?;
            identity::switch(Some(uid), gids.first().copied(), Some(&gids))?;
        }
    }
    Err(program::execute(cx, &words, Some(variables)))
}

/// `USER[:GROUP]...` as numbers.
fn find(text: &str) -> Result<(u32, Vec<u32>)> {
    let (name, groups) =
        text.split_once(':').map_or((text, None), |(name, rest)| (name, Some(rest)));
    let unknown = |what: &str, name: &str| Error::message(format!("unknown {what} {name}"));
    let uid = users::uid_of(name).ok_or_else(|| unknown("user", name))?;
    let gids = match groups {
        Some(groups) => groups
            .split(':')
            .map(|name| users::gid_of(name).ok_or_else(|| unknown("group", name)))
            .collect::<Result<Vec<u32>>>()?,
        None => {
            let user = users::users().into_iter().find(|user| user.uid == uid);
            vec![user.ok_or_else(|| unknown("user", name))?.gid]
        }
    };
    Ok((uid, gids))
}

fn name_user(variables: &mut Vec<(OsString, OsString)>, (uid, gids): &(u32, Vec<u32>)) {
    identity::set(variables, "UID", uid.to_string());
    identity::set(variables, "GID", gids.first().map_or(String::new(), u32::to_string));
}

/// Each file's first line becomes the value of the variable that is named as the file; an empty
/// file removes it.
fn read_directory(
    variables: &mut Vec<(OsString, OsString)>,
    directory: &OsStr,
    cx: &mut Context<'_>,
    verbose: bool,
) -> Result<()> {
    let fail = |error| Error::path(directory, error);
    for entry in std::fs::read_dir(directory).map_err(fail)? {
        let entry = entry.map_err(fail)?;
        let name = entry.file_name();
        if name.as_bytes().starts_with(b".") {
            continue;
        }
        let text = match std::fs::read(entry.path()) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::IsADirectory => {
                if verbose {
                    cx.warn(&Error::about("skipping directory", entry.path()));
                }
                continue;
            }
            Err(error) => return Err(Error::path(entry.path(), error)),
        };
        variables.retain(|(known, _)| *known != name);
        if let Some(line) = text.split(|&byte| byte == b'\n').next().filter(|_| !text.is_empty()) {
            // A zero byte stands for a newline.
            let line: Vec<u8> = line
                .trim_ascii_end()
                .iter()
                .map(|&byte| if byte == 0 { b'\n' } else { byte })
                .collect();
            variables.push((name, OsStr::from_bytes(&line).to_owned()));
        }
    }
    Ok(())
}

/// Sets a soft limit, not above the hard one; `=` means as high as that.
fn limit(letter: char, value: &OsStr) -> Result<()> {
    let Some((_, resource)) = LIMITS.iter().find(|(known, _)| *known == letter) else {
        return Err(Error::usage(""));
    };
    let maximum = getrlimit(*resource).maximum;
    let current = if value == "=" {
        maximum
    } else {
        let wanted = number::unsigned(value)?;
        Some(maximum.map_or(wanted, |maximum| wanted.min(maximum)))
    };
    setrlimit(*resource, Rlimit { current, maximum })
        .map_err(|errno| Error::doing("can't set", "a limit", errno))
}
