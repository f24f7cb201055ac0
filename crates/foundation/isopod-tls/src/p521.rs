//! The curve P-521, which `ring` lacks: signatures, private keys and key exchange from the `p521`
//! crate, through the hooks of a rustls provider.

use std::sync::{Arc, LazyLock};

use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::{Signature, VerifyingKey};
use p521::pkcs8::DecodePrivateKey;
use p521::{PublicKey, SecretKey};
use ring::digest;
use rustls::crypto::ring::default_provider;
use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, KeyProvider, SharedSecret, SupportedKxGroup,
    WebPkiSupportedAlgorithms,
};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, NamedGroup, PeerMisbehaved, SignatureAlgorithm, SignatureScheme};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

static WITH_SHA256: Ecdsa = Ecdsa(&digest::SHA256, alg_id::ECDSA_SHA256);
static WITH_SHA384: Ecdsa = Ecdsa(&digest::SHA384, alg_id::ECDSA_SHA384);
static WITH_SHA512: Ecdsa = Ecdsa(&digest::SHA512, alg_id::ECDSA_SHA512);

/// `ring`'s provider with P-521 added last, so that the faster curves stay preferred.
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let mut provider = default_provider();
    provider.signature_verification_algorithms =
        algorithms(provider.signature_verification_algorithms);
    provider.key_provider = &Keys;
    // A TLS 1.2 server only uses a certificate whose curve the client lists as a group.
    provider.kx_groups.push(&Group);
    Arc::new(provider)
});

/// Extends the tables. They are leaked, once, because rustls wants them static.
fn algorithms(base: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    let own: [Algorithm; 3] = [&WITH_SHA256, &WITH_SHA384, &WITH_SHA512];
    let mut mapping = base.mapping.to_vec();
    // In TLS 1.2 a scheme names only the hash. TLS 1.3 uses the first algorithm of each list.
    for (scheme, list) in &mut mapping {
        match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => *list = [*list, &own[..1]].concat().leak(),
            SignatureScheme::ECDSA_NISTP384_SHA384 => *list = [*list, &own[1..2]].concat().leak(),
            _ => {}
        }
    }
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, own[2..].to_vec().leak()));
    WebPkiSupportedAlgorithms { all: [base.all, &own].concat().leak(), mapping: mapping.leak() }
}

#[derive(Debug)]
struct Ecdsa(&'static digest::Algorithm, AlgorithmIdentifier);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = Signature::from_der(signature).map_err(|_| InvalidSignature)?;
        let hash = digest::digest(self.0, message);
        key.verify_prehash(hash.as_ref(), &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1
    }
}

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        rustls::crypto::ring::sign::any_supported_type(&key).or_else(|error| {
            let secret = match &key {
                PrivateKeyDer::Pkcs8(der) => SecretKey::from_pkcs8_der(der.secret_pkcs8_der()).ok(),
                PrivateKeyDer::Sec1(der) => SecretKey::from_sec1_der(der.secret_sec1_der()).ok(),
                _ => None,
            };
            Ok(Arc::new(Key(secret.ok_or(error)?)) as _)
        })
    }
}

#[derive(Debug, Clone)]
struct Key(SecretKey);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.public_key().to_sec1_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Signature = p521::ecdsa::SigningKey::from(&self.0)
            .try_sign(message)
            .map_err(|_| Error::General("signing failed".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

#[derive(Debug)]
struct Group;

impl SupportedKxGroup for Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut bytes = [0; 66];
        PROVIDER.secure_random.fill(&mut bytes)?;
        // 521 random bits are a valid scalar except with a probability of 2^-260.
        bytes[0] &= 1;
        let secret = SecretKey::from_slice(&bytes).map_err(|_| Error::FailedToGetRandomBytes)?;
        Ok(Box::new(Exchange { public: secret.public_key().to_sec1_bytes(), secret }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct Exchange {
    secret: SecretKey,
    public: Box<[u8]>,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        // TLS allows only the uncompressed form, which begins with 4.
        let peer = PublicKey::from_sec1_bytes(peer).ok().filter(|_| peer.first() == Some(&4));
        let shared = self.secret.diffie_hellman(&peer.ok_or(PeerMisbehaved::InvalidKeyShare)?);
        Ok(SharedSecret::from(&shared.raw_secret_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
