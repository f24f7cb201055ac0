//! `isopod site expose` and `isopod site tokens`: the API over HTTPS.

use anyhow::{Result, bail, ensure};
use isopod_app_api::{
    ACCOUNT_NAME_RULE, Exposure, NewToken, PersonRole, Removal, Role, Token, is_account_name,
};
use isopod_app_client::{Client, Error, Stream};
use isopod_base::times::Timestamp;
use isopod_client::Endpoint;
use isopod_command::output::{ago, align, print_json, wants_json};
use isopod_command::{Flag, Operands, Parsed, boolean, list, text, typed};
use isopod_site::{block_on, note};

use crate::server::{self, Server, Site};
use crate::{Action, people, say};

const DEFAULT_DAYS: u32 = 90;

pub(crate) const OUTPUT_FLAGS: &[Flag] = &[text("output", 'o', "Output format: text or json")];
const EXPOSE_FLAGS: &[Flag] = &[
    text("admin", ' ', "Name of the site's first person (default admin)"),
    boolean("off", ' ', "Take the dashboard and the API off their domain"),
];
const ADD_FLAGS: &[Flag] = &[
    list("app", ' ', "Application that a viewer or a deployer may use"),
    typed("days", ' ', "uint16", "Days for which it is valid (default 90)"),
    text("person", ' ', "Owner, whose role it has and with whom it ends (default: CI)"),
    text("role", ' ', "viewer, deployer or admin, who has root's rights (default deployer)"),
];

