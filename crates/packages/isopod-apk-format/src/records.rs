//! The text of `APKINDEX`: records of `X:value` lines, separated by empty lines.

use std::fmt::Write;

use crate::{Checksum, Error, Index, PackageInfo, Text};

/// Parses the records of an index. The packages share the buffer of `text`.
pub fn parse(text: &Text) -> Result<Index, Error> {
    let mut index = Index::default();
    let mut current: Option<PackageInfo> = None;
    let all: &str = text;
    let mut start = 0;
    let ends = memchr::memchr_iter(b'\n', all.as_bytes()).chain([all.len(), all.len()]);
    for (number, end) in ends.enumerate() {
        let line = all.get(start..end).unwrap_or_default();
        start = end + 1;
        let at_line = |reason| Error::invalid(format!("line {}: {reason}", number + 1));
        match line.as_bytes() {
            [] | [b'\r'] => {
                if let Some(info) = current.take() {
                    index.packages.push(finish(info).map_err(at_line)?);
                }
            }
            [key, b':', ..] => {
                let info = current.get_or_insert_default();
                let known = set_field(info, *key, text.slice(&line[2..])).map_err(at_line)?;
                // Lower-case fields are optional by convention.
                index.has_unknown_fields |= !known && key.is_ascii_uppercase();
            }
            _ => return Err(at_line("expected a letter and a colon".to_owned())),
        }
    }
    Ok(index)
}

/// Checks a record whose last line was read.
pub(crate) fn finish(info: PackageInfo) -> Result<PackageInfo, String> {
    match info.check() {
        Err(Error::Invalid(reason)) => Err(reason),
        _ if info.id.is_empty() => Err(format!("{info} has no checksum")),
        _ => Ok(info),
    }
}

/// Sets the field with the letter `key`; returns whether there is one.
pub(crate) fn set_field(info: &mut PackageInfo, key: u8, value: Text) -> Result<bool, String> {
    let number = || match value.trim() {
        "" => Ok(0),
        digits => digits.parse().map_err(|_| format!("{value:?} is not a number")),
    };
    match key {
        b'C' => info.id = Checksum::parse(&value).ok_or("invalid checksum")?,
        b'S' => info.file_size = number()?,
        b'I' => info.installed_size = number()?,
        b't' => info.build_time = number()?,
        b'k' => info.provider_priority = number()?,
        b'P' => info.name = value,
        b'V' => info.version = value,
        b'A' => info.arch = value,
        b'T' => info.description = value,
        b'U' => info.url = value,
        b'L' => info.license = value,
        b'o' => info.origin = value,
        b'm' => info.maintainer = value,
        b'c' => info.commit = value,
        b'D' => append(&mut info.depends, value),
        b'p' => append(&mut info.provides, value),
        b'i' => append(&mut info.install_if, value),
        b'r' => append(&mut info.replaces, value),
        b'g' => append(&mut info.tags, value),
        _ => return Ok(false),
    }
    Ok(true)
}

fn append(list: &mut Text, more: Text) {
    *list = if list.is_empty() { more } else { format!("{list} {more}").into() };
}

/// Appends the lines of one record, without the empty line after it.
pub fn write(out: &mut String, info: &PackageInfo) {
    let optional = |number: u64| if number == 0 { String::new() } else { number.to_string() };
    let fields: [(char, &str); 17] = [
        ('C', &info.id.short().to_string()),
        ('P', &info.name),
        ('V', &info.version),
        ('A', &info.arch),
        ('S', &info.file_size.to_string()),
        ('I', &info.installed_size.to_string()),
        ('T', &info.description),
        ('U', &info.url),
        ('L', &info.license),
        ('o', &info.origin),
        ('m', &info.maintainer),
        ('t', &optional(info.build_time)),
        ('c', &info.commit),
        ('k', &optional(info.provider_priority)),
        ('D', &info.depends),
        ('p', &info.provides),
        ('i', &info.install_if),
    ];
    for (key, value) in fields {
        if !value.is_empty() || matches!(key, 'T' | 'U' | 'L') {
            write_line(out, key, value);
        }
    }
}

/// Appends one line. A value from a v3 package cannot start another.
pub(crate) fn write_line(out: &mut String, key: char, value: &str) {
    let _ = writeln!(out, "{key}:{}", value.replace('\n', " "));
}

/// Returns the text of an index of `packages`.
pub fn to_text<'a>(packages: impl IntoIterator<Item = &'a PackageInfo>) -> String {
    let mut text = String::new();
    for info in packages {
        write(&mut text, info);
        text.push('\n');
    }
    text
}
