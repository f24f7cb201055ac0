//! Reads the loader's nodes into the types of [`crate::spec`].
//!
//! The loader has given most fields their long form. It leaves `deploy.placement` and
//! `deploy.update_config` as they were written, so a field may still be unknown or malformed.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_compose::{Kind, Node, Place};

/// A field of the file.
#[derive(Debug, Clone)]
pub(crate) struct Location {
    /// Its position among all fields that were read.
    pub(crate) ordinal: usize,
    /// Such as `services.web.volumes[0].bind`.
    pub(crate) path: String,
    pub(crate) place: Place,
}

/// The reason why a field was not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Unknown,
    /// The value is not this, such as "a list".
    Expected(&'static str),
}

/// The state of reading.
#[derive(Default)]
pub(crate) struct Reader {
    path: String,
    ordinal: usize,
    pub(crate) faults: Vec<(Location, Fault)>,
}

/// A type that a node can be read into.
pub(crate) trait Read: Sized {
    /// Returns the value, or `None` after noting a fault.
    fn read(node: &Node, reader: &mut Reader) -> Option<Self>;
}

/// A mapping with fixed keys.
pub(crate) trait Section: Default {
    /// Reads one entry. Returns whether the key is one of its own.
    fn read_field(&mut self, key: &str, node: &Node, reader: &mut Reader) -> bool;
}

/// Declares sections. A field's key is its name, or the text after `=`.
macro_rules! sections {
    ($($(#[$outer:meta])* struct $name:ident {
        $($(#[$inner:meta])* $field:ident $(= $key:literal)?: $kind:ty,)*
    })*) => {$(
        $(#[$outer])*
        #[derive(Debug, Default)]
        pub(crate) struct $name {
            $($(#[$inner])* pub(crate) $field: $kind,)*
        }

        impl $crate::reader::Section for $name {
            fn read_field(
                &mut self,
                key: &str,
                node: &isopod_compose::Node,
                reader: &mut $crate::reader::Reader,
            ) -> bool {
                $(if key == [$($key,)? stringify!($field)][0] {
                    self.$field = $crate::reader::Read::read(node, reader).unwrap_or_default();
                    return true;
                })*
                false
            }
        }
    )*};
}
pub(crate) use sections;

/// A field without an effect on a cluster. It has a location if it asks for something.
#[derive(Debug, Default)]
pub(crate) struct Unused(pub(crate) Option<Location>);

/// A field whose value the conversion does not need.
#[derive(Debug, Default)]
pub(crate) struct Skipped;

/// A mapping with free keys, in the loader's order.
#[derive(Debug, Default)]
pub(crate) struct Entries<T>(pub(crate) Vec<(String, T)>);

/// Variables, labels or options. A name may lack its value.
pub(crate) type Pairs = Entries<Option<String>>;

impl Pairs {
    /// Returns the pairs that have a value.
    pub(crate) fn with_values(&self) -> BTreeMap<String, String> {
        self.0.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect()
    }

    /// Returns all pairs. A missing value is empty.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_deref().unwrap_or_default()))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(own, _)| *own == name).map(|(_, value)| value)
    }
}

impl Reader {
    /// Reads an entry of a top-level section. `path` is such as `services.web`.
    pub(crate) fn read<T: Read + Default>(&mut self, path: &str, node: &Node) -> T {
        self.below(path, |reader| T::read(node, reader)).unwrap_or_default()
    }

    fn below<T>(&mut self, step: &str, read: impl FnOnce(&mut Self) -> T) -> T {
        let length = self.path.len();
        self.path.push_str(step);
        self.ordinal += 1;

        let value = read(self);
        self.path.truncate(length);
        value
    }

    fn locate(&self, node: &Node) -> Location {
        Location { ordinal: self.ordinal, path: self.path.clone(), place: node.place.clone() }
    }

    /// Passes a value on, and notes a fault if there is none. An empty value, as from an unset
    /// variable, stands for the default.
    fn expect<T>(&mut self, node: &Node, expected: &'static str, value: Option<T>) -> Option<T> {
        if value.is_none() && !is_off(node) && node.as_str() != Some("") {
            self.faults.push((self.locate(node), Fault::Expected(expected)));
        }
        value
    }

    fn entries<'a>(&mut self, node: &'a Node) -> Option<&'a [(String, Node)]> {
        self.expect(node, "a mapping", matches!(node.kind, Kind::Map(_)).then(|| node.entries()))
    }
}

/// Returns whether a value asks for nothing.
fn is_off(node: &Node) -> bool {
    match &node.kind {
        Kind::Null | Kind::Bool(false) => true,
        Kind::List(items) => items.is_empty(),
        Kind::Map(entries) => entries.is_empty(),
        _ => false,
    }
}

impl<T: Section> Read for T {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        let mut section = Self::default();
        for (key, value) in reader.entries(node)? {
            reader.below(&format!(".{key}"), |reader| {
                let is_known = section.read_field(key, value, reader) || key.starts_with("x-");
                if !is_known && !is_off(value) {
                    reader.faults.push((reader.locate(value), Fault::Unknown));
                }
            });
        }
        Some(section)
    }
}

impl<T: Read> Read for Entries<T> {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        let entries = reader.entries(node)?.iter().filter_map(|(key, value)| {
            Some((key.clone(), reader.below(&format!(".{key}"), |reader| T::read(value, reader))?))
        });
        Some(Self(entries.collect()))
    }
}

impl<T: Read> Read for Vec<T> {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        let items = matches!(node.kind, Kind::List(_)).then(|| node.items());
        let items = reader.expect(node, "a list", items)?.iter().enumerate();
        let items = items.filter_map(|(index, item)| {
            reader.below(&format!("[{index}]"), |reader| T::read(item, reader))
        });
        Some(items.collect())
    }
}

impl<T: Read> Read for Option<T> {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        Some(T::read(node, reader))
    }
}

impl Read for String {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        reader.expect(node, "a string", node.as_str().map(str::to_owned))
    }
}

impl Read for bool {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        reader.expect(node, "true or false", node.as_bool())
    }
}

impl Read for i64 {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        reader.expect(node, "an integer", node.as_int().or_else(|| node.as_str()?.parse().ok()))
    }
}

impl Read for u32 {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        let count = i64::read(node, reader)?.try_into().ok();
        reader.expect(node, "a count", count)
    }
}

impl Read for f64 {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        reader.expect(node, "a number", node.as_float())
    }
}

impl Read for Duration {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        let zero = (node.as_int() == Some(0)).then_some(Self::ZERO);
        let duration = node.as_str().and_then(isopod_compose::parse_duration).or(zero);
        reader.expect(node, "a duration such as 10s", duration)
    }
}

impl Read for Node {
    fn read(node: &Node, _: &mut Reader) -> Option<Self> {
        Some(node.clone())
    }
}

impl Read for Unused {
    fn read(node: &Node, reader: &mut Reader) -> Option<Self> {
        Some(Self((!is_off(node)).then(|| reader.locate(node))))
    }
}

impl Read for Skipped {
    fn read(_: &Node, _: &mut Reader) -> Option<Self> {
        Some(Self)
    }
}
