//! The methods built on digests: SHA-crypt (Drepper's specification of 2007) and MD5-crypt.
//!
//! The library computes the first. Its own text format encodes the salt and always names the
//! rounds, which `crypt(3)` does not.

use md5::{Digest, Md5};
use sha_crypt::{Params, sha256_crypt, sha512_crypt};

use super::put_digits;

const MD5_ROUNDS: u32 = 1000;

/// `rest` is what follows `$6$` or `$5$`.
pub(super) fn sha(long: bool, password: &[u8], rest: &str) -> String {
    let given = rest.strip_prefix("rounds=").and_then(|rest| rest.split_once('$'));
    let given = given.and_then(|(count, rest)| Some((count.parse::<u32>().ok()?, rest)));
    let count = given.map(|(count, _)| count.clamp(Params::ROUNDS_MIN, Params::ROUNDS_MAX));
    let salt = given.map_or(rest, |(_, rest)| rest).split('$').next().unwrap_or_default();
    let salt = first_bytes(salt, 16);

    let rounds = Params::new(count.unwrap_or(Params::RECOMMENDED_ROUNDS));
    let rounds = rounds.expect("the count is within the limits");
    let last: &[u8] = if long {
        &sha512_crypt(password, salt.as_bytes(), rounds)
    } else {
        &sha256_crypt(password, salt.as_bytes(), rounds)
    };

    let mut text = String::from(if long { "$6$" } else { "$5$" });
    if let Some(count) = count {
        text.push_str("rounds=");
        text.push_str(&count.to_string());
        text.push('$');
    }
    text.push_str(salt);
    text.push('$');
    // Three bytes from the three thirds of the digest, whose order turns with every step.
    let third = last.len() / 3;
    let mut places = [0, third, 2 * third];
    for _ in 0..third {
        put_bytes(&mut text, last, places, 4);
        let [a, b, c] = places;
        places = if long { [b + 1, c + 1, a + 1] } else { [c + 1, a + 1, b + 1] };
    }
    if long {
        put_digits(&mut text, u32::from(last[63]), 2);
    } else {
        put_digits(&mut text, u32::from(last[31]) << 8 | u32::from(last[30]), 3);
    }
    text
}

fn put_bytes(text: &mut String, digest: &[u8], [a, b, c]: [usize; 3], count: usize) {
    let byte = |at: usize| u32::from(digest[at]);
    put_digits(text, byte(a) << 16 | byte(b) << 8 | byte(c), count);
}

fn first_bytes(text: &str, most: usize) -> &str {
    let mut end = text.len().min(most);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// `rest` is what follows `$1$`.
pub(super) fn md5(password: &[u8], rest: &str) -> String {
    let salt = first_bytes(rest.split('$').next().unwrap_or_default(), 8);
    let salted = salt.as_bytes();
    let other = md5_of(&[password, salted, password]);
    let stretched: Vec<u8> = other.into_iter().cycle().take(password.len()).collect();
    let mut pieces = vec![password, b"$1$", salted, &stretched];
    let mut length = password.len();
    while length > 0 {
        pieces.push(if length & 1 == 1 { &[0] } else { &password[..1] });
        length >>= 1;
    }

    // Each round mixes the password, the salt and the last digest in another way.
    let mut last = md5_of(&pieces);
    for round in 0..MD5_ROUNDS {
        let (first, end) =
            if round % 2 == 1 { (password, &last[..]) } else { (&last[..], password) };
        let salt = if round % 3 == 0 { &[][..] } else { salted };
        let again = if round % 7 == 0 { &[][..] } else { password };
        last = md5_of(&[first, salt, again, end]);
    }

    let mut text = format!("$1${salt}$");
    for places in [[0, 6, 12], [1, 7, 13], [2, 8, 14], [3, 9, 15], [4, 10, 5]] {
        put_bytes(&mut text, &last, places, 4);
    }
    put_digits(&mut text, u32::from(last[11]), 2);
    text
}

fn md5_of(pieces: &[&[u8]]) -> [u8; 16] {
    pieces.iter().fold(Md5::new(), Md5::chain_update).finalize().into()
}
