//! Finds Traefik's `Middleware` objects, and turns them into the options that its labels have.

use std::sync::Arc;

use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Key, Meta, message};
use isopod_proxy::settings::Definition;
use serde::Deserialize;
use serde_json::Value;

use crate::{Cluster, secret_text};

const PROVIDER: &str = "@kubernetescrd";
/// The key of the Secret of `basicAuth`. Nodes may read no other kind of Secret for it.
const USERS: &str = "users";

message! {
    /// Traefik's `Middleware`. Its spec stays JSON: the proxy parses the same options from labels,
    /// and refuses those that it does not know.
    pub struct TraefikMiddleware is "traefik.io/v1alpha1" "Middleware" {
        metadata: ObjectMeta = omit_empty("metadata"),
        spec: Value = omit_empty("spec"),
    }
}

/// An item of a Middleware's `chain.middlewares`.
#[derive(Deserialize)]
struct ChainMember {
    name: String,
    namespace: Option<String>,
}

/// The reason why a reference leads to no usable Middleware.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LookupError {
    #[error("write it as NAMESPACE-NAME@kubernetescrd")]
    Malformed,
    #[error("no such traefik.io/v1alpha1 Middleware exists")]
    Missing,
    #[error("several Middlewares have that name")]
    Ambiguous,
    #[error("basicAuth works only in the namespace of the Ingress")]
    ForeignSecret,
    #[error("Secret {0} must exist, with {USERS} as its only key")]
    UnusableSecret(String),
}

/// Returns the definition of `NAMESPACE-NAME@kubernetescrd` for an Ingress in `namespace`.
pub(crate) fn look_up(
    reference: &str,
    namespace: &str,
    middlewares: &[Arc<TraefikMiddleware>],
    cluster: &dyn Cluster,
) -> Result<Definition, LookupError> {
    let name = reference.strip_suffix(PROVIDER).ok_or(LookupError::Malformed)?;
    let mut matches = Vec::from_iter(middlewares.iter().filter(|it| full_name(&it.key()) == name));
    // `a-b-c` may be `c` in `a-b` or `b-c` in `a`, and no namespace may replace another's guard.
    if matches.iter().any(|middleware| middleware.namespace() == namespace) {
        matches.retain(|middleware| middleware.namespace() == namespace);
    }
    let middleware = match matches[..] {
        [one] => one,
        [] => return Err(LookupError::Missing),
        _ => return Err(LookupError::Ambiguous),
    };

    let mut definition = Definition::new();
    flatten("", &middleware.spec, middleware.namespace(), &mut definition);

    if let Some(secret) = definition.remove("basicauth.secret") {
        if middleware.namespace() != namespace {
            return Err(LookupError::ForeignSecret);
        }
        let users =
            cluster.secret(&Key::new(namespace, &secret)).and_then(|it| secret_text(&it, USERS));
        let users = users.ok_or(LookupError::UnusableSecret(secret))?;
        definition.insert("basicauth.users".into(), users);
    }
    Ok(definition)
}

fn full_name(key: &Key) -> String {
    format!("{}-{}", key.namespace, key.name.replace('.', "-"))
}

fn flatten(path: &str, value: &Value, namespace: &str, definition: &mut Definition) {
    let text = match value {
        Value::Null => return,
        Value::Object(members) if members.is_empty() && path.contains('.') => return,
        Value::Object(members) if !members.is_empty() => {
            for (name, member) in members {
                let path = format!("{path}.{}", name.to_ascii_lowercase());
                flatten(path.trim_start_matches('.'), member, namespace, definition);
            }
            return;
        }
        Value::Array(items) => {
            Vec::from_iter(items.iter().map(|it| item_text(it, namespace))).join(",")
        }
        scalar => item_text(scalar, namespace),
    };
    definition.insert(path.to_owned(), text);
}

/// Returns a scalar as text, and a member of a chain as a reference.
fn item_text(item: &Value, namespace: &str) -> String {
    if let Value::String(text) = item {
        return text.clone();
    }
    match ChainMember::deserialize(item) {
        Ok(member) if member.name.contains('@') => member.name,
        Ok(member) => {
            let key = Key::new(member.namespace.as_deref().unwrap_or(namespace), &member.name);
            full_name(&key) + PROVIDER
        }
        Err(_) => item.to_string(),
    }
}
