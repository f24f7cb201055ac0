//! Each namespace's default service account and CA bundle, and the tokens in Secrets.

use isopod_kube_types::authentication::{BoundObjectReference, TokenRequest};
use isopod_kube_types::core::{ConfigMap, Namespace, Secret, ServiceAccount};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Kind, Map, Meta};

use crate::action::Query;
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::{Live, Plan};
use crate::{Cache, Key, SECOND};

pub(crate) const DEFAULT_ACCOUNT: Controller<Namespace> =
    Controller::new("serviceaccount-controller", create_account)
        .triggered_by(|_, change| namespace_of::<ServiceAccount>(change, DEFAULT_NAME));

pub(crate) const ROOT_CA: Controller<Namespace> =
    Controller::new("root-ca-cert-publisher", publish_ca)
        .triggered_by(|_, change| namespace_of::<ConfigMap>(change, ROOT_CA_NAME));

pub(crate) const TOKENS: Controller<Secret> =
    Controller::new("serviceaccount-token-controller", fill_token)
        .only(|_, secret| secret.r#type == TOKEN_TYPE && !secret.is_terminating())
        .triggered_by(secrets_of_account);

pub(crate) const ROOT_CA_NAME: &str = "kube-root-ca.crt";
pub(crate) const TOKEN_TYPE: &str = "kubernetes.io/service-account-token";
const DEFAULT_NAME: &str = "default";
const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
const CA_KEY: &str = "ca.crt";
const TOKEN_KEY: &str = "token";
/// Sixty years, which is about the most that a TokenRequest may ask for.
const TOKEN_LIFE_S: i64 = 60 * 365 * 24 * 3600;

fn namespace_of<K: Typed>(change: &Change<'_>, name: &str) -> Vec<Key> {
    let is_match = change.is::<K>() && change.name() == name;
    Vec::from_iter(is_match.then(|| Namespace::key_of("", change.namespace())))
}

fn create_account<'a>(plan: &mut Plan<'a>, namespace: &'a Namespace) {
    if !plan.cache.has::<ServiceAccount>(namespace.name(), DEFAULT_NAME) {
        let metadata = ObjectMeta::named(namespace.name(), DEFAULT_NAME);
        plan.create(&ServiceAccount { metadata, ..ServiceAccount::default() });
    }
}

fn publish_ca<'a>(plan: &mut Plan<'a>, namespace: &'a Namespace) {
    if plan.settings.root_ca.is_empty() {
        return;
    }
    let data = Map::from([(CA_KEY, &plan.settings.root_ca)]);
    if let Some(existing) = plan.cache.object::<ConfigMap>(namespace.name(), ROOT_CA_NAME) {
        plan.update(existing, |new| new.data = data);
        return;
    }

    let mut metadata = ObjectMeta::named(namespace.name(), ROOT_CA_NAME);
    let description = "The CA bundle that verifies the API server at kubernetes.default.svc.";
    metadata.annotations.insert("kubernetes.io/description", description);
    plan.create(&ConfigMap { metadata, data, ..ConfigMap::default() });
}

fn secrets_of_account(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if !change.is::<ServiceAccount>() {
        return Vec::new();
    }
    let secrets = cache.in_namespace::<Secret>(change.namespace());
    keys(secrets.filter(|secret| secret.annotation(ACCOUNT_NAME) == Some(change.name())))
}

/// The token is bound to the Secret, so deleting either the Secret or the account revokes it.
fn fill_token<'a>(plan: &mut Plan<'a>, secret: &'a Secret) {
    let name = secret.annotation(ACCOUNT_NAME).unwrap_or_default();
    let key = ServiceAccount::key_of(secret.namespace(), name);
    let is_named = |uid: &str| secret.annotation(ACCOUNT_UID).is_none_or(|own| own == uid);
    let account_uid = match plan.cache.find(&key) {
        Some(cached) if is_named(cached.uid()) => cached.uid().to_owned(),
        _ => match plan.read_metadata(&key) {
            Live::Found(live) if is_named(live.uid()) => live.metadata.uid,
            Live::Found(_) | Live::Missing => {
                plan.delete(secret);
                return;
            }
            Live::Unknown => return,
        },
    };

    let mut data = secret.data.clone();
    if data.get(TOKEN_KEY).is_none_or(|token| token.0.is_empty()) {
        let Some(token) = request_token(plan, secret, name) else {
            return;
        };
        data.insert(TOKEN_KEY, token.as_str());
    }
    data.insert("namespace", secret.namespace());
    if !plan.settings.root_ca.is_empty() {
        data.insert(CA_KEY, plan.settings.root_ca.as_str());
    }

    plan.update(secret, |new| {
        new.data = data;
        new.metadata.annotations.insert(ACCOUNT_UID, account_uid);
    });
}

fn request_token(plan: &mut Plan<'_>, secret: &Secret, account: &str) -> Option<String> {
    let mut request = TokenRequest::default();
    request.spec.expiration_seconds = Some(TOKEN_LIFE_S);
    request.spec.bound_object_ref = Some(Box::new(BoundObjectReference {
        api_version: Secret::API_VERSION.to_owned(),
        kind: Secret::KIND.to_owned(),
        name: secret.name().to_owned(),
        uid: secret.uid().to_owned(),
        ..BoundObjectReference::default()
    }));

    let path = format!("/api/v1/namespaces/{}/serviceaccounts/{account}/token", secret.namespace());
    match plan.ask::<TokenRequest>(Query::Post(path, request.to_json()))? {
        Ok(answer) => Some(answer.status.token),
        Err(failure) => {
            plan.warn("FailedCreateToken", failure.message);
            plan.wake(plan.now + 10 * SECOND);
            None
        }
    }
}
