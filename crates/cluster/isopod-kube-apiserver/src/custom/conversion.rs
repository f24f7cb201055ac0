//! Conversion webhooks. Objects pass through them before the synchronous conversion by pruning.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_storage::Object;
use serde_json::{Value, json};

use crate::access::items;
use crate::decode::set_metadata;
use crate::outbound::Outcome;
use crate::registry::Served;
use crate::{ApiError, Result, Server};

const TIMEOUT: Duration = Duration::from_secs(30);
const OBJECTS_PER_REVIEW: usize = 100;

/// The conversion settings of a definition.
pub(crate) struct Conversion {
    /// Its `conversion.webhook`.
    pub(super) webhook: Value,
    /// The `apiVersion` in which objects are written.
    pub(super) stored_version: String,
}

impl Server {
    /// Replaces stored objects of other versions with copies in the served one.
    pub(crate) async fn convert_stored(
        &self,
        served: &Served,
        mut objects: Vec<&mut Arc<Object>>,
    ) -> Result<()> {
        let Some(conversion) = &served.conversion else { return Ok(()) };
        objects.retain(|object| object.parse()["apiVersion"] != served.api_version);
        for chunk in objects.chunks_mut(OBJECTS_PER_REVIEW) {
            let values = chunk.iter().map(|object| object.parse()).collect();
            for (object, value) in chunk
                .iter_mut()
                .zip(self.convert(served, conversion, values, &served.api_version).await?)
            {
                **object = Arc::new(Object::detached(object.path(), object.revision, &value));
            }
        }
        Ok(())
    }

    /// Converts an object of the served version to its stored form.
    pub(crate) async fn convert_for_storage(
        &self,
        served: &Served,
        mut object: Value,
    ) -> Result<Value> {
        if let Some(conversion) =
            served.conversion.as_ref().filter(|own| own.stored_version != served.api_version)
        {
            object = self
                .convert(served, conversion, vec![object], &conversion.stored_version)
                .await?
                .remove(0);
        }
        served.strategy.write_stored(&mut object);
        Ok(object)
    }

    async fn convert(
        &self,
        served: &Served,
        conversion: &Conversion,
        objects: Vec<Value>,
        version: &str,
    ) -> Result<Vec<Value>> {
        let source = objects[0]["apiVersion"].as_str().unwrap_or_default().to_owned();
        self.review_conversion(&conversion.webhook, objects, version).await.map_err(|cause| {
            ApiError::new(
                500,
                "",
                format!("conversion webhook for {source}, Kind={} failed: {cause}", served.kind),
            )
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
        let answer =
            tokio::time::timeout(TIMEOUT, self.post_to_webhook(&webhook["clientConfig"], &review))
                .await??;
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
