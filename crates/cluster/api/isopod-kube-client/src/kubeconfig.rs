//! The reader of kubeconfig files, which merges them as kubectl does: the first file to define a
//! name wins, and a relative path starts from the file that has it.

use std::io;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::Digest;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::credential_plugin::{Exec, PluginError};
use crate::{Config, ConfigError, Object, SERVERS_EXTENSION, Source};

/// The names that a command line gives in place of the kubeconfig's own choice.
#[derive(Debug, Clone, Copy, Default)]
pub struct Overrides<'a> {
    /// Replaces `current-context`.
    pub context: Option<&'a str>,
    /// Replaces the context's cluster.
    pub cluster: Option<&'a str>,
    /// Replaces the context's user.
    pub user: Option<&'a str>,
}

impl Overrides<'_> {
    pub(crate) fn changes_context(&self) -> bool {
        self.cluster.is_some() || self.user.is_some()
    }
}

/// The reason why a kubeconfig cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error("it does not exist; {advice}, or set KUBECONFIG")]
    Missing { advice: &'static str },
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Syntax(#[from] isopod_yaml::Error),
    #[error("clusters, contexts and users must be lists of named entries")]
    Shape,
    #[error("it has no current-context")]
    NoCurrentContext,
    #[error("it has no {kind} named {name:?}")]
    NoEntry { kind: &'static str, name: String },
    /// kubectl's words for a name from a flag.
    #[error("{kind} {name:?} does not exist")]
    UnknownOverride { kind: &'static str, name: String },
    #[error("the {kind} {name:?} is malformed")]
    Malformed { kind: &'static str, name: String, source: serde_json::Error },
    #[error("{0} is not supported; use kubectl for this cluster")]
    Unsupported(&'static str),
    #[error("its cluster has no server")]
    NoServer,
    #[error("{field}-data")]
    Base64 { field: &'static str, source: base64::DecodeError },
    #[error("{name}")]
    File { name: String, source: io::Error },
    #[error(transparent)]
    Plugin(#[from] PluginError),
}

/// A string field. As in Go, an empty one counts as unset.
#[derive(Default, Deserialize)]
#[serde(from = "Option<String>")]
pub(crate) struct Text(pub(crate) Option<String>);

impl From<Option<String>> for Text {
    fn from(text: Option<String>) -> Self {
        Self(text.filter(|text| !text.is_empty()))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Context {
    cluster: Text,
    user: Text,
    namespace: Text,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Cluster {
    server: Text,
    certificate_authority: Text,
    certificate_authority_data: Text,
    insecure_skip_tls_verify: Option<bool>,
    tls_server_name: Text,
    proxy_url: Value,
    extensions: Option<Vec<Extension>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Extension {
    name: Text,
    extension: Value,
}

/// The contents of [`SERVERS_EXTENSION`].
#[derive(Default, Deserialize)]
struct Servers {
    urls: Option<Vec<String>>,
    ordered: Option<bool>,
    id: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct User {
    client_certificate: Text,
    client_certificate_data: Text,
    client_key: Text,
    client_key_data: Text,
    token: Text,
    #[serde(rename = "tokenFile")]
    token_file: Text,
    exec: Option<Exec>,
    auth_provider: Value,
    #[serde(rename = "as")]
    impersonate: Value,
    username: Value,
}

/// The settings of a named entry, and the directory that their relative paths start from.
#[derive(Default)]
struct Entry<T> {
    settings: T,
    directory: PathBuf,
}

impl<T> Entry<T> {
    /// Returns what `FIELD-data` holds, or else the file that `FIELD` names.
    fn content(
        &self,
        field: &'static str,
        data: &Text,
        file: &Text,
    ) -> Result<Option<Vec<u8>>, Problem> {
        if let Some(data) = &data.0 {
            let decoded = STANDARD.decode(data.trim());
            return decoded.map(Some).map_err(|source| Problem::Base64 { field, source });
        }

        let Some(name) = &file.0 else { return Ok(None) };
        let content = std::fs::read(self.directory.join(name));
        content.map(Some).map_err(|source| Problem::File { name: name.clone(), source })
    }
}

/// The documents in the order of their precedence. Only the entries in use are decoded, so a
/// broken entry for another cluster does no harm.
struct Files<'a>(Vec<(&'a Path, Value)>);

impl Files<'_> {
    fn current_context(&self) -> Option<&str> {
        let mut names = self.0.iter().map(|(_, document)| document["current-context"].text());
        names.find(|name| !name.is_empty())
    }

    fn find(&self, kind: &str, name: &str) -> Option<(&Path, &Value)> {
        self.0.iter().find_map(|(path, document)| {
            let entries = document[format!("{kind}s")].items();
            let entry = entries.iter().find(|entry| entry["name"] == name)?;
            Some((*path, &entry[kind]))
        })
    }

    fn entry<T>(&self, kind: &'static str, name: &str) -> Result<Entry<T>, Problem>
    where
        T: DeserializeOwned + Default,
    {
        let missing = || Problem::NoEntry { kind, name: name.to_owned() };
        let (path, settings) = self.find(kind, name).ok_or_else(missing)?;
        let directory = path.parent().unwrap_or(Path::new("")).to_owned();
        Ok(Entry { settings: decode(kind, name, settings)?, directory })
    }

    /// Returns the context with the overrides applied. With those, none needs to be current.
    fn context(&self, name: Option<&str>, overrides: &Overrides<'_>) -> Result<Context, Problem> {
        if !overrides.changes_context() {
            return Ok(self.entry("context", name.ok_or(Problem::NoCurrentContext)?)?.settings);
        }

        let Overrides { context, cluster, user } = *overrides;
        for (kind, name) in [("context", context), ("user", user), ("cluster", cluster)] {
            if let Some(name) = name.filter(|name| self.find(kind, name).is_none()) {
                return Err(Problem::UnknownOverride { kind, name: name.to_owned() });
            }
        }

        let own: Context = match name.filter(|name| self.find("context", name).is_some()) {
            Some(name) => self.entry("context", name)?.settings,
            None => Context::default(),
        };
        Ok(Context {
            cluster: Text(cluster.map(str::to_owned).or(own.cluster.0)),
            user: Text(user.map(str::to_owned).or(own.user.0)),
            namespace: own.namespace,
        })
    }
}

/// Returns the file that a flag names, or else the files in `$KUBECONFIG`. There may be none.
pub fn named_paths(explicit: Option<&Path>) -> Vec<PathBuf> {
    if let Some(path) = explicit {
        return vec![path.to_owned()];
    }
    let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
    std::env::split_paths(&listed).filter(|path| path != Path::new("")).collect()
}

/// Reads a file whole, for commands that show or edit it. A missing or empty file is null.
pub fn read_document(path: &Path) -> Result<Value, ConfigError> {
    let document = match parse(path) {
        Err(Problem::Read(error)) if error.kind() == io::ErrorKind::NotFound => Value::Null,
        document => document.map_err(|cause| ConfigError::new(path.display(), &cause))?,
    };

    let is_map = |value: &Value| value.is_object() || value.is_null();
    let has_list_of = |kind: &str| match &document[format!("{kind}s")] {
        Value::Array(entries) => {
            entries.iter().all(|entry| entry.is_object() && is_map(&entry[kind]))
        }
        other => other.is_null(),
    };
    if !is_map(&document) || !["cluster", "context", "user"].into_iter().all(has_list_of) {
        return Err(ConfigError::new(path.display(), &Problem::Shape));
    }
    Ok(document)
}

/// Returns the settings of one context, and runs its credential plugin if it has one.
pub(crate) fn read(paths: &[PathBuf], overrides: &Overrides<'_>) -> Result<Config, Problem> {
    let files = paths.iter().map(|path| parse(path).map(|document| (path.as_path(), document)));
    let files = Files(files.collect::<Result<_, _>>()?);

    let context_name = overrides.context.or(files.current_context());
    let context = files.context(context_name, overrides)?;
    let cluster_name = context.cluster.0.unwrap_or_default();
    let cluster: Entry<Cluster> = files.entry("cluster", &cluster_name)?;
    let user: Entry<User> = match &context.user.0 {
        Some(name) => files.entry("user", name)?,
        None => Entry::default(),
    };
    let mut config = settings(&cluster, &user)?;
    config.namespace = context.namespace.0.unwrap_or_else(|| "default".to_owned());

    // A client follows a context by its name, so it cannot follow one that flags have changed.
    if let Some(context) = context_name.filter(|_| !overrides.changes_context())
        && let Some(Servers { urls, ordered, id }) = listed_servers(&cluster.settings)?
    {
        // Without the context's own server in the list, the dialer tries that one first.
        let mut urls = urls.unwrap_or_default();
        urls.retain(|url| ordered == Some(true) || *url != config.server);
        let ca_hash = || Digest::sha256(config.ca.as_deref().unwrap_or_default()).hex().to_owned();
        config.source = Some(Source {
            paths: paths.to_vec(),
            context: context.to_owned(),
            server: config.server.clone(),
            cluster_id: id.unwrap_or_else(ca_hash),
            ca: config.ca.clone(),
            identity: config.identity.clone(),
            urls,
        });
    }

    if let Some(exec) = &user.settings.exec {
        let credential = exec.run(&user.directory)?;
        let certificate = credential.client_certificate_data.0.map(String::into_bytes);
        config.identity = certificate.zip(credential.client_key_data.0.map(String::into_bytes));
        config.token = credential.token.0;
    }
    Ok(config)
}

/// Translates a cluster and a user. Each field is named, so that none is ignored by accident.
fn settings(cluster: &Entry<Cluster>, user: &Entry<User>) -> Result<Config, Problem> {
    let Cluster {
        server,
        certificate_authority,
        certificate_authority_data,
        insecure_skip_tls_verify,
        tls_server_name,
        proxy_url,
        extensions: _, // read by `listed_servers`
    } = &cluster.settings;
    let User {
        client_certificate,
        client_certificate_data,
        client_key,
        client_key_data,
        token,
        token_file,
        exec: _, // run by `read`
        auth_provider,
        impersonate,
        username,
    } = &user.settings;

    let unsupported = [
        ("proxy-url", proxy_url),
        ("auth-provider", auth_provider),
        ("as", impersonate),
        ("username", username),
    ];
    if let Some((name, _)) = unsupported.into_iter().find(|(_, value)| !value.is_null()) {
        return Err(Problem::Unsupported(name));
    }

    let server = server.0.as_deref().ok_or(Problem::NoServer)?;
    let ca = cluster.content(
        "certificate-authority",
        certificate_authority_data,
        certificate_authority,
    )?;
    let chain = user.content("client-certificate", client_certificate_data, client_certificate)?;
    let key = user.content("client-key", client_key_data, client_key)?;
    Ok(Config {
        server: server.trim_end_matches('/').to_owned(),
        ca,
        is_insecure: insecure_skip_tls_verify.unwrap_or(false),
        tls_server_name: tls_server_name.0.clone(),
        identity: chain.zip(key),
        token: token.0.clone(),
        token_file: token_file.0.as_ref().map(|file| user.directory.join(file)),
        ..Config::default()
    })
}

/// Returns a cluster's [`SERVERS_EXTENSION`].
fn listed_servers(cluster: &Cluster) -> Result<Option<Servers>, Problem> {
    let mut extensions = cluster.extensions.iter().flatten();
    let Some(listed) =
        extensions.find(|extension| extension.name.0.as_deref() == Some(SERVERS_EXTENSION))
    else {
        return Ok(None);
    };

    decode("extension", SERVERS_EXTENSION, &listed.extension).map(Some)
}

fn parse(path: &Path) -> Result<Value, Problem> {
    let text = isopod_base::text::read(path)?;
    Ok(isopod_yaml::parse_one(&text, &isopod_yaml::Options::kubernetes())?.to_json()?)
}

fn decode<T>(kind: &'static str, name: &str, settings: &Value) -> Result<T, Problem>
where
    T: DeserializeOwned + Default,
{
    let decoded = Option::<T>::deserialize(settings).map(Option::unwrap_or_default);
    decoded.map_err(|source| Problem::Malformed { kind, name: name.to_owned(), source })
}

#[cfg(test)]
mod tests;
