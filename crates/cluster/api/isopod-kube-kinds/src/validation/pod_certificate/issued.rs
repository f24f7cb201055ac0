//! The certificate that a signer issued. Its signature is not checked, since the CA is unknown here.

use isopod_kube_schema::{FieldError, FieldPath, Object, parse_time};
use serde_json::Value;
use x509_parser::prelude::{GeneralName, X509Certificate};

use super::{HOUR_S, pkcs10};
use crate::Resource;
use crate::validation::conditions::is_true;
use crate::validation::cursor::Cursor;
use crate::validation::pem;

const CHAIN_BYTES_MAX: usize = 100 * 1024;
const CLOCK_SKEW_S: u64 = 5 * 60;
const REFRESH_MARGIN_S: i64 = 10 * 60;

impl Resource {
    /// Checks that a newly issued pod certificate starts within five minutes of `now_s`.
    ///
    /// This is the only rule that needs a clock. Call it after [`Self::validate`].
    pub fn validate_issue_time(
        &self,
        new: &Value,
        old: Option<&Value>,
        now_s: i64,
    ) -> Option<FieldError> {
        const RULE: &str = "must be set to within 5 minutes of kube-apiserver's current time";
        let old = old?;
        if self.kind != "PodCertificateRequest" || is_true(&old["status"], "Issued") {
            return None;
        }

        // `validate` has checked that an issued certificate has a well-formed `notBefore`.
        let start = new["status"]["notBefore"].text();
        let (start_s, _) = parse_time(start)?;
        let is_skewed = start_s.abs_diff(now_s) >= CLOCK_SKEW_S;
        is_skewed.then(|| FieldPath::new("status.notBefore").invalid(start, RULE))
    }
}

/// Checks the certificate chain and the times in a status.
///
/// Faults in the leaf's names, and missing times, are reported through the cursor. Any other fault
/// ends the check and is returned.
pub(super) fn check(status: &Cursor<'_>, spec: &Cursor<'_>) -> Result<(), FieldError> {
    let chain = status.get("certificateChain");
    let invalid = |rule: &str| chain.path.invalid(chain.text(), rule);
    if chain.text().len() > CHAIN_BYTES_MAX {
        return Err(chain.path.too_long(CHAIN_BYTES_MAX));
    }

    let blocks = pem::blocks(chain.text());
    let Some((leaf, intermediates)) = blocks.split_first() else {
        return Err(invalid("issued certificate chain must contain at least one certificate"));
    };
    if leaf.label != pem::CERTIFICATE {
        return Err(invalid(
            "issued certificate chain must consist entirely of CERTIFICATE PEM blocks",
        ));
    }

    let malformed = || invalid("leaf certificate does not parse as valid X.509");
    let leaf = leaf.certificate().ok_or_else(malformed)?;
    let extension = leaf.subject_alternative_name().map_err(|_| malformed())?;
    let names = extension.iter().flat_map(|own| &own.value.general_names);
    let has_valid_names = chain.passes(|| names.for_each(|name| alternative_name(&chain, name)));

    let stub = spec.get("stubPKCS10Request");
    let der = stub.bytes();
    let request = pkcs10::parse(&der, &stub.path)?;
    if request.certification_request_info.subject_pki.raw != leaf.public_key().raw {
        return Err(invalid("leaf certificate was not issued to the requested public key"));
    }

    let has_times = status.passes(|| require_times(status));
    if !has_valid_names || !has_times {
        return Ok(());
    }
    times(status, &leaf, spec.get("maxExpirationSeconds").int())?;
    check_intermediates(&chain, intermediates)
}

fn require_times(status: &Cursor<'_>) {
    for name in ["notBefore", "notAfter"] {
        status.get(name).need("must be present and consistent with the issued certificate");
    }
    let rule = "must be present and in the range [notbefore+10min, notafter-10min]";
    status.get("beginRefreshAt").need(rule);
}

fn check_intermediates(chain: &Cursor<'_>, blocks: &[pem::Block<'_>]) -> Result<(), FieldError> {
    let invalid = |rule: &str| chain.path.invalid(chain.text(), rule);
    for block in blocks {
        if block.label != pem::CERTIFICATE {
            // The misspelling is Kubernetes'.
            return Err(invalid(
                "issued certificate chain must consist entirely of CERTFICATE PEM blocks",
            ));
        }
        if block.certificate().is_none() {
            return Err(invalid("intermediate certificate does not parse as valid X.509"));
        }
    }
    Ok(())
}

fn alternative_name(chain: &Cursor<'_>, name: &GeneralName<'_>) {
    match *name {
        GeneralName::DNSName("") => {
            chain.invalid_as("", "leaf certificate should not contain empty DNSName");
        }
        GeneralName::DNSName(name) => {
            if name.contains("..") {
                chain.invalid_as(name, "leaf certificate's DNSName should not contain '..'");
            }
            if name.starts_with('.') || name.ends_with('.') {
                chain.invalid_as(
                    name,
                    "leaf certificate's DNSName should not start or end with '.'",
                );
            }
        }
        GeneralName::RFC822Name(address) if !is_mailbox(address) => {
            chain.invalid_as(address, "leaf certificate should not contain invalid EmailAddress");
        }
        _ => {}
    }
}

