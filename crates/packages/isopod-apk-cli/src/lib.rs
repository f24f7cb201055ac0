//! The `apk` command line, with the commands, options, output and exit codes of apk-tools 3.
//!
//! ```
//! assert_eq!(isopod_apk_cli::main(["apk", "version", "--check", "1.2-r3"].map(Into::into).into()), 0);
//! ```

mod arguments;
mod commands;
mod console;
mod context;
mod document;
mod fields;
mod help;
mod options;
mod selection;

use std::ffi::OsString;

use isopod_apk_db::{CHROOT_ARGUMENT, Level, Reporter, TlsSupport};

use arguments::Arguments;
use commands::Command;
use console::Console;
use context::{Context, Failure};

/// The exit status of a command that could not run at all.
const FATAL: i32 = 99;

/// The parts of apk that a program links.
struct Edition {
    commands: &'static [&'static [&'static Command]],
    tls: TlsSupport,
}

impl Edition {
    fn commands(&self) -> impl Iterator<Item = &'static Command> {
        self.commands.iter().copied().flatten().copied()
    }
}

/// Runs `apk` with its arguments, the program's name first, and returns the exit status.
#[must_use]
pub fn main(arguments: Vec<OsString>) -> i32 {
    let commands = &[commands::MANAGING, commands::BUILDING];
    main_of(&Edition { commands, tls: TlsSupport::FULL }, &arguments)
}

/// Like [`main`], but without the commands that make packages, and with [`TlsSupport::BASIC`].
#[must_use]
pub fn minimal_main(arguments: Vec<OsString>) -> i32 {
    main_of(&Edition { commands: &[commands::MANAGING], tls: TlsSupport::BASIC }, &arguments)
}

fn main_of(edition: &Edition, arguments: &[OsString]) -> i32 {
    let console = Console::default();
    if let [_, flag, program, rest @ ..] = arguments
        && flag == CHROOT_ARGUMENT
    {
        let error = isopod_apk_db::run_in_chroot(program, rest);
        console.report(Level::Stderr, &isopod_apk_format::io_text(&error));
        return 127;
    }
    let status = match run(edition, &arguments[arguments.len().min(1)..], &console) {
        Ok(status) => status,
        Err(failure) => {
            console.report(Level::Error, &failure.to_string());
            failure.status()
        }
    };
    if console.finish() { status.min(FATAL) } else { status.clamp(1, FATAL) }
}

fn run(edition: &Edition, words: &[OsString], console: &Console) -> Result<i32, Failure> {
    let text = |word: &OsString| {
        word.clone()
            .into_string()
            .map_err(|word| Failure::Usage(format!("{word:?} is not valid UTF-8")))
    };
    let words: Vec<String> = words.iter().map(text).collect::<Result<_, _>>()?;
    let (command, arguments) = Arguments::parse(edition, &words)?;
    console.configure(&arguments);
    if arguments.on("version") {
        console.line(help::version());
    } else if arguments.on("print-arch") {
        console.line(isopod_apk_format::host_arch());
    } else if arguments.on("help") {
        console.write(help::text(edition, command, console.verbosity() > 1).as_bytes());
    } else if let Some(command) = command {
        return (command.run)(&Context { arguments, console, command, words, tls: edition.tls });
    } else if let Some(word) = arguments.operands.first() {
        return Err(Failure::Refused(format!("'{word}' is not an apk command. See 'apk --help'.")));
    } else {
        console.write(help::text(edition, None, false).as_bytes());
        return Ok(1);
    }
    Ok(0)
}
