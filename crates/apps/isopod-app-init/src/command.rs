//! The command: its flags and questions, and the changes that it shows and writes.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_command::output::{sanitize, stderr, stdout};
use isopod_command::{Command, Completer, Flag, Operands, Parsed, boolean, list, text};
use isopod_compose::{FILE_NAMES, LoadOptions, normalize_name};

use crate::disk::{Overlay, mode_of_copy, write};
use crate::draft::Draft;
use crate::edit::{Edit, add_name};
use crate::rules::{Advice, File, Front, only};

/// The file that names a project's servers.
pub const SERVERS_FILE: &str = ".isopod-servers";

const FLAG_TABLES: &[&[Flag]] = &[FLAGS];
const FLAGS: &[Flag] = &[
    text("domain", ' ', "Domain at which visitors reach the application"),
    list("file", 'f', "Compose file of another name (repeatable; they become one)"),
    text("port", ' ', "Port on which that service's container speaks HTTP"),
    text("server", ' ', "Server to deploy to, as ssh://USER@HOST"),
    text("service", ' ', "Service that gets the domain"),
    boolean("write", ' ', "Write the changes without asking"),
];

/// Returns the command for a program's table. Its action is to call [`run`].
pub const fn command<C, O, N: Completer>(run: fn(C, Parsed) -> O) -> Command<C, O, N> {
    Command {
        names: &["init"],
        usage: "[OPTIONS] [DIR]",
        summary: "Prepare a compose file or a Dockerfile for a server",
        details: "Shows the changes that the guides ask for: restart policies, the domain in place of \
              published ports, and a database's settings. On a terminal it asks for what the flags \
              leave open, and whether to write. Comments and layout stay as they are.",
        examples: &[
            ("init", "Answer a few questions, and see the changes"),
            ("init -f app.yaml -f db.yaml", "Make one compose.yaml of these files"),
            (
                "init --domain shop.example.com --server ssh://me@a --write",
                "Make them without a question",
            ),
        ],
        flags: FLAG_TABLES,
        operands: Operands::AtMost(1),
        run,
        ..Command::DEFAULT
    }
}

/// Runs `init`, and returns its exit code.
///
/// # Errors
/// The flags or the project are invalid, or a file cannot be read or written.
pub fn run(flags: &Parsed) -> Result<i32> {
    let draft = Draft::new(flags)?;
    let directory = draft.directory().to_owned();
    let Draft { path, before, text, dockerfile, steps, absorbed } = draft;

    let file: File = isopod_yaml::from_str(&text).with_context(|| path.display().to_string())?;
    let front = choose_front(flags, &file, &dockerfile)?;
    let servers_path = directory.join(SERVERS_FILE);
    let server = choose_server(flags, &servers_path)?;

    steps.iter().try_for_each(|(heading, lines)| show(heading, lines))?;
    let Advice { edits, mut notes } = file.advise(front.as_ref());
    let (mut after, refused) = apply(&path, &text, edits)?;
    if file.name.is_none() {
        pin_name(&path, &mut after, &mut notes)?;
    }
    for file in &absorbed {
        notes.push(format!("delete {} once {} has it", file.display(), path.display()));
    }
    let mut files = Vec::new();
    if before.as_ref() != Some(&after) {
        files.push((path, after));
    }
    if let Some(server) = server {
        let effect = "`up`, `down` and other commands go to this server";
        show(&format!("{}: {effect}", servers_path.display()), &added(&server))?;
        files.push((servers_path, format!("{server}\n")));
    }

    notes.extend(refused.iter().map(describe));
    notes.extend(override_notes(&directory, &absorbed));
    if !notes.is_empty() {
        show("Left to you", &notes)?;
    }
    conclude(flags, &files, mode_of_copy(&absorbed)?)?;
    Ok(i32::from(!refused.is_empty()))
}

/// Reports whether a file is in a subdirectory of a Git repository, such as `docker`.
fn is_below_repository(file: &Path) -> bool {
    let Ok(file) = std::path::absolute(file) else { return false };
    let depth = file.ancestors().skip(1).position(|directory| directory.join(".git").exists());
    depth.is_some_and(|depth| depth > 0)
}

/// Returns a note for each override file, such as `compose.override.yaml`, that the draft leaves out.
fn override_notes(directory: &Path, absorbed: &[PathBuf]) -> Vec<String> {
    // A file that cannot be examined costs only its note.
    let is_absorbed = |name: &str| absorbed.iter().any(|file| file.ends_with(name));
    let present =
        override_names().filter(|name| directory.join(name).exists() && !is_absorbed(name));
    present.map(|name| format!("{name} is deployed too, and was not examined")).collect()
}

