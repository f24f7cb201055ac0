//! Names and numbers for new users and groups.

use isobox_applet::{Error, Result};

/// The largest ID that is allocated automatically, as in Alpine.
pub(crate) const LAST: u32 = 256_000;
const FIRST_OF_SYSTEM: u32 = 100;
const LAST_OF_SYSTEM: u32 = 999;

/// The first free number, of the system's or of people's, or the wanted one if it is free.
pub(crate) fn choose(
    wanted: Option<u32>,
    system: bool,
    kind: &str,
    taken: impl Fn(u32) -> bool,
) -> Result<u32> {
    if let Some(number) = wanted {
        return match taken(number) {
            false => Ok(number),
            true => Err(Error::message(format!("{kind} '{number}' in use"))),
        };
    }
    let mut range =
        if system { FIRST_OF_SYSTEM..=LAST_OF_SYSTEM } else { LAST_OF_SYSTEM + 1..=LAST };
    let free = range.find(|number| !taken(*number));
    free.ok_or_else(|| Error::message(format!("no {kind}s left")))
}

/// A number from a command line.
pub(crate) fn parse(text: &std::ffi::OsStr) -> Result<u32> {
    let number = isobox_applet::number::unsigned(text)?;
    let number = u32::try_from(number).ok().filter(|number| *number < u32::MAX);
    number.ok_or_else(|| {
        Error::message(format!("number {} is not in 0..{} range", text.display(), u32::MAX - 1))
    })
}

/// Refuses names that would be something else elsewhere: options, paths, fields, hosts.
pub(crate) fn check_name(name: &str) -> Result<()> {
    let last = name.len().saturating_sub(1);
    for (at, byte) in name.bytes().enumerate() {
        let good = byte.is_ascii_alphanumeric()
            || byte == b'_'
            || at > 0 && matches!(byte, b'-' | b'.')
            || at > 0 && at == last && byte == b'$';
        if !good {
            let text = format!("illegal character with code {byte} at position {at}");
            return Err(Error::message(text));
        }
    }
    match name.len() {
        0 => Err(Error::message("the name is empty")),
        1..256 => Ok(()),
        _ => Err(Error::message("name is too long")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_the_first_that_are_free() {
        let taken = |number| number < 102 || number == 1000;
        assert_eq!(choose(None, true, "uid", taken).unwrap(), 102);
        assert_eq!(choose(None, false, "uid", taken).unwrap(), 1001);
        assert_eq!(choose(Some(500), false, "uid", taken).unwrap(), 500);
        assert!(choose(Some(5), false, "uid", taken).is_err());
        assert!(choose(None, false, "uid", |_| true).is_err());
    }

    #[test]
    fn names_are_names() {
        for good in ["a", "anna-2", "host$", "_apt", "a.b"] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", "-a", "..", "a:b", "a/b", "$", "a$b", "a b", "é"] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
