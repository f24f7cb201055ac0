//! Makes a project's files from a repository's source. It reads the directory, and writes nothing.

mod dependencies;
mod facts;
mod heroku;
mod rule;
mod shell;
mod sources;
mod table;
mod version;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_dockerfile::IgnoreList;
use regex_lite::Regex;

use self::facts::Facts;
pub(crate) use self::facts::yaml_scalar;
use self::rule::Evidence;
pub use self::table::DATABASES;
use self::table::{COMMON_RULES, DATABASE_RULES, LANGUAGES, Language, PROCFILE_RULES, UNKNOWN};
use crate::advice::only;
use crate::project::{IGNORE_FILE, NewProject};
use crate::repository::Repository;

const SQL_DATABASES: [&str; 3] = ["postgres", "mysql", "mariadb"];
const DEFAULT_PORT: &str = "8000";
/// A pattern for the directories that have no project's main program.
const SIDE_DIRECTORIES: &str =
    r"[._].*|docs?|examples?|samples?|demos?|tests?|e2e|scripts?|tools?|vendor|templates?";
/// A pattern for the variables whose public example is neither a secret nor the switch of a guard.
const PLAIN_VARIABLES: &str = r"\w+_(?:HOST|LANGUAGE|LOCALE|PORT|TIME_?ZONE|TITLE)";

/// The error for a domain if the repository's own Dockerfile does not say where to send its visitors.
#[derive(Debug, thiserror::Error)]
#[error("the Dockerfile does not expose exactly one port: name the one for HTTP with --port")]
pub struct UnknownPort;

/// The choices that a repository leaves open.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The domain of the service `web`. Without one, its port is published on 127.0.0.1.
    pub domain: Option<String>,
    /// The port on which that service speaks HTTP.
    pub port: Option<u16>,
    /// Entries of [`DATABASES`], beside those that the dependencies call for.
    pub databases: Vec<String>,
}

/// A database for a project that has its compose file already.
pub(crate) struct Database {
    /// The entry of `services`, indented by two spaces.
    pub(crate) service: String,
    /// The variables by which the repository's program finds it.
    pub(crate) environment: BTreeMap<String, String>,
    pub(crate) passwords: Vec<String>,
}

/// Returns the files that make a directory a project, or `None` if its language is unknown and it
/// has no Dockerfile. The files that it has are kept, but a compose file is not read, and a
/// .dockerignore is extended for a generated Dockerfile.
///
/// # Errors
/// A file is unreadable or invalid, the options are, or the source shows no way to start it.
pub fn generate(directory: &Path, options: &Options) -> Result<Option<NewProject>> {
    options.domain.as_deref().map_or(Ok(()), check_domain)?;
    options.databases.iter().try_for_each(|name| check_database(name))?;
    let sql = options.databases.iter().filter(|name| SQL_DATABASES.contains(&name.as_str()));
    ensure!(sql.count() <= 1, "a project has one DATABASE_URL: add one SQL database");

    let repository = Repository::open(directory)?;
    refuse_if_below(directory, &repository, options)?;
    let given = given_facts(&repository, options)?;
    let Some((language, evidence, mut facts)) = identify(&repository, &given)? else {
        return Ok(None);
    };
    let is_runnable = is_runnable(&facts) || !given.processes.is_empty();
    ensure!(
        is_runnable,
        "this looks like {}, but nothing shows how it starts: write `web: COMMAND` into a file \
         named Procfile, with $PORT as the port",
        language.name
    );

    // The user's choice replaces the one that the dependencies suggest.
    if let Some(chosen) = options.databases.iter().find(|it| SQL_DATABASES.contains(&it.as_str())) {
        SQL_DATABASES.iter().for_each(|name| facts.replace(name, ""));
        facts.mark(chosen);
    }
    rule::apply(COMMON_RULES, &evidence, &mut facts)?;
    rule::apply(DATABASE_RULES, &evidence, &mut facts)?;
    ignore_local_databases(&repository, &mut facts)?;
    supply_required_variables(&repository, &mut facts)?;
    settle_processes(&repository, &given, &mut facts)?;
    render(&repository, language, facts).map(Some)
}

