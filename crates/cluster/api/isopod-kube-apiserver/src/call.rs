//! One request for a resource, after routing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_patch::{FieldManager, Schema};
use isopod_kube_schema::{FieldPath, format_time};
use isopod_kube_storage::Key;
use serde_json::{Map, Value};

use crate::access::User;
use crate::registry::Served;
use crate::request::RequestInfo;
use crate::{ApiError, Result};

const MANAGER_LENGTH_MAX: usize = 128;

/// The treatment of unknown and duplicate fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldValidation {
    Ignore,
    Warn,
    Strict,
}

/// The texts of a response's `Warning` headers, and the annotations of its audit event. Clones
/// share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Warnings(Arc<Notes>);

#[derive(Debug, Default)]
struct Notes {
    warnings: Mutex<Vec<String>>,
    annotations: Mutex<BTreeMap<String, String>>,
}

impl Warnings {
    /// Keeps a hostile body from causing megabytes of headers.
    const COUNT_MAX: usize = 64;

    pub(crate) fn add(&self, text: impl Into<String>) {
        let mut all = lock(&self.0.warnings);
        let text = text.into();
        if all.len() < Self::COUNT_MAX && !all.contains(&text) {
            all.push(text);
        }
    }

    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.0.warnings))
    }

    pub(crate) fn annotate(&self, key: impl Into<String>, value: impl Into<String>) {
        lock(&self.0.annotations).insert(key.into(), value.into());
    }

    pub(crate) fn annotations(&self) -> BTreeMap<String, String> {
        lock(&self.0.annotations).clone()
    }
}

/// The context that every step of a verb shares.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) user: User,
    /// The verb as authorization names it.
    pub(crate) verb: &'static str,
    pub(crate) served: Arc<Served>,
    /// Empty for a cluster-scoped resource, and for all namespaces.
    pub(crate) namespace: String,
    /// The name in the URL; empty for a collection.
    pub(crate) name: String,
    pub(crate) subresource: String,
    /// Whether this is one of the deletions of a collection.
    pub(crate) is_batch: bool,
    pub(crate) dry_run: bool,
    pub(crate) manager: String,
    pub(crate) validation: FieldValidation,
    /// The members of the CreateOptions, UpdateOptions or DeleteOptions, as the client sent them.
    pub(crate) options: Map<String, Value>,
    /// The request's time in RFC 3339.
    pub(crate) now: String,
    pub(crate) now_s: i64,
    pub(crate) warnings: Warnings,
}

impl Call {
    /// Returns a call that the server makes itself. It passes admission, but not authorization.
    pub(crate) fn internal(served: Arc<Served>, namespace: &str, name: &str) -> Self {
        let now_s = Timestamp::now().seconds();
        Self {
            user: User::apiserver(),
            verb: "update",
            namespace: if served.namespaced { namespace.into() } else { String::new() },
            served,
            name: name.into(),
            subresource: String::new(),
            is_batch: false,
            dry_run: false,
            manager: "kube-apiserver".into(),
            validation: FieldValidation::Strict,
            options: Map::new(),
            now: format_time(now_s).unwrap_or_default(),
            now_s,
            warnings: Warnings::default(),
        }
    }

    /// Returns a client's call, with the options of its query.
    pub(crate) fn new(
        user: User,
        served: Arc<Served>,
        info: &RequestInfo,
        user_agent: &str,
    ) -> Result<Self> {
        let options_kind = match info.verb {
            "create" => "CreateOptions",
            "update" => "UpdateOptions",
            "patch" => "PatchOptions",
            _ => "DeleteOptions",
        };

        let refuse = |error| Err(ApiError::invalid_option(options_kind, error));
        let validation = match info.query.get("fieldValidation") {
            "Ignore" => FieldValidation::Ignore,
            "" | "Warn" => FieldValidation::Warn,
            "Strict" => FieldValidation::Strict,
            other => {
                let supported = ["", "Ignore", "Strict", "Warn"];
                return refuse(FieldPath::new("fieldValidation").not_supported(other, &supported));
            }
        };

        let dry_run = info.query.all("dryRun");
        if dry_run.iter().any(|stage| *stage != "All") {
            return refuse(FieldPath::new("dryRun").not_supported(dry_run, &["All"]));
        }

        let manager = match info.query.get("fieldManager") {
            "" => default_manager(user_agent),
            name if name.len() <= MANAGER_LENGTH_MAX => name.to_owned(),
            _ => return refuse(FieldPath::new("fieldManager").too_long(MANAGER_LENGTH_MAX)),
        };

        let sent = ["fieldManager", "fieldValidation"]
            .map(|name| (name.to_owned(), Value::from(info.query.get(name))));
        Ok(Self {
            user,
            verb: info.verb,
            options: sent.into_iter().collect(),
            subresource: info.subresource.clone(),
            dry_run: !dry_run.is_empty(),
            manager,
            validation,
            ..Self::internal(served, &info.namespace, &info.name)
        })
    }

    pub(crate) fn key(&self) -> Key {
        self.served.key(&self.namespace, &self.name)
    }

    pub(crate) fn field_manager(&self) -> FieldManager<'_> {
        let own = FieldManager {
            schema: self.served.strategy.schema(),
            name: &self.manager,
            api_version: &self.served.api_version,
            subresource: &self.subresource,
            reset_fields: self.served.strategy.reset_fields(&self.subresource),
            now: &self.now,
        };

        // A subresource with a kind of its own, such as Scale, has no fields that are discarded.
        let (api_version, _) = self.served.body_kind(&self.subresource);
        match self.subresource_message() {
            Some(message) => FieldManager {
                schema: Schema::Builtin(message),
                api_version,
                reset_fields: &[],
                ..own
            },
            None => own,
        }
    }

    pub(crate) fn not_found(&self) -> ApiError {
        ApiError::not_found(&self.served.group, &self.served.plural, &self.name)
    }

    pub(crate) fn conflict(&self, cause: &str) -> ApiError {
        ApiError::conflict(&self.served.group, &self.served.plural, &self.name, cause)
    }
}

/// Returns the field manager of a client that names none: the product in its `User-Agent`.
fn default_manager(user_agent: &str) -> String {
    match user_agent.split('/').next().unwrap_or_default() {
        "" => "unknown".into(),
        product => product.chars().take(MANAGER_LENGTH_MAX).collect(),
    }
}
