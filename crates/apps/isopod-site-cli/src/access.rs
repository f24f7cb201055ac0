//! `isopod site expose` and `isopod site tokens`: the API over HTTPS.

use anyhow::{Result, bail, ensure};
use isopod_app_api::{Exposure, NewToken, Role, Scope, Token};
use isopod_app_client::{Client, Error, Stream};
use isopod_base::times::Timestamp;
use isopod_client::Endpoint;
use isopod_command::output::{ago, align, print_json, wants_json};
use isopod_command::{Flag, Operands, Parsed, boolean, list, text, typed};
use isopod_site::{block_on, note};

use crate::server::{self, Server, Site};
use crate::{Action, say};

const DEFAULT_DAYS: u32 = 90;

pub(crate) const OUTPUT_FLAGS: &[Flag] = &[text("output", 'o', "Output format: text or json")];
const ADD_FLAGS: &[Flag] = &[
    list("app", ' ', "Application that a viewer or a deployer may use"),
    typed("days", ' ', "uint16", "Days for which it is valid (default 90)"),
    text("role", ' ', "viewer, deployer or admin, who has root's rights (default deployer)"),
];

pub(crate) static EXPOSE: Action = Action {
    names: &["expose"],
    usage: "[OPTIONS] [DOMAIN]",
    summary: "Serve the API on a domain over HTTPS, for clients with a token",
    details: "The engine's proxy serves it, with a certificate from the CA of `isopod proxy set`. Without a domain, the command prints the address.",
    examples: &[
        ("expose -H ssh://me@a isopod.example.com", "Let CI deploy without SSH"),
        ("expose -H ssh://me@a --off", "Serve it only on the engine's socket again"),
    ],
    flags: &[server::FLAGS, &[boolean("off", ' ', "Take the API off its domain")]],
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
    summary: "List the tokens, with their expiry and their last use",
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
    let Exposure { url, issuer } = match (flags.operands.first(), flags.on("off")) {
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
    note("Each request needs a token from `isopod site tokens add`.");
    Ok(())
}

fn add(site: &Site, flags: &Parsed) -> Result<()> {
    let applications = flags.list("app").to_vec();
    let role = match flags.get("role").unwrap_or("deployer") {
        "admin" if applications.is_empty() => Role::Admin,
        "admin" => bail!("an admin has all applications, and takes no --app"),
        "deployer" => Role::Deployer(applications),
        "viewer" => Role::Viewer(applications),
        other => bail!("invalid --role {other:?}: expected viewer, deployer or admin"),
    };
    ensure!(role == Role::Admin || flags.given("app"), "name its applications with --app");

    let days = flags.int("days").map_or(Ok(DEFAULT_DAYS), u32::try_from)?;
    let request = NewToken { name: flags.operands[0].clone(), role, days };
    let secret = call(site, async |api| api.add_token(&request).await)?.secret;
    note(format!("This token is valid for {days} days, and is not shown again."));
    say(secret)
}

fn remove(site: &Site, name: &str) -> Result<()> {
    let token = call(site, async |api| api.tokens().await)?.into_iter().find(|it| it.name == name);
    call(site, async |api| api.remove_token(name).await)?;
    say(format!("Removed {name}"))?;

    match token.map(|it| it.role) {
        Some(Role::Deployer(applications)) => list_secrets(site, &applications),
        Some(Role::Admin) => {
            say("It had root's rights, and could read every secret of the server.")
        }
        Some(Role::Viewer(_)) | None => Ok(()),
    }
}

/// Names the variables that a deployer's code could read.
fn list_secrets(site: &Site, applications: &[String]) -> Result<()> {
    for (application, of_previews) in applications.iter().flat_map(|it| [(it, false), (it, true)]) {
        let scope = Scope::default();
        let stored = call(site, async |api| api.variables(application, of_previews, &scope).await)?;
        let names = Vec::from_iter(stored.into_iter().map(|variable| variable.name)).join(", ");
        if !names.is_empty() {
            let whose = if of_previews { "'s previews" } else { "" };
            say(format!("It could read these variables of {application}{whose}: {names}"))?;
        }
    }
    Ok(())
}

fn print(site: &Site, flags: &Parsed) -> Result<()> {
    let tokens = call(site, async |api| api.tokens().await)?;
    if wants_json(flags)? {
        return Ok(print_json(&tokens)?);
    }

    let mut table = String::from("NAME\tROLE\tAPPLICATIONS\tEXPIRES\tLAST USED\n");
    for Token { name, role, expires, last_used, created: _ } in tokens {
        let (role, applications) = match role {
            Role::Viewer(names) => ("viewer", names.join(", ")),
            Role::Deployer(names) => ("deployer", names.join(", ")),
            Role::Admin => ("admin", "all".to_owned()),
        };
        let used = last_used.map(|time| Timestamp::parse(&time)).transpose()?;
        let used = used.map_or_else(|| "never".to_owned(), ago);
        table += &format!("{name}\t{role}\t{applications}\t{expires:.10}\t{used}\n");
    }
    align(&table).lines().try_for_each(say)
}
