//! `sed`: edits a stream by a script.

mod escape;
mod execute;
mod output;
mod parse;
mod script;
mod source;
mod substitute;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

pub(crate) use escape::bracket_end;
pub(crate) use script::{Part, Substitute};
pub(crate) use substitute::apply;

use execute::Machine;
use parse::{Dialect, Parser};
use source::Sources;

/// The `sed` applet, which edits a stream by a script.
pub(crate) const SED: Applet = Applet::new(
    "sed",
    sed,
    "[-i[SFX]] [-nrEsuz] [-f FILE]... [-e CMD]... [FILE]...\n\
     or: sed [-i[SFX]] [-nrEsuz] CMD [FILE]...\n\n\
     \t-e CMD\tAdd CMD to the script\n\
     \t-f FILE\tAdd the contents of FILE to the script\n\
     \t-i[SFX]\tEdit files in place\n\
     \t\tWith SFX, keep a backup with that suffix\n\
     \t--follow-symlinks\tWith -i, edit a symlink's target\n\
     \t-n\tPrint only what the script prints explicitly\n\
     \t-r,-E\tUse extended regex syntax\n\
     \t-s\tTreat files separately, not as one stream\n\
     \t-u\tUnbuffered output\n\
     \t-z\tLines are NUL-terminated\n\
     \t-l N\tLine-wrap length for the 'l' command\n\n\
     Without -e or -f, the first operand is the script.\n\
     Without FILEs, read standard input.",
)
.at(Place::Bin);

const OPTIONS: Spec = Spec::new(
    "e:f:i::nrEsuzl:",
    "expression=:e file=:f in-place=?:i quiet:n silent:n regexp-extended:E separate:s \
     unbuffered:u null-data:z zero-terminated:z line-length=:l posix follow-symlinks sandbox \
     version",
);
const OPT_POSIX: char = OPTIONS.long_only("posix");
const OPT_FOLLOW_SYMLINKS: char = OPTIONS.long_only("follow-symlinks");
const OPT_SANDBOX: char = OPTIONS.long_only("sandbox");
const OPT_VERSION: char = OPTIONS.long_only("version");

/// Reads `s/expression/replacement/flags`, for other editors.
pub(crate) fn substitute_command(text: &[u8], utf8: bool) -> Result<Substitute> {
    let dialect = Dialect { utf8, ..Dialect::default() };
    let script = Parser::new(text, dialect, true).script()?;
    match script.commands.into_iter().next().map(|command| command.action) {
        Some(script::Action::Substitute(substitute)) => Ok(*substitute),
        _ => Err(Error::message("not a substitution")),
    }
}

/// Options for running the script.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) quiet: bool,
    pub(crate) separate: bool,
    pub(crate) unbuffered: bool,
    pub(crate) in_place: Option<OsString>,
    /// Whether `-i` replaces a symlink's target rather than the link.
    pub(crate) follow_symlinks: bool,
    pub(crate) line_end: u8,
    pub(crate) line_length: usize,
    pub(crate) sandbox: bool,
    /// Whether `N` follows POSIX at the end of the input. GNU's extensions remain available.
    pub(crate) posix: bool,
}

fn sed(cx: &mut Context<'_>) -> Result<Status> {
    let mut settings = Settings {
        quiet: false,
        posix: false,
        separate: false,
        unbuffered: false,
        in_place: None,
        follow_symlinks: false,
        line_end: b'\n',
        line_length: 70,
        sandbox: false,
    };
    let mut script: Option<Vec<u8>> = None;
    let mut dialect = Dialect { utf8: cx.utf8(), ..Dialect::default() };
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'e' => add(&mut script, arguments.value().as_bytes()),
            'f' => {
                let name = arguments.value();
                let mut text = Vec::new();
                let mut file = cx.open(&name)?;
                file.read_to_end(&mut text).map_err(|error| Error::path(&name, error))?;
                add(&mut script, text.strip_suffix(b"\n").unwrap_or(&text));
            }
            'i' => {
                settings.in_place = Some(arguments.optional_value().unwrap_or_default());
                settings.separate = true;
            }
            'n' => settings.quiet = true,
            'r' | 'E' => dialect.extended = true,
            's' => settings.separate = true,
            'u' => settings.unbuffered = true,
            'z' => settings.line_end = 0,
            'l' => {
                let text = arguments.text()?;
                let invalid = || Error::message(format!("invalid line length '{text}'"));
                settings.line_length = text.parse().map_err(|_| invalid())?;
            }
            OPT_SANDBOX => settings.sandbox = true,
            OPT_VERSION => {
                // Configure scripts look for these words before they use GNU's options.
                cx.stdout.put(b"This is isobox, which runs scripts for GNU sed version 4\n")?;
                return Ok(Status::SUCCESS);
            }
            OPT_FOLLOW_SYMLINKS => settings.follow_symlinks = true,
            OPT_POSIX => settings.posix = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut files = arguments.operands();
    if script.is_none() {
        if files.is_empty() {
            return Err(Error::usage(""));
        }
        add(&mut script, files.remove(0).as_bytes());
    }

    if files.is_empty() {
        if settings.in_place.is_some() {
            return Err(Error::message("no input files"));
        }
        files.push("-".into());
    }

    let script = script.unwrap_or_default();
    // `#n` on a line of its own in front is the option -n.
    if script == b"#n" || script.starts_with(b"#n\n") {
        settings.quiet = true;
    }

    let script = Parser::new(&script, dialect, settings.sandbox).script()?;
    let sources = Sources::new(files, &settings);
    Machine::new(cx, &script, &settings, sources)?.run()
}

/// Appends a piece of the script as a line of its own.
fn add(script: &mut Option<Vec<u8>>, text: &[u8]) {
    match script {
        Some(script) => {
            script.push(b'\n');
            script.extend_from_slice(text);
        }
        None => *script = Some(text.to_vec()),
    }
}
