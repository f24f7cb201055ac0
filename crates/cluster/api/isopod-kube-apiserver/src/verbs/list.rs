//! Get and list: resource versions, selectors and pagination.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use isopod_kube_schema::FieldPath;
use isopod_kube_storage::{Object, Page, Range, Revision, StorageError};
use serde_json::{Value, json};

use crate::access::NodeEpochs;
use crate::call::Call;
use crate::encode::{Encoder, Response, respond_json};
use crate::filter::Filter;
use crate::metrics::Metrics;
use crate::objects::Objects;
use crate::request::Query;
use crate::shutdown::Shutdown;
use crate::versions::Converter;
use crate::{ApiError, Result};

/// The time that a read waits for a resource version from the future.
const FUTURE_VERSION_TIMEOUT: Duration = Duration::from_secs(3);

/// Gets, lists and watches objects. It reads only the cache.
pub(crate) struct Reader {
    pub(crate) objects: Objects,
    pub(crate) converter: Arc<Converter>,
    /// Ends the watches of a node that is deleted.
    pub(crate) epochs: NodeEpochs,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) shutdown: Shutdown,
}

impl Reader {
    pub(super) async fn get(&self, call: &Call, query: &Query) -> Result<Arc<Object>> {
        self.reach(resource_version(query)?).await?;

        let mut object = self.objects.storage.get(&call.key()).ok_or_else(|| call.not_found())?;
        self.converter.convert_stored(&call.served, vec![&mut object]).await?;
        Ok(object)
    }

    pub(super) async fn list(
        &self,
        call: &Call,
        query: &Query,
        encoder: &Encoder,
    ) -> Result<Response> {
        match self.select(call, query).await {
            Ok((objects, metadata)) => Ok(encoder.list(objects, metadata)),
            Err(error) if error.code == 410 && !query.get("continue").is_empty() => {
                let message = "The provided continue parameter is too old to display a consistent list result. \
                    Start a new list, or use the continue token of this response for an inconsistent remainder.";
                let mut status = ApiError::expired(message).status();
                status["metadata"]["continue"] =
                    encode_token(-1, &decode_token(query.get("continue"))?.1).into();
                Ok(respond_json(410, &status))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the page of objects that a query selects, and the list's metadata.
    pub(super) async fn select(
        &self,
        call: &Call,
        query: &Query,
    ) -> Result<(Vec<Arc<Object>>, Value)> {
        check_options(query)?;
        let filter = Filter::new(call, query)?;
        let version = resource_version(query)?;
        let limit = query.integer("limit")?.filter(|limit| *limit > 0 && version != Some(0));
        let (exact, after) = match (query.get("continue"), query.get("resourceVersionMatch")) {
            ("", "Exact") => (version, String::new()),
            ("", "") if limit.is_some() => (version, String::new()),
            ("", _) => (None, String::new()),
            _ if version > Some(0) => {
                return Err(ApiError::bad_request(
                    "specifying resource version is not allowed when using continue",
                ));
            }
            (token, _) => decode_token(token)
                .map(|(revision, after)| ((revision > 0).then_some(revision), after))?,
        };

        self.reach(exact.or(version)).await?;
        let range = Range {
            collection: &call.served.collection,
            namespace: &call.namespace,
            after: &after,
            revision: exact,
        };

        let limit = limit.map_or(usize::MAX, |limit| limit as usize);
        let (mut page, remaining) = match filter.has_selectors() {
            true => self.list_matching(call, range, &filter, limit).await?,
            false => self.objects.storage.list_first(range, limit)?,
        };
        if call.served.conversion.is_some() {
            self.converter.convert_stored(&call.served, page.objects.iter_mut().collect()).await?;
        }

        let mut metadata = json!({"resourceVersion": page.revision.to_string()});
        if let Some(last) = page.objects.last().filter(|_| remaining > 0) {
            metadata["continue"] = encode_token(page.revision, last.path()).into();
            if !filter.has_selectors() {
                metadata["remainingItemCount"] = remaining.into();
            }
        }
        Ok((page.objects, metadata))
    }

    /// Returns the first `limit` objects that match, and the number that were not examined.
    async fn list_matching(
        &self,
        call: &Call,
        range: Range<'_>,
        filter: &Filter,
        limit: usize,
    ) -> Result<(Page, usize)> {
        let mut page = self.objects.storage.list(range)?;
        if filter.needs_conversion() {
            self.converter.convert_stored(&call.served, page.objects.iter_mut().collect()).await?;
        }

        let mut rest = page.objects.into_iter();
        let objects = rest.by_ref().filter(|object| filter.matches(object)).take(limit).collect();
        Ok((Page { objects, revision: page.revision }, rest.len()))
    }

    /// Waits until the cache is at least at a resource version, or up to date if there is none.
    pub(super) async fn reach(&self, version: Option<Revision>) -> Result<()> {
        let Some(version) = version else { return Ok(self.objects.storage.sync().await?) };
        match tokio::time::timeout(FUTURE_VERSION_TIMEOUT, self.objects.storage.wait_for(version))
            .await
        {
            Ok(Ok(())) => Ok(()),
            Ok(Err(StorageError::Unavailable(_))) | Err(_) => {
                let message = format!(
                    "Timeout: Too large resource version: {version}, current: {}",
                    self.objects.storage.revision()
                );
                let cause = json!({"reason": "ResourceVersionTooLarge", "message": "Too large resource version"});
                Err(ApiError::new(504, "Timeout", message)
                    .with_details(json!({"causes": [cause], "retryAfterSeconds": 1})))
            }
            Ok(Err(error)) => Err(error.into()),
        }
    }
}

pub(super) fn resource_version(query: &Query) -> Result<Option<Revision>> {
    match query.get("resourceVersion") {
        "" => Ok(None),
        text => text.parse().ok().filter(|version| *version >= 0).map(Some).ok_or_else(|| {
            ApiError::bad_request(format!(
                "invalid resource version: strconv.ParseUint: parsing {text:?}: invalid syntax"
            ))
        }),
    }
}

fn check_options(query: &Query) -> Result<()> {
    let path = FieldPath::new("resourceVersionMatch");
    let error = match (query.get("resourceVersionMatch"), query.get("resourceVersion")) {
        _ if query.boolean("sendInitialEvents").is_some() => {
            FieldPath::new("sendInitialEvents").forbidden("sendInitialEvents is forbidden for list")
        }
        ("", _) => return Ok(()),
        (_, "") => {
            path.forbidden("resourceVersionMatch is forbidden unless resourceVersion is provided")
        }
        _ if !query.get("continue").is_empty() => {
            path.forbidden("resourceVersionMatch is forbidden when continue is provided")
        }
        ("Exact", "0") => {
            path.forbidden("resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"")
        }
        ("Exact" | "NotOlderThan", _) => return Ok(()),
        (other, _) => path.not_supported(other, &["Exact", "NotOlderThan", ""]),
    };
    Err(ApiError::invalid_option("ListOptions", error))
}

/// Encodes the position after an object. Revision -1 continues at the newest one.
fn encode_token(revision: Revision, after: &str) -> String {
    URL_SAFE_NO_PAD
        .encode(json!({"v": "meta.k8s.io/v1", "rv": revision, "start": after}).to_string())
}

fn decode_token(token: &str) -> Result<(Revision, String)> {
    let decode = || {
        let token: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
        Some((token["rv"].as_i64()?, token["start"].as_str()?.to_owned()))
    };
    decode()
        .ok_or_else(|| ApiError::bad_request("invalid continue token: continue key is not valid"))
}
