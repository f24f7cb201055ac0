//! The keys and certificates of `podCertificate` projections, from the request to the refresh.
//!
//! Keys are kept only in memory. A restarted agent requests new certificates, and the pod keeps its
//! files until they are issued.

use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::id::random_bytes;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_types::certificates::{PodCertificateRequest, PodCertificateRequestStatus};
use isopod_kube_types::core::{self, PodCertificateProjection};
use isopod_kube_types::meta::OwnerReference;
use isopod_kube_types::{Bytes, ConditionType, Json, Kind, Meta};
use serde_json::Value;
use tokio::time::Instant;

use super::keys::PodKey;
use super::{Consumer, Error, pem};
use crate::sources::{self, Collection};
use crate::worker::Worker;
use crate::{api, describe};

/// The interval at which the wall clock is read, and a failed refresh is repeated.
const CHECK_INTERVAL_S: i64 = 60;
/// The delay of a refresh at which the pod gets an Event.
const OVERDUE_S: i64 = 600;

/// A pod's certificates.
#[derive(Default)]
pub(super) struct Certificates(Vec<Certificate>);

/// A private key and its certificate chain, in PEM.
pub(super) struct Credential {
    pub(super) key: String,
    pub(super) chain: String,
    /// The Unix time at which to request its successor.
    refresh_at_s: i64,
    warnings: Vec<Warning>,
}

/// An Event that the pod gets if a credential has no successor by then.
struct Warning {
    /// The Unix time.
    due_s: i64,
    reason: &'static str,
    message: &'static str,
}

/// A signer's final answer that it issues no certificate.
#[derive(Debug, Clone, thiserror::Error)]
#[error("PodCertificateRequest was permanently {}: reason={reason:?} message={message:?}", condition.as_str().to_lowercase())]
pub(crate) struct Refusal {
    condition: ConditionType,
    reason: String,
    message: String,
}

/// The state of one projection.
#[derive(Default)]
struct Certificate {
    volume: PathBuf,
    /// Its position among the volume's sources.
    index: usize,
    current: Option<Credential>,
    pending: Option<Pending>,
    refusal: Option<Refusal>,
}

/// A key that has no certificate yet. It outlasts a failed request, since it may be costly.
struct Pending {
    key: PodKey,
    request: Option<Key>,
}

impl Certificates {
    /// Returns the time at which to look at the certificates again.
    pub(super) fn next_refresh(&self) -> Option<Instant> {
        let interval = Duration::from_secs(CHECK_INTERVAL_S.unsigned_abs());
        (!self.0.is_empty()).then(|| Instant::now() + interval)
    }

    /// Returns the credential of a volume's source number `index`. This does not wait for the
    /// signer, whose answer wakes the pod.
    pub(super) async fn get(
        &mut self,
        consumer: &Consumer<'_>,
        volume: &Path,
        index: usize,
        source: &PodCertificateProjection,
    ) -> Result<&Credential, Error> {
        let certificate = self.entry(volume, index);
        let now_s = Timestamp::now().seconds();
        let is_due = certificate.current.as_ref().is_none_or(|it| it.refresh_at_s <= now_s);
        if is_due && certificate.refusal.is_none() {
            match Box::pin(certificate.advance(consumer, source)).await {
                // The volume's other files, such as a token, must still be updated.
                Err(error) if certificate.current.is_some() && !error.is_wait() => {
                    tracing::warn!("cannot refresh a pod certificate: {}", describe(&error));
                }
                Err(error) if certificate.current.is_none() => return Err(error),
                _ => {}
            }
        }

        if let Some(current) = &mut certificate.current {
            for warning in current.warnings.extract_if(.., |warning| warning.due_s < now_s) {
                consumer.worker.warning("", warning.reason, warning.message);
            }
        }
        match (&certificate.refusal, &certificate.current) {
            (Some(refusal), _) => Err(refusal.clone().into()),
            (None, Some(current)) => Ok(current),
            (None, None) => Err(Error::NotIssued),
        }
    }

    fn entry(&mut self, volume: &Path, index: usize) -> &mut Certificate {
        let known = self.0.iter().position(|it| it.volume == volume && it.index == index);
        let position = known.unwrap_or(self.0.len());
        if known.is_none() {
            self.0.push(Certificate { volume: volume.to_owned(), index, ..Certificate::default() });
        }
        &mut self.0[position]
    }
}

