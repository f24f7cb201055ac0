//! A stored object, kept as the JSON that the store holds: what clients receive, less its
//! `resourceVersion`.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};

use bytes::Bytes;
use isopod_base::lock;
use serde_json::Value;

use crate::{Pairs, Revision};

/// The prefix of every object's key in the backend.
pub(crate) const PREFIX: &str = "/isopod/objects/";
/// The text after `kind` and `apiVersion`. JSON strings escape quotes, so neither can contain it.
const METADATA: &[u8] = b"\"metadata\":{";
/// The member `resourceVersion` without its digits.
const EMPTY_VERSION: &str = "\"resourceVersion\":\"\"";

/// The address of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    /// The stored resource: `pods`, `deployments.apps`.
    pub collection: String,
    /// The namespace, which may be empty, a slash, and the name.
    pub path: String,
}

impl Key {
    /// Returns the key of an object. `namespace` is empty for a cluster-scoped one.
    pub fn new(collection: &str, namespace: &str, name: &str) -> Self {
        Self { collection: collection.to_owned(), path: format!("{namespace}/{name}") }
    }

    pub(crate) fn encode(&self) -> Bytes {
        format!("{PREFIX}{}/{}", self.collection, self.path).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (collection, path) =
            std::str::from_utf8(bytes).ok()?.strip_prefix(PREFIX)?.split_once('/')?;
        Some(Self { collection: collection.to_owned(), path: path.to_owned() })
    }
}

/// One version of an object. Derived forms are computed at most once, for all readers.
#[derive(Debug)]
pub struct Object {
    /// The `resourceVersion`; 0 if it was never stored.
    pub revision: Revision,
    /// The time of the write, in seconds since the Unix epoch.
    pub written_s: i64,
    /// A slot for the protobuf encoding.
    pub protobuf: OnceLock<Bytes>,
    /// A slot for the values of the selectable fields. The API server uses a smaller form.
    pub fields: OnceLock<Vec<(String, String)>>,
    path: Box<str>,
    payload: Mutex<Payload>,
    /// The whole JSON, for [`Self::json`] alone.
    json: OnceLock<Bytes>,
    metadata_offset: usize,
    json_len: usize,
    labels: OnceLock<Pairs>,
    selectable: OnceLock<Pairs>,
    value: OnceLock<Value>,
}

/// An object's JSON without its `resourceVersion`. The bytes never change, but their owner does.
#[derive(Debug)]
struct Payload {
    bytes: Bytes,
    owner: Owner,
}

/// The owner of a payload's memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The object, until the store offers its own.
    Object,
    /// The embedded store. A slice keeps a whole segment of it alive.
    Store,
    /// The object for good, since a later version has replaced it.
    Superseded,
}

impl Object {
    /// Returns an object that is not in the store, such as the result of a dry run.
    pub fn detached(path: &str, revision: Revision, value: &Value) -> Self {
        let payload = payload(value).into_boxed_slice().into();
        Self::new(path, revision, 0, payload, Owner::Object).expect("a payload has metadata")
    }

    /// Wraps a payload without parsing it. Returns `None` if it has no metadata.
    pub(crate) fn new(
        path: &str,
        revision: Revision,
        written_s: i64,
        payload: Bytes,
        owner: Owner,
    ) -> Option<Self> {
        let metadata_offset = payload.windows(METADATA.len()).position(|text| text == METADATA)?;
        let needs_comma = !payload[metadata_offset + METADATA.len()..].starts_with(b"}");
        let version_len = match revision.to_string().as_str() {
            "0" => 0,
            digits => EMPTY_VERSION.len() + digits.len() + usize::from(needs_comma),
        };

        Some(Self {
            json_len: payload.len() + version_len,
            revision,
            written_s,
            protobuf: OnceLock::new(),
            fields: OnceLock::new(),
            path: path.into(),
            payload: Mutex::new(Payload { bytes: payload, owner }),
            json: OnceLock::new(),
            metadata_offset,
            labels: OnceLock::new(),
            selectable: OnceLock::new(),
            value: OnceLock::new(),
        })
    }

    /// Returns the same content under another revision, as a deletion event shows it.
    pub fn at_revision(&self, revision: Revision) -> Self {
        Self::detached(&self.path, revision, &self.parse())
    }

    /// Returns [`Key::path`].
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the namespace, which is empty for a cluster-scoped object.
    pub fn namespace(&self) -> &str {
        self.path.split_once('/').unwrap_or_default().0
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        self.path.split_once('/').unwrap_or_default().1
    }

    /// Returns the JSON, and keeps this second copy of the object.
    pub fn json(&self) -> &Bytes {
        self.json.get_or_init(|| self.to_json().into())
    }

    /// Returns the number of bytes that [`Self::write_json`] appends.
    pub fn json_len(&self) -> usize {
        self.json_len
    }

    /// Returns the number of bytes that [`Self::write_item`] appends.
    pub fn item_len(&self) -> usize {
        1 + self.json_len - self.metadata_offset
    }