/// Fails with the subdirectories that have an application, unless the top has one.
///
/// None is built unasked, since the top's rules for secrets and ignored files would not apply there.
fn refuse_if_below(directory: &Path, top: &Repository, options: &Options) -> Result<()> {
    let examine = |repository: &Repository| -> Result<Option<Facts>> {
        let given = given_facts(repository, options)?;
        let facts = identify(repository, &given)?.map(|(_, _, facts)| facts);
        Ok(facts.filter(|facts| is_runnable(facts) || !given.processes.is_empty()))
    };
    if top.has("Procfile") || examine(top)?.is_some() {
        return Ok(());
    }

    let is_plain = whole(r"[\w.-]+");
    let is_aside = whole(SIDE_DIRECTORIES);
    let names = BTreeSet::from_iter(top.files.iter().filter_map(|it| Some(it.split_once('/')?.0)));
    let mut found = Vec::new();
    for name in names.into_iter().filter(|it| is_plain.is_match(it) && !is_aside.is_match(it)) {
        let facts = examine(&Repository::open(&directory.join(name))?).context(name.to_owned())?;
        // A lone index.html is as likely a program's template as a site.
        if facts.is_some_and(|facts| !facts.has("serves_source")) {
            found.push(name);
        }
    }
    ensure!(
        found.is_empty(),
        "there is no application at the top, but one in {}: run `isopod init DIR`",
        found.join(", ")
    );
    Ok(())
}

/// Keeps each SQLite file that Git ignores out of the image, where it would become production's data.
fn ignore_local_databases(repository: &Repository, facts: &mut Facts) -> Result<()> {
    // A pattern of Git's applies at every depth, unless it has a slash before its end.
    let mut rules = String::new();
    for line in repository.text(".gitignore")?.unwrap_or_default().lines().map(str::trim) {
        let (negation, rule) = line.strip_prefix('!').map_or(("", line), |rest| ("!", rest));
        let rule = rule.trim_end_matches('/');
        if !rule.is_empty() && !rule.starts_with('#') {
            let depth = if rule.contains('/') { "" } else { "**/" };
            rules += &format!("{negation}{depth}{}\n", rule.trim_start_matches('/'));
        }
    }

    // Rules that are not understood may cover any file.
    let list = IgnoreList::parse(&rules).ok();
    let mut paths = facts.lists.get("sqlite_files").cloned().unwrap_or_default();
    paths.retain(|path| list.as_ref().is_none_or(|list| list.excludes(path)));
    facts.lists.entry("ignored".to_owned()).or_default().extend(paths);
    Ok(())
}

