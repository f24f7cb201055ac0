//! Requests to the leader, which alone knows the leases' remaining times and the live members.

use isopod_mvcc::LeaseId;

use crate::bytes_reader::Reader;
use crate::error::StoreError;
use crate::membership::MemberChange;

/// A question to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Question {
    /// Keep a lease alive.
    Renew(LeaseId),
    /// A query for a lease's TTL.
    Times(LeaseId),
    /// Change the members.
    Change(MemberChange),
}

/// The leader's answer. Both numbers are 0 where it only says that something is done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Answer {
    /// A lease's time to live in seconds.
    pub(crate) granted: i64,
    /// The remaining time.
    pub(crate) remaining: i64,
}

const RENEW: u8 = 1;
const TIMES: u8 = 2;
const CHANGE: u8 = 3;

impl Question {
    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Renew(id) => {
                bytes.push(RENEW);
                bytes.extend_from_slice(&id.to_le_bytes());
            }
            Self::Times(id) => {
                bytes.push(TIMES);
                bytes.extend_from_slice(&id.to_le_bytes());
            }
            Self::Change(change) => {
                bytes.push(CHANGE);
                bytes.extend_from_slice(&change.encode());
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        Some(match reader.u8()? {
            RENEW => Self::Renew(reader.u64()?.cast_signed()),
            TIMES => Self::Times(reader.u64()?.cast_signed()),
            CHANGE => Self::Change(MemberChange::read(reader)?),
            _ => return None,
        })
    }

    /// Whether asking twice does no harm.
    pub(crate) fn may_repeat(&self) -> bool {
        !matches!(self, Self::Change(_))
    }
}

const GOOD: u8 = 0;
const LEASE_NOT_FOUND: u8 = 1;

/// The refusals that a leader gives, by their numbers less two.
const REFUSALS: [StoreError; 18] = [
    StoreError::NotLeader,
    StoreError::NoLeader,
    StoreError::Timeout,
    StoreError::TimeoutLeaderFail,
    StoreError::Stopped,
    StoreError::TooManyRequests,
    StoreError::DiskFull,
    StoreError::MemberNotFound,
    StoreError::MemberExists,
    StoreError::PeerUrlExists,
    StoreError::LearnerNotReady,
    StoreError::MemberNotLearner,
    StoreError::TooManyLearners,
    StoreError::NotEnoughStarted,
    StoreError::Unhealthy,
    StoreError::TooManyWitnesses,
    StoreError::RoleIsFixed,
    StoreError::OnlyWitness,
];

pub(super) fn encode_answer(answer: &Result<Answer, StoreError>, bytes: &mut Vec<u8>) {
    let (kind, first, second) = match answer {
        Ok(Answer { granted, remaining }) => (GOOD, *granted, *remaining),
        Err(StoreError::State(isopod_mvcc::Error::LeaseNotFound(id))) => (LEASE_NOT_FOUND, *id, 0),
        Err(error) => {
            let known = REFUSALS.iter().position(|refusal| refusal == error);
            // What has no number is not the asker's fault, and nothing is known of the outcome.
            (known.map_or(4, |at| at as u8 + 2), 0, 0)
        }
    };
    bytes.push(kind);
    bytes.extend_from_slice(&first.to_le_bytes());
    bytes.extend_from_slice(&second.to_le_bytes());
}

pub(super) fn decode_answer(reader: &mut Reader<'_>) -> Option<Result<Answer, StoreError>> {
    let kind = reader.u8()?;
    let first = reader.u64()?.cast_signed();
    let second = reader.u64()?.cast_signed();
    Some(match kind {
        GOOD => Ok(Answer { granted: first, remaining: second }),
        LEASE_NOT_FOUND => Err(isopod_mvcc::Error::LeaseNotFound(first).into()),
        number => Err(REFUSALS.get(usize::from(number) - 2)?.clone()),
    })
}
