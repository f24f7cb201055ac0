//! The encoding of messages between members. `DESIGN.md` draws them.
//!
//! Everything is checked while it is read: an unknown kind, a length beyond the end, bytes left
//! over make a message that is dropped. Entries share the memory of the message they came in.

mod question;

use bytes::Bytes;
use isopod_mvcc::Revision;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use crate::bytes_reader::Reader;
use crate::error::StoreError;
use crate::trust::Difference;
pub(crate) use question::{Answer, Question};

/// A message between members.
#[derive(Debug, PartialEq)]
pub(crate) enum PeerMessage {
    /// A message of Raft.
    Raft(Box<Message>),
    /// To the leader, who answers with the same number.
    Question(u64, Question),
    /// The answer to a question.
    Answer(u64, Result<Answer, StoreError>),
    /// A proposal did not come into the log, for certain. The number is the proposer's.
    NotTaken(u64),
    /// A request for a span's hash.
    HashWanted(u64, Span),
    /// The reply: the sender's hash of that span.
    Hash(u64, HashOutcome),
    /// The receiver's data is not that of most members.
    Differs(Difference),
    /// The sender is a witness: it wants no data, and to know which entries it may drop.
    Witness,
    /// All other members that vote have the entries up to this one.
    Held(u64),
}

/// A member's result for a span of the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HashOutcome {
    /// Data with this hash.
    Hash(u32),
    /// Data that cannot be compared, most often because it is compacted further.
    Other,
    /// Nothing at all: it has just joined.
    Nothing,
    /// Data from before the span's end, and no way to get there soon: it lacks too much of the log.
    Behind,
}

/// A span of the history: what can be read up to a revision, after a compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) revision: Revision,
    pub(crate) compact_revision: Revision,
}

const RAFT: u8 = 1;
const QUESTION: u8 = 2;
const ANSWER: u8 = 3;
const NOT_TAKEN: u8 = 4;
const HASH_WANTED: u8 = 5;
const HASH: u8 = 6;
const DIFFERS: u8 = 7;
const WITNESS: u8 = 8;
const HELD: u8 = 9;

/// The Raft messages that members exchange. Local messages are excluded, and so is
/// [`MessageType::MsgSnapshot`], which has its own transport.
const TYPES: [MessageType; 13] = [
    MessageType::MsgPropose,
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgTransferLeader,
    MessageType::MsgTimeoutNow,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];

/// Room for the fixed fields of a Raft message.
const RAFT_HEADER_BYTES_MAX: usize = 96;
/// Bytes of an entry without its context and data.
const ENTRY_BYTES: usize = 25;

impl PeerMessage {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        match self {
            Self::Raft(message) => {
                return encode_raft(message);
            }
            Self::Question(number, question) => {
                bytes.push(QUESTION);
                bytes.extend_from_slice(&number.to_le_bytes());
                question.encode(&mut bytes);
            }
            Self::Answer(number, answer) => {
                bytes.push(ANSWER);
                bytes.extend_from_slice(&number.to_le_bytes());
                question::encode_answer(answer, &mut bytes);
            }
            Self::NotTaken(batch) => {
                bytes.push(NOT_TAKEN);
                bytes.extend_from_slice(&batch.to_le_bytes());
            }
            Self::HashWanted(number, Span { revision, compact_revision }) => {
                bytes.push(HASH_WANTED);
                bytes.extend_from_slice(&number.to_le_bytes());
                bytes.extend_from_slice(&revision.to_le_bytes());
                bytes.extend_from_slice(&compact_revision.to_le_bytes());
            }
            Self::Hash(number, found) => {
                let (kind, hash) = match found {
                    HashOutcome::Hash(hash) => (1_u8, *hash),
                    HashOutcome::Other => (0, 0),
                    HashOutcome::Nothing => (2, 0),
                    HashOutcome::Behind => (3, 0),
                };
                bytes.push(HASH);
                bytes.extend_from_slice(&number.to_le_bytes());
                bytes.push(kind);
                bytes.extend_from_slice(&hash.to_le_bytes());
            }
            Self::Differs(Difference { revision, agreed_revision }) => {
                bytes.push(DIFFERS);
                bytes.extend_from_slice(&revision.to_le_bytes());
                bytes.extend_from_slice(&agreed_revision.to_le_bytes());
            }
            Self::Witness => bytes.push(WITNESS),
            Self::Held(index) => {
                bytes.push(HELD);
                bytes.extend_from_slice(&index.to_le_bytes());
            }
        }
        bytes.into()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let message = match reader.u8()? {
            RAFT => Self::Raft(Box::new(decode_raft(&mut reader, bytes)?)),
            QUESTION => Self::Question(reader.u64()?, Question::decode(&mut reader)?),
            ANSWER => Self::Answer(reader.u64()?, question::decode_answer(&mut reader)?),
            NOT_TAKEN => Self::NotTaken(reader.u64()?),
            HASH_WANTED => Self::HashWanted(
                reader.u64()?,
                Span {
                    revision: reader.u64()?.cast_signed(),
                    compact_revision: reader.u64()?.cast_signed(),
                },
            ),
            HASH => {
                let number = reader.u64()?;
                let kind = reader.u8()?;
                let hash = reader.u32()?;
                let found = match kind {
                    0 => HashOutcome::Other,
                    1 => HashOutcome::Hash(hash),
                    2 => HashOutcome::Nothing,
                    3 => HashOutcome::Behind,
                    _ => return None,
                };
                Self::Hash(number, found)
            }
            DIFFERS => Self::Differs(Difference {
                revision: reader.u64()?.cast_signed(),
                agreed_revision: reader.u64()?.cast_signed(),
            }),
            WITNESS => Self::Witness,
            HELD => Self::Held(reader.u64()?),
            _ => return None,
        };
        reader.is_empty().then_some(message)
    }
}