/// Gives each variable that the source insists on its value from the repository's example, or else a note.
///
/// Afterwards `required` has assignments for a step of the build that loads the program's settings.
fn supply_required_variables(repository: &Repository, facts: &mut Facts) -> Result<()> {
    let is_example = whole(r"\.env[.-](?:example|sample|template|dist)|\.?(?:example|sample)\.env");
    let path = repository.files.iter().find(|path| is_example.is_match(path));
    let examples =
        path.map(|path| repository.text(path)).transpose()?.flatten().unwrap_or_default();
    let optional = facts.lists.remove("optional").unwrap_or_default();
    let mut names = facts.lists.remove("required").unwrap_or_default();
    names.retain(|name| !optional.contains(name));
    let mut defaults = facts.lists.remove("defaults").unwrap_or_default();

    let is_plain = whole(PLAIN_VARIABLES);
    let mut placeholders = Vec::new();
    let mut missing = Vec::new();
    for name in names {
        let is_set = facts.environment.contains_key(&name)
            || name == "PORT"
            || facts.has("django") && ["SECRET_KEY", "DATABASE_URL"].contains(&name.as_str())
            || defaults.iter().any(|it| it.starts_with(&format!("{name}=")));
        if is_set {
            continue;
        }
        let line = pattern(&format!(r#"(?m)^{name} *= *["']?([\w./@-]+)["']? *$"#));
        match line.captures(&examples).filter(|_| is_plain.is_match(&name)) {
            Some(parts) => {
                placeholders.push(format!("{name}={}", &parts[1]));
                defaults.push(format!("{name}={}", &parts[1]));
            }
            None => {
                // This is also a valid number and a valid switch.
                placeholders.push(format!("{name}=0"));
                missing.push(name);
            }
        }
    }

    if !missing.is_empty() {
        let names = missing.join(", ");
        facts.notes.push(format!("the source has no default for {names}: use `isopod env set`"));
    }
    facts.lists.insert("required".to_owned(), placeholders);
    facts.lists.insert("defaults".to_owned(), defaults);
    Ok(())
}

/// Returns a database's service, and its variables in the form that the directory's framework reads.
pub(crate) fn database(directory: &Path, name: &str) -> Result<Database> {
    check_database(name)?;
    let repository = Repository::open(directory)?;
    // The project has its own way to build and start, so no rule may refuse it.
    let mut given = Facts::new();
    given.mark("own_dockerfile");
    let (_, evidence, mut facts) = identify(&repository, &given)?.context("no language")?;

    facts.environment.clear();
    facts.passwords.clear();
    DATABASES.iter().for_each(|name| facts.replace(name, ""));
    facts.mark(name);
    rule::apply(DATABASE_RULES, &evidence, &mut facts)?;
    let service = facts.render_part(name)?;
    Ok(Database { service, environment: facts.environment, passwords: facts.passwords })
}

/// Returns the facts that the user has stated: by flags, for Heroku, or in a Dockerfile.
fn given_facts(repository: &Repository, options: &Options) -> Result<Facts> {
    let mut facts = Facts::new();
    heroku::read_procfile(repository, &mut facts)?;
    heroku::read_manifest(repository, &mut facts)?;
    options.databases.iter().for_each(|name| facts.mark(name));

    let dockerfile = repository.text("Dockerfile")?;
    let port = options.port.or_else(|| exposed_port(dockerfile.as_deref()?));
    facts.set("port", &port.map(|port| port.to_string()).unwrap_or_default());
    if dockerfile.is_some() {
        facts.mark("own_dockerfile");
    }
    if let Some(domain) = &options.domain {
        facts.set("domain", &domain.to_lowercase());
    }
    Ok(facts)
}

/// Returns the first language whose rules find a way to start the repository, or else the first
/// that it has a file of.
fn identify<'a>(
    repository: &'a Repository,
    given: &Facts,
) -> Result<Option<(&'static Language, Evidence<'a>, Facts)>> {
    let is_present = |language: &&Language| {
        let marker = whole(language.marker);
        repository.files.iter().any(|file| marker.is_match(file))
    };
    let mut languages = Vec::from_iter(LANGUAGES.iter().filter(is_present));
    languages.sort_by_key(|it| {
        !pattern(&format!(r"\b(?:{})\b", it.programs)).is_match(given.get("web"))
    });
    if languages.is_empty() && given.has("own_dockerfile") {
        languages.push(&UNKNOWN);
    }

    let mut first = None;
    for language in languages {
        let dependencies = (language.dependencies)(repository)?;
        let sources = sources::list(repository)?;
        let variables = sources::variables(repository, &sources)?;
        let evidence = Evidence { repository, dependencies, sources, variables };
        let mut facts = given.clone();
        facts.set("language", language.name);
        for table in [PROCFILE_RULES].iter().chain(language.rules) {
            rule::apply(table, &evidence, &mut facts)?;
        }

        // As a static site, a program's source would be public.
        let would_publish_source =
            facts.has("serves_source") && first.as_ref().is_some_and(is_program);
        if (facts.has("web") || facts.has("site")) && !would_publish_source {
            return Ok(Some((language, evidence, facts)));
        }
        first.get_or_insert((language, evidence, facts));
    }
    Ok(first)
}

/// Reports whether a language's files are more than the tools of a site's author, such as a linter.
fn is_program((language, _, facts): &(&Language, Evidence<'_>, Facts)) -> bool {
    language.name != "Node" || facts.has("js_build") || facts.has("has_dependencies")
}

fn is_runnable(facts: &Facts) -> bool {
    ["web", "site", "own_dockerfile"].iter().any(|name| facts.has(name))
}

/// Drops the guesses that a Procfile or the repository's own Dockerfile overrules.
fn settle_processes(repository: &Repository, given: &Facts, facts: &mut Facts) -> Result<()> {
    let dockerfile = repository.text("Dockerfile")?;
    if repository.has("Procfile") || dockerfile.is_some() {
        facts.processes.clone_from(&given.processes);
    }
    ensure!(
        is_runnable(facts) || !facts.has("domain"),
        "the Procfile has no `web` process to serve the domain"
    );
    if !facts.has("domain") && facts.replicas.remove("web").is_some() {
        facts.notes.push("app.json: without a domain, `web` has one container".to_owned());
    }

    // The commands and paths in an image of the user's are unknown.
    let Some(dockerfile) = dockerfile else { return Ok(()) };
    if facts.has("release") && !given.has("release") {
        let command = facts.get("release");
        let note = format!(
            "nothing runs `{command}`: if your image needs it, make it a Procfile's `release`"
        );
        facts.notes.push(note);
    }
    facts.replace("release", given.get("release"));
    facts.replace("port", given.get("port"));
    facts.replace("site", "");
    facts.replace("stop_signal", "");
    facts.files.clear();
    if !std::mem::take(&mut facts.volumes).is_empty() {
        facts.notes.push("web: give it a volume for its uploads or SQLite files".to_owned());
    }
    if !pattern(r"(?im)^\s*(?:CMD|ENTRYPOINT)\s").is_match(&dockerfile) {
        facts.replace("web_command", given.get("web"));
    } else if given.has("web") {
        facts
            .notes
            .push("web: it runs the Dockerfile's command, and not the Procfile's".to_owned());
    }
    let has_entrypoint = pattern(r"(?im)^\s*ENTRYPOINT\s").is_match(&dockerfile);
    if has_entrypoint && (facts.has("release") || !facts.processes.is_empty()) {
        facts
            .notes
            .push("check that the Dockerfile's ENTRYPOINT runs the Procfile's commands".to_owned());
    }
    // A program with a Procfile listens on the port that it is told.
    if given.has("web") {
        facts.set("port", DEFAULT_PORT);
        facts.environment.insert("PORT".to_owned(), facts.get("port").to_owned());
    }
    ensure!(facts.has("port") || !facts.has("domain"), UnknownPort);
    Ok(())
}

fn render(repository: &Repository, language: &Language, facts: Facts) -> Result<NewProject> {
    let mut others = BTreeMap::new();
    for (path, part) in &facts.files {
        others.insert(path.clone(), facts.render_part(part)?);
    }
    others.retain(|path, _| !repository.has(path));
    let is_own = facts.has("own_dockerfile");
    if !is_own {
        let dockerfile = facts.render(language.dockerfile)?;
        let ignored = facts.render_part("dockerignore")?;
        let own = own_ignore_rules(repository, language, &dockerfile)?;
        others.insert(IGNORE_FILE.to_owned(), ignored + &own);
        others.insert("Dockerfile".to_owned(), dockerfile);
    }

    let compose = facts.render_part("compose")?;
    let mut notes = facts.notes;
    let ignored = match others.get(IGNORE_FILE) {
        Some(generated) => generated.clone(),
        None => repository.text(IGNORE_FILE)?.unwrap_or_default(),
    };
    notes.extend(check_ignored(repository, &ignored)?);
    let local = repository.text(".env")?.unwrap_or_default();
    let is_local =
        |name: &&String| pattern(&format!(r"(?m)^(?:export )?{name}=\S")).is_match(&local);
    for name in facts.passwords.iter().filter(is_local) {
        notes.push(format!("production gets {name} from .env, unless you first run `isopod env set --generate {name}`"));
    }

    let origin = if is_own { UNKNOWN.name } else { language.name }.to_owned();
    Ok(NewProject { origin, compose, others, notes })
}

/// Returns the lines of the repository's .dockerignore, which follow the generated ones and so overrule them.
///
/// They were written for another Dockerfile, so each manifest that this one needs gets an exception.
fn own_ignore_rules(
    repository: &Repository,
    language: &Language,
    dockerfile: &str,
) -> Result<String> {
    let Some(text) = repository.text(IGNORE_FILE)? else { return Ok(String::new()) };
    let list = IgnoreList::parse(&text).context(IGNORE_FILE)?;

    // `go.su[m]` copies a file that may be missing. An .npmrc stays out, since it may have a token.
    let dockerfile = dockerfile.replace(".npmr[c]", "").replace(['[', ']'], "");
    let copies = dockerfile.lines().filter(|line| line.starts_with("COPY "));
    let copied = Vec::from_iter(copies.flat_map(str::split_whitespace));
    let marker = whole(language.marker);
    // Any script shows PHP, and an ignored one may have passwords.
    let is_manifest = |path: &str| marker.is_match(path) && !path.ends_with(".php");
    let is_needed = |path: &&String| copied.contains(&path.as_str()) || is_manifest(path);

    let mut rules = format!("\n# The repository's own rules\n{}\n", text.trim_end());
    for path in repository.files.iter().filter(is_needed).filter(|path| list.excludes(path)) {
        rules += &format!("!{path}\n");
    }
    Ok(rules)
}

/// Returns a note for each usual file of secrets that the rules of a .dockerignore let into the image.
fn check_ignored(repository: &Repository, rules: &str) -> Result<Vec<String>> {
    let list = IgnoreList::parse(rules).context(IGNORE_FILE)?;
    let usual = [".env", ".env.local", ".env.production", "production.env", "config/master.key"];
    let exposed = usual.into_iter().filter(|path| repository.has(path) && !list.excludes(path));
    Ok(exposed.map(|path| format!("if {path} has secrets, add it to .dockerignore")).collect())
}

/// Fails unless a text is a domain.
pub fn check_domain(domain: &str) -> Result<()> {
    ensure!(
        whole(r"[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+)*").is_match(domain),
        "invalid domain {domain:?}: expected a name such as shop.example.com"
    );
    Ok(())
}

fn check_database(name: &str) -> Result<()> {
    let known = DATABASES.join(", ");
    ensure!(DATABASES.contains(&name), "cannot add {name:?}: expected one of {known}");
    Ok(())
}

/// Returns the port of a Dockerfile that exposes exactly one, or else sets `PORT`.
fn exposed_port(dockerfile: &str) -> Option<u16> {
    let instructions = dockerfile.lines().filter_map(|line| line.trim().split_once(' '));
    let exposing = instructions.filter(|(name, _)| name.eq_ignore_ascii_case("EXPOSE"));
    let exposed = only(exposing.flat_map(|(_, ports)| ports.split_whitespace()));
    let number = exposed.and_then(|port| port.trim_end_matches("/tcp").parse().ok());

    let variable = pattern(r#"(?m)^ENV\s+(?:.*\s)?PORT[= ]"?(\d+)"#);
    number.or_else(|| variable.captures(dockerfile)?[1].parse().ok())
}

/// Compiles a regular expression that is part of the program.
pub(crate) fn pattern(source: &str) -> Regex {
    Regex::new(source).expect("the program's own patterns are tested")
}

/// Compiles one that must match a whole text.
fn whole(source: &str) -> Regex {
    pattern(&format!("^(?:{source})$"))
}
