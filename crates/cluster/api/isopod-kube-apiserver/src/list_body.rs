//! The body of a JSON list, joined from the stored objects without parsing them.
//!
//! It is written in chunks as the client reads. A whole list can have hundreds of megabytes, and
//! copying it twice through memory takes longer than encrypting it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use isopod_kube_storage::Object;
use serde_json::Value;

/// A size that stays in the processor's cache until it has been encrypted.
const CHUNK_BYTES: usize = 128 << 10;
const END: &[u8] = b"]}\n";

/// The form of a list's items.
#[derive(Clone, Copy)]
pub(crate) enum ItemForm {
    Whole,
    /// Without `kind` and `apiVersion`.
    WithoutKind,
}

impl ItemForm {
    fn len(self, object: &Object) -> usize {
        match self {
            Self::Whole => object.json_len(),
            Self::WithoutKind => object.item_len(),
        }
    }

    fn write(self, object: &Object, out: &mut Vec<u8>) {
        match self {
            Self::Whole => object.write_json(out),
            Self::WithoutKind => object.write_item(out),
        }
    }
}

/// The part of a list that has not been sent.
pub(crate) struct ListBody {
    /// The text before the first item.
    head: String,
    objects: std::vec::IntoIter<Arc<Object>>,
    form: ItemForm,
    bytes_left: usize,
}

impl ListBody {
    /// Returns the body of `list`, which has `kind`, `apiVersion` and `metadata`, with these items.
    pub(crate) fn new(list: &Value, objects: Vec<Arc<Object>>, form: ItemForm) -> Self {
        let kind = &list["kind"];
        let api_version = &list["apiVersion"];
        let metadata = &list["metadata"];
        let head = format!(
            "{{\"kind\":{kind},\"apiVersion\":{api_version},\"metadata\":{metadata},\"items\":["
        );

        let items: usize = objects.iter().map(|object| form.len(object)).sum();
        let commas = objects.len().saturating_sub(1);
        let bytes_left = head.len() + items + commas + END.len();
        Self { head, objects: objects.into_iter(), form, bytes_left }
    }

    fn next_chunk(&mut self) -> Bytes {
        let mut chunk = Vec::with_capacity(self.bytes_left.min(CHUNK_BYTES));
        chunk.extend_from_slice(std::mem::take(&mut self.head).as_bytes());

        while let Some(object) = self.objects.next() {
            self.form.write(&object, &mut chunk);
            let Some(next) = self.objects.as_slice().first() else { break };
            chunk.push(b',');
            if chunk.len() + self.form.len(next) + END.len() > CHUNK_BYTES {
                break;
            }
        }
        if self.objects.as_slice().is_empty() {
            chunk.extend_from_slice(END);
        }

        self.bytes_left -= chunk.len();
        chunk.into()
    }
}

impl Body for ListBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let has_more = !self.is_end_stream();
        Poll::Ready(has_more.then(|| Ok(Frame::data(self.next_chunk()))))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes_left == 0
    }

    /// The exact size also tells the audit log that this is no watch.
    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left as u64)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_chunks_make_a_list_of_the_announced_size() {
        let list = json!({"kind": "AList", "apiVersion": "v1", "metadata": {}});
        let sizes =
            [vec![], vec![1], vec![CHUNK_BYTES; 2], vec![5, CHUNK_BYTES, 5], vec![999; 400]];
        for sizes in sizes {
            for form in [ItemForm::Whole, ItemForm::WithoutKind] {
                let object = |(revision, size): (_, &usize)| {
                    let value = json!({"kind": "A", "metadata": {}, "data": "x".repeat(*size)});
                    Arc::new(Object::detached("/a", revision, &value))
                };
                let objects = (0..).zip(&sizes).map(object).collect();
                let mut body = ListBody::new(&list, objects, form);
                let announced = body.size_hint().exact().unwrap();

                let mut text = Vec::new();
                while !body.is_end_stream() {
                    text.extend(body.next_chunk());
                }
                assert_eq!(text.len() as u64, announced);
                let parsed: Value = serde_json::from_slice(&text).unwrap();
                let items = parsed["items"].as_array().unwrap();
                let lengths = items.iter().map(|item| item["data"].as_str().unwrap().len());
                assert_eq!(Vec::from_iter(lengths), sizes);
            }
        }
    }
}