fn override_names() -> impl Iterator<Item = String> {
    // Each name ends in `.yaml` or `.yml`, and `.override` goes before that.
    FILE_NAMES.iter().map(|name| name.replace(".y", ".override.y"))
}

/// Prints each edit, and returns the new text with the edits that its layout does not allow.
fn apply(path: &Path, text: &str, edits: Vec<Edit>) -> Result<(String, Vec<Edit>)> {
    let mut text = text.to_owned();
    let mut refused = Vec::<Edit>::new();
    for edit in edits {
        // A service's later edits may need its earlier ones: its ports go only if it has its domain.
        let follows_refusal = refused.iter().any(|it| it.service == edit.service);
        let edited = if follows_refusal { None } else { edit.apply(&text) };
        match edited {
            Some(edited) => {
                show(
                    &format!("{}, {}: {}", path.display(), edit.service, edit.reason),
                    &edited.difference,
                )?;
                text = edited.text;
            }
            None => refused.push(edit),
        }
    }
    Ok((text, refused))
}

/// Writes the project's present name into the text of its file, or else leaves that as a note.
fn pin_name(path: &Path, text: &mut String, notes: &mut Vec<String>) -> Result<()> {
    let reason = "be the same application in every clone, whatever its directory is called";
    match present_name(path, text).and_then(|name| add_name(text, &name)) {
        Some(edited) => {
            show(&format!("{}: {reason}", path.display()), &edited.difference)?;
            *text = edited.text;
            if is_below_repository(path) {
                notes.push(
                    "`name` is that of a subdirectory: if it says little, change it before the first \
                     deployment, since another name is another application"
                        .to_owned(),
                );
            }
        }
        None => notes.push(format!("give the project a `name` by hand: {reason}")),
    }
    Ok(())
}

/// Returns the name that a project without `name` has from its directory, unless that is overridden.
fn present_name(path: &Path, text: &str) -> Option<String> {
    let directory = std::path::absolute(path).ok()?.parent()?.canonicalize().ok()?;
    let file = directory.join(path.file_name()?);
    let overrides = override_names().map(|name| directory.join(name)).find(|path| path.exists());
    let options = LoadOptions {
        directory: directory.clone(),
        files: [file.clone()].into_iter().chain(overrides).collect(),
        no_interpolate: true,
        ..LoadOptions::default()
    };
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let source =
        Overlay { files: [(file, text.to_owned())].into(), variables: variables.collect() };

    // A name from `.env`, a variable or an override may be only this checkout's. Written into the
    // file, it would rename the application for all others.
    let name = normalize_name(&directory.file_name()?.to_string_lossy());
    let is_overridden =
        isopod_compose::load(&source, &options).is_ok_and(|(project, _)| project.name != name);
    (!name.is_empty() && !is_overridden).then_some(name)
}

fn describe(Edit { service, field, value, reason }: &Edit) -> String {
    match value {
        Some(value) => format!("{service}: give it `{field}: {value}` by hand: {reason}"),
        None => format!("{service}: remove `{field}` by hand: {reason}"),
    }
}

/// Writes the files, if `--write` or the user's answer allows it.
fn conclude(flags: &Parsed, files: &[(PathBuf, String)], new_mode: u32) -> Result<()> {
    if files.is_empty() {
        return Ok(writeln!(stderr(), "There is nothing to write.")?);
    }
    let is_yes = |answer: String| ["y", "yes"].contains(&answer.to_lowercase().as_str());
    if !flags.on("write") && !ask("Write these changes? [y/N]")?.is_some_and(is_yes) {
        return Ok(writeln!(stderr(), "Nothing was written. --write makes these changes.")?);
    }

    for (path, text) in files {
        write(path, text, new_mode).with_context(|| format!("cannot write {}", path.display()))?;
        writeln!(stderr(), "Wrote {}.", path.display())?;
    }
    Ok(writeln!(
        stderr(),
        "Store passwords with `isopod env set`, and deploy with `isopod up --acme-server letsencrypt`."
    )?)
}

