//! Passwords as `/etc/shadow` keeps them: `crypt(3)` for the methods that old and new systems
//! share.
//!
//! ```text
//! $y$jCOSTS$SALT$HASH       yescrypt
//! $6$[rounds=N$]SALT$HASH   SHA-512
//! $5$[rounds=N$]SALT$HASH   SHA-256
//! $1$SALT$HASH              MD5
//! SSHHHHHHHHHHH             DES
//! ```

mod des;
mod digest;
mod yescrypt;

use isobox_applet::{Error, Result};

/// The 64 digits that salts and hashes are written with.
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Appends `count` digits for the lowest bits of `value`, lowest first.
fn put_digits(text: &mut String, mut value: u32, count: usize) {
    for _ in 0..count {
        text.push(char::from(DIGITS[value as usize & 63]));
        value >>= 6;
    }
}

/// Hashes a password with the method, salt and rounds at the start of `setting`, which is a stored
/// hash or the result of [`setting`].
pub(crate) fn crypt(password: &[u8], setting: &str) -> Result<String> {
    let method = setting.strip_prefix('$').and_then(|rest| rest.split('$').next());
    match method {
        Some("y") => yescrypt::crypt(password, setting)
            .ok_or_else(|| Error::message("bad or unsupported yescrypt parameters")),
        Some("6") => Ok(digest::sha(true, password, &setting[3..])),
        Some("5") => Ok(digest::sha(false, password, &setting[3..])),
        Some("1") => Ok(digest::md5(password, &setting[3..])),
        None => des::crypt(password, setting).ok_or_else(|| Error::message("bad salt")),
        Some(other) => Err(Error::message(format!(
            "password hash method ${other}$ is not supported: use sha512, sha256 or md5"
        ))),
    }
}

/// Names of the methods, the start of what they store, and the length of their salt.
const METHODS: [(&str, &str, usize); 4] =
    [("sha512", "$6$", 16), ("sha256", "$5$", 16), ("md5", "$1$", 8), ("des", "", 2)];

/// The methods, as usage texts list them.
pub(crate) const METHOD_NAMES: &str = "sha512 (default), sha256, md5, des";

/// A method by its name, with the given salt or a new one.
pub(crate) fn setting(method: &str, salt: Option<&str>) -> Result<String> {
    let lower = method.to_ascii_lowercase().replace('-', "");
    let lower = lower.strip_suffix("crypt").unwrap_or(&lower);
    let unknown = || Error::message(format!("unknown method '{method}': use {METHOD_NAMES}"));
    // `sha-256` and `sha256crypt` are the spellings of whois' mkpasswd.
    let found = METHODS.iter().find(|(name, ..)| name.starts_with(lower) && !lower.is_empty());
    let (_, prefix, length) = found.ok_or_else(unknown)?;
    if let Some(salt) = salt {
        return Ok(format!("{prefix}{salt}"));
    }
    let mut random = [0_u8; 16];
    rustix::rand::getrandom(&mut random, rustix::rand::GetRandomFlags::empty())
        .map_err(|errno| Error::doing("can't get", "random bytes", errno))?;
    let salt = random[..*length].iter().map(|byte| char::from(DIGITS[usize::from(byte & 63)]));
    Ok(prefix.chars().chain(salt).collect())
}

/// Whether `password` is the one that `stored` was made of. Takes the same time wherever the two
/// differ.
pub(crate) fn verify(password: &[u8], stored: &str) -> Result<bool> {
    let made = crypt(password, stored)?;
    let made = made.as_bytes();
    let stored = stored.as_bytes();
    let differences = made.iter().zip(stored).fold(0, |all, (a, b)| all | (a ^ b));
    Ok(std::hint::black_box(differences) == 0 && made.len() == stored.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_the_c_library() {
        let long = "a".repeat(100);
        for (password, setting, expected) in [
            ("QWErty", "12", "12MnB3PqfVbMA"),
            ("QWErty", "55", "55tgFLtkT1Y72"),
            ("QWErty", "zz", "zzIZaaXWOkxVk"),
            (
                "Hello world!",
                "$y$j75$saltsalt",
                "$y$j75$saltsalt$TRSW./kpdC7DlmOOUm047MJ/Td/rj6zGcFJ.nSn.LW4",
            ),
            (
                "Hello world!",
                "$y$j7.$F5Jx5fExrKuPp53xLKQ..1",
                "$y$j7.$F5Jx5fExrKuPp53xLKQ..1$OfmJOiID5W/Soqpz/YZ3FC3Pv12t.5y7nzzGuWmQlMB",
            ),
            (
                "Hello world!",
                "$y$j9T$F5Jx5fExrKuPp53xLKQ..1",
                "$y$j9T$F5Jx5fExrKuPp53xLKQ..1$42RgPIrXdXSEEs77lDi/4IqKVqFBAVaHJkzw5uD1r57",
            ),
            ("Hello world!", "$1$saltstri", "$1$saltstri$YMyguxXMBpd2TEZ.vS/3q1"),
            (
                "Hello world!",
                "$5$saltstring",
                "$5$saltstring$5B8vYYiY.CVt1RlTTf8KbXBH3hsxY/GNooZaBBGWEc5",
            ),
            (
                "Hello world!",
                "$5$rounds=10000$saltstringsaltstring",
                "$5$rounds=10000$saltstringsaltst$3xv.VbSHBb41AL9AvLeujZkZRBAwqFMz2.opqey6IcA",
            ),
            (
                "Hello world!",
                "$6$saltstring",
                "$6$saltstring$svn8UoSVapNtMuq1ukKS4tPQd8iKwSMHWjl/O817G3uBnIFNjnQJue\
                 sI68u4OTLiBFdcbYEdFCoEOfaS35inz1",
            ),
        ] {
            let made = crypt(password.as_bytes(), setting).unwrap();
            assert_eq!(made, expected);
            assert!(verify(password.as_bytes(), expected).unwrap());
            assert!(!verify(b"other", expected).unwrap());
        }
        let stored = crypt(long.as_bytes(), &setting("sha512", None).unwrap()).unwrap();
        assert!(verify(long.as_bytes(), &stored).unwrap());
        assert!(!verify(&long.as_bytes()[1..], &stored).unwrap());
    }

    #[test]
    fn what_cannot_be_checked_is_said() {
        let error = crypt(b"x", "$2b$04$salt").unwrap_err().to_string();
        assert!(error.contains("$2b$"), "{error}");
        for setting in
            ["$y$jjj$salt", "$y$j9T..$salt", "$y$j9T$s", "$y$j9T$sa!t", "$y$j9T", "$y$.9T$"]
        {
            assert!(crypt(b"x", setting).is_err(), "{setting}");
        }
        assert!(crypt(b"x", "").is_err());
        assert!(crypt(b"x", "!").is_err());
        assert!(setting("rot13", None).is_err());
        assert!(!verify(b"", "x").unwrap_or(false));
    }
}
