//! IDs that nobody can predict, derived from one random seed so that a run can be replayed.

use isopod_base::Digest;

#[derive(Debug, Default)]
pub(crate) struct IdGenerator {
    seed: [u8; 32],
    counter: u64,
}

impl IdGenerator {
    pub(crate) fn new(seed: [u8; 32]) -> Self {
        Self { seed, counter: 0 }
    }

    /// Returns 64 hexadecimal digits.
    pub(crate) fn hex(&mut self) -> String {
        self.counter += 1;
        Digest::sha256(&[&self.seed[..], &self.counter.to_le_bytes()].concat()).hex().to_owned()
    }

    /// Returns a UUID as text.
    pub(crate) fn uuid(&mut self) -> String {
        isopod_base::uuid::format(&self.uuid_bytes())
    }

    /// Returns a UUID as the value of a field of type `bytes`.
    pub(crate) fn binary_uuid(&mut self) -> String {
        let encoded = isopod_offers_wire::encode_bytes(self.uuid_bytes());
        encoded.as_str().expect("bytes are encoded as a string").to_owned()
    }

    fn uuid_bytes(&mut self) -> [u8; 16] {
        let random = u128::from_str_radix(&self.hex()[..32], 16).expect("hexadecimal");
        isopod_base::uuid::with_version(random.to_be_bytes(), 4)
    }
}
