//! Makes a node fetch an image, through a pod whose command does not exist.
//!
//! The node pulls as for the real pod: from its mirrors and peers, with the pod's pull secrets.

use std::time::{Duration, Instant};

use isopod_kube_client::{Client, Error, Key, Query, Resource};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    Container, Pod, PodPhase, PodSpec, PodStatus, RestartPolicy, ServiceAccount,
};
use isopod_kube_types::meta::ObjectMeta;
use serde_json::json;

use crate::objects;

/// The label of a probe's pod.
pub const LABEL: &str = "isopod.io/image-probe";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The request for one image.
#[derive(Clone, Debug)]
pub struct Probe {
    namespace: String,
    spec: PodSpec,
}

/// The result of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The node has the image.
    Fetched,
    /// It cannot get the image, for this reason.
    Failed(String),
    /// A quota or a policy has refused the probe, which says nothing about the image.
    NotAdmitted(String),
}

impl Probe {
    /// Returns a probe for each container of a pod. A probe copies the fields that matter to a pull
    /// and to Pod Security admission, and none of the pod's data.
    pub fn all_of(namespace: &str, model: &PodSpec) -> Vec<Self> {
        let probe = |own: &Container| {
            let container = Container {
                name: "fetch".into(),
                image: own.image.clone(),
                image_pull_policy: own.image_pull_policy.clone(),
                command: vec!["/.isopod-fetches-the-image".into()],
                security_context: own.security_context.clone(),
                ..Container::default()
            };
            let spec = PodSpec {
                containers: vec![container],
                restart_policy: Some(RestartPolicy::Never),
                automount_service_account_token: Some(false),
                service_account_name: model.service_account_name.clone(),
                image_pull_secrets: model.image_pull_secrets.clone(),
                security_context: model.security_context.clone(),
                tolerations: model.tolerations.clone(),
                ..PodSpec::default()
            };
            Self { namespace: namespace.to_owned(), spec }
        };
        model.init_containers.iter().chain(&model.containers).map(probe).collect()
    }

    /// Returns an unprivileged probe with the pull secrets of the default ServiceAccount.
    pub fn of_image(namespace: &str, image: &str) -> Self {
        let container = Container {
            image: image.into(),
            image_pull_policy: Some(isopod_kube_types::core::PullPolicy::IfNotPresent),
            ..Container::default()
        };
        Self::all_of(namespace, &PodSpec { containers: vec![container], ..PodSpec::default() })
            .remove(0)
    }

    /// Returns the image's name.
    pub fn image(&self) -> &str {
        &self.spec.containers[0].image
    }

    /// Runs the probe on a node, and removes its pod afterwards.
    pub async fn run(
        &self,
        client: &Client,
        node: &str,
        timeout: Duration,
    ) -> Result<Outcome, Error> {
        let pod = self.pod(client, node, timeout).await?;
        let key = match objects::create(client, &pod).await {
            // Admission, such as a quota or a policy, refuses a pod with one of these codes.
            Err(error) if matches!(error.code(), 400 | 403 | 422) => {
                return Ok(Outcome::NotAdmitted(error.to_string()));
            }
            created => created?.key(),
        };

        let outcome = await_outcome(client, &key, timeout).await;
        if let Err(error) = delete(client, &key).await {
            tracing::debug!(%error, %key, "a probe is left to the next sweep");
        }
        outcome
    }

    async fn pod(&self, client: &Client, node: &str, timeout: Duration) -> Result<Pod, Error> {
        let mut spec = self.spec.clone();
        node.clone_into(&mut spec.node_name);
        spec.active_deadline_seconds = i64::try_from(timeout.as_secs() + 1).ok();

        // The original pod has the pull secrets that its ServiceAccount had at the pod's creation,
        // but its successor will get the current ones. Admission adds those only to a pod that has
        // none, so they are added here otherwise.
        if !spec.image_pull_secrets.is_empty() {
            let key = Key::new(&self.namespace, &spec.service_account_name);
            let account: Option<ServiceAccount> = objects::find(client, &key).await?;
            let mut added = account.unwrap_or_default().image_pull_secrets;
            added.retain(|secret| !spec.image_pull_secrets.contains(secret));
            spec.image_pull_secrets.extend(added);
        }

        let metadata = ObjectMeta {
            generate_name: "fetch-image-".into(),
            labels: [(LABEL, "true")].into(),
            ..ObjectMeta::named(&self.namespace, "")
        };
        Ok(Pod { metadata, spec, ..Pod::default() })
    }
}

/// Deletes the probes that interrupted commands have left behind.
///
/// Each call deletes the pods in `ended`, and refills it with the probes that have ended by now.
/// The delay of one call lets a command that is still running read its probe's outcome.
pub async fn sweep(client: &Client, ended: &mut Vec<Key>) -> Result<(), Error> {
    for key in ended.drain(..) {
        delete(client, &key).await?;
    }
    let query = Query { labels: LABEL.into(), ..Query::with_fields("status.phase=Failed".into()) };
    ended.extend(objects::list::<Pod>(client, &query).await?.iter().map(Meta::key));
    Ok(())
}

async fn await_outcome(client: &Client, key: &Key, timeout: Duration) -> Result<Outcome, Error> {
    let began = Instant::now();
    while began.elapsed() < timeout {
        let pod: Pod = objects::get(client, key).await?;
        if let Some(outcome) = judge(pod.status) {
            return Ok(outcome);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(Outcome::Failed(format!("it has not arrived after {} s", timeout.as_secs())))
}

/// Returns the outcome that the status of a probe's pod shows, or `None` while it is undecided.
fn judge(status: PodStatus) -> Option<Outcome> {
    // A pod that the node has refused or evicted shows its containers as ended too.
    if status.phase == Some(PodPhase::Failed) && !status.reason.is_empty() {
        return Some(Outcome::Failed(status.message));
    }

    let state = status.container_statuses.into_iter().next()?.state;
    let Some(waiting) = state.waiting else {
        return (state.terminated.is_some() || state.running.is_some()).then_some(Outcome::Fetched);
    };
    match waiting.reason.as_str() {
        "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName" => {
            Some(Outcome::Failed(waiting.message))
        }
        // These errors come after the pull. The probe's command is not meant to start.
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            Some(Outcome::Fetched)
        }
        _ => None,
    }
}

async fn delete(client: &Client, key: &Key) -> Result<(), Error> {
    match client.delete(&Resource::PODS, key, &json!({"gracePeriodSeconds": 0})).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}
