//! An authority, and the certificates that it signs.

use crate::describe::Description;
use crate::error::CertificateError;
use isopod_base::times::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
    SanType,
};
use std::fs::File;
use std::io::Read;
use std::net::IpAddr;
use std::path::Path;
use time::{Duration, OffsetDateTime};

/// How far back validity reaches, for clocks that are late.
const CLOCK_SKEW: Duration = Duration::hours(1);

const DAY_SECONDS: u64 = 24 * 3600;

/// How much of a file is read.
const LIMIT_BYTES: u64 = 1 << 20;

/// A certificate's extended key usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A server proves by it that it has its names.
    Server,
    /// A client proves by it that it may connect.
    Client,
}

/// The contents of a certificate to issue.
#[derive(Debug, Clone)]
pub struct Request {
    /// The extended key usage.
    pub purpose: Purpose,
    /// The subject's common name.
    pub name: String,
    /// Host names and IP addresses.
    pub names: Vec<String>,
    /// Days of validity; never longer than the authority's own.
    pub days: u32,
}

/// The contents of a certificate, in more detail than a [`Request`].
#[derive(Debug, Clone)]
pub struct Profile {
    /// The subject's common name.
    pub name: String,
    /// The subject's organization, which Kubernetes reads as a group.
    pub organization: Option<String>,
    /// The extended key usages.
    pub purposes: Vec<Purpose>,
    /// Host names and IP addresses.
    pub names: Vec<String>,
    /// The time until it expires; never later than the authority.
    pub lifetime: std::time::Duration,
}

impl Profile {
    fn of(request: &Request) -> Self {
        Self {
            name: request.name.clone(),
            organization: None,
            purposes: vec![request.purpose],
            names: request.names.clone(),
            lifetime: days(request.days),
        }
    }
}

/// A new key, and the request that another machine signs for it.
#[derive(Debug)]
pub struct SigningRequest {
    /// The PKCS #10 request, in PEM. It has no subject: the signer chooses that.
    pub request: String,
    /// The private key (PKCS #8), in PEM.
    pub key: String,
}

impl SigningRequest {
    /// Generates the key.
    pub fn generate() -> Result<Self, CertificateError> {
        let key = new_key()?;
        let request = CertificateParams::default().serialize_request(&key);
        let request = request.and_then(|request| request.pem());
        let request = request.map_err(CertificateError::make("make a signing request"))?;
        Ok(Self { request, key: key.serialize_pem() })
    }
}

/// A certificate and its key, both in PEM.
#[derive(Debug)]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// Its private key (PKCS #8).
    pub key: String,
}

/// An authority with its key.
#[derive(Debug)]
pub struct Authority {
    certificate: String,
    until: Timestamp,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// A new authority.
    pub fn create(name: &str, now: Timestamp, days: u32) -> Result<Self, CertificateError> {
        let key = new_key()?;
        let mut params = params(name, now, self::days(days))?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let until = timestamp(params.not_after);
        let certificate =
            params.self_signed(&key).map_err(CertificateError::make("make the authority"))?.pem();
        Ok(Self { certificate, until, issuer: Issuer::new(params, key) })
    }

    /// Reads an authority's certificate and key.
    pub fn load(certificate_path: &Path, key_path: &Path) -> Result<Self, CertificateError> {
        let certificate = text(certificate_path)?;
        let description = Description::of_file(certificate_path)?;
        if !description.authority {
            return Err(CertificateError::contents(
                certificate_path,
                "this is not a CA certificate: it cannot sign others",
            ));
        }
        let key = read_key(key_path)?;
        if !description.has_key(&key.subject_public_key_info()) {
            return Err(CertificateError::contents(
                key_path,
                format!("this is not the key of {}", certificate_path.display()),
            ));
        }
        let issuer = Issuer::from_ca_cert_pem(&certificate, key)
            .map_err(|error| CertificateError::contents(certificate_path, error.to_string()))?;
        Ok(Self { certificate, until: description.not_after, issuer })
    }

    /// Its certificate, in PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Its key, in PEM.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Signs a certificate with a new key.
    pub fn issue(&self, request: &Request, now: Timestamp) -> Result<Issued, CertificateError> {
        self.issue_profile(&Profile::of(request), now)
    }

