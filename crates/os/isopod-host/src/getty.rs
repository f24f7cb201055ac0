//! Logins on terminals: which getty units run, and `agetty`, which becomes the toolbox's `getty`.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::Operands;
use isopod_systemd::{Entry, UnitDirectory, split_instance};

use crate::Action;

/// The kernel's consoles. The last one is `/dev/console`.
pub(crate) const ACTIVE_CONSOLES: &str = "/sys/class/tty/console/active";
/// The login program for `--autologin`.
pub(crate) const AUTOLOGIN: &str = "/usr/libexec/isopod/autologin";
const CONSOLE_UNIT: &str = "console-getty.service";

pub(crate) static AGETTY: Action = Action {
    names: &["agetty"],
    usage: "-- [OPTION]... PORT [BAUD_RATE,...] [TERM]",
    summary: "Offer a login on a terminal (the host's agetty runs this)",
    details: "It takes these options of util-linux's agetty: -8, -a, -f, -h, -i, -J, -L, -l, -m, -n, -o, -s,\n-t and -w, and their long forms.",
    operands: Operands::AtLeast(1),
    operand_ends_flags: true,
    run: |(), flags| Err(getty_command(&flags.operands)?.exec()).context("cannot run getty"),
    ..Action::DEFAULT
};

/// Tests whether a unit offers a login on a terminal.
pub(crate) fn is_login_unit(name: &str) -> bool {
    name == CONSOLE_UNIT || name.starts_with("getty@") || name.starts_with("serial-getty@")
}

/// Starts the gettys that a configuration customizes, where Fedora CoreOS would run them: on the
/// first virtual terminal, and on each serial console (systemd-getty-generator(8)).
pub(crate) fn add_console_logins(directory: &mut UnitDirectory, active_consoles: &str) {
    let consoles: Vec<String> = active_consoles.split_whitespace().map(unit_for).collect();
    for unit in consoles.iter().chain([&unit_for("tty1")]) {
        if is_customized(directory, unit) {
            // The first line that names a unit decides, so the configuration can still disable it.
            directory.presets += &format!("enable {unit}\n");
        }
    }

    // Two gettys on one terminal would take each other's input, and a mask asks for none.
    let Some(main) = consoles.last() else { return };
    let is_masked = directory.entries.get(main) == Some(&Entry::Masked);
    let is_enabled = || {
        let units = isopod_systemd::translate(directory).0;
        units.iter().any(|unit| unit.name == *main && unit.enabled)
    };
    if is_masked || is_enabled() {
        directory.entries.insert(CONSOLE_UNIT.into(), Entry::Masked);
    }
}

fn unit_for(terminal: &str) -> String {
    match terminal.strip_prefix("tty").and_then(|number| number.parse::<u8>().ok()) {
        // tty0 is whichever virtual terminal is visible, and at first that is tty1.
        Some(number) => format!("getty@tty{}.service", number.max(1)),
        None => format!("serial-getty@{terminal}.service"),
    }
}

/// Tests whether an instance has a file of its own, or it or its template has a drop-in.
fn is_customized(directory: &UnitDirectory, unit: &str) -> bool {
    let template = split_instance(unit).map(|(template, _)| template).unwrap_or_default();
    let drop_ins = [format!("{unit}.d/"), format!("{template}.d/")];
    let is_drop_in = |path: &String| drop_ins.iter().any(|start| path.starts_with(start));
    directory.entries.contains_key(unit) || directory.entries.keys().any(is_drop_in)
}

