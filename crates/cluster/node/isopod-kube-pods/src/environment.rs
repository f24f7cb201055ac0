//! A container's environment variables, and `$(NAME)` expansion.

use std::collections::{BTreeMap, HashMap};

use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    ConfigMapEnvSource, ConfigMapKeySelector, EnvFromSource, EnvVar, EnvVarSource, FileKeySelector,
    SecretEnvSource, SecretKeySelector, Service, ServiceSpec,
};

use crate::downward::Downward;
use crate::env_file::{self, InvalidEnvFile};
use crate::pod::{ContainerSpec, Pod};

/// The two kinds of objects that hold configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SourceKind {
    /// A ConfigMap.
    ConfigMap,
    /// A Secret.
    Secret,
}

impl SourceKind {
    /// Returns the message for a missing object.
    pub fn not_found(self, name: &str) -> String {
        format!("{} {name:?} not found", format!("{self:?}").to_lowercase())
    }
}

/// The decoded data of ConfigMaps and Secrets by kind and name. Missing objects have no entry.
pub type SourceData = HashMap<(SourceKind, String), BTreeMap<String, Vec<u8>>>;

/// The texts of env files by `VOLUME/PATH`. Missing files have no entry.
pub type EnvFiles = BTreeMap<String, String>;

/// Environment variables in the order of their definition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Environment(pub Vec<(String, String)>);

/// The reason why a variable or a downward API file has no value. Where the kubelet has the same
/// error, the message is the kubelet's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)] // The messages say it all.
pub enum EnvironmentError {
    #[error("{}", .kind.not_found(.name))]
    Object { kind: SourceKind, name: String },
    #[error("couldn't find key {key} in {kind:?} {namespace}/{name}")]
    Key { kind: SourceKind, namespace: String, name: String, key: String },
    #[error("key {key} of {kind:?} {name} is not valid UTF-8; mount it as a file, or encode it")]
    NotText { kind: SourceKind, name: String, key: String },
    #[error("couldn't parse env file {file:?}")]
    FileSyntax { file: String, source: InvalidEnvFile },
    #[error("environment variable key {key:?} not found in file {file:?}")]
    FileKey { file: String, key: String },
    #[error("env file {0:?} does not exist")]
    NoFile(String),
    #[error("unsupported fieldPath: {0}")]
    FieldPath(String),
    #[error("container {0} not found")]
    Container(String),
    #[error("unsupported container resource : {0}")]
    Resource(String),
    #[error("missing value for {}", .0.join(", "))]
    Undefined(Vec<String>),
}

/// A reference to a ConfigMap or a Secret in the pod's namespace.
#[derive(Clone, Copy)]
struct Reference<'a> {
    kind: SourceKind,
    name: &'a str,
    is_optional: bool,
}

impl<'a> Reference<'a> {
    fn new(kind: SourceKind, name: &'a str, optional: Option<bool>) -> Self {
        Self { kind, name, is_optional: optional == Some(true) }
    }

    /// Returns the object of an `envFrom` entry.
    fn whole(from: &'a EnvFromSource) -> Option<Self> {
        let EnvFromSource { config_map_ref, secret_ref, prefix: _, other: _ } = from;
        if let Some(ConfigMapEnvSource { name, optional, other: _ }) = config_map_ref.as_deref() {
            return Some(Self::new(SourceKind::ConfigMap, name, *optional));
        }
        let SecretEnvSource { name, optional, other: _ } = secret_ref.as_deref()?;
        Some(Self::new(SourceKind::Secret, name, *optional))
    }

    /// Returns the object and the key of a `valueFrom`.
    fn with_key(source: &'a EnvVarSource) -> Option<(Self, &'a str)> {
        if let Some(selector) = source.config_map_key_ref.as_deref() {
            let ConfigMapKeySelector { name, key, optional, other: _ } = selector;
            return Some((Self::new(SourceKind::ConfigMap, name, *optional), key));
        }
        let SecretKeySelector { name, key, optional, other: _ } =
            source.secret_key_ref.as_deref()?;
        Some((Self::new(SourceKind::Secret, name, *optional), key))
    }