fn choose_front(flags: &Parsed, file: &File, dockerfile: &str) -> Result<Option<Front>> {
    let domain = match flags.get("domain") {
        Some(_) if file.has_domain() => {
            bail!("the compose file has a domain already: change its x-isopod")
        }
        Some(domain) => Some(domain.to_owned()),
        None if file.has_domain() => None,
        None => ask("Domain, or nothing for none:")?,
    };
    let Some(domain) = domain else {
        ensure!(
            !flags.given("service") && !flags.given("port"),
            "--service and --port need --domain"
        );
        return Ok(None);
    };
    check_domain(&domain)?;

    let service = required(
        flags,
        "service",
        file.guess_front().cloned(),
        "Which service do visitors reach?",
    )?;
    let known =
        file.services.get(&service).with_context(|| format!("there is no service {service:?}"))?;
    let guess =
        known.guess_port().or_else(|| exposed_port(dockerfile)).map(|port| port.to_string());
    let question = format!("On which port does the container of {service} speak HTTP?");
    let port = required(flags, "port", guess, &question)?;
    let number = port.parse().ok().filter(|port| *port != 0);
    let port = number.with_context(|| format!("invalid port {port:?}: expected 1 to 65535"))?;
    Ok(Some(Front { service, domain: domain.to_lowercase(), port }))
}

fn check_domain(domain: &str) -> Result<()> {
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    ensure!(
        domain.split('.').all(is_label),
        "invalid domain {domain:?}: expected a name such as shop.example.com"
    );
    Ok(())
}

/// Returns the address to write to the servers file at `path`, if that file is to be created.
///
/// A file that cannot be examined counts as missing. That is safe, since [`write()`] then refuses it.
fn choose_server(flags: &Parsed, path: &Path) -> Result<Option<String>> {
    let server = match flags.get("server") {
        Some(_) if path.exists() => bail!("{} exists already: edit that", path.display()),
        Some(server) => Some(server.to_owned()),
        None if path.exists() => None,
        None => ask("Server as USER@HOST, or nothing for this machine:")?,
    };
    let Some(server) = server else { return Ok(None) };

    let address = if server.contains("://") { server } else { format!("ssh://{server}") };
    ensure!(
        is_ssh_address(&address),
        "invalid server {address:?}: expected ssh://USER@HOST[:PORT]"
    );
    Ok(Some(address))
}

/// Reports whether a text has the form `ssh://[USER@]HOST[:PORT][/SOCKET]`.
fn is_ssh_address(address: &str) -> bool {
    let Some(rest) = address.strip_prefix("ssh://") else { return false };
    let authority = rest.split('/').next().unwrap_or_default();
    let (user, address) = authority.rsplit_once('@').unwrap_or(("", authority));
    // The colons of an IPv6 address are in brackets.
    let with_port = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
    let (host, port) = with_port.unwrap_or((address, "22"));

    let is_plain = rest.chars().all(|c| c.is_alphanumeric() || "._-+@:%/[]\\".contains(c));
    let has_host = !host.is_empty() && !host.starts_with('-');
    is_plain && has_host && !user.contains(':') && port.parse::<u16>().is_ok()
}

/// Returns a flag's value, or else the guess, or else the user's answer.
fn required(flags: &Parsed, flag: &str, guess: Option<String>, question: &str) -> Result<String> {
    match flags.get(flag).map(str::to_owned).or(guess) {
        Some(value) => Ok(value),
        None => ask(question)?.with_context(|| format!("{question} Name it with --{flag}.")),
    }
}

/// Returns `None` for an empty answer, and without a terminal.
fn ask(question: &str) -> Result<Option<String>> {
    if !std::io::stdin().is_terminal() {
        return Ok(None);
    }
    write!(stderr(), "{question} ")?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    Ok(Some(answer.trim().to_owned()).filter(|answer| !answer.is_empty()))
}

/// Returns the port of a Dockerfile that exposes exactly one.
fn exposed_port(dockerfile: &str) -> Option<u16> {
    let instructions = dockerfile.lines().filter_map(|line| line.trim().split_once(' '));
    let exposing = instructions.filter(|(name, _)| name.eq_ignore_ascii_case("EXPOSE"));
    only(exposing.flat_map(|(_, ports)| ports.split_whitespace()))?
        .trim_end_matches("/tcp")
        .parse()
        .ok()
}

pub(crate) fn added(text: &str) -> Vec<String> {
    text.lines().map(|line| format!("+{line}")).collect()
}

fn show(heading: &str, lines: &[String]) -> std::io::Result<()> {
    writeln!(stdout(), "# {}", sanitize(heading))?;
    lines.iter().try_for_each(|line| writeln!(stdout(), "{}", sanitize(line)))?;
    writeln!(stdout())
}
