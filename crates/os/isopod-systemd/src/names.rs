//! Unit names: templates, path escaping and specifiers, systemd.unit(5).

use isopod_init_config::ENGINE_UNIT;

use crate::error::ValueError;

/// Returns the name that a unit of isopod's Debian package has on the host OS.
pub fn canonical_name(name: &str) -> &str {
    if matches!(name, "isopod.service" | "isopod.socket") { ENGINE_UNIT } else { name }
}

/// Splits `getty@tty1.service` into `getty@.service` and `tty1`.
pub fn split_instance(name: &str) -> Option<(String, &str)> {
    let (prefix, rest) = name.split_once('@')?;
    let (instance, suffix) = rest.rsplit_once('.')?;
    Some((format!("{prefix}@.{suffix}"), instance))
}

/// Escapes a path for use in a unit's name, as `systemd-escape --path` does.
pub fn escape_path(path: &str) -> String {
    let components: Vec<_> = path.split('/').filter(|component| !component.is_empty()).collect();
    if components.is_empty() {
        return "-".into();
    }
    let escape = |(index, byte): (usize, u8)| match byte {
        b'/' => "-".into(),
        b'.' if index > 0 => ".".into(),
        b':' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    components.join("/").bytes().enumerate().map(escape).collect()
}

/// Returns the part of a name after its last dot.
pub(crate) fn suffix(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(_, suffix)| suffix)
}

/// Reverses [`escape_path`], without the leading slash.
pub(crate) fn unescape(text: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        let digits = rest.strip_prefix(b"\\x").and_then(|digits| digits.get(..2));
        match digits.and_then(|hex| u8::from_str_radix(std::str::from_utf8(hex).ok()?, 16).ok()) {
            Some(byte) => {
                bytes.push(byte);
                rest = &rest[4..];
            }
            None => {
                bytes.push(if *first == b'-' { b'/' } else { *first });
                rest = tail;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The values of one unit's `%` specifiers.
pub(crate) struct Specifiers<'a> {
    pub(crate) name: &'a str,
    pub(crate) hostname: &'a str,
    pub(crate) machine_id: &'a str,
}

impl Specifiers<'_> {
    /// Replaces the specifiers in `text`.
    pub(crate) fn expand(&self, text: &str) -> Result<String, ValueError> {
        let stem = self.name.rsplit_once('.').map_or(self.name, |(stem, _)| stem);
        let (prefix, instance) = stem.split_once('@').unwrap_or((stem, ""));
        let mut expanded = String::new();
        let mut letters = text.chars();
        while let Some(letter) = letters.next() {
            if letter != '%' {
                expanded.push(letter);
                continue;
            }
            match letters.next() {
                None | Some('%') => expanded.push('%'),
                Some('n') => expanded += self.name,
                Some('N') => expanded += stem,
                Some('p') => expanded += prefix,
                Some('P') => expanded += &unescape(prefix),
                Some('i') => expanded += instance,
                Some('I') => expanded += &unescape(instance),
                Some('f') => {
                    expanded.push('/');
                    expanded += &unescape(if instance.is_empty() { prefix } else { instance });
                }
                Some('H') => expanded += self.hostname,
                Some('l') => expanded += self.hostname.split('.').next().unwrap_or_default(),
                Some('m') => expanded += self.machine_id,
                Some('t') => expanded += "/run",
                Some('S') => expanded += "/var/lib",
                Some('C') => expanded += "/var/cache",
                Some('L') => expanded += "/var/log",
                Some('E') => expanded += "/etc",
                Some('T') => expanded += "/tmp",
                Some('V') => expanded += "/var/tmp",
                Some('h') => expanded += "/root",
                Some('s') => expanded += "/bin/sh",
                Some('u' | 'g') => expanded += "root",
                Some('U' | 'G') => expanded += "0",
                Some(other) if other.is_ascii_alphanumeric() => {
                    return Err(ValueError::Specifier(other));
                }
                Some(other) => expanded.extend(['%', other]),
            }
        }
        Ok(expanded)
    }
}
