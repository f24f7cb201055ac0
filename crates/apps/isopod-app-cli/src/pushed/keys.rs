//! SSH keys that may only deploy some applications.
//!
//! Such a key has a forced command in `authorized_keys`, `deploy shell`. That reads the command
//! which the client has asked for, and runs it without a shell if it is one of a few. The process
//! that judges a request also runs it, so an account with `sudo` hands it to root first.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::process::Command as Process;
use std::rc::Rc;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::{ACCOUNT_NAME_RULE, Caller, KeyTerms, Role, is_account_name};
use isopod_app_client::{Client, Error, Stream};
use isopod_app_source::{
    Account, AuthorizedKeys, LimitedKey, PublicKey, Repository, Sources, check_name,
};
use isopod_base::ssh::Destination;
use isopod_base::times::Timestamp;
use isopod_cli_extension::account;
use isopod_client::api::apps::{is_fork, parent_of};
use isopod_command::output::print_json;
use isopod_compose::{FILE_NAMES, split_command};
use isopod_docker_cli::args::{self, Flag, Parsed, text, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{align, sanitize, stderr, stdout};
use isopod_docker_cli::session::Session;

use crate::{up, variables};

/// Carries a key's name through Git to the hook, within one account. The hook makes it an argument.
const KEY_VARIABLE: &str = "ISOPOD_LIMITED_KEY";
/// The same for its terms.
const TERMS_VARIABLE: &str = "ISOPOD_LIMITED_KEY_TERMS";
const PERSON_DAYS: i64 = 365;
const DAY_S: i64 = 86_400;
/// The time after which a command that runs notices that its key has ended.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The key for which this process acts. It is set at most once, before the command runs.
static LIMIT: OnceLock<Limit> = OnceLock::new();

/// The commands of a limited key, each with its flags beside `--project-name`.
const ALLOWED: [(&str, &[&str]); 10] = [
    (
        "up",
        &["accept", "file", "profile", "progress", "quiet-build", "wait", "wait-timeout", "build"],
    ),
    ("releases", &["format", "log", "output"]),
    ("rollback", &["cancel", "wait", "wait-timeout"]),
    ("env set", &["generate", "password", "no-release", "previews"]),
    ("env unset", &["no-release", "previews"]),
    ("env ls", &["output", "previews"]),
    ("compose ps", &["all", "format"]),
    (
        "compose logs",
        &["follow", "history", "no-log-prefix", "since", "tail", "timestamps", "until"],
    ),
    ("compose restart", &[]),
    ("compose scale", &[]),
];

pub(super) static KEY_FLAGS: &[Flag] = &[
    text("key", ' ', "Act for the limited key with this name; isopod adds this for sudo"),
    text(
        "terms",
        ' ',
        "Fingerprint, owner and lifetime of that key, as `deploy allow` writes them",
    ),
];
static ALLOW_FLAGS: &[Flag] = &[
    typed(
        "days",
        ' ',
        "uint16",
        "Days for which it is valid (default: 365 for a person, else no end)",
    ),
    text(
        "person",
        ' ',
        "Owner from `isopod site people`, whose role also limits it, and with whom it ends",
    ),
];
static SHELL_FLAGS: &[Flag] = &[text(
    "request",
    ' ',
    "Judge this in place of $SSH_ORIGINAL_COMMAND; isopod adds it for sudo",
)];
static LIST_FLAGS: &[Flag] = &[text("output", 'o', "Output format: table or json")];

pub(crate) static ALLOW: Command = Command {
    names: &["deploy allow"],
    usage: "[OPTIONS] NAME...",
    summary: "Let the SSH key on standard input deploy these applications, and nothing else",
    details: "Run it on the server, as the account that deploys. The key may push, run `up -`, \
              `releases`, `rollback`, `env` and `compose ps`, `logs`, `restart` and `scale`, each with -p. \
              With the small client it may also run `up` from a checkout, and jobs. A key keeps the applications that it has.",
    examples: &[
        ("deploy allow shop <ci.pub", "Let a CI system deploy the shop"),
        ("deploy allow --person anna shop <anna.pub", "Let a colleague push"),
    ],
    flags: &[ALLOW_FLAGS],
    operands: Operands::AtLeast(1),
    run: |_, flags| Box::pin(async move { allow(&flags).await }),
    ..Command::DEFAULT
};

pub(crate) static KEYS: Command = Command {
    names: &["deploy keys"],
    usage: "[OPTIONS]",
    summary: "List the limited SSH keys of this account",
    examples: &[("deploy keys", "Show which key may deploy which application")],
    flags: &[LIST_FLAGS],
    operands: Operands::None,
    run: |_, flags| Box::pin(async move { list(&flags) }),
    ..Command::DEFAULT
};

pub(crate) static REVOKE: Command = Command {
    names: &["deploy revoke"],
    usage: "FINGERPRINT|COMMENT",
    summary: "Remove a limited SSH key",
    examples: &[("deploy revoke ci@example.com", "Remove the key with this comment")],
    operands: Operands::Exactly(1),
    run: |_, flags| Box::pin(async move { revoke(&flags.operands[0]) }),
    ..Command::DEFAULT
};

pub(crate) static SHELL: Command = Command {
    names: &["deploy shell"],
    usage: "[OPTIONS] NAME...",
    summary: "Run the command of a limited SSH key, as its forced command",
    examples: &[("deploy shell shop", "The command that `deploy allow` writes to authorized_keys")],
    flags: &[KEY_FLAGS, SHELL_FLAGS],
    operands: Operands::AtLeast(1),
    run: |session, flags| Box::pin(shell(session, flags)),
    ..Command::DEFAULT
};

#[derive(serde::Serialize)]
struct Row<'a> {
    fingerprint: String,
    comment: &'a str,
    applications: &'a [String],
}

