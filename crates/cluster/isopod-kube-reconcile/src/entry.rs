//! A cached object, which is kept as JSON text while nobody reads it.
//!
//! A parsed pod takes about ten times the memory of its text.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use serde_json::Value;

#[derive(Debug)]
pub(crate) struct Entry {
    parsed: OnceLock<Arc<Value>>,
    /// Empty until the entry is first packed.
    json: Box<[u8]>,
    was_read: AtomicBool,
}

impl Entry {
    pub(crate) fn new(object: Arc<Value>) -> Self {
        Self { parsed: object.into(), json: Box::default(), was_read: true.into() }
    }

    pub(crate) fn object(&self) -> &Arc<Value> {
        self.was_read.store(true, Ordering::Relaxed);
        self.parsed.get_or_init(|| {
            Arc::new(serde_json::from_slice(&self.json).expect("the text was parsed before"))
        })
    }

    pub(crate) fn is_packed(&self) -> bool {
        self.parsed.get().is_none()
    }

    /// Drops the parsed form, unless it was read since the last call.
    pub(crate) fn pack_if_cold(&mut self) {
        if !std::mem::take(self.was_read.get_mut())
            && let Some(object) = self.parsed.take()
            && self.json.is_empty()
        {
            self.json = serde_json::to_vec(&*object).expect("JSON values serialize").into();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_unread_entry_is_packed_and_it_reads_the_same() {
        let object = json!({"a": [1, 0.1, "\u{0}é", null], "b": {}});
        let mut entry = Entry::new(Arc::new(object.clone()));
        for _ in 0..2 {
            entry.pack_if_cold();
            assert!(entry.parsed.get().is_some());
            entry.pack_if_cold();
            assert!(entry.parsed.get().is_none());
            assert_eq!(**entry.object(), object);
        }
    }
}
