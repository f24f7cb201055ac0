//! The lines of `authorized_keys` and their options, sshd(8).

use std::net::IpAddr;

use chrono::NaiveDateTime;
use russh::keys::PublicKey;

use crate::error::SettingError;
use crate::pattern::{address_matches, check_addresses};
use crate::policy::{check_sftp_options, lists_destination};

/// Options about features that this server never offers.
const WITHOUT_EFFECT: [&str; 8] = [
    "agent-forwarding",
    "no-agent-forwarding",
    "no-user-rc",
    "no-x11-forwarding",
    "permitlisten",
    "tunnel",
    "user-rc",
    "x11-forwarding",
];

/// The restrictions of one key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KeyOptions {
    pub(crate) command: Option<String>,
    pub(crate) no_pty: bool,
    no_forwarding: bool,
    permit_open: Vec<String>,
    from: Option<String>,
    /// A Unix time.
    expiry: Option<i64>,
}

/// Returns the reason why a line of `authorized_keys` can admit nobody, if its options give one.
pub fn check_key_options(line: &str) -> Result<(), String> {
    KeyOptions::parse(&split(line.trim()).0).map(drop).map_err(|error| error.to_string())
}

/// Returns the options of the first line that admits a key from a client at a Unix time.
pub(crate) fn find(text: &str, key: &PublicKey, client: IpAddr, now: i64) -> Option<KeyOptions> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    lines.map(split).find_map(|(options, rest)| {
        parse_key(rest).filter(|listed| listed.key_data() == key.key_data())?;
        let options = KeyOptions::parse(&options)
            .inspect_err(|reason| tracing::warn!("authorized_keys: {reason}"))
            .ok()?;
        let is_current = options.expiry.is_none_or(|expiry| now <= expiry);
        let is_near = options.from.as_ref().is_none_or(|list| address_matches(list, client));
        (is_current && is_near).then_some(options)
    })
}

/// Parses `TYPE BASE64 [COMMENT]`.
pub(crate) fn parse_key(text: &str) -> Option<PublicKey> {
    let words: Vec<&str> = text.split_whitespace().take(2).collect();
    PublicKey::from_openssh(&words.join(" ")).ok()
}

/// Splits a line into its options, without their quotes, and the key.
fn split(line: &str) -> (Vec<String>, &str) {
    if ["ssh-", "ecdsa-", "sk-"].iter().any(|kind| line.starts_with(kind)) {
        return (Vec::new(), line);
    }
    let mut options = Vec::new();
    let mut option = String::new();
    let mut is_quoted = false;
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' if letters.as_str().starts_with('"') => option.extend(letters.next()),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => options.push(std::mem::take(&mut option)),
            ' ' | '\t' if !is_quoted => break,
            _ => option.push(letter),
        }
    }
    options.push(option);
    (options, letters.as_str())
}

impl KeyOptions {
    fn parse(options: &[String]) -> Result<Self, SettingError> {
        let mut key = Self::default();
        for option in options {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            match name.to_ascii_lowercase().as_str() {
                "restrict" => (key.no_pty, key.no_forwarding) = (true, true),
                "no-pty" => key.no_pty = true,
                "pty" => key.no_pty = false,
                "no-port-forwarding" => key.no_forwarding = true,
                "port-forwarding" => key.no_forwarding = false,
                "permitopen" => key.permit_open.push(value.into()),
                "command" if key.command.is_none() => {
                    check_sftp_options(value)?;
                    key.command = Some(value.into());
                }
                "from" if key.from.is_none() => {
                    check_addresses(value)?;
                    key.from = Some(value.into());
                }
                "expiry-time" => key.expiry = key.expiry.into_iter().chain([time(value)?]).min(),
                name if WITHOUT_EFFECT.contains(&name) => {}
                _ => {
                    return Err(SettingError::KeyOption(name.into()));
                }
            }
        }
        Ok(key)
    }

    /// Tests whether the client may have a connection forwarded to a destination.
    pub(crate) fn may_open(&self, host: &str, port: u16) -> bool {
        !self.no_forwarding
            && (self.permit_open.is_empty() || lists_destination(&self.permit_open, host, port))
    }
}

/// Parses `YYYYMMDD[HHMM[SS]][Z]` as UTC.
fn time(text: &str) -> Result<i64, SettingError> {
    let digits = text.trim_end_matches(['Z', 'z']);
    let time = NaiveDateTime::parse_from_str(&format!("{digits:0<14}"), "%Y%m%d%H%M%S").ok();
    let time = time.filter(|_| matches!(digits.len(), 8 | 12 | 14));
    Ok(time.ok_or_else(|| SettingError::ExpiryTime(text.into()))?.and_utc().timestamp())
}

#[cfg(test)]
mod tests {
    use russh::keys::PrivateKey;
    use russh::keys::ssh_key::private::Ed25519Keypair;

    use super::*;

    /// Looks a key up for 10.0.0.1 in January 2027.
    fn with_options(options: &str) -> Option<KeyOptions> {
        let key = PrivateKey::from(Ed25519Keypair::from_seed(&[7; 32])).public_key().clone();
        let line = format!("{options} {} a comment", key.to_openssh().unwrap());
        find(&line, &key, [10, 0, 0, 1].into(), 1_800_000_000)
    }

    #[test]
    fn options_admit_or_refuse_a_key() {
        for (options, admits) in [
            ("", true),
            ("#", false),
            ("no-X11-forwarding,no-agent-forwarding", true),
            ("from=\"192.168.0.0/16,10.*\"", true),
            ("from=\"10.0.0.0/8,!10.0.0.1\"", false),
            ("expiry-time=\"20280101\"", true),
            ("expiry-time=\"202701011200Z\"", false),
            ("expiry-time=\"soon\"", false),
            ("cert-authority", false),
            ("command=\"a\",command=\"b\"", false),
            ("command=\"not closed", false),
        ] {
            assert_eq!(with_options(options).is_some(), admits, "{options}");
        }
    }

    #[test]
    fn options_restrict_a_key() {
        let key = with_options(r#"restrict,command="echo \"a, b\"""#).unwrap();
        assert_eq!(key.command.as_deref(), Some(r#"echo "a, b""#));
        assert!(key.no_pty && !key.may_open("db", 5432));

        let key = with_options(r#"restrict,pty,port-forwarding,permitopen="db:5432""#).unwrap();
        assert!(!key.no_pty && key.may_open("db", 5432) && !key.may_open("db", 22));
    }
}
