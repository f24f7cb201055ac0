//! The audit log: one JSON line for each stage of a request that the policy selects.

use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Body;
use isopod_base::uuid;
use isopod_kube_auth::{AuditDecision, AuditLevel, AuditPolicy, AuditStage, User};
use serde_json::{Value, json};

use crate::access::Impersonation;
use crate::call::Warnings;
use crate::decode::{Input, set_metadata};
use crate::encode::{Response, complete_body, header};
use crate::request::RequestInfo;

/// The destination of audit events.
pub trait AuditSink: Debug + Send + Sync {
    /// Records one event: a line of JSON with its newline.
    fn write(&self, line: &[u8]);
}

/// The settings of the audit log.
#[derive(Debug, Clone)]
pub struct Audit {
    /// The requests to record.
    pub policy: AuditPolicy,
    /// The log.
    pub sink: Arc<dyn AuditSink>,
}

/// The record of one request. Dropping it writes the last event, also if the client has left.
pub(crate) struct Trail {
    sink: Arc<dyn AuditSink>,
    decision: AuditDecision,
    event: Value,
}

impl Audit {
    /// Starts the record of a request, if the policy selects it. `user` is empty after a 401.
    pub(crate) fn begin(
        &self,
        user: &User,
        info: &RequestInfo,
        parts: &Parts,
        peer: IpAddr,
    ) -> Option<Trail> {
        let decision = self.policy.decide(user, &info.attributes())?;
        // The client controls this header, so entries that are not addresses are left out.
        let forwarded = header(&parts.headers, "x-forwarded-for")
            .split(',')
            .filter_map(|ip| ip.trim().parse().ok());
        let mut event = json!({
            "kind": "Event",
            "apiVersion": "audit.k8s.io/v1",
            "level": format!("{:?}", decision.level),
            "auditID": uuid::random(),
            "requestURI": parts.uri.path_and_query().map(|path| path.as_str()),
            "verb": info.verb,
            "user": without_empty(user.info()),
            "sourceIPs": forwarded.chain([peer]).collect::<Vec<IpAddr>>(),
            "userAgent": header(&parts.headers, "user-agent"),
            "requestReceivedTimestamp": now(),
        });
        if info.is_resource() {
            event["objectRef"] = without_empty(json!({
                "resource": info.resource,
                "namespace": info.namespace,
                "name": info.name,
                "apiGroup": info.group,
                "apiVersion": info.version,
                "subresource": info.subresource,
            }));
        }

        let mut trail = Trail { sink: Arc::clone(&self.sink), decision, event };
        trail.write(AuditStage::RequestReceived);
        Some(trail)
    }
}

impl Trail {
    pub(crate) fn set_impersonated(&mut self, impersonation: &Impersonation) {
        self.event["impersonatedUser"] = without_empty(impersonation.user.info());
        if let Some(verb) = &impersonation.constraint {
            self.event["authenticationMetadata"] = json!({"impersonationConstraint": verb});
        }
    }

    /// Records a request's body, and takes the object's name from it if the URL has none.
    pub(crate) fn set_request(&mut self, input: &Input) {
        // Patches have media types that `parse` refuses, but they are JSON or YAML. A body that is
        // neither is left out of the event, and the request's handler decides about it.
        let body = input.parse().or_else(|_| input.parse_yaml()).unwrap_or_default();
        if let (Some(name), Some(reference)) =
            (body["metadata"].get("name"), self.event.get_mut("objectRef"))
            && reference["name"].is_null()
        {
            reference["name"] = name.clone();
        }
        self.set_object("requestObject", AuditLevel::Request, body);
    }

    /// Records a response. A stream keeps the trail until it ends.
    pub(crate) async fn finish(mut self, response: Response, notes: &Warnings) -> Response {
        let (mut head, body) = response.into_parts();
        if let Some(id) = self.event["auditID"].as_str().and_then(|id| id.parse().ok()) {
            head.headers.insert("audit-id", id);
        }
        self.event["responseStatus"] = json!({"metadata": {}, "code": head.status.as_u16()});
        self.event["annotations"] = json!(notes.annotations());

        let is_stream = body.size_hint().exact().is_none();
        if is_stream {
            self.write(AuditStage::ResponseStarted);
            let body = body.map_frame(move |frame| {
                // The body owns the trail, so the last event is written when the body is dropped.
                let _until_the_end = &self;
                frame
            });
            return Response::from_parts(head, body.boxed_unsync());
        }

        let bytes = match body.collect().await {
            Ok(collected) => collected.to_bytes(),
            Err(error) => {
                let broken = StreamBody::new(futures_util::stream::iter([Err(error)]));
                return Response::from_parts(head, broken.boxed_unsync());
            }
        };
        self.set_response(&head, &bytes);
        Response::from_parts(head, complete_body(bytes))
    }

    /// Records a complete response's body, as far as the audit level asks for it.
    fn set_response(&mut self, head: &http::response::Parts, bytes: &bytes::Bytes) {
        let is_failure = head.status.as_u16() >= 400;
        if !is_failure && self.decision.level != AuditLevel::RequestResponse {
            return;
        }

        // A body that is not an API object, such as plain text, is left out of the event.
        let media_type = header(&head.headers, "content-type").into();
        let object = Input { media_type, bytes: bytes.clone() }.parse().unwrap_or_default();
        if is_failure {
            self.set_failure(&object);
        }
        self.set_object("responseObject", AuditLevel::RequestResponse, object);
    }

    /// Copies the explanation from the Status of a failed request.
    fn set_failure(&mut self, status: &Value) {
        for field in ["status", "message", "reason", "details"] {
            if let Some(value) = status.get(field) {
                self.event["responseStatus"][field] = value.clone();
            }
        }
    }

    /// Records the body of a resource request or its response, if the policy asks for `level`.
    fn set_object(&mut self, field: &str, level: AuditLevel, mut object: Value) {
        if self.decision.level < level || object.is_null() || self.event["objectRef"].is_null() {
            return;
        }
        if self.decision.omits_managed_fields {
            set_metadata(&mut object, "managedFields", Value::Null);
            let items = object.get_mut("items").and_then(Value::as_array_mut).into_iter().flatten();
            items.for_each(|item| set_metadata(item, "managedFields", Value::Null));
        }
        self.event[field] = object;
    }

    fn write(&mut self, stage: AuditStage) {
        if !self.decision.omitted_stages.contains(&stage) {
            self.event["stage"] = format!("{stage:?}").into();
            self.event["stageTimestamp"] = now().into();
            self.sink.write(format!("{}\n", self.event).as_bytes());
        }
    }
}

impl Drop for Trail {
    fn drop(&mut self) {
        self.write(AuditStage::ResponseComplete);
    }
}

fn without_empty(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| ![json!(""), json!([]), json!({})].contains(value));
    }
    object
}

/// Returns the time as a MicroTime.
fn now() -> String {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let seconds = isopod_kube_schema::format_time(elapsed.as_secs() as i64).unwrap_or_default();
    format!("{}.{:06}Z", seconds.trim_end_matches('Z'), elapsed.subsec_micros())
}