/// A limited key, and what it may reach.
#[derive(Clone)]
pub(crate) struct Limit {
    /// The name under which its releases are listed.
    key: String,
    pub(crate) applications: Vec<String>,
    /// A line that isopod 0.3 has written has none, and does not tell which key has logged in.
    terms: Option<KeyTerms>,
}

impl Limit {
    /// Returns the caller that the site's API gets.
    pub(crate) fn caller(&self) -> Caller {
        Caller {
            role: Role::Deployer(self.applications.clone()),
            key: self.terms.clone(),
            ..Caller::default()
        }
    }

    /// Narrows it to the applications that its terms allow now.
    async fn admit(mut self, session: &Session) -> Result<Self> {
        if self.terms.is_none() {
            return Ok(self);
        }
        let dial = async || Ok(Box::new(session.client.dial().await?) as Box<dyn Stream>);
        let mut site = Client::new(dial);
        site.caller = Some(self.caller());
        let role = match site.info().await {
            // Docker's engine has no people, and so admits no person's key.
            Err(Error::NoApi) if self.terms.as_ref().is_some_and(|it| it.issued_s.is_none()) => {
                return Ok(self);
            }
            info => info?.role,
        };
        self.applications.retain(|name| role.over(name).is_some());
        Ok(self)
    }

    /// Returns once the site refuses the key, or takes an application from it.
    async fn until_revoked(&self, session: &Session) -> anyhow::Error {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            match self.clone().admit(session).await {
                Ok(now) if now.applications == self.applications => {}
                Ok(_) => return anyhow::anyhow!("the role of this key's owner has changed"),
                // A command outlasts a restart of the engine, and fails by itself without one.
                Err(error) if matches!(error.downcast_ref(), Some(Error::Connection(_))) => {}
                Err(error) => return error,
            }
        }
    }
}

/// The request of a limited key.
enum Request {
    Push(String),
    /// The calls of the small client.
    Api,
    Run(&'static Command, Parsed),
}

/// Returns the limited key for which this process acts, if any.
pub(crate) fn limit() -> Option<&'static Limit> {
    LIMIT.get()
}

/// Reports whether this process acts for a limited key.
pub(crate) fn is_limited() -> bool {
    limit().is_some()
}

fn act_for(limit: Limit) -> Result<()> {
    let person = limit.terms.as_ref().and_then(|terms| terms.person.as_ref());
    let name = person.map_or(limit.key.clone(), |person| format!("{person} ({})", limit.key));
    isopod_client::api::apps::act_for(&name);
    ensure!(LIMIT.set(limit).is_ok(), "this process acts for another key already");
    Ok(())
}

/// Takes the hook of a push to the system's engine, with the limit of the key that pushes. Returns
/// the lock that a limited key holds.
pub(super) async fn enter_hook(session: &Session, flags: &Parsed) -> Result<Option<File>> {
    let name = &flags.operands[0];
    let setting = |flag: &str, variable: &str| {
        let inherited = std::env::var_os(variable).map(|it| it.to_string_lossy().into_owned());
        flags.given(flag).then(|| flags.text(flag)).or(inherited)
    };
    let (key, terms) = (setting("key", KEY_VARIABLE), setting("terms", TERMS_VARIABLE));

    let mut words = vec!["deploy".to_owned(), "receive".to_owned()];
    words.extend(key.iter().map(|key| format!("--key={key}")));
    words.extend(terms.iter().map(|terms| format!("--terms={terms}")));
    words.push(name.clone());
    account::enter_with(&words)?;

    let Some(key) = key else { return Ok(None) };
    let terms = terms.map(|text| text.parse()).transpose()?;
    let lock = lock_account()?;
    let limit = Limit { key, applications: vec![name.clone()], terms }.admit(session).await?;
    ensure!(!limit.applications.is_empty(), "the owner of this key may not deploy {name}");
    act_for(limit)?;
    Ok(Some(lock))
}