    /// Returns the object's data, or `None` if an optional object is missing.
    fn data(
        self,
        sources: &SourceData,
    ) -> Result<Option<&BTreeMap<String, Vec<u8>>>, EnvironmentError> {
        let Self { kind, name, is_optional } = self;
        match sources.get(&(kind, name.to_owned())) {
            None if !is_optional => Err(EnvironmentError::Object { kind, name: name.to_owned() }),
            data => Ok(data),
        }
    }

    /// Returns a key's value as that of a variable. CRI carries only UTF-8, and a program must
    /// never run with other bytes than the object's.
    fn text(self, key: &str, value: &[u8]) -> Result<String, EnvironmentError> {
        String::from_utf8(value.to_vec()).map_err(|_| EnvironmentError::NotText {
            kind: self.kind,
            name: self.name.to_owned(),
            key: key.to_owned(),
        })
    }
}

/// Returns the objects that a container's environment refers to.
pub fn environment_sources(spec: &ContainerSpec) -> Vec<(SourceKind, String)> {
    let whole = spec.env_from.iter().filter_map(Reference::whole);
    let keys = spec.env.iter().filter_map(|it| Reference::with_key(it.value_from.as_deref()?));
    let all = whole.chain(keys.map(|(object, _)| object));
    all.map(|object| (object.kind, object.name.to_owned())).collect()
}

impl Downward<'_> {
    /// Builds a container's environment: the variables for Services, then `envFrom`, then `env`.
    /// A later variable replaces an earlier one, and can refer to it.
    pub fn environment(
        &self,
        spec: &ContainerSpec,
        sources: &SourceData,
        files: &EnvFiles,
        services: Environment,
    ) -> Result<Environment, EnvironmentError> {
        let mut environment = services;
        for from in &spec.env_from {
            let Some(object) = Reference::whole(from) else { continue };
            for (key, value) in object.data(sources)?.into_iter().flatten() {
                // A ConfigMap's value that is not UTF-8 must come from `binaryData`, from which the
                // kubelet takes no variables.
                if object.kind == SourceKind::ConfigMap && std::str::from_utf8(value).is_err() {
                    continue;
                }
                environment.set(format!("{}{key}", from.prefix), object.text(key, value)?);
            }
        }

        for EnvVar { name, value, value_from, other: _ } in &spec.env {
            let value = match value_from.as_deref() {
                None => Some(environment.expand(value)),
                Some(EnvVarSource { file_key_ref: Some(selector), .. }) => {
                    file_value(selector, files)?
                }
                Some(source) => self.value_from(source, &spec.name, sources)?,
            };
            if let Some(value) = value {
                environment.set(name, value);
            }
        }
        Ok(environment)
    }

    /// Returns the value of a `valueFrom`, or `None` if an optional one is missing.
    fn value_from(
        &self,
        source: &EnvVarSource,
        container: &str,
        sources: &SourceData,
    ) -> Result<Option<String>, EnvironmentError> {
        let Some((object, key)) = Reference::with_key(source) else {
            let field = source.field_ref.as_deref();
            return self.resolve(field, source.resource_field_ref.as_deref(), container).map(Some);
        };

        match object.data(sources)?.and_then(|data| data.get(key)) {
            Some(value) => object.text(key, value).map(Some),
            None if object.is_optional => Ok(None),
            None => Err(EnvironmentError::Key {
                kind: object.kind,
                namespace: self.pod.namespace().to_owned(),
                name: object.name.to_owned(),
                key: key.to_owned(),
            }),
        }
    }
}

/// Returns the value of a `fileKeyRef`, or `None` if an optional one is missing.
fn file_value(
    selector: &FileKeySelector,
    files: &EnvFiles,
) -> Result<Option<String>, EnvironmentError> {
    let FileKeySelector { volume_name, path, key, optional, other: _ } = selector;
    let file = format!("{volume_name}/{path}");
    let is_optional = *optional == Some(true);
    let Some(text) = files.get(&file) else {
        return if is_optional { Ok(None) } else { Err(EnvironmentError::NoFile(file)) };
    };

    // A syntax error is reported even for an optional variable.
    let value = env_file::lookup(text, key)
        .map_err(|source| EnvironmentError::FileSyntax { file: file.clone(), source })?;
    // The kubelet treats an empty value as missing.
    match value.filter(|value| !value.is_empty()) {
        None if !is_optional => Err(EnvironmentError::FileKey { file, key: key.clone() }),
        value => Ok(value),
    }
}

