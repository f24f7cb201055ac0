//! `--help` and `--version`.

use std::fmt::Write;

use crate::Edition;
use crate::commands::Command;
use crate::options::{GLOBAL, Opt, Takes};

/// Returns the line of `--version`. Scripts look for the name and version of apk-tools in it.
pub(crate) fn version() -> String {
    format!(
        "apk-tools 3.0.6 (isopod {}), compiled for {}.",
        env!("CARGO_PKG_VERSION"),
        isopod_apk_format::host_arch()
    )
}

pub(crate) fn text(edition: &Edition, command: Option<&Command>, with_global: bool) -> String {
    let mut text = version() + "\n\n";
    match command {
        None => {
            text += "Usage: apk [OPTIONS] COMMAND [ARGUMENTS]\n\nManage Alpine packages.\n\nCommands:\n";
            for command in edition.commands() {
                // Writing to a `String` cannot fail, here or below.
                let _ = writeln!(text, "  {:10} {}", command.name, command.summary);
            }
        }
        Some(command) => {
            let _ = writeln!(
                text,
                "Usage: apk {} [OPTIONS] {}\n\n{}.",
                command.name, command.operands, command.summary
            );
            section(&mut text, "Options", command.options.iter().copied().flatten());
            let _ = writeln!(text, "\nExample:\n  {}", command.example);
        }
    }
    if with_global || command.is_none() {
        section(&mut text, "Global options", GLOBAL.iter());
    }
    text + "\nRun 'apk COMMAND --help' for a command, and 'apk --help' for the global options.\n"
}

fn section<'a>(text: &mut String, title: &str, options: impl Iterator<Item = &'a Opt>) {
    let mut shown: Vec<&str> = Vec::new();
    for option in options.filter(|option| !option.help.is_empty()) {
        if shown.contains(&option.long) {
            continue;
        }
        if shown.is_empty() {
            let _ = writeln!(text, "\n{title}:");
        }
        shown.push(option.long);
        let short = option.short.get(..1).map_or(String::new(), |letter| format!("-{letter},"));
        let long = match option.takes {
            Takes::Nothing => format!("--{}", option.long),
            Takes::Bool | Takes::Auto => format!("--[no-]{}", option.long),
            Takes::Value(name) => format!("--{} {name}", option.long),
        };
        let _ = writeln!(text, "  {short:3} {long:28} {}", option.help);
    }
}
