//! Responses: content negotiation, and the encodings of objects, lists and watch events.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use http::{HeaderMap, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use isopod_base::times::Timestamp;
use isopod_kube_schema::{Message, protobuf};
use isopod_kube_storage::Object;
use serde_json::{Value, json};

use crate::list_body::{ItemForm, ListBody};
use crate::registry::Served;
use crate::request::RequestInfo;
use crate::{ApiError, Result};

/// A response's body. Only a proxied body can fail, and its failure breaks the client's stream.
pub(crate) type Body = UnsyncBoxBody<Bytes, hyper::Error>;
pub(crate) type Response = http::Response<Body>;

pub(crate) const JSON: &str = "application/json";
const YAML: &str = "application/yaml";

pub(crate) fn complete_body(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// Returns a response with a complete body.
pub(crate) fn respond(code: u16, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(complete_body(body));
    *response.status_mut() =
        StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn respond_json(code: u16, value: &Value) -> Response {
    respond(code, JSON, format!("{value}\n"))
}

/// Returns an error's Status. Every client reads it as JSON.
pub(crate) fn respond_error(error: &ApiError) -> Response {
    let mut response = respond_json(error.code, &error.status());
    if let Some(seconds) =
        error.details["retryAfterSeconds"].as_u64().filter(|seconds| *seconds > 0)
    {
        response.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    response
}

/// Returns a header's text, or an empty one.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Json,
    Yaml,
    Protobuf,
}

/// The transformation that `as=` in the Accept header asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum View {
    Object,
    Table,
    Metadata,
}

impl View {
    /// Returns the view that an offer asks for, if it can be served.
    fn of(offer: &[&str], has_table: bool) -> Option<Self> {
        let is_meta = parameter(offer, "g=") == "meta.k8s.io"
            && matches!(parameter(offer, "v="), "v1" | "v1beta1");
        match parameter(offer, "as=") {
            "" => Some(Self::Object),
            "Table" if is_meta && has_table => Some(Self::Table),
            "PartialObjectMetadata" | "PartialObjectMetadataList" if is_meta => {
                Some(Self::Metadata)
            }
            _ => None,
        }
    }
}

/// The encoder for one request's response.
pub(crate) struct Encoder {
    served: Arc<Served>,
    format: Format,
    view: View,
    /// The `apiVersion` of a Table or a PartialObjectMetadata.
    meta_version: String,
    /// A Table's `includeObject`.
    include: String,
    /// Whether stored bytes can be sent as they are.
    is_direct: bool,
}

/// A watch event that was encoded once for several watchers.
struct SharedFrame {
    /// Identifies the object by its address, which the `Weak` keeps from being used again.
    object: Weak<Object>,
    kind: &'static str,
    bytes: Bytes,
}

impl Encoder {
    /// Picks the first of the best media types in `accept` that can be served.
    pub(crate) fn negotiate(served: Arc<Served>, accept: &str, info: &RequestInfo) -> Result<Self> {
        // Reviews, tokens, bindings and evictions are not stored, and have no columns.
        let is_stored = served.verbs.contains(&"watch") && info.subresource.is_empty();
        let has_table = is_stored || info.verb != "create";

        let choice = offers(accept).iter().find_map(|offer| {
            let view = View::of(offer, has_table)?;
            let format = match offer[0] {
                "" | "*/*" | "application/*" | JSON => Format::Json,
                YAML => Format::Yaml,
                protobuf::MEDIA_TYPE if view == View::Object && served.builtin.is_some() => {
                    Format::Protobuf
                }
                _ => return None,
            };
            Some((format, view, format!("meta.k8s.io/{}", parameter(offer, "v="))))
        });
        let (format, view, meta_version) = choice.ok_or_else(|| {
            let message = format!(
                "only the following media types are accepted: {JSON}, {YAML}, {}",
                protobuf::MEDIA_TYPE
            );
            ApiError::new(406, "NotAcceptable", message)
        })?;

        let is_direct = view == View::Object && served.strategy.serves_stored_form();
        Ok(Self {
            served,
            format,
            view,
            meta_version,
            include: info.query.get("includeObject").into(),
            is_direct,
        })
    }

    /// Responds with a value that is not a stored object, such as a Status or a Scale.
    ///
    /// A value that cannot be encoded in the negotiated format is sent as JSON. The `Content-Type`
    /// says so, and every client reads JSON.
    pub(crate) fn value(&self, code: u16, value: &Value) -> Response {
        if self.format == Format::Yaml
            && let Ok(text) = isopod_yaml::to_string(value)
        {
            return respond(code, YAML, text);
        }
        if self.format == Format::Protobuf
            && let Some(body) = protobuf::encode(value)
        {
            return respond(code, protobuf::MEDIA_TYPE, body);
        }
        respond_json(code, value)
    }

    /// Responds with a stored object.
    pub(crate) fn object(&self, code: u16, object: &Object) -> Response {
        match self.format {
            Format::Json if self.is_direct => {
                let mut body = Vec::with_capacity(object.json_len() + 1);
                object.write_json(&mut body);
                body.push(b'\n');
                respond(code, JSON, body)
            }
            Format::Protobuf => {
                respond(code, protobuf::MEDIA_TYPE, self.envelope(&self.protobuf(object)))
            }
            _ => self.value(code, &self.transform(object, true)),
        }
    }

    /// Responds with a list. `metadata` is its ListMeta.
    pub(crate) fn list(&self, objects: Vec<Arc<Object>>, metadata: Value) -> Response {
        let Served { api_version, list_kind, builtin, .. } = &*self.served;
        if self.format == Format::Protobuf {
            return self.protobuf_list(&objects, &metadata);
        }

        let mut list = json!({"kind": list_kind, "apiVersion": api_version, "metadata": metadata});
        match self.view {
            View::Object if self.format == Format::Json && self.is_direct => {
                // Items of built-in lists have no `kind`.
                let form = if builtin.is_some() { ItemForm::WithoutKind } else { ItemForm::Whole };
                let body = ListBody::new(&list, objects, form);
                return respond(200, JSON, Bytes::new()).map(|_| body.boxed_unsync());
            }
            // A custom list is untyped upstream, and so keeps this empty member.
            View::Object if builtin.is_none() && metadata["continue"].is_null() => {
                list["metadata"]["continue"] = "".into();
            }
            View::Object => {}
            View::Table => {
                let mut table = self.table(objects.iter().map(|object| &**object), metadata, true);
                if self.served.is("StorageClass") {
                    let classes: Vec<_> = objects.iter().map(|class| class.parse()).collect();
                    isopod_kube_kinds::mark_default_storage_class(&mut table, &classes);
                }
                return self.value(200, &table);
            }
            View::Metadata => {
                list["kind"] = "PartialObjectMetadataList".into();
                list["apiVersion"] = self.meta_version.as_str().into();
            }
        }

        let omits_kind = builtin.is_some() && self.view == View::Object;
        let item = |object: &Arc<Object>| {
            let mut item = self.transform(object, false);
            if omits_kind && let Some(members) = item.as_object_mut() {
                members.retain(|name, _| name != "kind" && name != "apiVersion");
            }
            item
        };
        list["items"] = objects.iter().map(item).collect();
        self.value(200, &list)
    }

    /// Every list message has its metadata in field 1, and its items in field 2.
    fn protobuf_list(&self, objects: &[Arc<Object>], metadata: &Value) -> Response {
        let mut list_meta = Vec::new();
        let message = Message::named("meta.v1.ListMeta").expect("built in");
        protobuf::encode_message(message, metadata, &mut list_meta);

        let mut list = Vec::new();
        protobuf::put_bytes(&mut list, 1, &list_meta);
        for object in objects {
            protobuf::put_bytes(&mut list, 2, &self.protobuf(object));
        }

        let body = protobuf::envelope(&self.served.api_version, &self.served.list_kind, &list);
        respond(200, protobuf::MEDIA_TYPE, body)
    }

    pub(crate) fn watch_content_type(&self) -> &'static str {
        if self.format == Format::Protobuf {
            "application/vnd.kubernetes.protobuf;stream=watch"
        } else {
            JSON
        }
    }

    /// Appends a watch event. Only a stream's first Table has the column definitions.
    pub(crate) fn event(&self, out: &mut Vec<u8>, kind: &str, object: &Object, is_first: bool) {
        match self.format {
            Format::Protobuf => protobuf_frame(out, kind, &self.envelope(&self.protobuf(object))),
            _ if self.is_direct => stored_frame(out, kind, object),
            _ => json_frame(out, kind, self.transform(object, is_first).to_string().as_bytes()),
        }
    }

    /// Returns an event's frame if this watcher gets the stored JSON unchanged, as most do.
    ///
    /// A change wakes all its watchers together, so each thread caches its last frame for reuse.
    pub(crate) fn shared_event(&self, kind: &'static str, object: &Arc<Object>) -> Option<Bytes> {
        thread_local!(static LAST: RefCell<Option<SharedFrame>> = const { RefCell::new(None) });
        if !self.is_direct || self.format != Format::Json {
            return None;
        }
        LAST.with_borrow_mut(|last| {
            last.take_if(|last| last.object.as_ptr() != Arc::as_ptr(object) || last.kind != kind);
            let frame = last.get_or_insert_with(|| {
                let mut bytes = Vec::new();
                stored_frame(&mut bytes, kind, object);
                SharedFrame { object: Arc::downgrade(object), kind, bytes: bytes.into() }
            });
            Some(frame.bytes.clone())
        })
    }

    /// Appends a BOOKMARK event with this metadata.
    pub(crate) fn bookmark(&self, out: &mut Vec<u8>, metadata: Value) {
        let object = json!({"kind": self.served.kind, "apiVersion": self.served.api_version, "metadata": metadata});
        let object = match self.view {
            View::Object => object,
            View::Table => {
                // An annotation marks the bookmark that ends the initial events. A Table has no
                // annotations, so that bookmark is sent as a row.
                let version = &metadata["resourceVersion"];
                let revision = version.as_str().and_then(|text| text.parse().ok()).unwrap_or(0);
                let has_row = metadata.get("annotations").is_some();
                let row = has_row.then(|| Object::detached("/", revision, &object));
                self.table(row.iter(), json!({"resourceVersion": version}), false)
            }
            View::Metadata => self.partial(object),
        };
        self.frame(out, "BOOKMARK", &object);
    }

    /// Appends an event whose object is a value, such as an ERROR.
    pub(crate) fn frame(&self, out: &mut Vec<u8>, kind: &str, value: &Value) {
        match self.format {
            Format::Protobuf => {
                // Every built-in kind can be encoded. The value is a Status or a bookmark, and only
                // built-in resources negotiate protobuf.
                protobuf_frame(out, kind, &protobuf::encode(value).unwrap_or_default())
            }
            _ => json_frame(out, kind, value.to_string().as_bytes()),
        }
    }

    fn protobuf(&self, object: &Object) -> Bytes {
        let encode = || {
            let mut out = Vec::new();
            let resource = self.served.builtin.expect("only built-in kinds negotiate protobuf");
            protobuf::encode_message(resource.message(), &self.served.view(object), &mut out);
            Bytes::from(out.into_boxed_slice())
        };
        if self.is_direct { object.protobuf.get_or_init(encode).clone() } else { encode() }
    }

    fn envelope(&self, message: &[u8]) -> Vec<u8> {
        protobuf::envelope(&self.served.api_version, &self.served.kind, message)
    }

    fn transform(&self, object: &Object, with_columns: bool) -> Value {
        match self.view {
            View::Object => self.served.view(object),
            View::Metadata => self.partial(object.parse()),
            View::Table => self.table(
                [object].into_iter(),
                json!({"resourceVersion": object.revision.to_string()}),
                with_columns,
            ),
        }
    }

    fn partial(&self, mut object: Value) -> Value {
        let mut partial = json!({"kind": "PartialObjectMetadata", "apiVersion": self.meta_version});
        partial["metadata"] = object["metadata"].take();
        partial
    }

    fn table<'a>(
        &self,
        objects: impl Iterator<Item = &'a Object>,
        metadata: Value,
        with_columns: bool,
    ) -> Value {
        let strategy = &self.served.strategy;
        let now_s = Timestamp::now().seconds();
        let row = |object| {
            let value = self.served.view(object);
            let mut row = json!({"cells": strategy.cells(&value, now_s)});
            row["object"] = match self.include.as_str() {
                "None" => Value::Null,
                "Object" => value,
                _ => self.partial(value),
            };
            row
        };

        let mut table =
            json!({"kind": "Table", "apiVersion": self.meta_version, "metadata": metadata});
        table["columnDefinitions"] = if with_columns { strategy.columns() } else { Value::Null };
        table["rows"] = objects.map(row).collect();
        table
    }
}