impl Pod {
    /// Returns the variables for the API's Service and, unless the pod opts out, for the Services
    /// of its namespace.
    pub fn service_links<'a>(&self, services: impl Iterator<Item = &'a Service>) -> Environment {
        let wants_links = self.spec().enable_service_links != Some(false);
        let has_address = |it: &&Service| !matches!(it.spec.cluster_ip.as_str(), "" | "None");

        let mut linked = BTreeMap::new();
        for service in services.filter(has_address) {
            if service.namespace() == self.namespace() && wants_links {
                linked.insert(service.name(), &service.spec);
            } else if service.namespace() == "default" && service.name() == "kubernetes" {
                linked.entry(service.name()).or_insert(&service.spec);
            }
        }

        let mut environment = Environment::default();
        linked.into_iter().for_each(|(name, spec)| environment.link(name, spec));
        environment
    }
}

impl Environment {
    /// Adds a Service's variables, which include those of Docker's container links.
    fn link(&mut self, name: &str, service: &ServiceSpec) {
        let upper = |name: &str| name.to_uppercase().replace('-', "_");
        let prefix = upper(name);
        let ip = service.cluster_ip.as_str();
        let host = if ip.contains(':') { format!("[{ip}]") } else { ip.to_owned() };
        let mut push =
            |suffix: &str, value: &str| self.0.push((format!("{prefix}_{suffix}"), value.into()));

        push("SERVICE_HOST", ip);
        for (index, port) in service.ports.iter().enumerate() {
            let number = port.port.to_string();
            let protocol = port.protocol.as_ref().map_or("", |it| it.as_str()).to_lowercase();
            let url = format!("{protocol}://{host}:{number}");
            if index == 0 {
                push("SERVICE_PORT", &number);
                push("PORT", &url);
            }
            if !port.name.is_empty() {
                push(&format!("SERVICE_PORT_{}", upper(&port.name)), &number);
            }
            for (suffix, value) in
                [("", &*url), ("_PROTO", &protocol), ("_PORT", &number), ("_ADDR", ip)]
            {
                push(&format!("PORT_{number}_{}{suffix}", upper(&protocol)), value);
            }
        }
    }

    fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        self.0.retain(|(known, _)| *known != name);
        self.0.push((name, value.into()));
    }

    /// Replaces each `$(NAME)` that is defined. `$$` stands for `$`.
    pub fn expand(&self, text: &str) -> String {
        self.expand_noting(text, &mut Vec::new())
    }

    /// Expands a `subPathExpr`, in which every variable must have a value.
    pub fn expand_all(&self, text: &str) -> Result<String, EnvironmentError> {
        let mut missing = Vec::new();
        let expanded = self.expand_noting(text, &mut missing);
        if missing.is_empty() {
            Ok(expanded)
        } else {
            Err(EnvironmentError::Undefined(missing.into_iter().map(str::to_owned).collect()))
        }
    }

    /// Expands `text`, and adds the name of each undefined or empty variable to `missing`.
    fn expand_noting<'a>(&self, mut text: &'a str, missing: &mut Vec<&'a str>) -> String {
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once('$') {
            expanded.push_str(before);
            let Some((name, after)) = rest.strip_prefix('(').and_then(|it| it.split_once(')'))
            else {
                // This is no reference: `$$` becomes `$`, and any other `$` stays.
                expanded.push('$');
                text = rest.strip_prefix('$').unwrap_or(rest);
                continue;
            };
            let value = self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value);
            if value.is_none_or(String::is_empty) {
                missing.push(name);
            }
            expanded.push_str(&value.cloned().unwrap_or_else(|| format!("$({name})")));
            text = after;
        }
        expanded + text
    }
}
