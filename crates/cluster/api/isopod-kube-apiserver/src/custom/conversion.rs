//! The ConversionReview that is sent to a conversion webhook, and the checks of its answer.

use std::time::Duration;

use isopod_base::uuid;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::decode::set_metadata;
use crate::outbound::{OutboundError, ServiceResolver};
use crate::{ApiError, Result};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The conversion settings of a definition.
pub(crate) struct Conversion {
    /// Its `conversion.webhook`.
    pub(super) webhook: Value,
    /// The `apiVersion` in which objects are written.
    pub(crate) stored_version: String,
}

/// A conversion webhook that failed, or broke the rules for its answer.
#[derive(Debug, thiserror::Error)]
enum ConversionError {
    #[error(transparent)]
    Call(#[from] OutboundError),
    #[error("{}", .0.as_deref().unwrap_or("the response is not a success with the request's uid"))]
    Refused(Option<String>),
    #[error("returned {found} objects, expected {expected}")]
    Count { found: usize, expected: usize },
    #[error("returned an object with another apiVersion, kind, name, namespace or uid")]
    Identity,
    #[error("returned invalid metadata.{0}")]
    Metadata(&'static str),
}

impl Conversion {
    pub(crate) async fn convert_one(
        &self,
        resolver: &ServiceResolver,
        object: Value,
        version: &str,
    ) -> Result<Value> {
        Ok(self.convert_all(resolver, vec![object], version).await?.remove(0))
    }

    /// Converts one or more objects to an `apiVersion`, and returns them in the same order.
    pub(crate) async fn convert_all(
        &self,
        resolver: &ServiceResolver,
        objects: Vec<Value>,
        version: &str,
    ) -> Result<Vec<Value>> {
        let first = &objects[0];
        let source = format!("{}, Kind={}", text(&first["apiVersion"]), text(&first["kind"]));
        self.review(resolver, objects, version).await.map_err(|cause| {
            ApiError::new(500, "", format!("conversion webhook for {source} failed: {cause}"))
        })
    }

    async fn review(
        &self,
        resolver: &ServiceResolver,
        objects: Vec<Value>,
        version: &str,
    ) -> std::result::Result<Vec<Value>, ConversionError> {
        let webhook = &self.webhook;
        let mut known =
            items(&webhook["conversionReviewVersions"]).iter().filter_map(Value::as_str);
        let review_version = known.find(|own| matches!(*own, "v1" | "v1beta1")).unwrap_or("v1");
        let review = json!({"apiVersion": format!("apiextensions.k8s.io/{review_version}"), "kind": "ConversionReview",
            "request": {"uid": uuid::random(), "desiredAPIVersion": version, "objects": objects}});
        let answer = resolver.post_to_webhook(&webhook["clientConfig"], &review, TIMEOUT).await?;
        let response = &answer["response"];
        let result = &answer["response"]["result"];
        if result["status"] != "Success" || response["uid"] != review["request"]["uid"] {
            return Err(ConversionError::Refused(result["message"].as_str().map(str::to_owned)));
        }

        let converted = items(&response["convertedObjects"]);
        if converted.len() != objects.len() {
            return Err(ConversionError::Count { found: converted.len(), expected: objects.len() });
        }
        objects
            .iter()
            .zip(converted)
            .map(|(original, new)| restore_metadata(original, new.clone(), version))
            .collect()
    }
}

/// Of the metadata, a webhook may change only labels and annotations.
fn restore_metadata(
    original: &Value,
    mut new: Value,
    version: &str,
) -> std::result::Result<Value, ConversionError> {
    let is_same = ["name", "namespace", "uid"]
        .iter()
        .all(|field| new["metadata"][field] == original["metadata"][field]);
    if !is_same || new["apiVersion"] != version || new["kind"] != original["kind"] {
        return Err(ConversionError::Identity);
    }

    let changed = std::mem::replace(&mut new["metadata"], original["metadata"].clone());
    for field in ["labels", "annotations"] {
        if !changed[field].is_null()
            && !changed[field].as_object().is_some_and(|map| map.values().all(Value::is_string))
        {
            return Err(ConversionError::Metadata(field));
        }
        set_metadata(&mut new, field, changed[field].clone());
    }
    Ok(new)
}
