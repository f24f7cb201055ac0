//! The messages by which isopod's command line sends only the files that a build lacks.
//!
//! The client lists the paths that the steps read, and the engine picks the files whose content it
//! needs. `crates/engine/DESIGN.md` describes the exchange and the bytes.

use serde_json::{Value, json};

/// The header of `/_ping` by which an engine offers this exchange, and its version.
pub const HEADER: (&str, &str) = ("isopod-context-transfer", "1");

/// The `id` of the progress messages whose `aux` is a [`Call`].
pub const CALL_ID: &str = "isopod.build.context";

/// The largest encoded listing: a few million files.
pub const LISTING_BYTES: usize = 256 << 20;

/// A file of a context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The path in the context. A listing has each directory before its contents.
    pub path: Vec<u8>,
    /// The file type.
    pub kind: EntryKind,
    /// The permission, set-ID and sticky bits.
    pub mode: u32,
    /// The modification time in nanoseconds since 1970.
    pub modified_ns: i64,
}

/// A file's type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file.
    File {
        /// The length of its content.
        size: u64,
        /// A number that changes with the content, if the client can vouch for one.
        version: Option<u64>,
    },
    /// A directory.
    Directory,
    /// A symbolic link, with its target.
    Symlink(Vec<u8>),
    /// Another name of an earlier entry, with that entry's path.
    HardLink(Vec<u8>),
    /// A named pipe.
    Fifo,
}

/// A request of the engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// Lists these paths or patterns of the main context, or of a named one. None means all.
    List(Option<String>, Vec<String>),
    /// Sends the contents of these entries of the last listing, one after the other.
    Fetch(Vec<usize>),
    /// Ends the request's body.
    End,
}

impl Call {
    /// Returns its JSON form.
    #[must_use]
    pub fn to_json(&self) -> Value {
        match self {
            Self::List(name, paths) => json!({"list": [name, paths]}),
            Self::Fetch(positions) => json!({"fetch": positions}),
            Self::End => json!({"end": true}),
        }
    }

    /// Reads its JSON form.
    #[must_use]
    pub fn from_json(value: Value) -> Option<Self> {
        let Value::Object(members) = value else { return None };
        let (kind, arguments) = members.into_iter().next()?;
        match kind.as_str() {
            "list" => {
                serde_json::from_value(arguments).ok().map(|(name, paths)| Self::List(name, paths))
            }
            "fetch" => serde_json::from_value(arguments).ok().map(Self::Fetch),
            "end" => Some(Self::End),
            _ => None,
        }
    }
}

/// Encodes a listing.
#[must_use]
pub fn encode(entries: &[Entry]) -> Vec<u8> {
    let put_bytes = |out: &mut Vec<u8>, bytes: &[u8]| {
        out.extend((bytes.len() as u32).to_le_bytes());
        out.extend(bytes);
    };

    let mut out = Vec::new();
    let mut previous: &[u8] = &[];
    for Entry { path, kind, mode, modified_ns } in entries {
        // A path mostly begins like the one before it.
        let shared = previous.iter().zip(path).take(255).take_while(|(a, b)| a == b).count();
        out.push(shared as u8);
        put_bytes(&mut out, &path[shared..]);
        previous = path;

        out.extend((*mode as u16).to_le_bytes());
        out.extend(modified_ns.to_le_bytes());
        match kind {
            EntryKind::File { size, version } => {
                out.push(b'f');
                out.extend(size.to_le_bytes());
                out.extend(version.unwrap_or(0).to_le_bytes());
            }
            EntryKind::Directory => out.push(b'd'),
            EntryKind::Fifo => out.push(b'p'),
            EntryKind::Symlink(target) => {
                out.push(b'l');
                put_bytes(&mut out, target);
            }
            EntryKind::HardLink(first) => {
                out.push(b'h');
                put_bytes(&mut out, first);
            }
        }
    }
    out
}

/// Decodes a listing, or returns `None` if it is malformed. The paths are not checked.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<Vec<Entry>> {
    let mut input = Input(bytes);
    let mut entries: Vec<Entry> = Vec::new();
    while !input.0.is_empty() {
        let [shared] = input.array()?;
        let previous = entries.last().map_or(&[][..], |entry| &entry.path);
        let path = [previous.get(..shared.into())?, input.bytes()?].concat();

        let mode = u16::from_le_bytes(input.array()?).into();
        let modified_ns = i64::from_le_bytes(input.array()?);
        let kind = match input.array()? {
            [b'f'] => EntryKind::File {
                size: u64::from_le_bytes(input.array()?),
                version: Some(u64::from_le_bytes(input.array()?)).filter(|version| *version != 0),
            },
            [b'd'] => EntryKind::Directory,
            [b'p'] => EntryKind::Fifo,
            [b'l'] => EntryKind::Symlink(input.bytes()?.to_vec()),
            [b'h'] => EntryKind::HardLink(input.bytes()?.to_vec()),
            _ => return None,
        };
        entries.push(Entry { path, kind, mode, modified_ns });
    }
    Some(entries)
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*head)
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = u32::from_le_bytes(self.array()?);
        self.0.split_off(..length as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_is_read_back_whole_or_not_at_all() {
        let long = [b'a'; 300];
        let entries = [
            (&long[..], EntryKind::Directory),
            (&[&long[..], b"/\xff"].concat(), EntryKind::File { size: 7, version: Some(9) }),
            (b"b", EntryKind::File { size: 0, version: None }),
            (b"bb", EntryKind::Symlink(b"/b".to_vec())),
            (b"bc", EntryKind::HardLink(b"b".to_vec())),
            (b"c", EntryKind::Fifo),
        ]
        .map(|(path, kind)| Entry {
            path: path.to_vec(),
            kind,
            mode: 0o4755,
            modified_ns: -1,
        });

        let bytes = encode(&entries);
        assert_eq!(decode(&bytes).expect("valid"), entries);
        for length in 0..bytes.len() {
            assert!(decode(&bytes[..length]).is_none_or(|some| entries.starts_with(&some)));
        }
    }

    proptest::proptest! {
        #[test]
        fn no_listing_panics(bytes in proptest::collection::vec(0..=b'p', 0..80)) {
            let _ = decode(&bytes);
        }
    }
}