/// Returns the owner and the lifetime that the flags of `deploy allow` give a new key.
fn terms_of(flags: &Parsed) -> Result<KeyTerms> {
    let person = flags.get("person").map(str::to_owned);
    ensure!(person.as_deref().is_none_or(is_account_name), "a person's name {ACCOUNT_NAME_RULE}");
    let days = flags.int("days").or(person.as_ref().map(|_| PERSON_DAYS));
    ensure!(days != Some(0), "--days must be at least 1");

    let now_s = Timestamp::now().seconds();
    let (issued_s, expires_s) = days.map(|days| (now_s, now_s + days * DAY_S)).unzip();
    Ok(KeyTerms { person, issued_s, expires_s, fingerprint: String::new() })
}

/// Fails if the site has no such person. An account that needs `sudo` for the engine cannot ask, and
/// the site then refuses the key at its first use.
async fn check_person(name: &str) -> Result<()> {
    let engine = isopod_client::Client::new(isopod_client::Endpoint::default_socket(), false, None);
    let site = Client::new(async || Ok(Box::new(engine.dial().await?) as Box<dyn Stream>));
    let is_known = match site.people().await {
        Err(Error::Connection(_)) if !Account::own()?.is_root() => return Ok(()),
        people => people.context("list the site's people")?.iter().any(|it| it.name == name),
    };
    ensure!(is_known, "there is no person {name:?}: see `isopod site people ls`");
    Ok(())
}

async fn allow(flags: &Parsed) -> Result<i32> {
    let names = &flags.operands;
    let terms = terms_of(flags)?;
    names.iter().try_for_each(|name| check_name(name))?;
    if let Some(person) = &terms.person {
        check_person(person).await?;
    }

    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes).context("read standard input")?;
    let input = isopod_base::text::decode(&bytes).context("standard input")?.into_owned();
    let key = PublicKey::try_from(input).ok();
    let key = key.context("expected one public key on standard input, as in id_ed25519.pub")?;
    let all = AuthorizedKeys::edit(&Account::own()?, |keys| {
        let present = keys.limited().into_iter().find(|it| it.key == key);
        // Servers exchange a key's applications, but would each keep the terms that they have.
        let keeps_terms = |it: &LimitedKey| {
            !flags.given("days")
                && (terms.person.is_none() || terms.person == it.key.terms().person)
        };
        ensure!(
            present.as_ref().is_none_or(keeps_terms),
            "this key has an owner and a lifetime already: make a new key, and `deploy revoke` this one"
        );
        let new = || LimitedKey { key: key.with_terms(terms.clone()), applications: Vec::new() };
        let LimitedKey { key, applications: mut all } = present.unwrap_or_else(new);
        for name in names {
            if !all.contains(name) {
                all.push(name.clone());
            }
        }
        keys.set(&key, &all).map(|()| all)
    })?;

    writeln!(stdout(), "{} may deploy {}.", key.fingerprint(), all.join(", "))?;
    if let Some(person) = &terms.person {
        writeln!(
            stderr(),
            "It works only while {person} is a deployer there: see `isopod site keys ls`."
        )?;
    }
    Ok(0)
}

fn list(flags: &Parsed) -> Result<i32> {
    let all = AuthorizedKeys::read(&Account::own()?)?.limited();
    let keys = all.iter().map(|LimitedKey { key, applications }| Row {
        fingerprint: key.fingerprint(),
        comment: key.comment(),
        applications,
    });
    match flags.get("output") {
        Some("json") => print_json(&Vec::from_iter(keys))?,
        None | Some("table") => {
            let row = |key: Row<'_>| {
                format!(
                    "{}\t{}\t{}\n",
                    key.fingerprint,
                    key.applications.join(","),
                    sanitize(key.comment)
                )
            };
            let rows = String::from_iter(keys.map(row));
            write!(stdout(), "{}", align(&format!("FINGERPRINT\tAPPLICATIONS\tCOMMENT\n{rows}")))?;
        }
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    }
    Ok(0)
}