/// Translates the arguments of agetty(8).
fn getty_command(arguments: &[String]) -> Result<Command> {
    let mut getty = Command::new("/sbin/getty");
    let mut operands = Vec::new();
    let mut keeps_speed = false;

    let mut words = arguments.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let joined = word.split_once('=').filter(|_| word.starts_with("--"));
        let (option, attached) = joined.map_or((word, None), |(name, value)| (name, Some(value)));
        let mut value =
            || attached.or_else(|| words.next()).with_context(|| format!("{option} needs a value"));

        let translated = match option {
            "-a" | "--autologin" => {
                getty.env("ISOPOD_AUTOLOGIN", value()?);
                vec!["-n", "-l", AUTOLOGIN]
            }
            "-f" | "--issue-file" => vec!["-f", value()?],
            "-l" | "--login-program" => vec!["-l", value()?],
            "-t" | "--timeout" => vec!["-t", value()?],
            "-h" | "--flow-control" => vec!["-h"],
            "-i" | "--noissue" => vec!["-i"],
            "-L" | "--local-line" if attached.is_none_or(|mode| mode == "always") => vec!["-L"],
            "-m" | "--extract-baud" => vec!["-m"],
            "-n" | "--skip-login" => vec!["-n"],
            "-w" | "--wait-cr" => vec!["-w"],
            "-s" | "--keep-baud" => {
                keeps_speed = true;
                continue;
            }
            "-o" | "--login-options" => {
                // systemd's own units pass these, which only hand the user's name to login.
                let is_usual = |word| matches!(word, "-p" | "-f" | "--" | "\\u");
                ensure!(
                    value()?.split_whitespace().all(is_usual),
                    "{option} takes only -p, -f and \\u"
                );
                continue;
            }
            // The toolbox's getty behaves so anyway.
            "-8" | "--8bits" | "-J" | "--noclear" | "-c" | "--noreset" => continue,
            _ if word.starts_with('-') && word != "-" => bail!("{word} is not supported"),
            _ => {
                operands.push(word);
                continue;
            }
        };
        getty.args(translated);
    }

    // The speeds may stand before or after the port. To getty, 0 keeps the line's speed.
    let is_speed = |word: &&str| word.starts_with(|first: char| first.is_ascii_digit());
    let (speeds, names): (Vec<&str>, Vec<&str>) = operands.into_iter().partition(is_speed);
    let speed = speeds.first().filter(|_| !keeps_speed).unwrap_or(&"0");
    let (port, terminal_type) = names.split_first().context("the port is missing")?;
    if speeds.is_empty() || keeps_speed {
        // A console's line has no carrier to wait for.
        getty.arg("-L");
    }

    // Under systemd, `-` is the terminal that the unit has opened.
    let unit_terminal = std::env::var("ISOPOD_TTY").ok().filter(|_| *port == "-");
    getty.arg(speed).arg(unit_terminal.as_deref().unwrap_or(port)).args(terminal_type);
    Ok(getty)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::SYSTEMD_UNITS;

    #[test]
    fn agetty_becomes_getty() {
        let translate = |line: &str| {
            let command = getty_command(&Vec::from_iter(line.split(' ').map(String::from))).ok()?;
            Some(Vec::from_iter(command.get_args().map(|word| word.to_string_lossy())).join(" "))
        };
        for (line, expected) in [
            (
                "--autologin core --noclear ttyS0 vt220",
                Some(format!("-n -l {AUTOLOGIN} -L 0 ttyS0 vt220")),
            ),
            ("--keep-baud 115200,9600 ttyS0", Some("-L 0 ttyS0".into())),
            ("--timeout=5 ttyS1 9600 vt100", Some("-t 5 9600 ttyS1 vt100".into())),
            ("--chroot /a tty1", None),
            ("-o -h tty1", None),
            ("--autologin", None),
        ] {
            assert_eq!(translate(line), expected, "{line}");
        }
    }

    #[test]
    fn each_terminal_has_at_most_one_getty() {
        let drop_in = || Entry::File("[Service]\nTTYVTDisallocate=no".into());
        for (path, entry, consoles, expected) in [
            ("a.service.d/a.conf", drop_in(), "tty0 ttyS0", "console-getty"),
            ("serial-getty@ttyS0.service.d/a.conf", drop_in(), "tty0 ttyS0", "serial-getty@ttyS0"),
            (
                "serial-getty@.service.d/a.conf",
                drop_in(),
                "ttyS0 tty0",
                "console-getty serial-getty@ttyS0",
            ),
            ("serial-getty@ttyS1.service.d/a.conf", drop_in(), "ttyS0", "console-getty"),
            ("getty@tty1.service.d/a.conf", drop_in(), "ttyS0", "console-getty getty@tty1"),
            ("getty@tty1.service.d/a.conf", drop_in(), "tty0", "getty@tty1"),
            ("serial-getty@ttyS0.service", Entry::Masked, "ttyS0", ""),
        ] {
            let presets = format!("enable {CONSOLE_UNIT}\n");
            let mut directory = UnitDirectory { presets, ..UnitDirectory::default() };
            let own = SYSTEMD_UNITS.map(|(name, text)| (name.to_owned(), Entry::File(text.into())));
            directory.entries.extend(own.into_iter().chain([(path.into(), entry)]));

            add_console_logins(&mut directory, consoles);

            let units = isopod_systemd::translate(&directory).0;
            let enabled = units.iter().filter(|unit| unit.enabled);
            let names = Vec::from_iter(enabled.map(|unit| unit.name.trim_end_matches(".service")));
            assert_eq!(names.join(" "), expected, "{path} {consoles}");
        }
    }
}
