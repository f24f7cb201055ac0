//! Server certificates: those in Secrets, and a self-signed one for other hosts.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_kube_schema::Object;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde_json::Value;

use crate::Cause;

/// Reads a Secret of the type `kubernetes.io/tls`.
pub(crate) fn from_secret(secret: &Value) -> Result<CertifiedKey, Cause> {
    let pem = |name: &str| STANDARD.decode(secret["data"][name].text());
    let chain = CertificateDer::pem_slice_iter(&pem("tls.crt")?).collect::<Result<Vec<_>, _>>();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or("tls.crt holds no PEM certificate")?;
    let key = PrivateKeyDer::from_pem_slice(&pem("tls.key")?);
    let key = key.map_err(|_| "tls.key holds no PEM private key")?;
    Ok(CertifiedKey::from_der(chain, key, &isopod_tls::provider())?)
}

pub(crate) fn self_signed() -> Result<CertifiedKey, Cause> {
    let made = rcgen::generate_simple_self_signed(["ingress.isopod.invalid".to_owned()])?;
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der())?;
    Ok(CertifiedKey::from_der(vec![made.cert.der().clone()], key, &isopod_tls::provider())?)
}
