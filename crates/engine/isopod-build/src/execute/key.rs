//! Keys of the cache: a digest over everything that a step's result depends on.

use isopod_base::{Algorithm, Digest, Hasher};

/// Changes whenever steps come to mean something else.
const VERSION: &str = "isopod-build 1";

/// Collects what a result depends on. Each part is written with its length, so that no two
/// lists of parts are written alike.
#[derive(Clone, Debug)]
pub(super) struct Key {
    all: Hasher,
    /// The parts that are the same on every builder, if a stamp needs them.
    portable: Option<Hasher>,
}

impl Key {
    pub(super) fn new(kind: &str) -> Self {
        let mut key = Self { all: Hasher::new(Algorithm::Sha256), portable: None };
        key.text(VERSION).text(kind);
        key
    }

    /// Begins a second digest, of the parts that follow.
    pub(super) fn begin_portable(&mut self) {
        self.portable = Some(Hasher::new(Algorithm::Sha256));
    }

    pub(super) fn portable(&self) -> Option<Digest> {
        self.portable.clone().map(Hasher::finish)
    }

    /// Adds a part that differs between builders, such as the digest of a stage's files.
    pub(super) fn local(&mut self, text: &str) {
        let portable = self.portable.take();
        self.text(text);
        self.portable = portable;
    }

    pub(super) fn text(&mut self, text: &str) -> &mut Self {
        self.bytes(text.as_bytes())
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.update(&(bytes.len() as u64).to_le_bytes());
        self.update(bytes);
        self
    }

    pub(super) fn number(&mut self, number: u64) -> &mut Self {
        self.update(&number.to_le_bytes());
        self
    }

    pub(super) fn list<'a>(&mut self, list: impl IntoIterator<Item = &'a String>) -> &mut Self {
        let list: Vec<&String> = list.into_iter().collect();
        self.number(list.len() as u64);
        for text in list {
            self.text(text);
        }
        self
    }

    pub(super) fn optional(&mut self, text: Option<&str>) -> &mut Self {
        match text {
            None => self.number(0),
            Some(text) => self.number(1).text(text),
        }
    }

    pub(super) fn finish(self) -> String {
        self.all.finish().hex().to_owned()
    }

    fn update(&mut self, bytes: &[u8]) {
        self.all.update(bytes);
        if let Some(portable) = &mut self.portable {
            portable.update(bytes);
        }
    }
}
