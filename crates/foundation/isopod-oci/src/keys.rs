//! JSON keys as Go's `encoding/json` matches them: in any case, and the last one wins.
//!
//! Producers rely on it. Spring Boot writes `RootFS` for `rootfs`, and a case-sensitive reader that
//! misses `"user"` runs the image as root. [`Keys::respell`] rewrites such keys before serde reads
//! them. Every byte keeps its position, so errors name the right line and column.

use std::borrow::Cow;
use std::ops::Range;

/// serde_json refuses deeper documents.
const MAX_DEPTH: usize = 128;

/// The keys of one kind of document, at any depth, separated by white space.
#[derive(Debug, Clone, Copy)]
pub struct Keys {
    /// The fields of its structs.
    pub fields: &'static str,
    /// The fields whose values are maps. The keys of those are data, and stay as they are.
    pub maps: &'static str,
}

/// The role of the keys in an object, or in the objects of an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Fields,
    Data,
    /// Below an unknown field, where nothing is touched.
    Unknown,
}

/// An open object or array.
struct Level {
    role: Role,
    /// The role inside the value that comes next.
    inner: Role,
    /// The fields so far, and the positions of their keys.
    seen: Vec<(&'static str, Range<usize>)>,
}

impl Keys {
    /// Returns `json` with each known key in its own spelling. Of several keys for one field, all
    /// but the last become underscores. Invalid JSON stays invalid.
    #[must_use]
    pub fn respell<'a>(&self, json: &'a [u8]) -> Cow<'a, [u8]> {
        let fields = self.fields.split_ascii_whitespace().map(|name| (name, Role::Fields));
        let maps = self.maps.split_ascii_whitespace().map(|name| (name, Role::Data));
        let known: Vec<_> = fields.chain(maps).collect();

        let mut result = Cow::Borrowed(json);
        let mut levels: Vec<Level> = Vec::new();
        let mut position = 0;
        while position < json.len() && levels.len() <= MAX_DEPTH {
            match json[position] {
                b'{' | b'[' => {
                    let role = levels.last().map_or(Role::Fields, |level| level.inner);
                    levels.push(Level { role, inner: role, seen: Vec::new() });
                }
                b'}' | b']' => drop(levels.pop()),
                b'"' => {
                    let Some(end) = string_end(json, position + 1) else { break };
                    if json[end + 1..].trim_ascii_start().starts_with(b":")
                        && let Some(level) = levels.last_mut()
                    {
                        level.visit_key(&known, position + 1..end, &mut result);
                    }
                    position = end;
                }
                _ => {}
            }
            position += 1;
        }
        result
    }
}

impl Level {
    fn visit_key(
        &mut self,
        known: &[(&'static str, Role)],
        key: Range<usize>,
        json: &mut Cow<'_, [u8]>,
    ) {
        if self.role != Role::Fields {
            self.inner = if self.role == Role::Data { Role::Fields } else { Role::Unknown };
            return;
        }

        let written = &json[key.clone()];
        let field = known.iter().find(|(name, _)| name.as_bytes().eq_ignore_ascii_case(written));
        let Some(&(name, inner)) = field else {
            self.inner = Role::Unknown;
            return;
        };
        self.inner = inner;
        if name.as_bytes() != written {
            json.to_mut()[key.clone()].copy_from_slice(name.as_bytes());
        }

        match self.seen.iter_mut().find(|(seen, _)| *seen == name) {
            Some((_, earlier)) => json.to_mut()[std::mem::replace(earlier, key)].fill(b'_'),
            None => self.seen.push((name, key)),
        }
    }
}

/// Returns the position of the quote that ends the string whose text begins at `position`.
fn string_end(json: &[u8], mut position: usize) -> Option<usize> {
    loop {
        match json.get(position)? {
            b'"' => return Some(position),
            b'\\' => position += 2,
            _ => position += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fields_are_respelled() {
        let keys = Keys { fields: "User config", maps: "Labels" };
        for (input, expected) in [
            (r#"{"CONFIG" : [{"user":"user"}]}"#, r#"{"config" : [{"User":"user"}]}"#),
            (r#"{"labels":{"user":{"user":1}}}"#, r#"{"Labels":{"user":{"User":1}}}"#),
            (r#"{"other":{"user":1},"user":2}"#, r#"{"other":{"user":1},"User":2}"#),
            (r#"{"User":1,"user":2,"USER":3}"#, r#"{"____":1,"____":2,"User":3}"#),
            (r#"[{"user":"\"user\":{"},{"user":2}]"#, r#"[{"User":"\"user\":{"},{"User":2}]"#),
            (r#"}]"user":{"user\"#, r#"}]"user":{"user\"#),
        ] {
            assert_eq!(String::from_utf8_lossy(&keys.respell(input.as_bytes())), expected);
        }
    }
}