    /// Signs a certificate of a profile, with a new key.
    pub fn issue_profile(
        &self,
        profile: &Profile,
        now: Timestamp,
    ) -> Result<Issued, CertificateError> {
        let key = new_key()?;
        Ok(Issued { certificate: self.sign(profile, &key, now)?, key: key.serialize_pem() })
    }

    /// Signs a certificate, in PEM, for the key of a PKCS #10 request. The request's own subject
    /// and extensions are ignored.
    pub fn certify(
        &self,
        profile: &Profile,
        request: &str,
        now: Timestamp,
    ) -> Result<String, CertificateError> {
        let request = CertificateSigningRequestParams::from_pem(request)
            .map_err(CertificateError::make("read the signing request"))?;
        self.sign(profile, &request.public_key, now)
    }

    /// Signs a certificate, in PEM, for a key that there is.
    pub fn renew(
        &self,
        request: &Request,
        key_path: &Path,
        now: Timestamp,
    ) -> Result<String, CertificateError> {
        let key = read_key(key_path)?;
        self.sign(&Profile::of(request), &key, now)
    }

    fn sign(
        &self,
        profile: &Profile,
        key: &impl PublicKeyData,
        now: Timestamp,
    ) -> Result<String, CertificateError> {
        if self.until <= now {
            return Err(CertificateError::Expired { until: self.until.rfc3339() });
        }
        let mut params = params(&profile.name, now, profile.lifetime)?;
        if let Some(organization) = &profile.organization {
            params.distinguished_name.push(DnType::OrganizationName, organization.as_str());
        }
        params.not_after = params.not_after.min(date(self.until)?);
        params.subject_alt_names =
            profile.names.iter().map(|name| alternative(name)).collect::<Result<_, _>>()?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let usage = |purpose: &Purpose| match purpose {
            Purpose::Server => ExtendedKeyUsagePurpose::ServerAuth,
            Purpose::Client => ExtendedKeyUsagePurpose::ClientAuth,
        };
        params.extended_key_usages = profile.purposes.iter().map(usage).collect();
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(key, &self.issuer);
        Ok(certificate.map_err(CertificateError::make("sign the certificate"))?.pem())
    }
}

/// A file of up to 1 MiB.
fn text(path: &Path) -> Result<String, CertificateError> {
    let fail = |source| CertificateError::File { path: path.to_owned(), source };
    let mut text = String::new();
    let file = File::open(path).map_err(fail)?;
    file.take(LIMIT_BYTES).read_to_string(&mut text).map_err(fail)?;
    Ok(text)
}

fn read_key(path: &Path) -> Result<KeyPair, CertificateError> {
    KeyPair::from_pem(&text(path)?).map_err(|error| {
        CertificateError::contents(path, format!("expected a private key in PEM: {error}"))
    })
}

fn new_key() -> Result<KeyPair, CertificateError> {
    KeyPair::generate().map_err(CertificateError::make("make a key"))
}

fn days(count: u32) -> std::time::Duration {
    std::time::Duration::from_secs(u64::from(count) * DAY_SECONDS)
}

fn params(
    name: &str,
    now: Timestamp,
    lifetime: std::time::Duration,
) -> Result<CertificateParams, CertificateError> {
    let mut params = CertificateParams::default();
    let now = date(now)?;
    params.not_before = now - CLOCK_SKEW;
    let days = u32::try_from(lifetime.as_secs() / DAY_SECONDS).unwrap_or(u32::MAX);
    params.not_after = Duration::try_from(lifetime)
        .ok()
        .and_then(|lifetime| now.checked_add(lifetime))
        .filter(|end| end.year() <= 9999)
        .ok_or(CertificateError::Calendar { days })?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

fn alternative(name: &str) -> Result<SanType, CertificateError> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let label = |label: &str| {
        !label.is_empty()
            && label.len() <= 63
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let plain = name.strip_prefix("*.").unwrap_or(name);
    let bad = || CertificateError::Name { name: name.to_owned() };
    if plain.len() > 253 || !plain.split('.').all(label) {
        return Err(bad());
    }
    Ok(SanType::DnsName(name.try_into().map_err(|_| bad())?))
}

fn date(time: Timestamp) -> Result<OffsetDateTime, CertificateError> {
    OffsetDateTime::from_unix_timestamp(time.seconds())
        .map_err(|_| CertificateError::Calendar { days: 0 })
}

fn timestamp(date: OffsetDateTime) -> Timestamp {
    Timestamp::from_nanos(date.unix_timestamp_nanos())
}
