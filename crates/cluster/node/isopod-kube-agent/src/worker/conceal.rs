//! Keeps a compose project's values out of the Events about its health checks.
//!
//! More people and programs read Events than Secrets. A node cannot tell the stored variables from the
//! others, so it conceals all that a container has.

use std::cmp::Reverse;

use isopod_kube_pods::ContainerSpec;

use super::Worker;
use crate::sources;

/// A shorter value, such as `true` or `8080`, is in many texts by chance.
const VALUE_BYTES_MIN: usize = 6;
const PASSWORD_BYTES_MIN: usize = 3;
const SECRET: &str = "<secret>";
/// The start of a message that quotes the command, and so any value in that.
const TIMEOUT: &str = "command timed out";

/// Returns the output of a container's probe without its values.
pub(super) async fn probe_output(worker: &Worker, spec: &ContainerSpec, output: &str) -> String {
    let pod = worker.pod();
    let mut secrets = Vec::new();
    for source in pod.spec().volumes.iter().filter_map(|volume| volume.secret.as_ref()) {
        let Ok(secret) = sources::read_secret(worker, &source.secret_name).await else {
            return "<withheld: the secrets cannot be read>".to_owned();
        };
        let contents = secret.into_iter().flat_map(|(_, data)| data.into_values());
        secrets.extend(contents.filter_map(|bytes| String::from_utf8(bytes).ok()));
    }

    // A spec doubles each `$` of a value that Kubernetes would otherwise expand.
    let variables =
        Vec::from_iter(spec.env.iter().map(|it| (it.name.as_str(), it.value.replace("$$", "$"))));
    conceal(output, &variables, &secrets)
}

fn conceal(output: &str, variables: &[(&str, String)], secrets: &[String]) -> String {
    if output.starts_with(TIMEOUT) {
        return TIMEOUT.to_owned();
    }

    let variables = variables
        .iter()
        .map(|(name, value)| (value, format!("<value of {name}>"), name.contains("PASS")));
    let secrets = secrets.iter().map(|text| (text, SECRET.to_owned(), text.lines().count() == 1));
    let mut values = Vec::new();
    for (value, replacement, is_password) in variables.chain(secrets) {
        let bytes_min = if is_password { PASSWORD_BYTES_MIN } else { VALUE_BYTES_MIN };
        let lines = value.lines().map(str::trim).filter(|line| line.len() >= bytes_min);
        values.extend(lines.map(|line| (line, replacement.clone())));
        values.extend(password_of(value).map(|password| (password, SECRET.to_owned())));
    }

    // A URL that holds a password is concealed as a whole.
    values.sort_by_key(|(value, _)| Reverse(value.len()));
    values
        .iter()
        .fold(output.to_owned(), |text, (value, replacement)| text.replace(value, replacement))
}

fn password_of(url: &str) -> Option<&str> {
    let (login, _host) = url.split_once("://")?.1.rsplit_once('@')?;
    Some(login.split_once(':')?.1).filter(|password| password.len() >= PASSWORD_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_go_and_the_cause_stays() {
        let variables =
            [("URL", "pg://me:hunter2@db/shop"), ("PORT", "8080"), ("DB_PASSWORD", "abc")]
                .map(|(name, value)| (name, value.to_owned()));
        for (output, expected) in [
            ("cannot open pg://me:hunter2@db/shop", "cannot open <value of URL>"),
            (
                "hunter2 and abc are refused on 8080",
                "<secret> and <value of DB_PASSWORD> are refused on 8080",
            ),
            ("bad key sk-1", "bad key <secret>"),
            ("command timed out: \"check -a word\" timed out after 1s", "command timed out"),
        ] {
            assert_eq!(conceal(output, &variables, &["sk-1\n".to_owned()]), expected);
        }
    }
}