fn revoke(name: &str) -> Result<i32> {
    let removed = AuthorizedKeys::edit(&Account::own()?, |keys| {
        let mut named = keys.limited();
        named.retain(|it| it.key.fingerprint() == name || it.key.comment() == name);
        named.iter().try_for_each(|it| keys.set(&it.key, &[]))?;
        Ok(named)
    })?;
    ensure!(
        !removed.is_empty(),
        "no limited key has that fingerprint or comment; see `deploy keys`"
    );

    for limited in removed {
        writeln!(stdout(), "Removed {}.", limited.key.fingerprint())?;
    }
    Ok(0)
}

async fn shell(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let names = &flags.operands;
    let original = || std::env::var("SSH_ORIGINAL_COMMAND").unwrap_or_default();
    let asked = flags.get("request").map_or_else(original, str::to_owned);
    let terms: Option<KeyTerms> = flags.get("terms").map(str::parse).transpose()?;
    let key = flags.get("key").map_or_else(|| describe_key(names, terms.as_ref()), str::to_owned);

    let become_root = || {
        let mut words = vec!["deploy".to_owned(), "shell".to_owned()];
        words.extend([format!("--key={key}"), format!("--request={asked}")]);
        words.extend(terms.iter().map(|terms| format!("--terms={terms}")));
        words.extend(names.iter().cloned());
        account::enter_with(&words)
    };

    let limit = Limit { key: key.clone(), applications: names.clone(), terms: terms.clone() };

    match judge(&asked, names)? {
        Request::Push(name) => {
            let mut git = Process::new("git");
            git.arg("receive-pack").arg(Repository::create(&Account::own()?, &name)?.path);
            git.env_remove(TERMS_VARIABLE)
                .envs(terms.iter().map(|it| (TERMS_VARIABLE, it.to_string())));
            let status = git.env(KEY_VARIABLE, &key).status().context("run git")?;
            Ok(status.code().unwrap_or(1))
        }
        Request::Api => {
            become_root()?;
            let caller = Caller { name: Some(key), ..limit.caller() };
            super::relay::serve(&session.client, &caller).await
        }
        Request::Run(command, flags) => {
            become_root()?;
            let limit = limit.admit(&session).await?;
            judge(&asked, &limit.applications)?;
            act_for(limit.clone())?;
            tokio::select! {
                ended = run(Rc::clone(&session), command, flags) => ended,
                refusal = limit.until_revoked(&session) => Err(refusal),
            }
        }
    }
}

/// Runs a command that has been judged, in the directory of the pushed projects.
async fn run(session: Rc<Session>, command: &Command, flags: Parsed) -> Result<i32> {
    let is = |other: &Command| command.names == other.names;
    let root = Sources::own()?.directory()?;
    // `scale` would find a compose file above, and start its services without any check.
    let has_file = |it: &Path| FILE_NAMES.iter().any(|name| it.join(name).is_file());
    ensure!(
        !is(&up::SCALE) || !root.ancestors().any(has_file),
        "a limited key cannot scale while the account's home directory has a compose file"
    );
    std::env::set_current_dir(&root).with_context(|| format!("enter {}", root.display()))?;

    // A project is checked and then loaded again, so its variables must not change in between.
    let loads_project =
        [&up::UP, &up::SCALE, &variables::SET, &variables::UNSET].into_iter().any(is);
    let _lock = loads_project.then(lock_account).transpose()?;
    (command.run)(session, flags).await
}

/// Returns the name under which a key's releases are listed. Without its terms, the key is known only
/// if no other has the same applications.
fn describe_key(applications: &[String], terms: Option<&KeyTerms>) -> String {
    // A file that cannot be read costs only the name.
    let file = Account::own().and_then(|account| AuthorizedKeys::read(&account));
    let mut keys = file.map(|file| file.limited()).unwrap_or_default();
    keys.retain(|it| match terms {
        Some(terms) => it.key.fingerprint() == terms.fingerprint,
        None => it.applications == applications,
    });
    match &keys[..] {
        [only] if !only.key.comment().is_empty() => format!("key {}", sanitize(only.key.comment())),
        _ => "a limited key".to_owned(),
    }
}

/// Waits until no other limited key of this account changes an application.
fn lock_account() -> Result<File> {
    let path = Sources::own()?.directory()?.join(".limited-keys.lock");
    let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
    if file.try_lock().is_err() {
        writeln!(stderr(), "Waiting for another command of a limited key")?;
        file.lock().with_context(|| format!("lock {}", path.display()))?;
    }
    Ok(file)
}

