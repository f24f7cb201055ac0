//! The ConversionReview that is sent to a conversion webhook, and the checks of its answer.

use std::time::Duration;

use serde_json::{Value, json};

use crate::access::{items, string};
use crate::decode::set_metadata;
use crate::outbound::Outcome;
use crate::{ApiError, Result, Server};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The conversion settings of a definition.
pub(crate) struct Conversion {
    /// Its `conversion.webhook`.
    pub(super) webhook: Value,
    /// The `apiVersion` in which objects are written.
    pub(crate) stored_version: String,
}

impl Server {
    pub(crate) async fn convert_one(
        &self,
        conversion: &Conversion,
        object: Value,
        version: &str,
    ) -> Result<Value> {
        Ok(self.call_converter(conversion, vec![object], version).await?.remove(0))
    }

    /// Converts one or more objects to an `apiVersion`, and returns them in the same order.
    pub(crate) async fn call_converter(
        &self,
        conversion: &Conversion,
        objects: Vec<Value>,
        version: &str,
    ) -> Result<Vec<Value>> {
        let first = &objects[0];
        let source = format!("{}, Kind={}", string(&first["apiVersion"]), string(&first["kind"]));
        self.review_conversion(&conversion.webhook, objects, version).await.map_err(|cause| {
            ApiError::new(500, "", format!("conversion webhook for {source} failed: {cause}"))
        })
    }

    async fn review_conversion(
        &self,
        webhook: &Value,
        objects: Vec<Value>,
        version: &str,
    ) -> Outcome<Vec<Value>> {
        let mut known =
            items(&webhook["conversionReviewVersions"]).iter().filter_map(Value::as_str);
        let review_version = known.find(|own| matches!(*own, "v1" | "v1beta1")).unwrap_or("v1");
        let review = json!({"apiVersion": format!("apiextensions.k8s.io/{review_version}"), "kind": "ConversionReview",
            "request": {"uid": crate::verbs::new_uid(), "desiredAPIVersion": version, "objects": objects}});
        let answer = self.post_to_webhook(&webhook["clientConfig"], &review, TIMEOUT).await?;
        let (response, result) = (&answer["response"], &answer["response"]["result"]);
        if result["status"] != "Success" || response["uid"] != review["request"]["uid"] {
            return Err(result["message"]
                .as_str()
                .unwrap_or("the response is not a success with the request's uid")
                .into());
        }
        let converted = items(&response["convertedObjects"]);
        if converted.len() != objects.len() {
            return Err(format!(
                "returned {} objects, expected {}",
                converted.len(),
                objects.len()
            )
            .into());
        }
        objects
            .iter()
            .zip(converted)
            .map(|(original, new)| restore_metadata(original, new.clone(), version))
            .collect()
    }
}

/// Of the metadata, a webhook may change only labels and annotations.
fn restore_metadata(original: &Value, mut new: Value, version: &str) -> Outcome<Value> {
    let is_same = ["name", "namespace", "uid"]
        .iter()
        .all(|field| new["metadata"][field] == original["metadata"][field]);
    if !is_same || new["apiVersion"] != version || new["kind"] != original["kind"] {
        return Err(
            "returned an object with another apiVersion, kind, name, namespace or uid".into()
        );
    }
    let changed = std::mem::replace(&mut new["metadata"], original["metadata"].clone());
    for field in ["labels", "annotations"] {
        if !changed[field].is_null()
            && !changed[field].as_object().is_some_and(|map| map.values().all(Value::is_string))
        {
            return Err(format!("returned invalid metadata.{field}").into());
        }
        set_metadata(&mut new, field, changed[field].clone());
    }
    Ok(new)
}
