//! Finds Traefik's `Middleware` objects, and turns them into the options that its labels have.

use isopod_kube_network::Shared;
use isopod_kube_schema::{Key, Object};
use isopod_proxy::settings::Definition;
use serde_json::Value;

use crate::{Objects, secret_text};

const PROVIDER: &str = "@kubernetescrd";
/// The key of the Secret of `basicAuth`. Nodes may read no other kind of Secret for it.
const USERS: &str = "users";

/// Returns the definition of `NAMESPACE-NAME@kubernetescrd` for an Ingress in `namespace`.
pub(crate) fn look_up(
    reference: &str,
    namespace: &str,
    middlewares: &[Shared],
    objects: &dyn Objects,
) -> Result<Definition, String> {
    let name =
        reference.strip_suffix(PROVIDER).ok_or("write it as NAMESPACE-NAME@kubernetescrd")?;
    let mut matches = Vec::from_iter(middlewares.iter().filter(|it| full_name(&it.key()) == name));
    // `a-b-c` may be `c` in `a-b` or `b-c` in `a`, and no namespace may replace another's guard.
    if matches.iter().any(|middleware| middleware.namespace() == namespace) {
        matches.retain(|middleware| middleware.namespace() == namespace);
    }
    let middleware = match matches[..] {
        [one] => one,
        [] => return Err("no such traefik.io/v1alpha1 Middleware exists".into()),
        _ => return Err("several Middlewares have that name".into()),
    };

    let mut definition = Definition::new();
    flatten("", &middleware["spec"], middleware.namespace(), &mut definition);

    if let Some(secret) = definition.remove("basicauth.secret") {
        if middleware.namespace() != namespace {
            return Err("basicAuth works only in the namespace of the Ingress".into());
        }
        let users =
            objects.secret(&Key::new(namespace, &secret)).and_then(|it| secret_text(&it, USERS));
        let missing = || format!("Secret {secret} must exist, with {USERS} as its only key");
        definition.insert("basicauth.users".into(), users.ok_or_else(missing)?);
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
    match (item, item["name"].as_str()) {
        (Value::String(text), _) => text.clone(),
        (_, Some(name)) if name.contains('@') => name.to_owned(),
        (_, Some(name)) => {
            let key = Key::new(item["namespace"].as_str().unwrap_or(namespace), name);
            full_name(&key) + PROVIDER
        }
        (other, None) => other.to_string(),
    }
}