/// The same as [`PeerMessage::Raft`], without the need to own the message.
pub(crate) fn encode_raft(message: &Message) -> Bytes {
    let entries = message.get_entries();
    let data = |entry: &Entry| ENTRY_BYTES + entry.context.len() + entry.data.len();
    let size =
        RAFT_HEADER_BYTES_MAX + message.context.len() + entries.iter().map(data).sum::<usize>();
    let mut bytes = Vec::with_capacity(size);

    bytes.push(RAFT);
    bytes.push(message.get_msg_type() as u8);
    bytes.push(u8::from(message.reject));
    for number in [
        message.from,
        message.to,
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.reject_hint,
        message.request_snapshot,
    ] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    put_bytes(&mut bytes, &message.context);

    put_count(&mut bytes, entries.len());
    for entry in entries {
        bytes.push(entry.entry_type as u8);
        bytes.extend_from_slice(&entry.term.to_le_bytes());
        bytes.extend_from_slice(&entry.index.to_le_bytes());
        put_count(&mut bytes, entry.context.len());
        put_count(&mut bytes, entry.data.len());
        bytes.extend_from_slice(&entry.context);
        bytes.extend_from_slice(&entry.data);
    }
    bytes.into()
}

fn decode_raft(reader: &mut Reader<'_>, whole: &Bytes) -> Option<Message> {
    let mut message = Message::default();
    let number = reader.u8()?;
    message.set_msg_type(*TYPES.iter().find(|known| **known as u8 == number)?);
    message.reject = match reader.u8()? {
        0 => false,
        1 => true,
        _ => return None,
    };

    message.from = reader.u64()?;
    message.to = reader.u64()?;
    message.term = reader.u64()?;
    message.log_term = reader.u64()?;
    message.index = reader.u64()?;
    message.commit = reader.u64()?;
    message.commit_term = reader.u64()?;
    message.reject_hint = reader.u64()?;
    message.request_snapshot = reader.u64()?;
    let length = reader.u32()? as usize;
    message.context = whole.slice_ref(reader.bytes(length)?);

    let count = reader.u32()? as usize;
    if count > reader.remaining() / ENTRY_BYTES {
        return None;
    }
    let entries = (0..count).map(|_| entry(reader, whole)).collect::<Option<Vec<_>>>()?;

    let follow = |pair: &[Entry]| pair[0].index.checked_add(1) == Some(pair[1].index);
    // Appending relies on consecutive indexes. The entries of a proposal have none yet.
    let is_append = message.get_msg_type() == MessageType::MsgAppend;
    if is_append {
        let first = entries.first().map(|entry| entry.index);
        let expected = message.index.checked_add(1);
        if first.is_some() && first != expected || !entries.windows(2).all(follow) {
            return None;
        }
    }

    // These kinds mean nothing without an entry.
    let wants_entry =
        [MessageType::MsgPropose, MessageType::MsgReadIndex, MessageType::MsgReadIndexResp];
    if wants_entry.contains(&message.get_msg_type()) && entries.is_empty() {
        return None;
    }
    message.set_entries(entries.into());
    Some(message)
}

