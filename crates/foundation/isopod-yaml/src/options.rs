//! Dialects and limits of the parser.

/// Rules for resolving plain (unquoted) scalars.
///
/// Both read `0644` as octal and accept `0x`, `0o`, `0b` and `1_000`. Neither has base-60 numbers
/// (`22:22` is a string) or timestamps (`2024-01-01` is a string).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Schema {
    /// Only `true` and `false` are booleans, as in go-yaml v3 (Compose, LinuxKit, apko).
    #[default]
    Yaml12,
    /// `y`, `yes`, `on`, `n`, `no` and `off` are booleans too, as in go-yaml v2 (Kubernetes).
    Yaml11,
}

/// Options for [`parse_with`](crate::parse_with). The caller limits the size of the input.
#[derive(Debug, Clone)]
pub struct Options {
    /// Rules for plain scalars.
    pub schema: Schema,
    /// Lets the last of two equal keys win. By default a duplicate key is an error.
    pub allow_duplicate_keys: bool,
    /// Maximum nesting of collections, after alias expansion. The default is 200.
    pub max_depth: usize,
    /// Maximum memory that copies for anchors and aliases may take in one stream.
    /// The default is 64 MiB.
    pub max_alias_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            schema: Schema::Yaml12,
            allow_duplicate_keys: false,
            max_depth: 200,
            max_alias_bytes: 64 << 20,
        }
    }
}

impl Options {
    /// Returns the dialect of `sigs.k8s.io/yaml`: YAML 1.1 booleans, and the last duplicate wins.
    #[must_use]
    pub fn kubernetes() -> Self {
        Self { schema: Schema::Yaml11, allow_duplicate_keys: true, ..Self::default() }
    }
}
