//! The command: its flags and questions, and the order of its steps.

use std::io::{BufRead, IsTerminal};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::output::{stderr, stdout};
use isopod_command::{Command, Completer, Flag, Operands, Parsed, boolean, list, text};

use crate::add::add;
use crate::advice::{File, Front};
use crate::console::Console;
use crate::draft::{Draft, no_project};
use crate::generate::{self, Options, UnknownPort, check_domain};
use crate::proposal::Proposal;
use crate::template::convert;

const DOMAIN_QUESTION: &str = "Domain, or nothing for none:";

/// The file that names a project's servers.
pub const SERVERS_FILE: &str = ".isopod-servers";

const FLAG_TABLES: &[&[Flag]] = &[FLAGS];
const FLAGS: &[Flag] = &[
    list("add", ' ', "Database to add: postgres, mysql, mariadb, mongo or redis (repeatable)"),
    list("catalog", ' ', "Where to find the template: a directory, a Git URL, coolify or dokploy"),
    text("domain", ' ', "Domain at which visitors reach the application"),
    list("file", 'f', "Compose file of another name (repeatable; they become one)"),
    text("port", ' ', "Port on which that service's container speaks HTTP"),
    text("server", ' ', "Server to deploy to, as ssh://USER@HOST"),
    text("service", ' ', "Service that gets the domain"),
    text("template", ' ', "Start from this template of Coolify or Dokploy"),
    boolean("write", ' ', "Write the changes without asking"),
];

