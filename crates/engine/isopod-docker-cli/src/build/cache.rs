//! `--cache-from` and `--cache-to`.

use anyhow::{Result, bail};

/// A location that cached steps are imported from or exported to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    /// In the image itself.
    Inline,
    /// An image in a registry, or here.
    Image(String),
    /// A directory.
    Directory(String),
}

/// Reads one value of either flag. Tells, too, whether the steps of all stages are kept (`mode=max`),
/// and the cache mounts, or only the steps that lead to the image.
pub(super) fn parse(flag: &str, text: &str) -> Result<(Place, bool)> {
    if !text.contains('=') {
        if flag == "cache-to" && text == "inline" {
            return Ok((Place::Inline, false));
        }
        return Ok((Place::Image(text.to_owned()), false));
    }
    let (mut kind, mut reference, mut directory, mut all) = ("", None, None, false);
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("type", value)) => kind = value,
            Some(("ref", value)) => reference = Some(value),
            Some(("src" | "dest", value)) => directory = Some(value),
            Some(("mode", "min")) => all = false,
            Some(("mode", "max")) => all = true,
            _ => bail!("--{flag} {text}: unknown field {field:?}"),
        }
    }
    let place = match (kind, reference, directory) {
        ("inline", None, None) if all => {
            bail!("--{flag} {text}: inline cache does not support mode=max")
        }
        ("inline", None, None) => Place::Inline,
        ("registry", Some(reference), None) => Place::Image(reference.to_owned()),
        ("local", None, Some(directory)) => Place::Directory(directory.to_owned()),
        ("registry", ..) => bail!("--{flag} {text}: expected ref=IMAGE"),
        ("local", ..) => bail!("--{flag} {text}: expected src=DIRECTORY or dest=DIRECTORY"),
        (other, ..) => {
            bail!(
                "--{flag} {text}: type {other:?} is not supported: expected inline, registry or local"
            )
        }
    };
    Ok((place, all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places() {
        for (flag, text, place) in [
            ("cache-from", "app:v1", Place::Image("app:v1".into())),
            ("cache-from", "type=registry,ref=r:5000/c", Place::Image("r:5000/c".into())),
            ("cache-from", "type=local,src=/c", Place::Directory("/c".into())),
            ("cache-to", "type=local,dest=/c,mode=min", Place::Directory("/c".into())),
            ("cache-to", "type=inline", Place::Inline),
            ("cache-to", "inline", Place::Inline),
        ] {
            assert_eq!(parse(flag, text).expect(text), (place, false), "{text}");
        }
        let all = parse("cache-to", "type=local,dest=/c,mode=max").expect("it is fine");
        assert_eq!(all, (Place::Directory("/c".into()), true));
        for text in ["type=gha", "type=registry", "type=inline,mode=max", "type=inline,x=y"] {
            assert!(parse("cache-to", text).is_err(), "{text}");
        }
    }
}
