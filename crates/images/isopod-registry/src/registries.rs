//! k3s's `registries.yaml`: mirrors, rewrites, logins and TLS files for each registry.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use isopod_http::{ConfigError, Scheme, Url};
use regex_lite::Regex;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::client::Client;
use crate::config::{Mirror, is_loopback};
use crate::credentials::{AuthConfig, Credentials};
use crate::endpoint::{Endpoint, HostTls, server_of};
use crate::reference::{DEFAULT_DOMAIN, Reference};

/// The entry for every registry or host that has none of its own.
const WILDCARD: &str = "*";

type Unknown = BTreeMap<String, IgnoredAny>;

/// The checked content of a `registries.yaml`.
#[derive(Debug, Default)]
pub struct Registries {
    mirrors: BTreeMap<String, Mirrors>,
    hosts: BTreeMap<String, Host>,
    unknown_keys: Vec<String>,
    /// Whether a registry that has mirrors is never asked itself.
    is_default_endpoint_disabled: bool,
}

#[derive(Debug)]
struct Mirrors {
    endpoints: Vec<Url>,
    /// Patterns of repository paths and their replacements. The first that matches applies.
    rewrites: Vec<(Regex, String)>,
}

#[derive(Debug)]
struct Host {
    credentials: Option<Arc<Credentials>>,
    tls: Option<TlsEntry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct File {
    mirrors: BTreeMap<String, MirrorEntry>,
    configs: BTreeMap<String, ConfigEntry>,
    /// The older place of logins.
    auths: BTreeMap<String, AuthEntry>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MirrorEntry {
    endpoint: Vec<String>,
    rewrite: BTreeMap<String, String>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ConfigEntry {
    auth: Option<AuthEntry>,
    tls: Option<TlsEntry>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AuthEntry {
    username: String,
    password: String,
    auth: String,
    #[serde(alias = "identitytoken")]
    identity_token: String,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct TlsEntry {
    ca_file: String,
    cert_file: String,
    key_file: String,
    insecure_skip_verify: bool,
    #[serde(flatten)]
    unknown: Unknown,
}

impl Registries {
    /// Reads a file. As in k3s, one that does not exist configures nothing.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let fail = |reason: String| ConfigError { what: path.display().to_string(), reason };
        match isopod_base::text::read(path) {
            Ok(text) => Self::parse(&text).map_err(|error| fail(error.to_string())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(fail(isopod_http::io_words(&error))),
        }
    }

    /// Parses a file's text.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let file: File = isopod_yaml::from_str(text).map_err(|error| invalid("YAML", error))?;
        let mut registries = Self::default();
        registries.note_unknown("", &file.unknown);

        for (registry, entry) in file.mirrors {
            registries.add_mirrors(&registry, entry)?;
        }
        for (host, auth) in file.auths {
            registries.add_host(&host, ConfigEntry { auth: Some(auth), ..Default::default() })?;
        }
        for (host, entry) in file.configs {
            registries.add_host(&host, entry)?;
        }
        Ok(registries)
    }

    /// Never falls back to a registry that has an entry in `mirrors`.
    #[must_use]
    pub fn without_default_endpoint(self) -> Self {
        Self { is_default_endpoint_disabled: true, ..self }
    }

    /// Returns the paths of the keys that have no meaning, for a warning.
    pub fn unknown_keys(&self) -> &[String] {
        &self.unknown_keys
    }

    /// Returns a client that pulls `reference` as the file says, with the other settings of `base`.
    /// It shares no connection and no token with `base`, whose users must not get these logins.
    pub fn client(&self, base: &Client, reference: &Reference) -> Result<Client, ConfigError> {
        let mut endpoints = match entry(&self.mirrors, &host_name(reference.domain())) {
            Some(mirrors) => self.route(mirrors, reference)?,
            None => base.endpoints(reference),
        };
        for endpoint in &mut endpoints {
            let name = host_name(&endpoint.authority);
            let Some(host) = entry(&self.hosts, &name) else { continue };
            // Whoever creates a pod chooses the registry, and could collect the wildcard's login.
            if self.hosts.contains_key(&name) || name != host_name(reference.domain()) {
                endpoint.credentials.clone_from(&host.credentials);
            }
            if let Some(tls) = &host.tls {
                endpoint.tls = Some(Arc::new(tls.transport(base)?));
            }
        }
        base.with_endpoints(endpoints)
    }

    /// Returns the endpoints to ask, in order. The failure of the last one is the pull's.
    fn route(
        &self,
        mirrors: &Mirrors,
        reference: &Reference,
    ) -> Result<Vec<Endpoint>, ConfigError> {
        let domain = reference.domain();
        let path = reference.path();
        let rewrite = mirrors.rewrites.iter().find(|(pattern, _)| pattern.is_match(path));
        let rewritten = rewrite.map(|(pattern, to)| pattern.replace_all(path, to).into_owned());

        let mut endpoints = Vec::new();
        let mut has_default = !self.is_default_endpoint_disabled;
        for url in &mirrors.endpoints {
            if is_default_endpoint(url, domain) && rewritten.is_none() {
                has_default = true;
                continue;
            }
            let mut endpoint =
                Endpoint::of_mirror(&Mirror { registry: domain.to_owned(), url: url.clone() });
            endpoint.rename = rewritten.clone().map(|new| (path.to_owned(), new));
            if host_name(&endpoint.authority) == host_name(domain) {
                // The registry under another scheme or path gets the caller's login too.
                domain.clone_into(&mut endpoint.domain);
            } else {
                endpoint.namespace = Some(domain.to_owned());
            }
            endpoints.push(endpoint);
        }
        if has_default {
            endpoints.push(Endpoint::of_registry(domain, None));
        }

        let Some(last) = endpoints.last_mut() else {
            let reason = "it lists no endpoint, and --disable-default-registry-endpoint is set";
            return Err(invalid(&format!("the mirror entry for {domain}"), reason));
        };
        last.mirror = false;
        Ok(endpoints)
    }

    fn add_mirrors(&mut self, registry: &str, entry: MirrorEntry) -> Result<(), ConfigError> {
        let MirrorEntry { endpoint, rewrite, unknown } = entry;
        let place = format!("mirrors.{registry}.");
        self.note_unknown(&place, &unknown);

        let endpoints = endpoint.iter().map(|text| endpoint_url(registry, text));
        let rewrites = rewrite.into_iter().map(|(pattern, replacement)| {
            let compiled = Regex::new(&pattern)
                .map_err(|error| invalid(&format!("{place}rewrite {pattern:?}"), error))?;
            Ok((compiled, replacement))
        });
        let mirrors = Mirrors {
            endpoints: endpoints.collect::<Result<_, ConfigError>>()?,
            rewrites: rewrites.collect::<Result<_, ConfigError>>()?,
        };
        self.mirrors.insert(host_name(registry), mirrors);
        Ok(())
    }

    fn add_host(&mut self, name: &str, entry: ConfigEntry) -> Result<(), ConfigError> {
        let ConfigEntry { auth, tls, unknown } = entry;
        let place = format!("configs.{name}.");
        self.note_unknown(&place, &unknown);

        let AuthEntry { username, password, auth, identity_token, unknown } =
            auth.unwrap_or_default();
        self.note_unknown(&format!("{place}auth."), &unknown);
        let identitytoken = identity_token;
        let login = AuthConfig { username, password, auth, identitytoken, ..Default::default() };
        let credentials =
            login.credentials().map_err(|reason| invalid(&format!("{place}auth"), reason))?;

        if let Some(tls) = &tls {
            self.note_unknown(&format!("{place}tls."), &tls.unknown);
            if tls.cert_file.is_empty() != tls.key_file.is_empty() {
                let reason = "cert_file and key_file must be given together";
                return Err(invalid(&format!("{place}tls"), reason));
            }
        }

        let empty = Host { credentials: None, tls: None };
        let host = self.hosts.entry(host_name(name)).or_insert(empty);
        host.credentials = credentials.map(Arc::new).or(host.credentials.take());
        host.tls = tls.or(host.tls.take());
        Ok(())
    }

    fn note_unknown(&mut self, place: &str, keys: &Unknown) {
        self.unknown_keys.extend(keys.keys().map(|key| format!("{place}{key}")));
    }
}

impl TlsEntry {
    fn transport(&self, base: &Client) -> Result<HostTls, ConfigError> {
        let file = |name: &str| (!name.is_empty()).then(|| PathBuf::from(name));
        let mut options = base.shared().config.http_options();
        options.authority_files.extend(file(&self.ca_file));
        options.client_certificate = file(&self.cert_file).zip(file(&self.key_file));

        let transport = isopod_http::Client::new(&options)?;
        Ok(HostTls { transport, skips_verification: self.insecure_skip_verify })
    }
}

fn entry<'a, T>(entries: &'a BTreeMap<String, T>, name: &str) -> Option<&'a T> {
    entries.get(name).or_else(|| entries.get(WILDCARD))
}

/// Returns the `host[:port]` in a key, which may be a URL, with one name for Docker Hub.
fn host_name(key: &str) -> String {
    let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
    let authority = rest.split('/').next().unwrap_or_default().to_ascii_lowercase();
    match authority.strip_suffix(":443").unwrap_or(&authority) {
        "index.docker.io" | "registry-1.docker.io" => DEFAULT_DOMAIN.to_owned(),
        name => name.to_owned(),
    }
}

/// Parses an endpoint. One without a scheme has HTTPS, unless it is on this machine.
fn endpoint_url(registry: &str, text: &str) -> Result<Url, ConfigError> {
    let authority = text.split('/').next().unwrap_or_default();
    let scheme = match is_loopback(authority) && !authority.ends_with(":443") {
        _ if text.contains("://") => "",
        true => "http://",
        false => "https://",
    };
    let url = Mirror::new(registry, &format!("{scheme}{text}"))?.url;

    // Docker Hub's name is not that of its server.
    if url.host() == DEFAULT_DOMAIN {
        let server = Url::from_authority(url.scheme(), server_of(DEFAULT_DOMAIN), url.target());
        return server.map_err(|error| invalid(text, error));
    }
    Ok(url)
}

fn is_default_endpoint(url: &Url, domain: &str) -> bool {
    url.scheme() == Scheme::Https
        && host_name(&url.authority()) == host_name(domain)
        && matches!(url.target().trim_end_matches('/'), "" | "/v2")
}

fn invalid(what: &str, reason: impl ToString) -> ConfigError {
    ConfigError { what: what.to_owned(), reason: reason.to_string() }
}
