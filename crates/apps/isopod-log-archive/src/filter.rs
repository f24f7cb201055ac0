//! The filters by which a search skips a block without decompressing it.
//!
//! A bit for each three bytes rules out words. It cannot rule out an ID, since a block with thousands
//! of them has every three digits. So a Bloom filter has each eight bytes of the long tokens too.

use std::collections::BTreeSet;

use regex_syntax::hir::{Class, Hir, HirKind};

const TRIGRAM_BITS: u32 = 15;
const PIECE_BYTES: usize = 8;
/// A part of a token that is this long has a whole piece, wherever the token begins.
const TOKEN_BYTES_MIN: usize = 2 * PIECE_BYTES - 1;
/// With a byte for each piece, 2 % of the absent ones seem present.
const PIECE_HASHES: u64 = 5;
const PIECE_FILTER_BYTES_MAX: usize = 64 << 10;

/// The filters of a block. An empty one rules out nothing.
pub(crate) struct Filters<'a> {
    pub(crate) trigrams: &'a [u8],
    pub(crate) pieces: &'a [u8],
}

/// The texts that every match of a pattern has, apart from the case of ASCII letters.
#[derive(Clone, Debug)]
pub(crate) enum Required {
    Text(Vec<u8>),
    All(Vec<Self>),
    Any(Vec<Self>),
}

pub(crate) fn of_trigrams(text: &[u8]) -> Vec<u8> {
    let mut filter = vec![0; 1 << (TRIGRAM_BITS - 3)];
    trigrams(text).for_each(|bit| filter[bit / 8] |= 1 << (bit % 8));
    filter
}

pub(crate) fn of_pieces(text: &[u8]) -> Vec<u8> {
    let hashes = BTreeSet::from_iter(long_tokens(text).flat_map(pieces));
    let mut filter = vec![0; hashes.len().clamp(64, PIECE_FILTER_BYTES_MAX)];
    for hash in hashes {
        bits_of(hash, filter.len()).for_each(|bit| filter[bit / 8] |= 1 << (bit % 8));
    }
    filter
}

impl Filters<'_> {
    /// Returns `false` only if the block lacks these bytes, in either case of ASCII letters.
    pub(crate) fn may_contain(&self, literal: &[u8]) -> bool {
        let is_set = |filter: &[u8], bit: usize| {
            filter.get(bit / 8).is_none_or(|byte| byte & 1 << (bit % 8) != 0)
        };
        let has_piece = |hash| bits_of(hash, self.pieces.len()).all(|bit| is_set(self.pieces, bit));
        // The literal may begin anywhere in a token.
        let has_token =
            |token: &[u8]| (0..PIECE_BYTES).any(|start| pieces(&token[start..]).all(has_piece));

        trigrams(literal).all(|bit| is_set(self.trigrams, bit))
            && (self.pieces.is_empty() || long_tokens(literal).all(has_token))
    }
}

impl Required {
    pub(crate) const NOTHING: Self = Self::All(Vec::new());

    pub(crate) fn of(pattern: &Hir) -> Self {
        match pattern.kind() {
            HirKind::Literal(literal) => Self::Text(literal.0.to_vec()),
            HirKind::Capture(group) => Self::of(&group.sub),
            HirKind::Repetition(repetition) if repetition.min > 0 => Self::of(&repetition.sub),
            HirKind::Alternation(branches) => Self::Any(branches.iter().map(Self::of).collect()),
            HirKind::Concat(parts) => {
                let (mut all, mut text) = (Vec::new(), Vec::new());
                for part in parts {
                    match bytes_of(part) {
                        Some(bytes) => text.extend(bytes),
                        None => all.extend([Self::Text(std::mem::take(&mut text)), Self::of(part)]),
                    }
                }
                all.push(Self::Text(text));
                Self::All(all)
            }
            _ => Self::NOTHING,
        }
    }

    pub(crate) fn is_met(&self, may_have: &dyn Fn(&[u8]) -> bool) -> bool {
        match self {
            Self::Text(text) => may_have(text),
            Self::All(parts) => parts.iter().all(|part| part.is_met(may_have)),
            Self::Any(parts) => parts.iter().any(|part| part.is_met(may_have)),
        }
    }

    /// Returns usable texts of which every match has one. Of several choices it takes the longest.
    pub(crate) fn alternatives(&self, is_usable: &dyn Fn(&[u8]) -> bool) -> Option<Vec<&[u8]>> {
        match self {
            Self::Text(text) => (!text.is_empty() && is_usable(text)).then(|| vec![&text[..]]),
            Self::All(parts) => {
                let choices = parts.iter().filter_map(|part| part.alternatives(is_usable));
                choices.max_by_key(|texts| texts.iter().map(|text| text.len()).min())
            }
            Self::Any(parts) => {
                let branches = parts.iter().map(|part| part.alternatives(is_usable));
                Some(branches.collect::<Option<Vec<_>>>()?.concat())
            }
        }
    }
}

/// Returns the bytes of a literal, or of a class that is only an ASCII letter in both cases.
fn bytes_of(pattern: &Hir) -> Option<Vec<u8>> {
    let class = match pattern.kind() {
        HirKind::Literal(literal) => return Some(literal.0.to_vec()),
        HirKind::Class(Class::Bytes(class)) => class.clone(),
        HirKind::Class(Class::Unicode(class)) => class.to_byte_class()?,
        _ => return None,
    };
    let members = Vec::from_iter(class.iter().flat_map(|range| range.start()..=range.end()));
    matches!(members[..], [upper, lower] if upper.to_ascii_lowercase() == lower)
        .then(|| vec![members[1]])
}

/// Returns the filter's bit for each position, by Fibonacci hashing. Setting 0x20 folds ASCII's case.
fn trigrams(text: &[u8]) -> impl Iterator<Item = usize> {
    let mut window = 0_u32;
    let hash = move |byte: &u8| {
        window = (window << 8 | u32::from(byte | 0x20)) & 0xff_ffff;
        (window.wrapping_mul(0x9e37_79b9) >> (32 - TRIGRAM_BITS)) as usize
    };
    text.iter().map(hash).skip(2)
}

fn long_tokens(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let tokens = text.split(|byte| !byte.is_ascii_alphanumeric() && !b"-_".contains(byte));
    tokens.filter(|token| token.len() >= TOKEN_BYTES_MIN)
}

/// Returns the hash of each whole eight bytes, by the finalizer of SplitMix64.
fn pieces(token: &[u8]) -> impl Iterator<Item = u64> {
    token.as_chunks::<PIECE_BYTES>().0.iter().map(|piece| {
        let folded = u64::from_le_bytes(*piece) | 0x2020_2020_2020_2020;
        let hash = (folded ^ folded >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        hash ^ hash >> 31
    })
}

/// Derives a piece's bits from the halves of its hash.
fn bits_of(hash: u64, filter_bytes: usize) -> impl Iterator<Item = usize> {
    let (start, step) = (hash & 0xffff_ffff, hash >> 32);
    (0..PIECE_HASHES)
        .map(move |index| ((start + index * step) % (filter_bytes as u64 * 8)) as usize)
}
