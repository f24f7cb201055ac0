//! Why a database refuses the password of another container. No IO, and no password is printed.

use isopod_base::percent;
use isopod_diagnosis::{Cause, has_refused_login};

use crate::container::Container;

/// The official images read these only while they initialize an empty volume.
const INITIAL_PASSWORDS: [&str; 5] = [
    "POSTGRES_PASSWORD",
    "MARIADB_PASSWORD",
    "MYSQL_PASSWORD",
    "MARIADB_ROOT_PASSWORD",
    "MYSQL_ROOT_PASSWORD",
];

pub(crate) fn diagnose(client: &Container, all: &[Container]) -> Option<Cause> {
    // A database logs the mistakes of all its clients, strangers included.
    let references = client.references();
    let is_named = |other: &Container| references.iter().any(|it| other.answers(client, &it.host));
    if !has_refused_login(&client.recent_log) {
        return None;
    }
    let mut servers =
        all.iter().filter(|other| other.inspect.id != client.inspect.id && is_named(other));
    let (server, settings) = servers
        .find_map(|it| Some((it, initial_passwords(it))).filter(|(_, found)| !found.is_empty()))?;

    let (host, variables) = (server.host_name(), client.variables());
    let has = |password: &str| variables.iter().any(|(_, value)| holds(value, password));
    let has_password_file = variables.iter().any(|(name, _)| name.ends_with("_FILE"));
    let matching = settings.iter().find(|(_, password)| password.is_none_or(has));

    let (name, _) = matching.or(settings.first())?;
    if matching.is_none() && !has_password_file {
        return Some(Cause::new(
            format!(
                "{host} refuses its password, and none of its variables has the value of {name}"
            ),
            format!("Give it the password with which the volume of {host} was initialized."),
        ));
    }
    Some(Cause::new(
        format!(
            "{host} refuses its password: {name} applies only when the volume is first initialized"
        ),
        format!(
            "Go back to the earlier password, or set the new one in {host} with ALTER USER. Check the \
             user's name too. Do not delete the volume, which holds the data."
        ),
    ))
}

/// Returns a database's password variables, with their values unless those are in files.
fn initial_passwords(server: &Container) -> Vec<(&str, Option<&str>)> {
    let setting = |(name, value)| match str::strip_suffix(name, "_FILE") {
        Some(stem) => INITIAL_PASSWORDS.contains(&stem).then_some((name, None)),
        None => INITIAL_PASSWORDS.contains(&name).then_some((name, Some(value))),
    };
    server.variables().into_iter().filter_map(setting).collect()
}

/// Returns whether a variable is a password, or a connection string with it.
fn holds(value: &str, password: &str) -> bool {
    let in_url = |form: &str| value.contains(&format!(":{form}@"));
    value == password
        || in_url(password)
        || in_url(&percent::encode(password, b""))
        || value.split([' ', ';', '&']).any(|pair| pair.ends_with(&format!("={password}")))
}
