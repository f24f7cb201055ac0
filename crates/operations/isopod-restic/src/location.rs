//! The address of a repository, in the forms that restic's `--repo` takes.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::Error;

/// Kinds of storage that restic has and this crate has not.
const UNSUPPORTED: [&str; 5] = ["azure", "b2", "gs", "rclone", "swift"];

/// The address of a repository: `/PATH`, `sftp:[USER@]HOST:PATH`, `s3:HOST/BUCKET[/PREFIX]` or
/// `rest:URL`. It is displayed without a password.
#[derive(Debug, Clone)]
pub struct Location {
    text: String,
    pub(crate) kind: Kind,
    pub(crate) variables: Variables,
}

/// The storage's settings, such as `AWS_ACCESS_KEY_ID`. They precede those of the environment.
#[derive(Clone, Default)]
pub struct Variables(pub BTreeMap<String, String>);

impl Variables {
    /// Returns a value, unless it is empty.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<String> {
        let value = self.0.get(name).cloned().or_else(|| std::env::var(name).ok());
        value.filter(|value| !value.is_empty())
    }
}

impl fmt::Debug for Variables {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    Folder(PathBuf),
    Sftp { destination: String, port: Option<u16>, path: String },
    S3 { endpoint: String, bucket: String, prefix: String },
    Rest { url: String, login: Option<Login> },
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.user)
    }
}

impl Location {
    /// Returns the same address, with settings for its storage.
    #[must_use]
    pub fn with_variables(self, variables: Variables) -> Self {
        Self { variables, ..self }
    }

    /// Returns the path, if the repository is a folder on this machine.
    pub fn folder(&self) -> Option<&Path> {
        match &self.kind {
            Kind::Folder(path) => Some(path),
            _ => None,
        }
    }
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let kind = match text.split_once(':').filter(|(scheme, _)| !scheme.contains('/')) {
            None => folder(text),
            Some(("local", path)) => folder(path),
            Some(("sftp", rest)) => sftp(rest).ok_or(
                "expected sftp:[USER@]HOST:PATH, or sftp://[USER@]HOST[:PORT]//ABSOLUTE-PATH",
            ),
            Some(("s3", rest)) => s3(rest).ok_or("expected s3:[http://]HOST/BUCKET[/PREFIX]"),
            Some(("rest", url)) => {
                rest(url).ok_or("expected rest:https://[USER:PASSWORD@]HOST/[PATH]")
            }
            Some((scheme, _)) if UNSUPPORTED.contains(&scheme) => {
                Err("only a folder, sftp:, s3: and rest: are supported")
            }
            Some(_) => {
                Err("expected a folder, sftp:, s3: or rest:; write ./ before a path with a colon")
            }
        };
        match kind {
            Ok(kind) => {
                Ok(Self { text: without_login(text), kind, variables: Variables::default() })
            }
            Err(reason) => Err(Error::Location { text: without_login(text), reason }),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

fn folder(path: &str) -> Result<Kind, &'static str> {
    if path.is_empty() { Err("the path is empty") } else { Ok(Kind::Folder(path.into())) }
}

fn sftp(text: &str) -> Option<Kind> {
    let (destination, port, path) = match text.strip_prefix("//") {
        None => {
            let (destination, path) = text.split_once(':')?;
            (destination, None, path)
        }
        Some(url) => {
            let (authority, path) = url.split_once('/')?;
            match authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
                Some((destination, port)) => (destination, Some(port.parse().ok()?), path),
                None => (authority, None, path),
            }
        }
    };

    // SFTP servers do not expand a tilde; a relative path starts in the home directory anyway.
    let is_valid = !destination.is_empty() && !path.is_empty() && !path.starts_with('~');
    let destination = destination.replace(['[', ']'], "");
    is_valid.then(|| Kind::Sftp { destination, port, path: path.to_owned() })
}

fn s3(text: &str) -> Option<Kind> {
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme @ ("http" | "https"), rest)) => (scheme, rest),
        Some(_) => return None,
        None => ("https", text.trim_start_matches("//")),
    };
    let (host, rest) = rest.split_once('/')?;
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));

    (!host.is_empty() && !bucket.is_empty()).then(|| Kind::S3 {
        endpoint: format!("{scheme}://{host}"),
        bucket: bucket.to_owned(),
        prefix: prefix.trim_matches('/').to_owned(),
    })
}

fn rest(text: &str) -> Option<Kind> {
    let (url, login) = isopod_http::Url::parse_with_login(text).ok()?;
    let url = format!("{}/", url.without_query().trim_end_matches('/'));
    Some(Kind::Rest { url, login: login.map(|(user, password)| Login { user, password }) })
}

fn without_login(text: &str) -> String {
    let Some((login, host)) = text.rsplit_once('@').filter(|_| text.starts_with("rest:")) else {
        return text.to_owned();
    };
    let scheme = login.split_once("://").map_or("rest:", |(scheme, _)| scheme);
    format!("{scheme}://{host}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_never_shown() {
        for text in ["rest:https://me:secret@h/a", "rest:ftp://me:secret@h", "rest:me:secret@h"] {
            let shown = format!("{:?}", text.parse::<Location>().map(|it| (it.to_string(), it)));
            assert!(!shown.contains("secret"), "{shown}");
        }
    }

    #[test]
    fn locations() {
        let sftp = |destination: &str, port, path: &str| {
            Some(Kind::Sftp { destination: destination.into(), port, path: path.into() })
        };
        let s3 = |endpoint: &str, prefix: &str| {
            Some(Kind::S3 { endpoint: endpoint.into(), bucket: "b".into(), prefix: prefix.into() })
        };
        for (text, expected) in [
            ("/a/b:c", Some(Kind::Folder("/a/b:c".into()))),
            ("local:a:b", Some(Kind::Folder("a:b".into()))),
            ("sftp:u@h:/srv/r", sftp("u@h", None, "/srv/r")),
            ("sftp://u@h:2222//srv/r", sftp("u@h", Some(2222), "/srv/r")),
            ("sftp://[::1]/r", sftp("::1", None, "r")),
            ("s3:s3.example.org/b", s3("https://s3.example.org", "")),
            ("s3:http://127.0.0.1:9000/b/x/y/", s3("http://127.0.0.1:9000", "x/y")),
            ("", None),
            ("sftp:h", None),
            ("sftp:h:~/r", None),
            ("sftp://h:port/r", None),
            ("s3:host", None),
            ("s3:ftp://host/b", None),
            (
                "rest:http://h:8000/a",
                Some(Kind::Rest { url: "http://h:8000/a/".into(), login: None }),
            ),
            ("rest:h/a", None),
            ("b2:bucket", None),
            ("stfp:h:/r", None),
        ] {
            assert_eq!(text.parse::<Location>().ok().map(|found| found.kind), expected, "{text}");
        }
    }
}
