//! A browser with an authenticator that has one P-256 key (WebAuthn, sections 6.1 and 6.5).

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use isopod_app_api::sign_in::{Challenge, Proof};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm, KeyPair,
};
use serde_json::{Value, json};

const USER_PRESENT: u8 = 0x01;
const USER_VERIFIED: u8 = 0x04;
const HAS_CREDENTIAL: u8 = 0x40;

pub(super) struct Authenticator {
    /// The page that asks.
    pub(super) origin: String,
    pub(super) verifies_user: bool,
    pub(super) count: u32,
    key: EcdsaKeyPair,
    id: [u8; 16],
    user: Value,
}

impl Authenticator {
    pub(super) fn new(origin: &str) -> Self {
        Self {
            origin: origin.to_owned(),
            verifies_user: true,
            count: 0,
            key: generate(&ECDSA_P256_SHA256_ASN1_SIGNING),
            id: isopod_base::id::random_bytes(),
            user: Value::Null,
        }
    }

    pub(super) fn create(&mut self, challenge: &Challenge) -> Proof {
        let options = &challenge.options.as_ref().unwrap()["publicKey"];
        assert_eq!(options["authenticatorSelection"]["residentKey"], "required");
        self.user = options["user"]["id"].clone();

        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let cose_key =
            [b"\xa5\x01\x02\x03\x26\x20\x01\x21\x58\x20", x, b"\x22\x58\x20", y].concat();
        let head = self.data(&options["rp"]["id"], HAS_CREDENTIAL);
        let data = [&head[..], &[0; 16], &[0, 16], &self.id, &cose_key].concat();
        let start = b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x58";
        let attestation = [&start[..], &[data.len().try_into().unwrap()], &data].concat();

        let client_data = encode(self.client_data("webauthn.create", options));
        self.proof(json!({"attestationObject": encode(attestation), "clientDataJSON": client_data}))
    }

    pub(super) fn get(&mut self, challenge: &Challenge) -> Proof {
        let options = &challenge.options.as_ref().unwrap()["publicKey"];
        let data = self.data(&options["rpId"], 0);
        let client_data = self.client_data("webauthn.get", options);
        let signed = [&data, digest(&SHA256, client_data.as_bytes()).as_ref()].concat();
        self.proof(json!({
            "authenticatorData": encode(data),
            "clientDataJSON": encode(client_data),
            "signature": encode(self.key.sign(&SystemRandom::new(), &signed).unwrap()),
            "userHandle": self.user,
        }))
    }

    fn data(&mut self, party: &Value, flags: u8) -> Vec<u8> {
        self.count += 1;
        let flags = flags | USER_PRESENT | if self.verifies_user { USER_VERIFIED } else { 0 };
        let party = digest(&SHA256, party.as_str().unwrap().as_bytes());
        [party.as_ref(), &[flags], &self.count.to_be_bytes()].concat()
    }

    fn client_data(&self, kind: &str, options: &Value) -> String {
        json!({"type": kind, "challenge": options["challenge"], "origin": self.origin}).to_string()
    }

    fn proof(&self, response: Value) -> Proof {
        let id = encode(self.id);
        Proof::Passkey(json!({"id": id, "rawId": id, "type": "public-key", "response": response}))
    }
}

pub(super) fn generate(algorithm: &'static EcdsaSigningAlgorithm) -> EcdsaKeyPair {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
    EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap()
}

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}