    /// Appends the JSON.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        self.write_from(0, out);
    }

    /// Appends the JSON without `kind` and `apiVersion`, as an item of a built-in list has it.
    pub fn write_item(&self, out: &mut Vec<u8>) {
        out.push(b'{');
        self.write_from(self.metadata_offset, out);
    }

    /// Appends the payload from an offset on, with the `resourceVersion` first in its metadata.
    fn write_from(&self, offset: usize, out: &mut Vec<u8>) {
        out.reserve(self.json_len - offset);
        // Copying under the lock is cheaper than counting a reference to the store's segment.
        let payload = lock(&self.payload);
        let (head, tail) = payload.bytes.split_at(self.metadata_offset + METADATA.len());
        out.extend_from_slice(&head[offset..]);
        if self.revision != 0 {
            out.extend_from_slice(b"\"resourceVersion\":\"");
            // This is several times faster than `write!`, and a list does it for each object.
            serde_json::to_writer(&mut *out, &self.revision).expect("a vector takes every write");
            out.extend_from_slice(if tail.starts_with(b"}") { b"\"" } else { b"\"," });
        }
        out.extend_from_slice(tail);
    }

    fn to_json(&self) -> Vec<u8> {
        let mut json = Vec::new();
        self.write_json(&mut json);
        json
    }

    pub(crate) fn payload(&self) -> Bytes {
        lock(&self.payload).bytes.clone()
    }

    /// Releases the payload's memory in favour of the store's bytes of the same version.
    pub(crate) fn share(&self, stored: Bytes) {
        let mut payload = lock(&self.payload);
        if payload.owner != Owner::Superseded {
            *payload = Payload { bytes: stored, owner: Owner::Store };
        }
    }

    /// Stops sharing. Events keep a superseded version after the store has freed its segment.
    pub(crate) fn supersede(&self) {
        let mut payload = lock(&self.payload);
        if payload.owner == Owner::Store {
            payload.bytes = Bytes::copy_from_slice(&payload.bytes);
        }
        payload.owner = Owner::Superseded;
    }

    /// Parses the JSON. The result is not kept.
    pub fn parse(&self) -> Value {
        serde_json::from_slice(&self.to_json()).unwrap_or_default()
    }

    /// Returns the parsed JSON and keeps it, which takes several times the object's size. Use it
    /// for the few objects that many requests consult, such as roles.
    pub fn value(&self) -> &Value {
        self.value.get_or_init(|| self.parse())
    }

    /// Returns the value of a label.
    pub fn label(&self, key: &str) -> Option<&str> {
        #[derive(serde::Deserialize)]
        struct Document {
            metadata: Metadata,
        }
        #[derive(serde::Deserialize)]
        struct Metadata {
            labels: BTreeMap<String, String>,
        }
        let read =
            || serde_json::from_slice::<Document>(&self.payload()).map(|d| d.metadata.labels);
        self.labels.get_or_init(|| read().unwrap_or_default().into_iter().collect()).get(key)
    }

    /// Returns the selectable fields. Only the first call reads them.
    pub fn selectable_fields(&self, read: impl FnOnce() -> Vec<(String, String)>) -> &Pairs {
        self.selectable.get_or_init(|| read().into_iter().collect())
    }
}

/// Serializes an object without its `resourceVersion`: `kind`, `apiVersion`, `metadata`, the rest.
pub(crate) fn payload(object: &Value) -> Vec<u8> {
    fn members<'a>(object: &'a Value, except: &[&str]) -> BTreeMap<&'a String, &'a Value> {
        let all = object.as_object().into_iter().flatten();
        all.filter(|(name, _)| !except.contains(&name.as_str())).collect()
    }
    let text = |name: &str| Value::from(object[name].as_str().unwrap_or_default());
    let head =
        format!("{{\"kind\":{},\"apiVersion\":{},\"metadata\":", text("kind"), text("apiVersion"));
    let mut out = head.into_bytes();
    let metadata = members(&object["metadata"], &["resourceVersion"]);
    serde_json::to_writer(&mut out, &metadata).expect("JSON values serialize");
    let rest = members(object, &["kind", "apiVersion", "metadata"]);
    let start = out.len();
    if rest.is_empty() {
        out.push(b'}');
    } else {
        serde_json::to_writer(&mut out, &rest).expect("JSON values serialize");
        // The second map continues the first, so its opening brace becomes a comma.
        out[start] = b',';
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_revision_is_spliced_into_any_object() {
        for mut value in [
            json!({"kind": "A", "apiVersion": "v1", "metadata": {}}),
            json!({"kind": "\"metadata\":{", "apiVersion": "v1", "metadata": {"name": "a"}}),
            json!({"kind": "A", "apiVersion": "v1", "a": {"metadata": {}}, "metadata": {"resourceVersion": "3"}}),
        ] {
            let object = Object::detached("/a", 7, &value);
            value["metadata"]["resourceVersion"] = "7".into();
            assert_eq!(object.parse(), value);

            let mut item = Vec::new();
            object.write_item(&mut item);
            assert_eq!(item[1..], object.json()[object.metadata_offset..]);
            assert_eq!((object.json_len(), object.item_len()), (object.json().len(), item.len()));
        }
    }
}