/// Splits an Accept header into its offers, the best first. Each is a media type and its parameters.
fn offers(accept: &str) -> Vec<Vec<&str>> {
    let mut offers: Vec<Vec<&str>> =
        accept.split(',').map(|offer| offer.split(';').map(str::trim).collect()).collect();
    let quality = |offer: &[&str]| parameter(offer, "q=").parse::<f32>().unwrap_or(1.0);
    offers.sort_by(|a, b| quality(b).total_cmp(&quality(a)));
    offers
}

/// Returns the value of an offer's parameter, or an empty one. `prefix` ends with `=`.
fn parameter<'a>(offer: &[&'a str], prefix: &str) -> &'a str {
    offer.iter().find_map(|text| text.strip_prefix(prefix)).unwrap_or_default()
}

fn json_frame(out: &mut Vec<u8>, kind: &str, object: &[u8]) {
    begin_frame(out, kind, object.len());
    out.extend_from_slice(object);
    out.extend_from_slice(FRAME_END);
}

fn stored_frame(out: &mut Vec<u8>, kind: &str, object: &Object) {
    begin_frame(out, kind, object.json_len());
    object.write_json(out);
    out.extend_from_slice(FRAME_END);
}

const FRAME_END: &[u8] = b"}\n";

fn begin_frame(out: &mut Vec<u8>, kind: &str, object_bytes: usize) {
    out.reserve(object_bytes + 32);
    for part in [b"{\"type\":\"", kind.as_bytes(), b"\",\"object\":"] {
        out.extend_from_slice(part);
    }
}

/// Appends a length-prefixed WatchEvent, whose object is a RawExtension.
fn protobuf_frame(out: &mut Vec<u8>, kind: &str, envelope: &[u8]) {
    let start = out.len();
    let mut extension = Vec::with_capacity(envelope.len() + 8);
    protobuf::put_bytes(&mut extension, 1, envelope);
    out.extend_from_slice(&[0; 4]);
    protobuf::put_bytes(out, 1, kind.as_bytes());
    protobuf::put_bytes(out, 2, &extension);
    let length = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}
