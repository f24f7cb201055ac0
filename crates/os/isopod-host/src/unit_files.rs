//! The verbs of `systemctl` that read and write unit files: `cat`, `edit` and `list-timers`.

use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use isopod_base::times::Timestamp;
use isopod_init_config::State;
use isopod_systemd::{Entry, translate};

use crate::host::Host;
use crate::{say, timer, warn};

const OVERRIDE: &str = "override.conf";

/// Prints each unit's file and its drop-ins.
pub(crate) fn cat(host: &Host, names: &[String]) -> Result<()> {
    let directory = host.unit_directory()?;
    for name in names {
        ensure!(directory.entries.contains_key(name), "there is no unit file named {name}");

        let drop_ins = format!("{name}.d/");
        for (path, entry) in &directory.entries {
            match entry {
                _ if path != name && !path.starts_with(&drop_ins) => {}
                Entry::File(text) => say(format_args!("# {path}\n{text}"))?,
                Entry::Masked => say(format_args!("# {path} is masked"))?,
            }
        }
    }
    Ok(())
}

/// Replaces a unit's `override.conf` by standard input, or by the result of an editor. A text with
/// which the unit could not run is refused.
pub(crate) fn edit(host: &Host, name: &str, reads_stdin: bool) -> Result<()> {
    let mut directory = host.unit_directory()?;
    let (units, old_notes) = translate(&directory);
    ensure!(units.iter().any(|unit| unit.name == name), "there is no unit named {name}");

    let drop_in = format!("{name}.d/{OVERRIDE}");
    let path = format!("/etc/systemd/system/{drop_in}");
    let text = if reads_stdin {
        std::io::read_to_string(std::io::stdin()).context("cannot read standard input")?
    } else {
        run_editor(&host.root.read(&path)?)?
    };

    // Like systemd's, the parser skips lines before the first section, so they would have no effect.
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.find(|line| !line.starts_with(['#', ';']));
    ensure!(
        first.is_none_or(|line| line.starts_with('[')),
        "{path} is unchanged: begin the text with a section, such as [Service] or [Timer]"
    );

    directory.entries.insert(drop_in, Entry::File(text.clone()));
    let (units, mut notes) = translate(&directory);
    notes.retain(|note| !old_notes.contains(note));
    if units.iter().all(|unit| unit.name != name) {
        let reasons = Vec::from_iter(notes.iter().map(ToString::to_string));
        bail!("{path} is unchanged: {}", reasons.join("; "));
    }

    notes.iter().for_each(warn);
    Ok(host.root.write(&path, text.as_bytes(), 0o644)?)
}

fn run_editor(text: &str) -> Result<String> {
    let named = |variable| std::env::var(variable).ok().filter(|value| !value.is_empty());
    let editor = ["SYSTEMD_EDITOR", "EDITOR", "VISUAL"].into_iter().find_map(named);
    let editor = editor.unwrap_or_else(|| "vi".into());

    let file = tempfile::Builder::new().suffix(".conf").tempfile()?;
    std::fs::write(file.path(), text)?;

    // The variable may hold options too.
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {editor} \"$0\"")]).arg(file.path());
    let status = shell.status().context("cannot run sh")?;
    ensure!(status.success(), "{editor} has failed, so nothing is changed");
    Ok(std::fs::read_to_string(file.path())?)
}

/// Prints the active timers, or all. Times are in UTC, and without the random delay.
pub(crate) fn list_timers(host: &Host, names: &[String], lists_all: bool) -> Result<()> {
    let statuses = host.init()?.status()?;
    let zone = timer::local_zone(host)?;
    let time = |seconds: Option<i64>| {
        let time =
            seconds.map(|seconds| Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000));
        time.map_or("-".into(), Timestamp::rfc3339)
    };

    let mut table = String::from("NEXT\tLAST\tUNIT\tACTIVATES\n");
    for unit in translate(&host.unit_directory()?).0 {
        let name = &unit.name;
        let is_active = statuses.iter().any(|it| it.name == *name && it.state == State::Active);
        let is_wanted = (is_active || lists_all) && (names.is_empty() || names.contains(name));
        if !is_wanted || !name.ends_with(".timer") {
            continue;
        }
        let Some(command) = unit.start.first() else { continue };

        // The timer's process has the settings as its arguments, after the name.
        let assignments = command.args.iter().skip_while(|word| *word != name).skip(1);
        let settings = timer::parse(assignments)?;
        let next =
            if is_active { settings.next_event(Timestamp::now().seconds(), &zone) } else { None };
        let last = timer::stamp_time(host, name)?;
        let service = settings.unit.unwrap_or_default();
        table += &format!("{}\t{}\t{name}\t{service}\n", time(next), time(last));
    }
    say(isopod_command::output::align(&table).trim_end())
}
