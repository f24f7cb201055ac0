//! Issues the certificates of approved CertificateSigningRequests.
//!
//! The certificate is assembled here because rcgen keeps one attribute of each type in a subject,
//! and Kubernetes reads every organization as a group.

use std::path::{Path, PathBuf};

use isopod_base::times::Timestamp;
use isopod_kube_types::certificates::CertificateSigningRequestSpec;
use isopod_kube_types::{Bytes, DecodeError};
use rcgen::{KeyPair, SigningKey};
use x509_parser::error::{PEMError, X509Error};
use x509_parser::nom;
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::{
    FromDer, GeneralName, ParsedCriAttribute, ParsedExtension, X509CertificationRequest,
};

const LIFE_MAX_S: i64 = 365 * 24 * 3600;
const LIFE_MIN_S: i64 = 600;
/// Certificates start this early, for clocks that are behind.
const BACKDATE_S: i64 = 300;
const SEQUENCE: u8 = 0x30;
const OID: u8 = 6;

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error("cannot read {}: {cause}", path.display())]
    Read { path: PathBuf, cause: std::io::Error },
    #[error("{} and {} are not a CA and its key: {cause}", certificate.display(), key.display())]
    Invalid { certificate: PathBuf, key: PathBuf, cause: AuthorityError },
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthorityError {
    #[error(transparent)]
    Key(#[from] rcgen::Error),
    #[error(transparent)]
    Pem(#[from] nom::Err<PEMError>),
    #[error(transparent)]
    Certificate(#[from] nom::Err<X509Error>),
    #[error("the key belongs to another certificate")]
    ForeignKey,
    #[error("the key's algorithm is not supported")]
    Algorithm,
}

/// The reason why a request gets no certificate. It becomes the message of the condition `Failed`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SignError {
    #[error("no CA is configured")]
    NoAuthority,
    #[error("the signer has expired")]
    Expired,
    #[error(transparent)]
    Spec(#[from] DecodeError),
    #[error(transparent)]
    Pem(#[from] nom::Err<PEMError>),
    #[error(transparent)]
    Request(#[from] nom::Err<X509Error>),
    #[error("the request's signature is wrong: {0}")]
    Signature(X509Error),
    #[error("missing required usage: {0}")]
    MissingUsage(&'static str),
    #[error("invalid usage for this signer: {0}")]
    ForbiddenUsage(String),
    #[error("subject organization is not system:nodes")]
    Organization,
    #[error("subject common name does not begin with system:node:")]
    CommonName,
    #[error("a subjectAltName is not allowed for this signer")]
    ForbiddenName,
    #[error("DNS or IP subjectAltName is required")]
    MissingName,
    #[error(transparent)]
    Key(#[from] rcgen::Error),
}

pub(crate) struct Signer {
    key: KeyPair,
    /// The DER of the CA's name and of the signature algorithm.
    issuer: Vec<u8>,
    algorithm: Vec<u8>,
    key_identifier: Option<Vec<u8>>,
    expires_s: i64,
}

impl Signer {
    pub(crate) fn load(certificate: &Path, key: &Path) -> Result<Self, LoadError> {
        let read = |path: &Path| {
            isopod_base::text::read(path)
                .map_err(|cause| LoadError::Read { path: path.into(), cause })
        };
        let invalid =
            |cause| LoadError::Invalid { certificate: certificate.into(), key: key.into(), cause };
        Self::new(&read(certificate)?, &read(key)?).map_err(invalid)
    }

    fn new(certificate: &str, key: &str) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(key)?;
        let (_, pem) = parse_x509_pem(certificate.as_bytes())?;
        let ca = pem.parse_x509()?;
        if ca.public_key().subject_public_key.data != key.public_key_raw() {
            return Err(AuthorityError::ForeignKey);
        }

        let algorithm: &[u8] = match key.algorithm() {
            own if own == &rcgen::PKCS_ECDSA_P256_SHA256 => {
                b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"
            }
            own if own == &rcgen::PKCS_ECDSA_P384_SHA384 => {
                b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x03"
            }
            own if own == &rcgen::PKCS_RSA_SHA256 => {
                b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0b\x05\x00"
            }
            own if own == &rcgen::PKCS_ED25519 => b"\x06\x03\x2b\x65\x70",
            _ => return Err(AuthorityError::Algorithm),
        };
        let key_identifier = ca.extensions().iter().find_map(|own| match own.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0.to_vec()),
            _ => None,
        });
        let issuer = ca.subject().as_raw().to_vec();
        let expires_s = ca.validity().not_after.timestamp();
        Ok(Self { key, issuer, algorithm: der(SEQUENCE, &[algorithm]), key_identifier, expires_s })
    }

    /// Returns the value of `status.certificate`, or why the request is not valid for its signer.
    pub(crate) fn sign(&self, spec: &CertificateSigningRequestSpec) -> Result<Bytes, SignError> {
        let (_, pem) = parse_x509_pem(&spec.request.0)?;
        let (_, request) = X509CertificationRequest::from_der(&pem.contents)?;
        request.verify_signature().map_err(SignError::Signature)?;

        let usages: Vec<&str> = spec.usages.iter().map(String::as_str).collect();
        let purpose = check(&request, &spec.signer_name, &usages)?;
        let now_s = Timestamp::now().seconds();
        if self.expires_s <= now_s {
            return Err(SignError::Expired);
        }

        let life_s = spec.expiration_seconds.unwrap_or(LIFE_MAX_S).clamp(LIFE_MIN_S, LIFE_MAX_S);
        let info = &request.certification_request_info;
        let serial = isopod_base::id::full();
        let unsigned = der(
            SEQUENCE,
            &[
                b"\xa0\x03\x02\x01\x02",
                &der(2, &[&serial.as_bytes()[..20]]),
                &self.algorithm,
                &self.issuer,
                &der(
                    SEQUENCE,
                    &[&time(now_s - BACKDATE_S), &time((now_s + life_s).min(self.expires_s))],
                ),
                info.subject.as_raw(),
                info.subject_pki.raw,
                &der(0xa3, &[&der(SEQUENCE, &[&self.extensions(&request, &usages, purpose)])]),
            ],
        );

        let signature = self.key.sign(&unsigned)?;
        let signed = der(SEQUENCE, &[&unsigned, &self.algorithm, &der(3, &[&[0], &signature])]);
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        Ok(Bytes(pem::encode_config(&pem::Pem::new("CERTIFICATE", signed), config).into_bytes()))
    }

    /// Of the requested extensions, only the alternative names are copied.
    fn extensions(
        &self,
        request: &X509CertificationRequest<'_>,
        usages: &[&str],
        purpose: u8,
    ) -> Vec<u8> {
        let extension = |id: u8, is_critical: bool, value: &[u8]| {
            let critical: &[u8] = if is_critical { b"\x01\x01\xff" } else { b"" };
            der(SEQUENCE, &[&der(OID, &[&[0x55, 0x1d, id]]), critical, &der(4, &[value])])
        };
        let mut all = extension(19, true, &der(SEQUENCE, &[]));
        all.extend(extension(
            37,
            false,
            &der(SEQUENCE, &[&der(OID, &[b"\x2b\x06\x01\x05\x05\x07\x03", &[purpose]])]),
        ));
        let bits = u8::from(usages.contains(&"digital signature")) << 7
            | u8::from(usages.contains(&"key encipherment")) << 5;
        if bits != 0 {
            all.extend(extension(15, true, &der(3, &[&[bits.trailing_zeros() as u8, bits]])));
        }
        if let Some(identifier) = &self.key_identifier {
            all.extend(extension(35, false, &der(SEQUENCE, &[&der(0x80, &[identifier])])));
        }
        let mut requested = request.certification_request_info.iter_attributes().flat_map(|own| {
            match own.parsed_attribute() {
                ParsedCriAttribute::ExtensionRequest(request) => &request.extensions[..],
                _ => &[],
            }
        });
        if let Some(names) = requested.find(|own| own.oid == OID_X509_EXT_SUBJECT_ALT_NAME) {
            all.extend(extension(17, false, names.value));
        }
        all
    }
}

/// Applies a signer's rules. Returns the last number of its extended key usage's OID.
fn check(
    request: &X509CertificationRequest<'_>,
    signer: &str,
    usages: &[&str],
) -> Result<u8, SignError> {
    let is_serving = signer == "kubernetes.io/kubelet-serving";
    let (purpose, usage) = if is_serving { (1, "server auth") } else { (2, "client auth") };
    if !usages.contains(&usage) {
        return Err(SignError::MissingUsage(usage));
    }
    if let Some(other) =
        usages.iter().find(|own| ![usage, "digital signature", "key encipherment"].contains(own))
    {
        return Err(SignError::ForbiddenUsage((*other).to_owned()));
    }
    if signer == "kubernetes.io/kube-apiserver-client" {
        return Ok(purpose);
    }

    let subject = &request.certification_request_info.subject;
    if !subject.iter_organization().map(|own| own.as_str().ok()).eq([Some("system:nodes")]) {
        return Err(SignError::Organization);
    }
    let common_names: Vec<_> =
        subject.iter_common_name().map(|own| own.as_str().unwrap_or_default()).collect();
    if !matches!(common_names[..], [name] if name.starts_with("system:node:")) {
        return Err(SignError::CommonName);
    }

    let names: Vec<_> = (request.requested_extensions().into_iter().flatten())
        .flat_map(|extension| match extension {
            ParsedExtension::SubjectAlternativeName(names) => &names.general_names[..],
            _ => &[],
        })
        .collect();
    if !names.iter().all(|name| {
        is_serving && matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_))
    }) {
        return Err(SignError::ForbiddenName);
    }
    if is_serving && names.is_empty() {
        return Err(SignError::MissingName);
    }
    Ok(purpose)
}

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits: Vec<u8> =
        content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    let length = match content.len() {
        short @ 0..0x80 => vec![short as u8],
        _ => [&[0x80 | digits.len() as u8], &digits[..]].concat(),
    };
    [&[tag], &length[..], &content].concat()
}

/// Encodes a time as RFC 5280, section 4.1.2.5, demands.
fn time(seconds: i64) -> Vec<u8> {
    let digits =
        isopod_kube_schema::format_time(seconds).unwrap_or_default().replace(['-', ':', 'T'], "");
    if digits.as_str() < "2050" {
        der(0x17, &[&digits.as_bytes()[2..]])
    } else {
        der(0x18, &[digits.as_bytes()])
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use isopod_kube_types::Json;
    use rcgen::{CertificateParams, DistinguishedName, DnType};
    use serde_json::json;

    use super::*;

    fn request(name: &str, group: &str, hosts: &[&str]) -> String {
        let mut params =
            CertificateParams::new(hosts.iter().map(|host| host.to_string()).collect::<Vec<_>>())
                .unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.distinguished_name.push(DnType::OrganizationName, group);
        if name == "ann" {
            params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 10]), "ops");
        }
        STANDARD
            .encode(params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap())
    }

    #[test]
    fn each_signer_applies_its_rules() {
        let key = KeyPair::generate().unwrap();
        let ca = CertificateParams::default().self_signed(&key).unwrap();
        let signer = Signer::new(&ca.pem(), &key.serialize_pem()).unwrap();
        let (node, nodes) = ("system:node:a", "system:nodes");
        for (name, request, usage, expected) in [
            (
                "kube-apiserver-client",
                request("ann", "dev", &[]),
                "client auth",
                Ok("CN=ann, O=dev, O=ops"),
            ),
            (
                "kube-apiserver-client",
                request("ann", "dev", &[]),
                "server auth",
                Err("missing required usage"),
            ),
            (
                "kubelet-serving",
                request(node, nodes, &["a"]),
                "server auth",
                Ok("CN=system:node:a, O=system:nodes"),
            ),
            ("kubelet-serving", request(node, nodes, &[]), "server auth", Err("DNS or IP")),
            (
                "kube-apiserver-client-kubelet",
                request(node, "dev", &[]),
                "client auth",
                Err("subject organization"),
            ),
            (
                "kube-apiserver-client-kubelet",
                request("bob", nodes, &[]),
                "client auth",
                Err("subject common name"),
            ),
            (
                "kube-apiserver-client-kubelet",
                request(node, nodes, &["a"]),
                "client auth",
                Err("a subjectAltName"),
            ),
        ] {
            let spec = json!({"signerName": format!("kubernetes.io/{name}"), "request": request,
                "usages": [usage, "digital signature"], "expirationSeconds": 3600});
            let subject = signer
                .sign(&Json::from_json(&spec).unwrap())
                .map_err(|error| error.to_string())
                .map(|issued| {
                    let (_, pem) = parse_x509_pem(&issued.0).unwrap();
                    let (certificate, (_, ca)) = (
                        pem.parse_x509().unwrap(),
                        x509_parser::parse_x509_certificate(ca.der()).unwrap(),
                    );
                    certificate.verify_signature(Some(ca.public_key())).unwrap();
                    let validity = certificate.validity();
                    assert_eq!(
                        validity.not_after.timestamp() - validity.not_before.timestamp(),
                        3600 + BACKDATE_S
                    );
                    assert!(
                        !certificate.is_ca()
                            && certificate.key_usage().unwrap().unwrap().value.digital_signature()
                    );
                    certificate.subject().to_string()
                });
            match expected {
                Ok(expected) => assert_eq!(subject.as_deref(), Ok(expected)),
                Err(start) => assert!(
                    subject.as_ref().is_err_and(|cause| cause.starts_with(start)),
                    "{subject:?}"
                ),
            }
        }
    }
}
