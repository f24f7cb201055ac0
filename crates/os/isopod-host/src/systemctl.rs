//! `systemctl`: the common verbs, on init's units.

use std::io::Write;
use std::os::unix::net::UnixStream;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed, boolean};
use isopod_init_config::{CONTROL_SOCKET, Request, State, UnitStatus};
use isopod_systemd::canonical_name;

use crate::host::{Host, ROOT_FLAGS};
use crate::{Action, Exit, journalctl, rescue, say, unit_files};

/// Ignition's file, so that `apply` shows and undoes what `enable` and `disable` have changed.
const PRESETS: &str = "/etc/systemd/system-preset/20-ignition.preset";
/// The unit of a cluster's server.
const SERVER_UNIT: &str = "isopod-server.service";
const SERVER_SETTINGS: &str = "/etc/isopod/server.yaml";
const SUFFIXES: [&str; 7] =
    [".device", ".mount", ".service", ".socket", ".swap", ".target", ".timer"];
/// The exit statuses of the LSB for a unit that does not run, and for one that is unknown.
const NOT_RUNNING: i32 = 3;
const UNKNOWN: i32 = 4;
const STATUS_LOG_LINES: usize = 10;

pub(crate) static SYSTEMCTL: Action = Action {
    names: &["systemctl"],
    usage: "[OPTIONS] [VERB [UNIT]...]",
    summary: "Control units as with systemctl (the host's systemctl runs this)",
    details: "The verbs are start, stop, restart, try-restart, reload-or-restart, status, is-active, is-failed,\nis-enabled, enable, disable, cat, edit, list-units, list-timers, daemon-reload, reboot and poweroff.",
    examples: &[("systemctl enable --now web", "Start a new unit, now and at each boot")],
    flags: &[
        ROOT_FLAGS,
        &[
            boolean("now", ' ', "With enable and disable: also start or stop the unit"),
            boolean("no-block", ' ', "Do not wait for the unit"),
            boolean("stdin", ' ', "With edit: read the drop-in from standard input"),
            boolean("failed", ' ', "List only failed units"),
            boolean("quiet", 'q', "Print no state"),
            boolean("all", 'a', "Also list inactive timers"),
            boolean("full", 'l', "Cut no lines, which is the default"),
            boolean("no-pager", ' ', "Use no pager, which is the default"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| run(&Host::new(&flags), &flags),
    ..Action::DEFAULT
};

fn run(host: &Host, flags: &Parsed) -> Result<()> {
    let verb = flags.operands.first().map_or("list-units", String::as_str);
    let names: Vec<String> =
        flags.operands.iter().skip(1).map(|name| unit_name(host, name)).collect();
    let send_each = |request: fn(String) -> Request| {
        names.iter().try_for_each(|name| send(host, &request(name.clone()), flags.on("no-block")))
    };
    let start = |request| {
        send_each(request)?;
        if flags.on("no-block") { Ok(()) } else { warn_of_skipped(host, &names) }
    };

    match (verb, names.is_empty()) {
        ("list-units" | "status", true) => list(host, flags.on("failed")),
        ("list-timers", _) => unit_files::list_timers(host, &names, flags.on("all")),
        ("cat", false) => unit_files::cat(host, &names),
        ("edit", false) if names.len() == 1 => edit(host, &names[0], flags),
        ("daemon-reload", true) => reload(host),
        ("reboot", true) => Ok(host.init()?.send(&Request::Reboot).map(drop)?),
        ("poweroff" | "halt", true) => Ok(host.init()?.send(&Request::Poweroff).map(drop)?),
        ("start", false) => start(Request::Start),
        ("stop", false) => send_each(Request::Stop),
        ("restart" | "reload-or-restart", false) => start(Request::Restart),
        ("try-restart", false) => try_restart(host, &names, flags.on("no-block")),
        ("status", false) => status(host, &names),
        ("is-active" | "is-failed" | "is-enabled", false) => {
            query(host, verb, &names, flags.on("quiet"))
        }
        ("enable" | "disable", false) => {
            set_preset(host, verb, &names)?;
            if verb == "enable" {
                create_missing_settings(host, &names)?;
            }
            if !flags.on("now") {
                return Ok(());
            }
            reload(host)?;
            if verb == "enable" { start(Request::Start) } else { send_each(Request::Stop) }
        }
        ("reload", _) => bail!("ExecReload= is not supported: use restart"),
        _ => bail!("{verb} is not supported, or has the wrong operands: see systemctl --help"),
    }
}

/// Completes a name with `.service`, unless it is one of init's own units, such as `host-boot`.
///
/// Init's own units have no suffix, and are recognized by their names and their log files. A file
/// that cannot be examined counts as missing, which only selects the usual form of the name.
pub(crate) fn unit_name(host: &Host, name: &str) -> String {
    let has_own_log = host.path(&format!("/var/log/{name}.log")).is_ok_and(|path| path.exists());
    let is_own = has_own_log && (name == "network" || name.starts_with("host-"));
    let is_complete = is_own || SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
    let name = if is_complete { name.into() } else { format!("{name}.service") };

    // `isopod.service` is an alias of the engine's unit, unless the host has a file of that name.
    let file = host.path(&format!("/etc/systemd/system/{name}"));
    if file.is_ok_and(|file| file.exists()) { name } else { canonical_name(&name).into() }
}

/// Warns of the units that were skipped because a condition does not hold. As under systemd, their
/// start counts as a success.
fn warn_of_skipped(host: &Host, names: &[String]) -> Result<()> {
    for UnitStatus { name, state, message, .. } in host.init()?.status()? {
        if state == State::Skipped && names.contains(&name) {
            crate::warn(format_args!("{name} was not started: {}", message.unwrap_or_default()));
        }
    }
    Ok(())
}

/// Creates an empty settings file for the server, whose unit is skipped without one. An enabled
/// server then runs with the defaults, as it does on other systems.
fn create_missing_settings(host: &Host, names: &[String]) -> Result<()> {
    let names_server = names.iter().any(|name| name == SERVER_UNIT);
    if names_server && !host.path(SERVER_SETTINGS)?.try_exists().context(SERVER_SETTINGS)? {
        host.root.write(SERVER_SETTINGS, b"", 0o600)?;
    }
    Ok(())
}

fn edit(host: &Host, name: &String, flags: &Parsed) -> Result<()> {
    ensure!(!flags.on("full"), "edit --full is not supported: edit without it writes a drop-in");
    unit_files::edit(host, name, flags.on("stdin"))?;
    reload(host)?;

    // A timer's process reads its schedule only when it starts.
    if name.ends_with(".timer") {
        try_restart(host, std::slice::from_ref(name), false)?;
    }
    Ok(())
}

fn send(host: &Host, request: &Request, is_async: bool) -> Result<()> {
    if !is_async {
        return Ok(host.init()?.send(request).map(drop)?);
    }
    if let Request::Start(name) | Request::Stop(name) | Request::Restart(name) = request {
        let is_known = host.init()?.status()?.iter().any(|unit| unit.name == *name);
        ensure!(is_known, "there is no unit named {name}");
    }
    // Init acts on a request whether or not anybody waits for the answer.
    let mut socket = UnixStream::connect(host.path(CONTROL_SOCKET)?).context(CONTROL_SOCKET)?;
    Ok(writeln!(socket, "{}", serde_json::to_string(request)?)?)
}

fn reload(host: &Host) -> Result<()> {
    ensure!(!rescue::is_active(host)?, "the host runs without its data partition");
    host.generate_units()?;
    Ok(host.init()?.send(&Request::Reload).map(drop)?)
}

fn try_restart(host: &Host, names: &[String], is_async: bool) -> Result<()> {
    let units = host.init()?.status()?;
    let mut active =
        units.iter().filter(|unit| unit.state == State::Active && names.contains(&unit.name));
    active.try_for_each(|unit| send(host, &Request::Restart(unit.name.clone()), is_async))
}

/// Returns systemd's word for a state.
fn active_state(state: State) -> &'static str {
    match state {
        State::Active => "active",
        State::Waiting | State::Starting | State::Restarting => "activating",
        State::Stopping => "deactivating",
        State::Inactive | State::Finished | State::Skipped => "inactive",
        State::Failed => "failed",
    }
}

fn list(host: &Host, only_failed: bool) -> Result<()> {
    let mut table = String::from("UNIT\tACTIVE\tSUB\tDESCRIPTION\n");
    for UnitStatus { name, state, description, .. } in host.init()?.status()? {
        if !only_failed || state == State::Failed {
            table +=
                &format!("{name}\t{}\t{}\t{description}\n", active_state(state), state.as_str());
        }
    }
    say(isopod_command::output::align(&table).trim_end())
}

fn status(host: &Host, names: &[String]) -> Result<()> {
    let units = host.init()?.status()?;
    let mut code = 0;
    for name in names {
        let Some(unit) = units.iter().find(|unit| unit.name == *name) else {
            crate::warn(format_args!("there is no unit named {name}"));
            code = UNKNOWN;
            continue;
        };
        if unit.state != State::Active {
            code = code.max(NOT_RUNNING);
        }

        say(format!("{name} - {}", unit.description).trim_end_matches([' ', '-']))?;
        say(format_args!("     Active: {} ({})", active_state(unit.state), unit.state.as_str()))?;
        if let Some(pid) = &unit.pid {
            say(format_args!("   Main PID: {pid}"))?;
        }
        if let Some(text) = &unit.message {
            say(format_args!("   Last end: {text}"))?;
        }
        say("")?;
        journalctl::print_tail(host, name, STATUS_LOG_LINES)?;
    }
    if code == 0 { Ok(()) } else { Err(Exit(code).into()) }
}

/// Prints each unit's state, and succeeds if any has the one that the verb asks for.
fn query(host: &Host, verb: &str, names: &[String], is_quiet: bool) -> Result<()> {
    let states: Vec<(String, &str)> = if verb == "is-enabled" {
        let directory = host.unit_directory()?;
        let units = isopod_systemd::translate(&directory).0.into_iter();
        units
            .map(|unit| (unit.name.clone(), if unit.enabled { "enabled" } else { "disabled" }))
            .collect()
    } else {
        let units = host.init()?.status()?.into_iter();
        units.map(|unit| (unit.name, active_state(unit.state))).collect()
    };

    let mut any_matches = false;
    for name in names {
        let unknown = if verb == "is-enabled" { "not-found" } else { "inactive" };
        let state =
            states.iter().find(|(unit, _)| unit == name).map_or(unknown, |(_, state)| state);
        any_matches |= verb.strip_prefix("is-") == Some(state);
        if !is_quiet {
            say(state)?;
        }
    }
    let code = if verb == "is-active" { NOT_RUNNING } else { 1 };
    if any_matches { Ok(()) } else { Err(Exit(code).into()) }
}

/// Puts a line for each unit at the top of the preset file, because the first match decides.
fn set_preset(host: &Host, verb: &str, names: &[String]) -> Result<()> {
    let mut directory = host.unit_directory()?;
    let new_lines: String = names.iter().map(|name| format!("{verb} {name}\n")).collect();
    directory.presets.insert_str(0, &new_lines);
    let (units, notes) = isopod_systemd::translate(&directory);
    for name in names {
        let Some(unit) = units.iter().find(|unit| unit.name == *name) else {
            let note = notes.iter().find(|note| note.unit == *name);
            bail!(
                note.map_or_else(|| format!("there is no unit named {name}"), ToString::to_string)
            );
        };
        ensure!(
            verb == "enable" || !unit.enabled,
            "{name} has a link in a .wants directory: remove that"
        );
    }

    let is_replaced = |line: &&str| {
        line.split_once(' ').is_some_and(|(_, unit)| names.iter().any(|name| name == unit))
    };
    let old = host.root.read(PRESETS)?;
    let kept: String =
        old.lines().filter(|line| !is_replaced(line)).flat_map(|line| [line, "\n"]).collect();
    Ok(host.root.write(PRESETS, (new_lines + &kept).as_bytes(), 0o644)?)
}
