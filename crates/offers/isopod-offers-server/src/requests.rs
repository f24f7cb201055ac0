//! Carries out the master's requests to the Kubernetes API.

use std::sync::Arc;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use isopod_kube_client::{Client, Object, Patch, Resource};
use isopod_offers_master::{Creation, Request, User};
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc};

use crate::driver::Input;

const PARALLEL_REQUESTS: usize = 24;

#[derive(Clone)]
pub(crate) struct Requester {
    client: Client,
    inbox: mpsc::UnboundedSender<Input>,
    seats: Arc<Semaphore>,
}

impl Requester {
    pub(crate) fn new(client: Client, inbox: mpsc::UnboundedSender<Input>) -> Self {
        Self { client, inbox, seats: Arc::new(Semaphore::new(PARALLEL_REQUESTS)) }
    }

    pub(crate) async fn carry_out(self, request: Request) {
        let client = &self.client;
        let _seat = self.seats.acquire().await;
        let (key, result) = match &request {
            Request::CreatePod { user, pod, claims } => {
                let result = self.create_pod(user, pod, claims).await;
                return drop(self.inbox.send(Input::Created(pod.key(), result)));
            }
            Request::DeletePod(key, options) => {
                (key, client.delete(&Resource::PODS, key, options).await)
            }
            Request::DeleteClaim(key) => {
                (key, client.delete(&Resource::PERSISTENT_VOLUME_CLAIMS, key, &Value::Null).await)
            }
            Request::PatchPod(key, patch) => {
                (key, client.patch(&Resource::PODS.path(key), Patch::Merge, patch).await)
            }
            Request::PatchNode(key, patch) => {
                (key, client.patch(&Resource::NODES.path(key), Patch::Merge, patch).await)
            }
            Request::PatchNamespace(key, patch) => {
                (key, client.patch(&Resource::NAMESPACES.path(key), Patch::Merge, patch).await)
            }
            Request::ResizePod(key, patch) => (
                key,
                client
                    .patch(&format!("{}/resize", Resource::PODS.path(key)), Patch::Strategic, patch)
                    .await,
            ),
        };
        match result {
            Err(error) if error.is_not_found() && matches!(request, Request::DeleteClaim(_)) => {
                // The inbox is closed once this master has stopped leading.
                self.inbox.send(Input::ClaimDeleted(key.clone())).ok();
            }
            Err(error) if !matches!(error.code(), 0 | 404 | 409) => {
                tracing::warn!(%key, "a request of the Mesos master failed: {error}")
            }
            _ => {}
        }
    }

    async fn create_pod(&self, user: &User, pod: &Value, claims: &[Value]) -> Creation {
        let Some(headers) = impersonation(user) else {
            return Creation::Forbidden(format!(
                "the user name {:?} cannot be sent in a header",
                user.name
            ));
        };
        let objects = claims.iter().map(|claim| (Resource::PERSISTENT_VOLUME_CLAIMS, claim));
        for (resource, object) in objects.chain([(Resource::PODS, pod)]) {
            let path = resource.collection_path(object.namespace());
            let error = match self
                .client
                .request(Method::POST, &path, headers.clone(), object.to_string().into())
                .await
            {
                Err(error) if error.reason() != "AlreadyExists" => error,
                _ => continue,
            };
            if !matches!(error.code(), 400 | 403 | 404 | 413 | 422) {
                return Creation::Unknown;
            }
            // Admission comes first, so a quota may refuse an object that an earlier attempt has created.
            match self.client.find(&resource, &object.key()).await {
                Ok(Some(_)) => {}
                Ok(None) if error.code() == 403 => return Creation::Forbidden(error.to_string()),
                Ok(None) => return Creation::Invalid(error.to_string()),
                Err(_) => return Creation::Unknown,
            }
        }
        Creation::Done
    }
}

fn impersonation(user: &User) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    // Without a name, the request would be the master's own.
    headers.insert(
        "impersonate-user",
        Some(&user.name).filter(|name| !name.is_empty())?.parse().ok()?,
    );
    for group in &user.groups {
        headers.append("impersonate-group", group.parse().ok()?);
    }
    Some(headers)
}