/// Checks `LOCAL@DOMAIN` (RFC 5322, 3.4.1). Each part is a list of atoms with dots between them.
/// The local part may instead be in quotes, and the domain in brackets.
fn is_mailbox(address: &str) -> bool {
    let is_atom_text = |c: char| c.is_ascii_graphic() && !r#"()<>[]:;@\,""#.contains(c);
    let is_part = |part: &str, open: char, close: char| {
        let is_enclosed = part.len() > 2 && part.starts_with(open) && part.ends_with(close);
        is_enclosed
            || part.split('.').all(|atom| !atom.is_empty() && atom.chars().all(is_atom_text))
    };
    let Some((local, domain)) = address.rsplit_once('@') else { return false };
    is_part(local, '"', '"') && is_part(domain, '[', ']')
}

/// Checks the times in a status against the leaf, whose lifetime may be `most_s` at most.
fn times(status: &Cursor<'_>, leaf: &X509Certificate<'_>, most_s: i64) -> Result<(), FieldError> {
    let expect = |name: &str, least_s: i64, latest_s: i64, rule: &str| {
        let time = status.get(name);
        match parse_time(time.text()) {
            Some((seconds, _)) if (least_s..=latest_s).contains(&seconds) => Ok(()),
            _ => Err(time.path.invalid(time.text(), rule)),
        }
    };
    let start_s = leaf.validity().not_before.timestamp();
    let end_s = leaf.validity().not_after.timestamp();
    for (name, noun, seconds) in
        [("notBefore", "NotBefore", start_s), ("notAfter", "NotAfter", end_s)]
    {
        let rule = format!("must be set to the {noun} time encoded in the leaf certificate");
        expect(name, seconds, seconds, &rule)?;
    }

    let lifetime_s = end_s - start_s;
    if !(HOUR_S..=most_s).contains(&lifetime_s) {
        let bound = match lifetime_s {
            ..HOUR_S => ">= 1 hour".to_owned(),
            _ => format!("<= spec.maxExpirationSeconds ({most_s})"),
        };
        let lifetime_ns = lifetime_s.saturating_mul(1_000_000_000);
        let rule = format!("leaf certificate lifetime must be {bound}");
        return Err(status.path.child("certificateChain").invalid(lifetime_ns, rule));
    }

    let rule = "must be at least 10 minutes after status.notBefore";
    expect("beginRefreshAt", start_s + REFRESH_MARGIN_S, i64::MAX, rule)?;
    let rule = "must be at least 10 minutes before status.notAfter";
    expect("beginRefreshAt", i64::MIN, end_s - REFRESH_MARGIN_S, rule)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The recorded cases cannot hold a certificate that is current, so these rules are tested here.
    #[test]
    fn an_issued_certificate_fits_its_request_and_the_clock() {
        let resource =
            Resource::of_kind("certificates.k8s.io/v1", "PodCertificateRequest").unwrap();
        let issued: Value = serde_json::from_str(include_str!("issued.json")).unwrap();
        let mut pending = issued.clone();
        pending["status"] = json!({});
        assert_eq!(resource.validate("", &pending, None), []);
        assert_eq!(resource.validate("status", &issued, Some(&pending)), []);

        let (start_s, _) = parse_time("2026-01-01T00:00:00Z").unwrap();
        assert!(resource.validate_issue_time(&issued, Some(&pending), start_s + 299).is_none());
        assert!(resource.validate_issue_time(&issued, Some(&pending), start_s + 300).is_some());
        assert!(resource.validate_issue_time(&issued, Some(&issued), start_s + 300).is_none());

        let chain = issued["status"]["certificateChain"].text();
        let longer = format!("{chain}-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----");
        for (pointer, value, expected) in [
            ("/status/notAfter", json!("2026-01-01T03:00:00Z"), "NotAfter time encoded"),
            ("/status/beginRefreshAt", json!("2026-01-01T00:09:59Z"), "10 minutes after"),
            ("/status/beginRefreshAt", json!("2026-01-01T01:50:01Z"), "10 minutes before"),
            ("/status/certificateChain", json!(longer), "intermediate certificate"),
            ("/spec/maxExpirationSeconds", json!(3600), "<= spec.maxExpirationSeconds (3600)"),
        ] {
            let mut new = issued.clone();
            *new.pointer_mut(pointer).unwrap() = value;
            let errors = resource.validate("status", &new, Some(&pending));
            assert!(matches!(&errors[..], [only] if only.detail.contains(expected)), "{errors:?}");
        }
    }
}
