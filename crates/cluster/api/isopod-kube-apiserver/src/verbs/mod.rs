//! The verbs. Each takes a routed [`Call`] and returns objects; only this file, `list` and
//! `watch` build responses.

mod binding;
mod create;
mod delete;
mod list;
mod owners;
mod patch;
mod pods;
mod scale;
mod unsafe_delete;
mod update;
mod watch;
mod writer;

use std::sync::Arc;

pub(crate) use self::create::generate_name;
pub(crate) use self::delete::DeleteOptions;
use self::delete::Deletion;
pub(crate) use self::list::Reader;
pub(crate) use self::patch::Change;
pub(crate) use self::writer::Writer;
use crate::access::Reviewer;
use crate::call::Call;
use crate::decode::Input;
use crate::encode::{Encoder, Response};
use crate::request::RequestInfo;
use crate::store::has_finalizers;
use crate::{ApiError, Result, notices};

/// The handlers of all verbs.
pub(crate) struct Verbs {
    pub(crate) reader: Arc<Reader>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) reviewer: Reviewer,
}

impl Verbs {
    /// Runs a request's verb, and encodes its result.
    pub(crate) async fn dispatch(
        &self,
        call: Call,
        info: &RequestInfo,
        input: &Input,
        encoder: Encoder,
    ) -> Result<Response> {
        let query = &info.query;
        // Reviews, such as TokenReview, are not stored, and so cannot be watched.
        let is_stored = call.served.verbs.contains(&"watch");
        if let Some(warning) = notices::deprecation(&call.served) {
            call.warnings.add(warning);
        }

        Ok(match (info.verb, call.subresource.as_str()) {
            ("list", _) => self.reader.list(&call, query, &encoder).await?,
            ("watch", _) => self.reader.watch(&call, query, encoder).await?,
            ("get", subresource) => {
                let object = self.reader.get(&call, query).await?;
                match subresource {
                    "scale" => encoder.value(200, &scale::read(&call, &object)?),
                    _ => encoder.object(200, &object),
                }
            }
            ("create", "eviction") => {
                encoder.value(201, &self.writer.evict(&call, call.decode_request(input)?).await?)
            }
            ("create", subresource) if subresource == "binding" || call.served.is("Binding") => {
                encoder.value(201, &self.writer.bind(&call, call.decode_request(input)?).await?)
            }
            ("create", "") if is_stored => {
                // Admission must see a namespace or a quota that another server has just stored.
                self.writer.objects.storage.sync().await?;
                encoder.object(201, &*self.writer.create(&call, call.decode(input)?).await?)
            }
            ("create", _) => {
                encoder.value(201, &self.reviewer.review(&call, call.decode_request(input)?).await?)
            }
            ("update", _) => {
                let mut object = call.decode(input)?;
                owners::drop_duplicates(&call, &mut object, owners::Stage::Received);
                self.update(&call, &Change::Replace(object), &encoder).await?
            }
            ("patch", _) => {
                let change = Change::from_patch(&call, query, input)?;
                self.update(&call, &change, &encoder).await?
            }
            ("delete", _) => {
                let (call, options) = DeleteOptions::from_request(call, query, input)?;
                self.delete(&call, &options, &encoder).await?
            }
            ("deletecollection", _) => {
                let (call, options) = DeleteOptions::from_request(call, query, input)?;
                self.writer.refuse_unsafe_deletion(&call).await?;
                options.warn_of_orphans(&call);
                let (objects, metadata) = self.reader.select(&call, query).await?;
                self.writer.delete_all(&call, &objects, &options).await?;
                encoder.list(objects, metadata)
            }
            _ => return Err(ApiError::method_not_allowed()),
        })
    }

    async fn update(&self, call: &Call, change: &Change, encoder: &Encoder) -> Result<Response> {
        if call.subresource == "scale" {
            return Ok(encoder.value(200, &self.writer.scale(call, change).await?));
        }
        let (object, is_new) = self.writer.update(call, change).await?;
        Ok(encoder.object(if is_new { 201 } else { 200 }, &object))
    }

    async fn delete(
        &self,
        call: &Call,
        options: &DeleteOptions,
        encoder: &Encoder,
    ) -> Result<Response> {
        self.writer.refuse_unsafe_deletion(call).await?;
        options.warn_of_orphans(call);

        let returns_object =
            call.served.builtin.is_some_and(|resource| resource.returns_deleted_object);
        Ok(match self.writer.delete(call, options).await? {
            Deletion::Pending(object) => {
                let code = if options.orphan_dependents == Some(false) { 202 } else { 200 };
                encoder.object(code, &object)
            }
            // Kubernetes answers such a dry run with an empty object.
            Deletion::Complete(object) if call.dry_run && has_finalizers(call, &object.parse()) => {
                encoder.value(200, &call.empty_object())
            }
            Deletion::Complete(object) if returns_object => encoder.object(200, &object),
            Deletion::Complete(object) => encoder.value(200, &delete::status(call, &object)),
        })
    }
}
