//! `login`, `logout`, `providers lock` and `providers mirror`.

use std::collections::BTreeMap;
use std::path::Path;

use isopod_infra_config::Constraints;
use isopod_infra_install::{
    CliConfig, InstallError, LOCK_FILE, LockFile, ProviderInstaller, copy_to_mirror, obtain_token,
    platform,
};
use isopod_infra_language::Diagnostic;
use isopod_infra_model::ProviderSource;

use crate::init::inherited_entry;
use crate::{Outcome, Session, fail};

fn host(session: &Session) -> Outcome<String> {
    let host = session.flags.operands.first().map(|host| host.to_lowercase()).unwrap_or_default();
    if host.is_empty() || host.contains(['/', '@', ' ']) {
        return fail(
            "Invalid hostname",
            "Give the name of the registry's host, such as registry.example.com.",
        );
    }
    Ok(host)
}

fn credentials_error(host: &str) -> impl Fn(InstallError) -> Diagnostic {
    move |why| {
        Diagnostic::error(
            format!("Cannot change the credentials for {host}"),
            format!("{}.", isopod_base::chain(&why)),
        )
    }
}

pub(crate) fn login(session: &Session) -> Outcome {
    let host = host(session)?;
    let settings = CliConfig::load()?;
    let show = |address: &str| {
        session.ui.line(&format!("To log in, open this address in a browser:\n\n    {address}\n"))
    };

    let obtained = obtain_token(&settings, &host, &show).map_err(credentials_error(&host))?;
    let question = format!("{host} offers no login. Create an API token there, and paste it here.");
    let token = obtained.or_else(|| session.ui.ask_for(&question, true));
    let Some(token) = token.filter(|token| !token.trim().is_empty()) else {
        return fail(
            "No token",
            "No token was entered. Without a terminal, set TF_TOKEN_<host> instead.",
        );
    };

    let place =
        settings.store_token(&host, Some(token.trim())).map_err(credentials_error(&host))?;
    session.ui.line(&format!("Success! The token for {host} is stored in {place}."));
    Ok(0)
}

pub(crate) fn logout(session: &Session) -> Outcome {
    let host = host(session)?;
    let place = CliConfig::load()?.store_token(&host, None).map_err(credentials_error(&host))?;
    session.ui.line(&format!("Success! There is no token for {host} in {place} any more."));
    Ok(0)
}

fn platforms(session: &Session) -> Outcome<Vec<String>> {
    let given = session.flags.list("platform");
    let is_word = |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric());
    let is_valid =
        |text: &str| text.split_once('_').is_some_and(|(os, arch)| is_word(os) && is_word(arch));
    match given.iter().find(|text| !is_valid(text)) {
        Some(text) => fail(
            "Invalid target platform",
            format!("\"{text}\" is not of the form OS_ARCH, like linux_amd64."),
        ),
        None if given.is_empty() => Ok(vec![platform()]),
        None => Ok(given.to_vec()),
    }
}

fn required_providers(session: &mut Session) -> Outcome<BTreeMap<ProviderSource, Constraints>> {
    let mut required = session.config()?.providers()?;
    required.retain(|source, _| !source.is_builtin());
    Ok(required)
}

pub(crate) fn lock(mut session: Session) -> Outcome {
    let required = required_providers(&mut session)?;
    let platforms = platforms(&session)?;
    let mut settings = CliConfig::load()?;
    match (session.option("fs-mirror"), session.option("net-mirror")) {
        (Some(_), Some(_)) => {
            return fail(
                "Invalid installation method options",
                "-fs-mirror and -net-mirror cannot be used together.",
            );
        }
        (Some(directory), None) => settings.use_only(&[directory.into()]),
        (None, mirror) => settings.use_only_network(mirror),
    }

    let mut selected = Vec::new();
    for text in &session.flags.operands {
        let Some(source) =
            ProviderSource::parse(text).filter(|source| required.contains_key(source))
        else {
            return fail(
                "Invalid provider argument",
                format!("The configuration does not require a provider \"{text}\"."),
            );
        };
        selected.push(source);
    }

    let say = |text: &str| session.ui.line(text);
    let installer = ProviderInstaller::new(&settings, &session.data_directory, &say);
    let old = LockFile::read()?;
    let mut new = old.clone();
    for (source, constraints) in
        required.iter().filter(|(source, _)| selected.is_empty() || selected.contains(source))
    {
        let entry = installer.lock(
            source,
            constraints,
            inherited_entry(&old, source, &required).as_ref(),
            &platforms,
        )?;
        new.insert(entry, source);
    }

    if new == old {
        say("\nSuccess! OpenTofu has validated the lock file and found no need for changes.");
    } else {
        new.write()?;
        say(&format!(
            "\nSuccess! OpenTofu has updated the lock file.\n\nReview the changes in {LOCK_FILE}, and commit them."
        ));
    }
    Ok(0)
}

pub(crate) fn mirror(mut session: Session) -> Outcome {
    let mirror = Path::new(&session.flags.operands[0]).to_owned();
    let lock = LockFile::read()?;

    // Installed providers can be mirrored without a network.
    if !session.flags.given("platform") && session.data_directory.join("providers").exists() {
        for (source, locked) in &lock.providers {
            session.ui.line(&format!("- Mirroring {} v{}", source.short(), locked.version));
            copy_to_mirror(&session.data_directory, source, locked, &mirror)?;
        }
        return Ok(0);
    }

    let required = required_providers(&mut session)?;
    let mut settings = CliConfig::load()?;
    settings.use_only_network(None);
    let say = |text: &str| session.ui.line(text);
    let installer = ProviderInstaller::new(&settings, &session.data_directory, &say);
    for platform in platforms(&session)? {
        for (source, constraints) in &required {
            let locked = inherited_entry(&lock, source, &required);
            installer.mirror(source, constraints, locked.as_ref(), &platform, &mirror)?;
        }
    }
    Ok(0)
}
