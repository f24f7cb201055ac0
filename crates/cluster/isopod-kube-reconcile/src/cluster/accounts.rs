//! Each namespace's default service account and CA bundle, and the tokens in Secrets.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::action::Query;
use crate::controller::{Change, Controller, keys};
use crate::object::{Object, SECOND};
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const DEFAULT_ACCOUNT: Controller =
    Controller::new("serviceaccount-controller", "Namespace", create_account)
        .triggered_by(|_, change| namespace_of(change, "ServiceAccount", "default"));

pub(crate) const ROOT_CA: Controller =
    Controller::new("root-ca-cert-publisher", "Namespace", publish_ca)
        .triggered_by(|_, change| namespace_of(change, "ConfigMap", ROOT_CA_NAME));

pub(crate) const TOKENS: Controller =
    Controller::new("serviceaccount-token-controller", "Secret", fill_token)
        .only(|_, secret| secret["type"] == TOKEN_TYPE && !secret.is_terminating())
        .triggered_by(secrets_of_account);

pub(crate) const ROOT_CA_NAME: &str = "kube-root-ca.crt";
pub(crate) const TOKEN_TYPE: &str = "kubernetes.io/service-account-token";
const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
/// Sixty years, which is about the most that a TokenRequest may ask for.
const TOKEN_LIFE_S: i64 = 60 * 365 * 24 * 3600;

fn namespace_of(change: &Change<'_>, kind: &str, name: &str) -> Vec<Key> {
    let is_match = change.kind() == kind && change.key.name == name;
    Vec::from_iter(is_match.then(|| Key::new("Namespace", "", change.namespace())))
}

fn create_account<'a>(plan: &mut Plan<'a>, namespace: &'a Value) {
    if plan.cache.get("ServiceAccount", namespace.name(), "default").is_none() {
        let metadata = json!({"name": "default", "namespace": namespace.name()});
        plan.create(json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}));
    }
}

fn publish_ca<'a>(plan: &mut Plan<'a>, namespace: &'a Value) {
    let data = json!({"ca.crt": plan.settings.root_ca});
    if plan.settings.root_ca.is_empty() {
        return;
    }
    if let Some(existing) = plan.cache.get("ConfigMap", namespace.name(), ROOT_CA_NAME) {
        plan.update(existing, |new| new["data"] = data);
        return;
    }
    let description = "The CA bundle that verifies the API server at kubernetes.default.svc.";
    let metadata = json!({"name": ROOT_CA_NAME, "namespace": namespace.name(),
        "annotations": {"kubernetes.io/description": description}});
    plan.create(
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}),
    );
}

fn secrets_of_account(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.kind() != "ServiceAccount" {
        return Vec::new();
    }
    let secrets = cache.list("Secret", change.namespace());
    keys(secrets.filter(|secret| secret.annotation(ACCOUNT_NAME) == Some(&change.key.name)))
}

/// The token is bound to the Secret, so deleting either the Secret or the account revokes it.
fn fill_token<'a>(plan: &mut Plan<'a>, secret: &'a Value) {
    let key = Key::new(
        "ServiceAccount",
        secret.namespace(),
        secret.annotation(ACCOUNT_NAME).unwrap_or_default(),
    );
    let is_named = |account: &&Value| {
        !account.is_null() && secret.annotation(ACCOUNT_UID).is_none_or(|uid| uid == account.uid())
    };
    let Some(account) = plan.cache.find(&key).filter(is_named).or_else(|| plan.read(&key)) else {
        return;
    };
    if !is_named(&account) {
        plan.delete(secret);
        return;
    }
    let mut data = secret["data"].clone();
    if data["token"].text().is_empty() {
        let path =
            format!("/api/v1/namespaces/{}/serviceaccounts/{}/token", key.namespace, key.name);
        let bound = json!({"apiVersion": "v1", "kind": "Secret", "name": secret.name(), "uid": secret.uid()});
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"expirationSeconds": TOKEN_LIFE_S, "boundObjectRef": bound}});
        match plan.ask(Query::Post(path, request)) {
            Some(Ok(answer)) => {
                data["token"] = STANDARD.encode(answer["status"]["token"].text()).into()
            }
            Some(Err(failure)) => {
                plan.warn("FailedCreateToken", &failure.message);
                return plan.wake(plan.now + 10 * SECOND);
            }
            None => return,
        }
    }
    data["namespace"] = STANDARD.encode(secret.namespace()).into();
    if !plan.settings.root_ca.is_empty() {
        data["ca.crt"] = STANDARD.encode(&plan.settings.root_ca).into();
    }
    plan.update(secret, |new| {
        new["data"] = data;
        new["metadata"]["annotations"][ACCOUNT_UID] = account.uid().into();
    });
}
