//! `isopod init`: shows the changes that make a project ready for a server, and writes them when told.

mod draft;
mod edit;
mod merge;
mod rules;

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_client::Endpoint;
use isopod_command::output::sanitize;
use isopod_compose::{FILE_NAMES, normalize_name};
use isopod_compose_executor::{ProjectLookup, find_project};
use isopod_docker_cli::args::{Flag, Parsed, boolean, list, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{stderr, stdout};
use isopod_docker_cli::terminal::stdin_is_terminal;

use self::draft::Draft;
use self::edit::{Edit, add_name};
use self::rules::{Advice, File, Front, only};

pub(crate) const SERVERS_FILE: &str = ".isopod-servers";

static FLAGS: &[Flag] = &[
    text("domain", ' ', "Domain at which visitors reach the application"),
    list("file", 'f', "Compose file of another name (repeatable; they become one)"),
    text("port", ' ', "Port on which that service's container speaks HTTP"),
    text("server", ' ', "Server to deploy to, as ssh://USER@HOST"),
    text("service", ' ', "Service that gets the domain"),
    boolean("write", ' ', "Write the changes without asking"),
];

pub(super) static INIT: Command = Command {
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
    flags: &[FLAGS],
    operands: Operands::AtMost(1),
    run: |_, flags| Box::pin(async move { run(&flags) }),
    ..Command::DEFAULT
};

fn run(flags: &Parsed) -> Result<i32> {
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
    conclude(flags, &files, new_file_mode(&absorbed)?)?;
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
    // Each name ends in `.yaml` or `.yml`, and `.override` goes before that.
    let names = FILE_NAMES.iter().map(|name| name.replace(".y", ".override.y"));
    // A file that cannot be examined costs only its note.
    let is_absorbed = |name: &str| absorbed.iter().any(|file| file.ends_with(name));
    let present = names.filter(|name| directory.join(name).exists() && !is_absorbed(name));
    present.map(|name| format!("{name} is deployed too, and was not examined")).collect()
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
    match present_name(path).and_then(|name| add_name(text, &name)) {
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
fn present_name(path: &Path) -> Option<String> {
    let directory = std::path::absolute(path).ok()?.parent()?.canonicalize().ok()?;
    let operands = vec![directory.display().to_string()];
    let mut lookup = ProjectLookup { operands, no_interpolate: true, ..ProjectLookup::default() };
    lookup.skip.env_files = true;

    // A name from `.env`, a variable or an override may be only this checkout's. Written into the
    // file, it would rename the application for all others.
    let name = normalize_name(&directory.file_name()?.to_string_lossy());
    let is_overridden = find_project(&lookup).is_ok_and(|found| found.project.name != name);
    (!name.is_empty() && !is_overridden).then_some(name)
}

fn describe(Edit { service, field, value, reason }: &Edit) -> String {
    match value {
        Some(value) => format!("{service}: give it `{field}: {value}` by hand: {reason}"),
        None => format!("{service}: remove `{field}` by hand: {reason}"),
    }
}

/// Returns the mode of new files before the umask. A copy must not disclose a private file's passwords.
fn new_file_mode(absorbed: &[PathBuf]) -> Result<u32> {
    let mut mode = 0o666;
    for file in absorbed {
        let metadata =
            file.metadata().with_context(|| format!("cannot examine {}", file.display()))?;
        mode &= metadata.mode() | 0o600;
    }
    Ok(mode)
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
    let is_one_word = !address.contains(|c: char| c.is_whitespace() || "#,".contains(c));
    ensure!(
        is_one_word && Endpoint::parse(&address, 22)?.is_ssh(),
        "invalid server {address:?}: expected ssh://USER@HOST[:PORT]"
    );
    Ok(Some(address))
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
    if !stdin_is_terminal() {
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

fn added(text: &str) -> Vec<String> {
    text.lines().map(|line| format!("+{line}")).collect()
}

fn show(heading: &str, lines: &[String]) -> std::io::Result<()> {
    writeln!(stdout(), "# {}", sanitize(heading))?;
    lines.iter().try_for_each(|line| writeln!(stdout(), "{}", sanitize(line)))?;
    writeln!(stdout())
}

fn read(path: &Path) -> Result<Option<String>> {
    match isopod_base::text::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Replaces a file in one step, so that a full disk leaves the old one. A link to it stays a link.
fn write(path: &Path, text: &str, new_mode: u32) -> std::io::Result<()> {
    // If the path only seems to be missing, `create_new` fails and overwrites nothing.
    if !path.exists() {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(new_mode).open(path)?;
        return file.write_all(text.as_bytes());
    }
    let path = path.canonicalize()?;
    let old = path.metadata()?;
    let mut new = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    new.write_all(text.as_bytes())?;
    fchown(new.as_file(), Some(old.uid()), Some(old.gid()))?;
    new.as_file().set_permissions(old.permissions())?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    Ok(())
}
