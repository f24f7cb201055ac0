//! The private CA, for names that no public CA certifies.
//!
//! Users add it to their browsers. Its name constraints keep a stolen key from being of use against
//! public sites, which is why this is not `isopod_certificates::Authority`.

use std::net::{Ipv4Addr, Ipv6Addr};

use isopod_certificates::Description;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    NameConstraints,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use crate::{Cause, Certificate};

const LOCAL_DOMAINS: [&str; 6] = ["localhost", "local", "internal", "test", "home.arpa", "lan"];
const DAY_S: i64 = 24 * 3600;
const AUTHORITY_LIFE_S: i64 = 3650 * DAY_S;
const CERTIFICATE_LIFE_S: i64 = 90 * DAY_S;
/// How far back validity reaches, for clocks that are late.
const CLOCK_SKEW_S: i64 = 3600;

/// Returns whether a host gets its certificate from the private CA, unless its route names another.
pub fn is_local_name(host: &str) -> bool {
    let is_in =
        |domain| host.strip_suffix(domain).is_some_and(|it| it.is_empty() || it.ends_with('.'));
    LOCAL_DOMAINS.into_iter().any(is_in)
}

/// The CA's certificate and key, in PEM.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Authority {
    pub(super) certificate: String,
    key: String,
    expiry_s: i64,
}

impl Authority {
    pub(super) fn create(now_s: i64) -> Result<Self, Cause> {
        let mut parameters = parameters(Vec::new(), now_s, AUTHORITY_LIFE_S)?;
        // Browsers confuse two trusted CAs of one name.
        let name = format!("isopod local CA {}", &isopod_base::id::full()[..8]);
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

        let any_address = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]
            .map(|address| GeneralSubtree::IpAddress(CidrSubnet::from_addr_prefix(address, 0)));
        parameters.name_constraints = Some(NameConstraints {
            permitted_subtrees: LOCAL_DOMAINS.map(|it| GeneralSubtree::DnsName(it.into())).into(),
            excluded_subtrees: any_address.into(),
        });

        let key = KeyPair::generate()?;
        let certificate = parameters.self_signed(&key)?.pem();
        Ok(Self { certificate, key: key.serialize_pem(), expiry_s: now_s + AUTHORITY_LIFE_S })
    }

    /// Returns whether it outlives a certificate that it signs now.
    pub(super) fn is_usable(&self, now_s: i64) -> bool {
        now_s + CERTIFICATE_LIFE_S < self.expiry_s
    }

    /// Returns whether a certificate names this CA as its issuer. Each CA has a name of its own.
    /// A certificate that cannot be parsed is not ours, and so gets replaced.
    pub(super) fn has_issued(&self, certificate: &Certificate) -> bool {
        let describe = |pem: &str| {
            let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
            Description::of_der(&der).ok()
        };
        match (describe(&self.certificate), describe(&certificate.chain)) {
            (Some(own), Some(leaf)) => own.subject == leaf.issuer,
            _ => false,
        }
    }

    /// Returns a certificate and its new key.
    pub(super) fn issue(&self, host: &str, now_s: i64) -> Result<(String, String), Cause> {
        let mut parameters = parameters(vec![host.to_owned()], now_s, CERTIFICATE_LIFE_S)?;
        parameters.distinguished_name.push(DnType::OrganizationName, "isopod");
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        parameters.use_authority_key_identifier_extension = true;

        let issuer = Issuer::from_ca_cert_pem(&self.certificate, KeyPair::from_pem(&self.key)?)?;
        let key = KeyPair::generate()?;
        Ok((parameters.signed_by(&key, &issuer)?.pem(), key.serialize_pem()))
    }
}

fn parameters(names: Vec<String>, now_s: i64, life_s: i64) -> Result<CertificateParams, Cause> {
    let mut parameters = CertificateParams::new(names)?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.not_before = OffsetDateTime::from_unix_timestamp(now_s - CLOCK_SKEW_S)?;
    parameters.not_after = OffsetDateTime::from_unix_timestamp(now_s + life_s)?;
    Ok(parameters)
}
