//! Connection strings and the `PG*` variables, as Go's `lib/pq` reads them for OpenTofu.
//!
//! A connection string holds a password, so no error quotes it.

use std::collections::BTreeMap;
use std::time::Duration;

use url::Url;

use super::tls::Tls;
use crate::BackendError;
use crate::settings::{read_text, variable};

const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const VARIABLES: [(&str, &str); 20] = [
    ("PGHOST", "host"),
    ("PGHOSTADDR", "hostaddr"),
    ("PGPORT", "port"),
    ("PGDATABASE", "dbname"),
    ("PGUSER", "user"),
    ("PGPASSWORD", "password"),
    ("PGSERVICE", "service"),
    ("PGSERVICEFILE", "servicefile"),
    ("PGREQUIREPEER", "requirepeer"),
    ("PGREQUIRESSL", "requiressl"),
    ("PGOPTIONS", "options"),
    ("PGAPPNAME", "application_name"),
    ("PGSSLMODE", "sslmode"),
    ("PGSSLCERT", "sslcert"),
    ("PGSSLKEY", "sslkey"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLSNI", "sslsni"),
    ("PGCONNECT_TIMEOUT", "connect_timeout"),
    ("PGTZ", "timezone"),
];
/// Settings of libpq that choose or guard the server, and so must not be passed over.
const UNSUPPORTED: [&str; 7] =
    ["hostaddr", "requirepeer", "requiressl", "service", "servicefile", "sslcrl", "sslinline"];

pub(crate) type Keywords = BTreeMap<String, String>;

pub(super) struct ConnectOptions {
    /// A name, an address, or the directory of a Unix socket.
    pub host: String,
    pub port: u16,
    pub database: String,
    pub user: String,
    pub password: String,
    pub tls: Option<Tls>,
    pub connect_timeout: Duration,
    /// The remaining keywords, which the server takes as run-time parameters or refuses.
    pub parameters: Keywords,
}

impl ConnectOptions {
    pub(super) fn parse(text: &str) -> Result<Self, BackendError> {
        let from_variable = |(name, keyword): (&str, &str)| Some((keyword.into(), variable(name)?));
        let mut keywords: Keywords = VARIABLES.into_iter().filter_map(from_variable).collect();
        keywords.extend(parse_connection_string(text)?);
        keywords.retain(|_, value| !value.is_empty());
        if let Some(name) = UNSUPPORTED.iter().find(|name| keywords.contains_key(**name)) {
            return Err(BackendError::UnsupportedConnectionSetting(name));
        }

        let host = keywords.remove("host").unwrap_or_else(|| "localhost".into());
        let port = keywords.remove("port").map_or(Ok(5432), |port| port.parse());
        let port = port
            .map_err(|_| BackendError::InvalidSetting("the port must be a number up to 65535"))?;
        let user = keywords.remove("user").or_else(login_name);
        let user = user.ok_or(BackendError::InvalidSetting(
            "conn_str names no user, and neither PGUSER nor USER is set",
        ))?;
        let database = keywords.remove("dbname").unwrap_or_else(|| user.clone());
        let password = keywords.remove("password");
        let password = password.or_else(|| stored_password(&host, port, &database, &user));

        let seconds = keywords.remove("connect_timeout").map_or(Ok(0), |seconds| seconds.parse());
        let connect_timeout = match seconds
            .map_err(|_| BackendError::InvalidSetting("connect_timeout must be a whole number"))?
        {
            0 => DEFAULT_CONNECT_TIMEOUT,
            seconds => Duration::from_secs(seconds),
        };
        let tls = Tls::new(&mut keywords)?.filter(|_| !host.starts_with('/'));

        let fallback = keywords.remove("fallback_application_name");
        keywords.entry("application_name".into()).or_insert(fallback.unwrap_or("isopod".into()));
        // These two only tune how lib/pq encodes a query.
        keywords.remove("binary_parameters");
        keywords.remove("disable_prepared_binary_result");
        // The client always asks for UTF-8.
        keywords.remove("client_encoding");

        Ok(Self {
            host,
            port,
            database,
            user,
            password: password.unwrap_or_default(),
            tls,
            connect_timeout,
            parameters: keywords,
        })
    }
}

/// Returns the keywords that a connection string gives itself.
pub fn parse_connection_string(text: &str) -> Result<Keywords, BackendError> {
    let is_url = text.starts_with("postgres://") || text.starts_with("postgresql://");
    if is_url { parse_url(text) } else { parse_keywords(text) }
}

fn login_name() -> Option<String> {
    let uid = rustix::process::getuid().as_raw().to_string();
    let accounts = read_text("/etc/passwd").unwrap_or_default();
    let own = accounts.lines().find(|line| line.split(':').nth(2) == Some(&uid));
    own.and_then(|line| line.split(':').next()).map(Into::into).or_else(|| variable("USER"))
}

fn parse_url(text: &str) -> Result<Keywords, BackendError> {
    // A URL for a Unix socket has a login or a port but no host, which the parser would refuse.
    let start = text.find("://").unwrap_or(0) + 3;
    let end = text[start..].find(['/', '?', '#']).map_or(text.len(), |at| start + at);
    let host_at = text[start..end].rfind('@').map_or(start, |at| start + at + 1);
    let has_host = host_at < end && !text[host_at..].starts_with(':');
    let placeholder = if has_host { "" } else { "none" };

    let url = Url::parse(&format!("{}{placeholder}{}", &text[..host_at], &text[host_at..]))
        .map_err(|why| BackendError::context("conn_str is not a valid URL", why))?;
    let host = url.host_str().filter(|_| has_host).unwrap_or_default().trim_matches(['[', ']']);
    let parts = [
        ("user", percent_decode(url.username())),
        ("password", percent_decode(url.password().unwrap_or_default())),
        ("host", percent_decode(host)),
        ("port", url.port().map(|port| port.to_string()).unwrap_or_default()),
        ("dbname", percent_decode(url.path().trim_start_matches('/'))),
    ];

    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    let mut keywords: Keywords = given.map(|(name, value)| (name.into(), value)).collect();
    keywords.extend(url.query_pairs().into_owned().filter(|(_, value)| !value.is_empty()));
    Ok(keywords)
}

fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Parses `NAME=VALUE` pairs. A value may be in single quotes, and a backslash escapes.
fn parse_keywords(text: &str) -> Result<Keywords, BackendError> {
    let mut keywords = Keywords::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (name, after) = rest
            .split_once('=')
            .filter(|(name, _)| {
                name.trim_end().chars().all(|c| c.is_alphanumeric() || "_.".contains(c))
            })
            .ok_or(BackendError::InvalidSetting(
                "conn_str is neither a postgres:// URL nor a list of NAME=VALUE",
            ))?;
        let after = after.trim_start();
        let is_quoted = after.starts_with('\'');
        let mut characters = after[usize::from(is_quoted)..].chars();

        let mut value = String::new();
        loop {
            match characters.next() {
                Some('\\') => value.extend(characters.next()),
                Some('\'') if is_quoted => break,
                Some(c) if is_quoted || !c.is_whitespace() => value.push(c),
                None if is_quoted => {
                    return Err(BackendError::InvalidSetting("a quote in conn_str is not closed"));
                }
                _ => break,
            }
        }
        keywords.insert(name.trim_end().into(), value);
        rest = characters.as_str().trim_start();
    }
    Ok(keywords)
}

/// Looks up a password in `~/.pgpass`, whose lines are `HOST:PORT:DATABASE:USER:PASSWORD`.
fn stored_password(host: &str, port: u16, database: &str, user: &str) -> Option<String> {
    let text = read_text(&variable("PGPASSFILE").unwrap_or_else(|| "~/.pgpass".into())).ok()?;
    let host = if host.starts_with('/') { "localhost" } else { host };
    let wanted = [host, &port.to_string(), database, user];

    text.lines().find_map(|line| {
        let mut fields = vec![String::new()];
        let mut characters = line.chars();
        while let Some(c) = characters.next() {
            match c {
                ':' => fields.push(String::new()),
                '\\' => fields.last_mut()?.extend(characters.next()),
                _ => fields.last_mut()?.push(c),
            }
        }
        let matches = fields.iter().zip(wanted).all(|(field, part)| field == "*" || field == part);
        fields.into_iter().nth(4).filter(|_| matches)
    })
}