impl Certificate {
    /// Sends a request, or takes the answer to the one that was sent.
    async fn advance(
        &mut self,
        consumer: &Consumer<'_>,
        source: &PodCertificateProjection,
    ) -> Result<(), Error> {
        let requests = sources::follow(consumer.worker, Collection::CertificateRequests)?;
        let pending = match &mut self.pending {
            Some(pending) => pending,
            vacant => {
                let key = PodKey::generate(source.key_type.clone()).await?;
                vacant.insert(Pending { key, request: None })
            }
        };

        // A request that was deleted before its answer is sent again.
        let Some(stored) = pending.request.as_ref().and_then(|key| requests.get(key)) else {
            let created = create_request(consumer, source, &pending.key).await?;
            tracing::debug!(request = %created.key(), "requested a pod certificate");
            pending.request = Some(created.key());
            requests.observe(created);
            return Ok(());
        };

        let request = PodCertificateRequest::from_json(&stored)?;
        if request.status.conditions.is_true(ConditionType::from("Issued")) {
            let key = pending.key.pem.clone();
            self.current = Some(Credential::new(key, &request.status, Timestamp::now().seconds()));
            self.pending = None;
        } else {
            self.refusal = report_refusal(consumer.worker, &request);
        }
        Ok(())
    }
}

impl Credential {
    fn new(key: String, status: &PodCertificateRequestStatus, now_s: i64) -> Self {
        // The server demands both times of an issued request.
        let begin_s = status.begin_refresh_at.map_or(now_s, |time| time.seconds());
        let expiry_s = status.not_after.map_or(now_s, |time| time.seconds());

        // The jitter spreads the requests of pods that started together. The lower bound keeps a
        // node whose clock is ahead from flooding the signer.
        let [jitter_s] = random_bytes();
        let refresh_at_s = (begin_s + i64::from(jitter_s)).max(now_s + CHECK_INTERVAL_S);

        let warnings = vec![
            Warning {
                due_s: refresh_at_s + OVERDUE_S,
                reason: "CertificateOverdueForRefresh",
                message: "PodCertificate refresh overdue",
            },
            Warning {
                due_s: expiry_s,
                reason: "CertificateExpired",
                message: "PodCertificate expired",
            },
        ];
        let chain = pem::certificates(&status.certificate_chain).concat();
        Self { key, chain, refresh_at_s, warnings }
    }
}

/// Returns the signer's refusal, if it has refused, and records it as an Event.
fn report_refusal(worker: &Worker, request: &PodCertificateRequest) -> Option<Refusal> {
    let conditions = &request.status.conditions;
    let (condition, verb) = match conditions.get(ConditionType::Denied) {
        Some(denied) => (denied, "was denied"),
        None => (conditions.get(ConditionType::Failed)?, "failed"),
    };
    let reason = condition.reason.clone();
    let message = condition.message.clone();

    let key = request.key();
    let text =
        format!("PodCertificateRequest {key} {verb}, reason={reason:?}, message={message:?}");
    worker.warning("", condition.r#type.as_str(), &text);
    Some(Refusal { condition: condition.r#type.clone(), reason, message })
}

/// Creates a PodCertificateRequest, and returns it for the informer.
async fn create_request(
    consumer: &Consumer<'_>,
    source: &PodCertificateProjection,
    key: &PodKey,
) -> Result<Value, Error> {
    let Consumer { worker, pod, .. } = consumer;
    let client = &worker.agent.client;
    let node = worker.agent.node().ok_or(sources::NotSynced(Resource::NODES.kind))?;
    let account = Key::new(pod.namespace(), &pod.spec().service_account_name);
    let account: core::ServiceAccount =
        api::get(client, &Resource::SERVICE_ACCOUNTS, &account).await?;

    let mut request = PodCertificateRequest::default();
    request.metadata.namespace = pod.namespace().into();
    request.metadata.generate_name = "req-".into();
    request.metadata.owner_references = vec![OwnerReference {
        api_version: core::Pod::API_VERSION.into(),
        kind: core::Pod::KIND.into(),
        name: pod.name().into(),
        uid: pod.uid().into(),
        ..OwnerReference::default()
    }];

    let spec = &mut request.spec;
    spec.pod_name = pod.name().into();
    spec.pod_uid = pod.uid().into();
    spec.service_account_name = account.metadata.name;
    spec.service_account_uid = account.metadata.uid;
    spec.node_name = node.name().into();
    spec.node_uid = node.uid().into();
    spec.signer_name.clone_from(&source.signer_name);
    spec.max_expiration_seconds = source.max_expiration_seconds;
    spec.unverified_user_annotations = source.user_annotations.clone();
    spec.stub_pkcs10_request = Bytes(key.stub_request.clone());

    let resource = Collection::CertificateRequests.resource();
    client.create(&resource, &request.to_json()).await.map_err(Error::CertificateRequest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refresh_begins_when_the_signer_says_but_never_at_once() {
        let times =
            json!({"beginRefreshAt": "1970-01-01T01:00:00Z", "notAfter": "1970-01-01T02:00:00Z"});
        let status = PodCertificateRequestStatus::from_json(&times).unwrap();
        let refresh_at_s = |now_s| Credential::new(String::new(), &status, now_s).refresh_at_s;

        assert!((3600..3900).contains(&refresh_at_s(0)));
        assert_eq!(refresh_at_s(9000), 9060);
    }
}