fn entry(reader: &mut Reader<'_>, whole: &Bytes) -> Option<Entry> {
    let entry_type = match reader.u8()? {
        0 => EntryType::EntryNormal,
        1 => EntryType::EntryConfChange,
        // Changes are single ones here.
        _ => return None,
    };
    let term = reader.u64()?;
    let index = reader.u64()?;
    let context = reader.u32()? as usize;
    let data = reader.u32()? as usize;
    let context = whole.slice_ref(reader.bytes(context)?);
    let data = whole.slice_ref(reader.bytes(data)?);

    // The `raft` crate would decode such data with a decoder that is not fit for outside bytes.
    if entry_type == EntryType::EntryConfChange && !data.is_empty() {
        return None;
    }
    Some(Entry { entry_type, term, index, context, data, ..Entry::default() })
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    let count = u32::try_from(count).expect("messages are smaller than 4 GiB");
    bytes.extend_from_slice(&count.to_le_bytes());
}

fn put_bytes(bytes: &mut Vec<u8>, part: &[u8]) {
    put_count(bytes, part.len());
    bytes.extend_from_slice(part);
}

/// Takes a message apart as a member does that receives it, and puts it together again. None if
/// the member would drop it. For fuzzing.
#[must_use]
pub fn reencode(bytes: &Bytes) -> Option<Bytes> {
    PeerMessage::decode(bytes).map(|message| message.encode())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::{Member, MemberChange};

    fn messages() -> Vec<PeerMessage> {
        let entry = |index, data: &'static str| Entry {
            term: 3,
            index,
            context: Bytes::from_static(b"context"),
            data: data.into(),
            ..Entry::default()
        };
        let mut append = Message { from: 1, to: 2, term: 3, index: 8, ..Message::default() };
        append.set_msg_type(MessageType::MsgAppend);
        append.set_entries(vec![entry(9, "a"), entry(10, "")].into());
        let mut answer = Message { from: 2, to: 1, term: 3, reject: true, ..Message::default() };
        answer.set_msg_type(MessageType::MsgAppendResponse);
        let member =
            Member { id: 5, peer_urls: vec!["http://a:1".to_owned()], ..Member::default() };
        vec![
            PeerMessage::Raft(Box::new(append)),
            PeerMessage::Raft(Box::new(answer)),
            PeerMessage::Question(7, Question::Renew(-3)),
            PeerMessage::Question(8, Question::Change(MemberChange::Add(member))),
            PeerMessage::Answer(7, Ok(Answer { granted: 10, remaining: -1 })),
            PeerMessage::Answer(8, Err(StoreError::TooManyLearners)),
            PeerMessage::Answer(9, Err(isopod_mvcc::Error::LeaseNotFound(77).into())),
            PeerMessage::NotTaken(1 << 40),
            PeerMessage::HashWanted(3, Span { revision: 9, compact_revision: -1 }),
            PeerMessage::Hash(3, HashOutcome::Hash(77)),
            PeerMessage::Hash(3, HashOutcome::Other),
            PeerMessage::Hash(3, HashOutcome::Nothing),
            PeerMessage::Hash(3, HashOutcome::Behind),
            PeerMessage::Differs(Difference { revision: 9, agreed_revision: 0 }),
            PeerMessage::Witness,
            PeerMessage::Held(9),
        ]
    }

    #[test]
    fn messages_read_back_and_nothing_shorter_or_longer_does() {
        for message in messages() {
            let bytes = message.encode();
            assert_eq!(PeerMessage::decode(&bytes), Some(message));
            for cut in 0..bytes.len() {
                assert_eq!(PeerMessage::decode(&bytes.slice(..cut)), None);
            }
            let longer = [&bytes[..], b"x"].concat();
            assert_eq!(PeerMessage::decode(&longer.into()), None);
        }
    }

    #[test]
    fn flipped_bits_never_panic() {
        for message in messages() {
            let bytes = message.encode();
            for at in 0..bytes.len() * 8 {
                let mut flipped = bytes.to_vec();
                flipped[at / 8] ^= 1 << (at % 8);
                // Only the absence of a panic counts.
                let _ = reencode(&flipped.into());
            }
        }
    }
}