fn judge(asked: &str, names: &[String]) -> Result<Request> {
    let may_deploy = names.join(", ");
    let refusal = || {
        format!("this key only deploys {may_deploy}; `isopod deploy allow --help` has its commands")
    };
    let split = split_command(asked).ok().filter(|split| split.operator.is_none());
    let words = split.with_context(refusal)?.words;

    match &words[..] {
        // isopod's clients wrap their commands so. No shell is run for them either.
        [shell, flag, script] if shell == "sh" && flag == "-c" => {
            let is_dial = Destination::parse("server").is_ok_and(|it| it.dial_script() == *script);
            if is_dial { Ok(Request::Api) } else { judge(script, names) }
        }
        [program, path] if program == "git-receive-pack" => {
            let name =
                path.trim_start_matches(['~', '/']).trim_end_matches('/').trim_end_matches(".git");
            ensure!(names.iter().any(|own| own == name), refusal());
            Ok(Request::Push(name.to_owned()))
        }
        [program, rest @ ..] if program == "isopod" => {
            let rest = crate::rewrite(rest);
            let (command, allowed) = ALLOWED
                .iter()
                .find(|(name, _)| name.split(' ').eq(rest.iter().take(name.split(' ').count())))
                .with_context(refusal)?;
            let arguments = &rest[command.split(' ').count()..];

            let found = crate::find(command).context("the command is missing")?;
            let flags = args::parse(found.flags, arguments, true).ok().with_context(refusal)?;
            check_flags(command, &flags, allowed)?;
            let project = flags.get("project-name").context("name the application with -p")?;
            let application = parent_of(project).unwrap_or(project);
            ensure!(!is_fork(project) && names.iter().any(|own| own == application), refusal());

            ensure!(found.operands.violation(flags.operands.len()).is_none(), refusal());
            Ok(Request::Run(found, flags))
        }
        _ => bail!(refusal()),
    }
}

fn check_flags(command: &str, flags: &Parsed, allowed: &[&str]) -> Result<()> {
    let tables = crate::find(command).into_iter().flat_map(|command| command.flags);
    for flag in tables.copied().flatten().filter(|flag| flags.given(flag.long)) {
        let is_allowed = flag.long == "project-name" || allowed.contains(&flag.long);
        ensure!(is_allowed, "a limited key may not use --{}", flag.long);
    }

    // Other operands would be the server's directories, or Git URLs.
    let is_plain = |word: &String| {
        word.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.=".contains(c))
    };
    match command {
        "up" => ensure!(flags.operands == ["-"], "a limited key deploys with `up -p NAME -`"),
        _ => ensure!(flags.operands.iter().all(is_plain), "a limited key may not name a path"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limited_key_runs_only_its_commands_on_its_applications() {
        let names = ["shop".to_owned(), "blog".to_owned()];
        for allowed in [
            "git-receive-pack 'shop'",
            "git-receive-pack '~/blog.git'",
            "isopod up -p shop -",
            "isopod up - --project-name=blog -f ci.yaml",
            "isopod rollback -p shop 3 web",
            "isopod compose -p shop--fix logs --tail 5 web",
            "isopod env set -p shop --previews KEY",
            "sh -c 'isopod compose logs --project-name=shop -f'",
            "sh -c 'command -v isopod >/dev/null && exec isopod system dial-stdio; exec docker system dial-stdio'",
        ] {
            assert!(judge(allowed, &names).is_ok(), "{allowed}");
        }
        for refused in [
            "",
            "sh",
            "sh -c sh",
            "sh -c 'isopod system dial-stdio'",
            "sh -c 'isopod releases -p shop; sh'",
            "git-receive-pack 'bank'",
            "git-receive-pack '../shop'",
            "git-upload-pack 'shop'",
            "isopod run demo",
            "isopod up -",
            "isopod up -p bank -",
            "isopod up -p shop -p bank -",
            "isopod up -p shopping -",
            "isopod up -p shop /srv/bank",
            "isopod up -p shop --host ssh://bank -",
            "isopod up -p shop --env-file /etc/shadow -",
            "isopod -H ssh://bank up -p shop -",
            "isopod compose -H ssh://bank -p shop ps",
            "isopod up -p shop -; sh",
            "isopod rollback -p shop --data",
            "isopod releases -p shop https://bank.test/a.git",
            "isopod compose exec -p shop web sh",
            "isopod compose -f /srv/bank/compose.yaml -p shop ps",
            "isopod compose -p shop--fork--a logs",
            "isopod deploy allow bank",
        ] {
            assert!(judge(refused, &names).is_err(), "{refused}");
        }
    }
}
