//! The stub PKCS #10 request, which carries the pod's public key and proves its possession.

use isopod_kube_schema::{FieldError, FieldPath, Reason};
use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521, OID_SIG_ED25519};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509CertificationRequest};
use x509_parser::public_key::PublicKey;

use crate::validation::cursor::Cursor;

const REQUEST_BYTES_MAX: usize = 10 * 1024;
const MALFORMED: &str = "must be a valid PKCS#10 CSR";
/// The OID 1.3.132.0.33. Go parses this curve too, so it has a message of its own.
const P224: [u8; 5] = [0x2b, 0x81, 0x04, 0x00, 0x21];

pub(super) fn check(stub: &Cursor<'_>) -> Result<(), FieldError> {
    let der = stub.bytes();
    if der.len() > REQUEST_BYTES_MAX {
        return Err(stub.path.too_long(REQUEST_BYTES_MAX));
    }
    let request = parse(&der, &stub.path)?;
    key_type(&request.certification_request_info.subject_pki, &stub.path)?;
    if request.verify_signature().is_err() && !is_signed_with_p521(&request) {
        return Err(stub.path.error(Reason::Invalid, "invalid signature"));
    }
    Ok(())
}

pub(super) fn parse<'a>(
    der: &'a [u8],
    path: &FieldPath,
) -> Result<X509CertificationRequest<'a>, FieldError> {
    match X509CertificationRequest::from_der(der) {
        Ok(([], request)) => Ok(request),
        _ => Err(path.error(Reason::Invalid, MALFORMED)),
    }
}

/// Checks that the key's algorithm, and its size or curve, are supported.
fn key_type(key: &SubjectPublicKeyInfo<'_>, path: &FieldPath) -> Result<(), FieldError> {
    // `PublicKey` has no variant for Ed25519.
    if key.algorithm.algorithm == OID_SIG_ED25519 {
        return Ok(());
    }
    match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => rsa_size(rsa.modulus, path),
        Ok(PublicKey::EC(_)) => elliptic_curve(key, path),
        Err(_) => Err(path.error(Reason::Invalid, MALFORMED)),
        Ok(_) => Err(path.error(
            Reason::Invalid,
            "unknown public key type; supported types are Ed25519, ECDSA, and RSA",
        )),
    }
}

fn rsa_size(modulus: &[u8], path: &FieldPath) -> Result<(), FieldError> {
    // DER puts a zero byte before a positive integer whose highest bit is set.
    let bits = 8 * modulus.iter().skip_while(|byte| **byte == 0).count();
    if matches!(bits, 3072 | 4096) {
        return Ok(());
    }
    Err(path.invalid(format!("{bits}-bit modulus"), "RSA keys must have modulus size 3072 or 4096"))
}

fn elliptic_curve(key: &SubjectPublicKeyInfo<'_>, path: &FieldPath) -> Result<(), FieldError> {
    let curve = key.algorithm.parameters.as_ref().map(|oid| oid.data);
    let supported = [OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521];
    if supported.iter().any(|oid| curve == Some(oid.as_bytes())) {
        Ok(())
    } else if curve == Some(&P224[..]) {
        Err(path.invalid("curve P-224", "elliptic public keys must use curve P256, P384, or P521"))
    } else {
        Err(path.error(Reason::Invalid, MALFORMED))
    }
}

/// Verifies a signature on the curve P-521, which `x509_parser` cannot do.
fn is_signed_with_p521(request: &X509CertificationRequest<'_>) -> bool {
    let info = &request.certification_request_info;
    let Some(curve) = &info.subject_pki.algorithm.parameters else { return false };
    let key = &info.subject_pki.subject_public_key.data;
    let scheme = request.signature_algorithm.algorithm.as_bytes();

    // rustls identifies an algorithm by DER bytes that end with the OID of the curve or the scheme.
    let algorithms = isopod_tls::provider().signature_verification_algorithms.all;
    let algorithm = algorithms.iter().find(|own| {
        own.public_key_alg_id().ends_with(curve.data) && own.signature_alg_id().ends_with(scheme)
    });
    curve.data == OID_NIST_EC_P521.as_bytes()
        && algorithm.is_some_and(|own| {
            own.verify_signature(key, info.raw, &request.signature_value.data).is_ok()
        })
}
