//! `isopod site people`, `keys` and `provider`.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Read};

use anyhow::{Context, Result, ensure};
use isopod_app_api::sign_in::Provider;
use isopod_app_api::{Invite, Key, Person, PersonRole, Role};
use isopod_command::output::{align, print_json, sanitize, wants_json};
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_site::note;

use crate::access::{OUTPUT_FLAGS, call, last_use, print_removal};
use crate::server::{self, Site};
use crate::{Action, say};

const SECRET_BYTES_MAX: u64 = 4096;

const ROLE_FLAGS: &[Flag] = &[
    boolean("admin", ' ', "Make them an admin of the site, with root's rights"),
    list("role", ' ', "APP=viewer, APP=deployer or APP=admin; APP=none takes one away"),
];
const INVITE_FLAGS: &[Flag] =
    &[boolean("reset", ' ', "First end their passkeys, sessions, tokens and keys")];
const PROVIDER_FLAGS: &[Flag] = &[
    text("client-id", ' ', "ID of the client that you have registered with the provider"),
    text("issuer", ' ', "The provider's issuer URL"),
];

pub(crate) static ADD: Action = Action {
    names: &["people add"],
    usage: "[OPTIONS] NAME",
    summary: "Add a person, and print their invitation",
    examples: &[(
        "people add -H ssh://me@a --role shop=viewer --role shop-staging=deployer anna",
        "Give a colleague staging alone",
    )],
    flags: &[server::FLAGS, ROLE_FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| add(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static SET: Action = Action {
    names: &["people set"],
    usage: "[OPTIONS] NAME",
    summary: "Change a person's roles",
    details: "Their roles for other applications stay. An admin of the site keeps only those that you name.",
    examples: &[("people set -H ssh://me@a --role shop=deployer anna", "Let her release the shop")],
    flags: &[server::FLAGS, ROLE_FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| set(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static INVITE: Action = Action {
    names: &["people invite"],
    usage: "[OPTIONS] NAME",
    summary: "Print a new invitation, with which a person adds a way to sign in",
    examples: &[("people invite -H ssh://me@a --reset anna", "After the loss of her laptop")],
    flags: &[server::FLAGS, INVITE_FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| say(invitation(&site, &flags.operands[0], flags.on("reset"))?),
    ..Action::DEFAULT
};

pub(crate) static LIST: Action = Action {
    names: &["people ls", "people list"],
    usage: "[OPTIONS]",
    summary: "List the people, with their roles",
    examples: &[("people ls -H ssh://me@a", "See who has access")],
    flags: &[server::FLAGS, OUTPUT_FLAGS],
    operands: Operands::None,
    run: |site, flags| print_people(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static REMOVE: Action = Action {
    names: &["people rm", "people remove"],
    usage: "[OPTIONS] NAME",
    summary: "Remove a person with their sessions, tokens and keys, and list the secrets that they could read",
    examples: &[("people rm -H ssh://me@a anna", "When a colleague leaves")],
    flags: &[server::FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| {
        let name = &flags.operands[0];
        print_removal(name, call(&site, async |api| api.remove_person(name).await)?)
    },
    ..Action::DEFAULT
};

pub(crate) static KEYS: Action = Action {
    names: &["keys ls", "keys list"],
    usage: "[OPTIONS]",
    summary: "List the keys of `deploy allow` in all accounts, with their owners, expiry and last use",
    examples: &[("keys ls -H ssh://me@a", "See which are still in use")],
    flags: &[server::FLAGS, OUTPUT_FLAGS],
    operands: Operands::None,
    run: |site, flags| print_keys(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static SET_PROVIDER: Action = Action {
    names: &["provider set"],
    usage: "[OPTIONS]",
    summary: "Let people sign in through an OpenID Connect provider",
    details: "It reads the client's secret from standard input. The client's redirect URI is https://DOMAIN/. A person links their account by accepting an invitation.",
    examples: &[(
        "provider set -H ssh://me@a --issuer https://accounts.google.com --client-id ID <secret.txt",
        "Use Google's accounts",
    )],
    flags: &[server::FLAGS, PROVIDER_FLAGS],
    operands: Operands::None,
    run: |site, flags| set_provider(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static REMOVE_PROVIDER: Action = Action {
    names: &["provider rm", "provider remove"],
    usage: "[OPTIONS]",
    summary: "Let nobody sign in through the provider",
    examples: &[("provider rm -H ssh://me@a", "Leave only passkeys")],
    flags: &[server::FLAGS],
    operands: Operands::None,
    run: |site, _| {
        call(&site, async |api| api.set_provider(None).await)?;
        say("The site has no provider")
    },
    ..Action::DEFAULT
};

/// Makes an invitation, says whom it is for, and returns its link.
pub(crate) fn invitation(site: &Site, name: &str, reset: bool) -> Result<String> {
    let made = call(site, async |api| api.invite(name, &Invite { reset }).await)?;
    note(format!("This invitation for {name} works once, until {}:", made.expires));
    Ok(made.url)
}

fn add(site: &Site, flags: &Parsed) -> Result<()> {
    let name = &flags.operands[0];
    let role = role_of(flags, &Role::Member(BTreeMap::new()))?;
    let exposure = call(site, async |api| api.exposure().await)?;
    ensure!(
        exposure.url.is_some(),
        "the site has no domain: run `isopod site expose DOMAIN` first"
    );

    call(site, async |api| api.set_person(name, &PersonRole { role, base: None }).await)?;
    say(invitation(site, name, false)?)
}

fn set(site: &Site, flags: &Parsed) -> Result<()> {
    let name = &flags.operands[0];
    let people = call(site, async |api| api.people().await)?;
    let person = people.into_iter().find(|it| it.name == *name);
    let person = person.with_context(|| format!("there is no person {name:?}"))?;

    let terms = PersonRole { role: role_of(flags, &person.role)?, base: Some(person.role) };
    let person = call(site, async |api| api.set_person(name, &terms).await)?;
    say(format!("{name}: {}", person.role))
}

/// Returns a role with the changes that the flags make.
fn role_of(flags: &Parsed, present: &Role) -> Result<Role> {
    ensure!(flags.on("admin") != flags.given("role"), "give either --role APP=ROLE or --admin");
    if flags.on("admin") {
        return Ok(Role::Admin);
    }

    let kept = present.applications().unwrap_or_default().into_iter();
    let mut roles = BTreeMap::from_iter(kept.map(|(name, role)| (name.to_owned(), role)));
    for word in flags.list("role") {
        let pair = word.split_once('=');
        match pair.with_context(|| format!("invalid --role {word:?}: expected APP=ROLE"))? {
            (application, "none") => {
                let was_held = roles.remove(application).is_some() || *present == Role::Admin;
                ensure!(was_held, "this person has no role for {application:?}");
            }
            (application, role) => drop(roles.insert(application.to_owned(), role.parse()?)),
        }
    }
    Ok(Role::Member(roles))
}

fn print_people(site: &Site, flags: &Parsed) -> Result<()> {
    let people = call(site, async |api| api.people().await)?;
    if wants_json(flags)? {
        return Ok(print_json(&people)?);
    }

    let mut table = String::from("NAME\tROLE\tPASSKEYS\tPROVIDER\tLAST SIGN-IN\n");
    for Person { name, role, passkeys, has_provider, last_seen, created: _ } in people {
        let provider = if has_provider { "yes" } else { "no" };
        table += &format!("{name}\t{role}\t{passkeys}\t{provider}\t{}\n", last_use(last_seen)?);
    }
    align(&table).lines().try_for_each(say)
}

fn print_keys(site: &Site, flags: &Parsed) -> Result<()> {
    let keys = call(site, async |api| api.keys().await)?;
    if wants_json(flags)? {
        return Ok(print_json(&keys)?);
    }

    let mut table = String::from("KEY\tACCOUNT\tOWNER\tMAY DEPLOY\tEXPIRES\tLAST USED\n");
    for Key { fingerprint, comment, account, applications, person, expires, last_used } in keys {
        let key = if comment.is_empty() { fingerprint } else { sanitize(&comment) };
        let owner = person.as_deref().unwrap_or("CI");
        let names = if applications.is_empty() { "nothing".into() } else { applications.join(",") };
        let expires = expires.as_deref().unwrap_or("never");
        let used = last_use(last_used)?;
        table += &format!("{key}\t{account}\t{owner}\t{names}\t{expires:.10}\t{used}\n");
    }
    align(&table).lines().try_for_each(say)
}

fn set_provider(site: &Site, flags: &Parsed) -> Result<()> {
    let required = |name: &str| {
        flags.get(name).map(str::to_owned).with_context(|| format!("--{name} is missing"))
    };
    let (issuer, client_id) = (required("issuer")?, required("client-id")?);

    let input = std::io::stdin();
    ensure!(!input.is_terminal(), "give the client's secret on standard input, as in <secret.txt");
    let mut bytes = Vec::new();
    input.take(SECRET_BYTES_MAX).read_to_end(&mut bytes).context("read standard input")?;
    let text = isopod_base::text::decode(&bytes).context("standard input")?;

    let provider = Provider { issuer, client_id, client_secret: text.trim().to_owned() };
    let methods = call(site, async |api| api.set_provider(Some(&provider)).await)?;
    say(format!("People can now sign in through {}", methods.provider.unwrap_or_default()))
}
