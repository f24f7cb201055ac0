//! The `format` keyword of strings and numbers.

use std::net::{Ipv4Addr, Ipv6Addr};

use base64::Engine;
use isopod_kube_kinds::is_cidr;
use isopod_kube_schema::{names, parse_time};

/// Formats that Kubernetes checks and this crate does not. A definition with one gets a warning.
pub(crate) const UNCHECKED: &[&str] =
    &["creditcard", "email", "isbn", "isbn10", "isbn13", "rgbcolor", "ssn"];

/// The other formats that Kubernetes knows, without their dashes.
const CHECKED: &str = "bsonobjectid byte cidr date datetime duration hexcolor hostname ipv4 ipv6 \
    k8slongname k8sshortname mac password uri uuid uuid3 uuid4 uuid5";

/// The units of a duration, and the words that may begin a longer unit such as `minutes`.
const UNITS: &str = "ns us µs μs ms s m h hr d w wk";
const UNIT_WORDS: &str = "nano micro milli sec min hour day week";

/// Returns whether Kubernetes gives a format a meaning for a type. An empty one needs none.
pub(crate) fn is_recognized(type_name: &str, format: &str) -> bool {
    match (type_name, format) {
        (_, "") | ("integer", "int32" | "int64") | ("number", "float" | "double") => true,
        ("" | "string", _) => {
            let format = format.replace('-', "");
            CHECKED.split(' ').chain(UNCHECKED.iter().copied()).any(|own| own == format)
        }
        _ => false,
    }
}

/// Returns whether a number is within the range of its type's format.
pub(crate) fn is_in_range(type_name: &str, format: &str, number: f64) -> bool {
    match (type_name, format) {
        ("integer", "int32") => (f64::from(i32::MIN)..=f64::from(i32::MAX)).contains(&number),
        ("number", "float") => (number as f32).is_finite(),
        _ => true,
    }
}

/// Returns whether the text has the format. Unknown formats accept everything.
pub(crate) fn matches(format: &str, text: &str) -> bool {
    // Kubernetes ignores the dashes in a format's name.
    let format = format.replace('-', "");
    match format.as_str() {
        "byte" => base64::engine::general_purpose::STANDARD.decode(text).is_ok(),
        "date" => parse_time(&format!("{text}T00:00:00Z")).is_some(),
        "datetime" => parse_time(&text.to_ascii_uppercase()).is_some(),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => is_cidr(text),
        "uri" => text.starts_with('/') || has_scheme(text),
        "uuid" | "uuid3" | "uuid4" | "uuid5" => {
            let digits = text.replace('-', "");
            // The thirteenth digit is the version. The format `uuid` asks for none.
            let version = &format["uuid".len()..];
            is_hexadecimal(&digits, &[32]) && digits[12..].starts_with(version)
        }
        "bsonobjectid" => is_hexadecimal(text, &[24]),
        "hexcolor" => is_hexadecimal(text.strip_prefix('#').unwrap_or(text), &[3, 6]),
        "mac" => is_mac_address(text),
        "hostname" => text.len() <= 255 && text.split('.').all(is_host_label),
        "duration" => {
            text == "0" || text.split(|c: char| c.is_ascii_digit()).skip(1).any(starts_with_unit)
        }
        "k8sshortname" => names::dns_label(text).is_empty(),
        "k8slongname" => names::dns_subdomain(text).is_empty(),
        _ => true,
    }
}

fn has_scheme(text: &str) -> bool {
    let scheme = text.split_once(':').unwrap_or_default().0;
    scheme.starts_with(|c: char| c.is_ascii_alphabetic())
        && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

fn is_hexadecimal(text: &str, lengths: &[usize]) -> bool {
    lengths.contains(&text.len()) && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Accepts an address of 6, 8 or 20 bytes, grouped like `00:00:5e`, `00-00-5e` or `0000.5e00`.
fn is_mac_address(text: &str) -> bool {
    const DIGIT_COUNTS: [usize; 3] = [12, 16, 40];
    [(':', 2), ('-', 2), ('.', 4)].into_iter().any(|(separator, width)| {
        text.split(separator).all(|group| is_hexadecimal(group, &[width]))
            && DIGIT_COUNTS.contains(&(text.split(separator).count() * width))
    })
}

fn is_host_label(label: &str) -> bool {
    (1..=63).contains(&label.len())
        && label.trim_matches('-') == label
        && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || !c.is_ascii())
}

/// Kubernetes accepts any text as a duration in which a number is followed by a unit.
fn starts_with_unit(text: &str) -> bool {
    let word = text
        .trim_start()
        .split(|c: char| !c.is_alphabetic())
        .next()
        .unwrap_or_default()
        .to_lowercase();
    UNITS.split(' ').any(|unit| unit == word)
        || UNIT_WORDS.split(' ').any(|start| word.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dashes_in_a_format_name_do_not_matter() {
        for (format, valid) in [
            ("k8s-short-name", "a"),
            ("k8sshortname", "a"),
            ("date-time", "2026-01-01T00:00:00Z"),
            ("uuid-4", "00000000-0000-4000-8000-000000000000"),
        ] {
            assert!(matches(format, valid), "{format}");
            assert!(!matches(format, "_"), "{format}");
        }
    }
}
