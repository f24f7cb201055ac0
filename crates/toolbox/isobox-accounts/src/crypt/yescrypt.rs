//! The text of a yescrypt hash, the default of Debian and Fedora, as libxcrypt generates it.

use yescrypt::Params;

use super::{DIGITS, put_digits};

/// The table of libxcrypt's highest cost.
const MAX_TABLE_BYTES: u64 = 1 << 30;

/// Returns the hash, or `None` if the setting is malformed or has other parameters.
pub(super) fn crypt(password: &[u8], setting: &str) -> Option<String> {
    let (costs, rest) = setting.strip_prefix("$y$")?.split_once('$')?;
    let salt_text = rest.split('$').next()?;
    let salt = decode(salt_text)?;

    // `j` is the read-write flavour, and N and r follow. Further digits could ask for any time.
    let &[b'j', _, _] = costs.as_bytes() else { return None };
    let params: Params = costs.parse().ok()?;
    let table_bytes = params.n().checked_mul(128 * u64::from(params.r()))?;
    if params.n() < 4 || table_bytes > MAX_TABLE_BYTES {
        return None;
    }

    let mut hash = [0; 32];
    yescrypt::yescrypt(password, &salt, &params, &mut hash).ok()?;

    let mut text = format!("$y${costs}${salt_text}$");
    for group in hash.chunks(3) {
        let value = group.iter().rev().fold(0, |value, byte| value << 8 | u32::from(*byte));
        put_digits(&mut text, value, group.len() + 1);
    }
    Some(text)
}

fn value_of(digit: u8) -> Option<u32> {
    DIGITS.iter().position(|other| *other == digit).map(|value| value as u32)
}

/// Decodes groups of four digits to three bytes, the lowest bits first.
fn decode(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for group in text.as_bytes().chunks(4) {
        let value =
            group.iter().rev().try_fold(0, |all, digit| Some(all << 6 | value_of(*digit)?))?;
        let count = group.len() - 1;
        if count == 0 || value >> (8 * count) != 0 {
            return None;
        }
        bytes.extend(&value.to_le_bytes()[..count]);
    }
    Some(bytes)
}
