//! ACME renewal information (RFC 9773), by which a CA asks for an early renewal before it revokes.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use x509_parser::extensions::ParsedExtension;

use super::AcmeOptions;
use super::transport::Transport;
use crate::{Cause, Certificate};

const HOUR_S: i64 = 3600;
/// The bounds of the CA's `Retry-After`. Let's Encrypt asks for at least two checks a day.
const CHECK_MIN_S: i64 = 60;
const CHECK_MAX_S: i64 = 12 * HOUR_S;
const CHECK_DEFAULT_S: i64 = 6 * HOUR_S;
/// A CA that wants each new certificate replaced at once is followed only this often.
const URGENT_INTERVAL_S: i64 = 6 * HOUR_S;

/// The CA's last word on a host's certificate.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Renewal {
    pub(super) id: String,
    /// The time that was chosen in the CA's window.
    pub(super) renew_s: Option<i64>,
    /// The time to ask again.
    pub(super) check_s: i64,
    /// The time before which this certificate is not replaced on the CA's word.
    not_before_s: i64,
}

/// The CA's answer.
pub(super) enum Advice {
    Unsupported,
    Window { start_s: i64, end_s: i64, retry_after: Option<Duration> },
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Directory {
    renewal_info: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RenewalInfo {
    suggested_window: Window,
}

#[derive(Deserialize)]
struct Window {
    start: String,
    end: String,
}

/// Returns the authority key identifier and the serial number, joined as in section 4.1.
pub(super) fn identifier(certificate: &Certificate) -> Option<String> {
    let der = CertificateDer::from_pem_slice(certificate.chain.as_bytes()).ok()?;
    let (_, leaf) = x509_parser::parse_x509_certificate(&der).ok()?;
    let key_id =
        leaf.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
            _ => None,
        })?;
    Some([key_id.0, leaf.raw_serial()].map(|part| URL_SAFE_NO_PAD.encode(part)).join("."))
}

pub(super) async fn fetch(options: &AcmeOptions, id: &str) -> Result<Advice, Cause> {
    let transport = Transport::new(options)?;
    let (directory, _) = transport.get::<Directory>(&options.directory).await?;
    let Some(base) = directory.renewal_info else { return Ok(Advice::Unsupported) };

    let url = format!("{}/{id}", base.trim_end_matches('/'));
    let (info, retry_after) = transport.get::<RenewalInfo>(&url).await?;
    let start_s = Timestamp::parse(&info.suggested_window.start)?.seconds();
    let end_s = Timestamp::parse(&info.suggested_window.end)?.seconds();
    if end_s <= start_s {
        return Err("the suggested window is empty".into());
    }
    Ok(Advice::Window { start_s, end_s, retry_after })
}

impl Renewal {
    /// Returns the record of a certificate, given the host's last one.
    pub(super) fn of(id: String, earlier: Option<Self>, now_s: i64) -> Self {
        match earlier {
            Some(earlier) if earlier.id == id => earlier,
            Some(earlier) if earlier.renew_s.is_some_and(|it| it <= now_s) => {
                Self { id, not_before_s: now_s + URGENT_INTERVAL_S, ..Self::default() }
            }
            _ => Self { id, ..Self::default() },
        }
    }

    /// Records an answer. Without one, the last window stays.
    pub(super) fn update(&mut self, advice: Option<Advice>, now_s: i64) {
        let wait_s = match advice {
            None => HOUR_S,
            Some(Advice::Unsupported) => CHECK_MAX_S,
            Some(Advice::Window { start_s, end_s, retry_after }) => {
                // The time is random among clients, and the same for each look at one window.
                let digest = Digest::sha256(self.id.as_bytes());
                let random = i64::from_str_radix(&digest.hex()[..12], 16).unwrap_or(0);
                self.renew_s = Some(self.not_before_s.max(start_s + random % (end_s - start_s)));

                let asked_s = retry_after.and_then(|it| i64::try_from(it.as_secs()).ok());
                asked_s.unwrap_or(CHECK_DEFAULT_S).clamp(CHECK_MIN_S, CHECK_MAX_S)
            }
        };
        self.check_s = now_s + wait_s;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_urgent_window_is_followed_but_not_in_a_loop() {
        let past =
            || Some(Advice::Window { start_s: 10, end_s: 20, retry_after: Some(Duration::ZERO) });
        let mut first = Renewal::of("a".into(), None, 1000);
        first.update(past(), 1000);
        assert!((10..20).contains(&first.renew_s.unwrap()));
        assert_eq!(first.check_s, 1060);

        let chosen = first.renew_s;
        first.update(None, 1060);
        assert_eq!((first.renew_s, first.check_s), (chosen, 1060 + HOUR_S));

        let mut second = Renewal::of("b".into(), Some(first), 1100);
        second.update(past(), 1100);
        assert_eq!(second.renew_s, Some(1100 + URGENT_INTERVAL_S));
    }
}