/// Returns the command for a program's table. Its action is to call [`run`].
pub const fn command<C, O, N: Completer>(run: fn(C, Parsed) -> O) -> Command<C, O, N> {
    Command {
        names: &["init"],
        usage: "[OPTIONS] [DIR]",
        summary: "Prepare a repository, a compose file or a template for a server",
        details: "For a repository in Node, Python, Ruby, PHP, Go, Rust or Java, or a static site, \
                  proposes a Dockerfile and a compose file with its databases. For a compose file, \
                  proposes what the guides ask for: restart policies, the domain in place of \
                  published ports, and a database's settings. On a terminal it asks for what the \
                  flags leave open, and whether to write. Comments and layout stay as they are.",
        examples: &[
            ("init", "Answer a few questions, and see the changes"),
            ("init --add postgres", "Add a database, and connect the program to it"),
            ("init --template ghost --domain blog.example.com blog", "Host a known program"),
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
    let mut input = std::io::stdin().lock();
    let answers = input.is_terminal().then_some(&mut input as &mut dyn BufRead);
    run_on(flags, &mut Console { output: &mut stdout(), messages: &mut stderr(), answers })
}

/// Runs `init` with other streams than those of the process.
///
/// # Errors
/// As for [`run`].
pub fn run_on(flags: &Parsed, console: &mut Console<'_>) -> Result<i32> {
    ensure!(flags.given("template") || !flags.given("catalog"), "--catalog needs --template");
    let mut proposal = Proposal::new(Draft::new(flags)?);
    let mut front = None;
    if let Some(name) = flags.get("template") {
        start_from_template(flags, console, name, &mut proposal)?;
    } else if proposal.draft.has_text() {
        front = choose_front(flags, console, &proposal.parse()?)?;
        add_databases(flags, &mut proposal)?;
    } else {
        start_from_source(flags, console, &mut proposal)?;
    }
    proposal.follow_guides(front.as_ref())?;

    let servers_path = proposal.draft.directory().join(SERVERS_FILE);
    if let Some(server) = choose_server(flags, console, &servers_path)? {
        let effect = "`up`, `down` and other commands go to this server";
        proposal.add_file(servers_path, format!("{server}\n"), effect);
    }

    proposal.show(console)?;
    let is_yes = |answer: String| ["y", "yes"].contains(&answer.to_lowercase().as_str());
    if proposal.is_empty() {
        console.say("There is nothing to write.")?;
    } else if flags.on("write") || console.ask("Write these changes? [y/N]")?.is_some_and(is_yes) {
        proposal.write(console)?;
    } else {
        console.say("Nothing was written. --write makes these changes.")?;
    }
    Ok(i32::from(proposal.is_incomplete))
}

fn start_from_template(
    flags: &Parsed,
    console: &mut Console<'_>,
    name: &str,
    proposal: &mut Proposal,
) -> Result<()> {
    for flag in ["add", "file", "port", "service"] {
        ensure!(!flags.given(flag), "--template and --{flag} are incompatible");
    }
    let path = proposal.draft.path.display();
    ensure!(!proposal.draft.has_text(), "{path} exists already: name a new directory");

    let domain = given_or_asked(flags, console, "domain", DOMAIN_QUESTION)?;
    let directory = proposal.draft.directory();
    proposal.start_from_template(convert(
        name,
        flags.list("catalog"),
        domain.as_deref(),
        directory,
    )?)
}

fn start_from_source(
    flags: &Parsed,
    console: &mut Console<'_>,
    proposal: &mut Proposal,
) -> Result<()> {
    if let Some(service) = flags.get("service").filter(|name| *name != "web") {
        bail!("there is no service {service:?}: in a new project, `web` gets the domain");
    }
    let directory = proposal.draft.directory().to_owned();
    let domain = given_or_asked(flags, console, "domain", DOMAIN_QUESTION)?;

    let port = flags.get("port").map(parse_port).transpose()?;
    let mut options = Options { domain, port, databases: flags.list("add").to_vec() };

    let project = match generate::generate(&directory, &options) {
        Err(error) if error.is::<UnknownPort>() => {
            let answer = console.ask(&port_question("web"))?.ok_or(error)?;
            options.port = Some(parse_port(&answer)?);
            generate::generate(&directory, &options)?
        }
        result => result?,
    };
    proposal.start_from(project.with_context(|| no_project(&directory))?)?;
    proposal.notes.extend(proposal.draft.other_project());
    Ok(())
}

fn add_databases(flags: &Parsed, proposal: &mut Proposal) -> Result<()> {
    let Proposal { draft, notes, .. } = proposal;
    for name in flags.list("add") {
        let database = generate::database(draft.directory(), name)?;
        let edited = add(&draft.text, name, &database, notes)
            .with_context(|| format!("cannot add {name} to {}", draft.path.display()))?;
        draft.change(None, &format!("add {name}"), edited);
        notes.push(format!("{name} starts empty, and the program needs a driver for it"));
    }
    Ok(())
}

fn choose_front(flags: &Parsed, console: &mut Console<'_>, file: &File) -> Result<Option<Front>> {
    let domain = match flags.get("domain") {
        Some(_) if file.has_domain() => {
            bail!("the compose file has a domain already: change its x-isopod")
        }
        Some(domain) => Some(domain.to_owned()),
        None if file.has_domain() => None,
        None => console.ask(DOMAIN_QUESTION)?,
    };
    let Some(domain) = domain else {
        ensure!(
            !flags.given("service") && !flags.given("port"),
            "--service and --port need --domain"
        );
        return Ok(None);
    };
    check_domain(&domain)?;
    ensure!(
        flags.given("service") || !file.has_only_databases(),
        "the compose file runs only databases: if it is for development, rename it to \
         compose.dev.yaml, and `init` proposes a new one"
    );

    let service = required(
        flags,
        console,
        "service",
        file.guess_front().cloned(),
        "Which service do visitors reach?",
    )?;
    let known =
        file.services.get(&service).with_context(|| format!("there is no service {service:?}"))?;
    let guess = known.guess_port().map(|port| port.to_string());
    let port = parse_port(&required(flags, console, "port", guess, &port_question(&service))?)?;
    Ok(Some(Front { service, domain: domain.to_lowercase(), port }))
}

fn port_question(service: &str) -> String {
    format!("On which port does the container of {service} speak HTTP?")
}

fn parse_port(text: &str) -> Result<u16> {
    let number = text.parse().ok().filter(|port| *port != 0);
    number.with_context(|| format!("invalid port {text:?}: expected 1 to 65535"))
}

/// Returns the address to write to the servers file at `path`, if that file is to be created.
///
/// A file that cannot be examined counts as missing. That is safe, since writing then refuses it.
fn choose_server(flags: &Parsed, console: &mut Console<'_>, path: &Path) -> Result<Option<String>> {
    let server = match flags.get("server") {
        Some(_) if path.exists() => bail!("{} exists already: edit that", path.display()),
        Some(server) => Some(server.to_owned()),
        None if path.exists() => None,
        None => console.ask("Server as USER@HOST, or nothing for this machine:")?,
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

fn given_or_asked(
    flags: &Parsed,
    console: &mut Console<'_>,
    flag: &str,
    question: &str,
) -> Result<Option<String>> {
    flags.get(flag).map_or_else(|| console.ask(question), |value| Ok(Some(value.to_owned())))
}

/// Returns a flag's value, or else the guess, or else the user's answer.
fn required(
    flags: &Parsed,
    console: &mut Console<'_>,
    flag: &str,
    guess: Option<String>,
    question: &str,
) -> Result<String> {
    match flags.get(flag).map(str::to_owned).or(guess) {
        Some(value) => Ok(value),
        None => {
            console.ask(question)?.with_context(|| format!("{question} Name it with --{flag}."))
        }
    }
}
