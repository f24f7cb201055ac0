//! Strings that share one buffer, so that loading an index allocates nothing per field.

use std::borrow::Borrow;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

/// An immutable string of less than 4 GiB that is cheap to clone and to slice.
#[derive(Clone, Default)]
pub struct Text {
    buffer: Option<Arc<String>>,
    start: u32,
    end: u32,
}

impl Text {
    /// Returns `part` without copying it if it is a slice of this text.
    #[must_use]
    pub fn slice(&self, part: &str) -> Self {
        let start = (part.as_ptr() as usize).wrapping_sub(self.as_ptr() as usize);
        if start > self.len() || part.len() > self.len() - start {
            return part.into();
        }
        let start = self.start + start as u32;
        Self { buffer: self.buffer.clone(), start, end: start + part.len() as u32 }
    }

    /// Converts bytes, replacing invalid UTF-8.
    #[must_use]
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        String::from_utf8(bytes)
            .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
            .into()
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        let end = u32::try_from(text.len()).expect("inputs are limited to less than 4 GiB");
        Self { buffer: (end > 0).then(|| Arc::new(text)), start: 0, end }
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Deref for Text {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        self.buffer.as_ref().map_or("", |buffer| &buffer[self.start as usize..self.end as usize])
    }
}

impl Borrow<str> for Text {
    fn borrow(&self) -> &str {
        self
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Text {}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self)
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