pub(crate) static EXPOSE: Action = Action {
    names: &["expose"],
    usage: "[OPTIONS] [DOMAIN]",
    summary: "Serve the dashboard and the API on a domain over HTTPS",
    details: "The engine's proxy serves it, with a certificate from the CA of `isopod proxy set`. A site without people gets an admin, whose invitation is printed. Without a domain, the command prints the address.",
    examples: &[
        (
            "expose -H ssh://me@a isopod.example.com",
            "Share the dashboard, and let CI deploy without SSH",
        ),
        ("expose -H ssh://me@a --off", "Serve it only on the engine's socket again"),
    ],
    flags: &[server::FLAGS, EXPOSE_FLAGS],
    operands: Operands::AtMost(1),
    run: |site, flags| expose(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static ADD: Action = Action {
    names: &["tokens add"],
    usage: "[OPTIONS] NAME",
    summary: "Create a token, and print it once",
    details: "The small client takes it from ISOPOD_TOKEN, with --host https://DOMAIN.",
    examples: &[("tokens add -H ssh://me@a --app shop ci", "Let CI deploy one application")],
    flags: &[server::FLAGS, ADD_FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| add(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static LIST: Action = Action {
    names: &["tokens ls", "tokens list"],
    usage: "[OPTIONS]",
    summary: "List the tokens, sessions and invitations, with their expiry and their last use",
    examples: &[("tokens ls -H ssh://me@a", "See which are still in use")],
    flags: &[server::FLAGS, OUTPUT_FLAGS],
    operands: Operands::None,
    run: |site, flags| print(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static REMOVE: Action = Action {
    names: &["tokens rm", "tokens remove"],
    usage: "[OPTIONS] NAME",
    summary: "Remove a token, end its streams, and list the secrets that it could read",
    examples: &[("tokens rm -H ssh://me@a ci", "Withdraw a token that has leaked")],
    flags: &[server::FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| remove(&site, &flags.operands[0]),
    ..Action::DEFAULT
};

/// Makes calls of the site's API.
pub(crate) fn call<T>(
    site: &Site,
    work: impl AsyncFnOnce(&Client<'_>) -> Result<T, Error>,
) -> Result<T> {
    let endpoint = match site {
        Site::Remote(Server(endpoint)) => endpoint.clone(),
        Site::Local => Endpoint::default_socket(),
    };
    let engine = isopod_client::Client::new(endpoint, true, None);
    let api = Client::new(async || Ok(Box::new(engine.dial().await?) as Box<dyn Stream>));
    block_on(work(&api))
}

fn expose(site: &Site, flags: &Parsed) -> Result<()> {
    let domain = flags.operands.first();
    let is_first = domain.is_some() && call(site, async |api| api.people().await)?.is_empty();
    ensure!(
        is_first || !flags.given("admin"),
        "--admin is for a site without people: use `site people add`"
    );
    let admin = flags.get("admin").unwrap_or("admin");
    ensure!(is_account_name(admin), "a person's name {ACCOUNT_NAME_RULE}");

    let Exposure { url, issuer } = match (domain, flags.on("off")) {
        (Some(_), true) => bail!("--off takes no domain"),
        (None, false) => call(site, async |api| api.exposure().await)?,
        (domain, _) => call(site, async |api| api.expose(domain.cloned()).await)?,
    };
    let Some(url) = url else { return say("The API has no domain") };

    say(url.trim_end_matches('/'))?;
    match issuer {
        Some(issuer) => note(format!("Its certificate is from {issuer}.")),
        None => note("It has no certificate yet: `isopod proxy ls` shows the progress."),
    }
    if is_first {
        let terms = PersonRole { role: Role::Admin, base: None };
        call(site, async |api| api.set_person(admin, &terms).await)?;
        let link = people::invitation(site, admin, false)?;
        note(link);
    }
    note("`isopod site people add` invites a person, and `isopod site tokens add` admits CI.");
    Ok(())
}

fn add(site: &Site, flags: &Parsed) -> Result<()> {
    let person = flags.get("person").map(str::to_owned);
    let has_role = flags.given("app") || flags.given("role");
    ensure!(
        person.is_none() || !has_role,
        "a person's token has their role: drop --app and --role"
    );
    let role = person.is_none().then(|| role_of_ci(flags)).transpose()?;

    let days = flags.int("days").map_or(Ok(DEFAULT_DAYS), u32::try_from)?;
    let request = NewToken { name: flags.operands[0].clone(), role, person, days };
    let secret = call(site, async |api| api.add_token(&request).await)?.secret;
    note(format!("This token is valid for {days} days, and is not shown again."));
    say(secret)
}

fn role_of_ci(flags: &Parsed) -> Result<Role> {
    let applications = flags.list("app").to_vec();
    let role = match flags.get("role").unwrap_or("deployer") {
        "admin" if applications.is_empty() => Role::Admin,
        "admin" => bail!("an admin has all applications, and takes no --app"),
        "deployer" => Role::Deployer(applications),
        "viewer" => Role::Viewer(applications),
        other => bail!("invalid --role {other:?}: expected viewer, deployer or admin"),
    };
    ensure!(role == Role::Admin || flags.given("app"), "name its applications with --app");
    Ok(role)
}

fn remove(site: &Site, name: &str) -> Result<()> {
    print_removal(name, call(site, async |api| api.remove_token(name).await)?)
}

/// Names the secrets that a removed person or token could read.
pub(crate) fn print_removal(
    name: &str,
    Removal { role, secrets, problems }: Removal,
) -> Result<()> {
    say(format!("Removed {name}"))?;
    if role == Role::Admin {
        say(format!("{name} had root's rights, and could read every secret of the server."))?;
    }
    for (application, names) in secrets {
        say(format!("{name} could read these variables of {application}: {}", names.join(", ")))?;
    }
    problems.iter().for_each(|problem| note(format!("warning: {problem}")));
    Ok(())
}

/// Describes the time of a last use for a table.
pub(crate) fn last_use(time: Option<String>) -> Result<String> {
    let time = time.map(|time| Timestamp::parse(&time)).transpose()?;
    Ok(time.map_or_else(|| "never".to_owned(), ago))
}

fn print(site: &Site, flags: &Parsed) -> Result<()> {
    let tokens = call(site, async |api| api.tokens().await)?;
    if wants_json(flags)? {
        return Ok(print_json(&tokens)?);
    }

    let mut table = String::from("NAME\tOWNER\tROLE\tEXPIRES\tLAST USED\n");
    for Token { name, person, role, expires, last_used, created: _, kind: _ } in tokens {
        let owner = person.as_deref().unwrap_or("CI");
        table += &format!("{name}\t{owner}\t{role}\t{expires:.10}\t{}\n", last_use(last_used)?);
    }
    align(&table).lines().try_for_each(say)
}
