//! Announcements: bytes that travel through the log to every member and change no state.
//!
//! An announcement is encoded as a transaction without an actor and without operations, whose only
//! comparison carries the bytes. A member of an older version applies it as the no-op that it is,
//! and no client can forge one, because a client's command always has an actor.

use bytes::Bytes;
use isopod_mvcc::{Command, Compare, CompareResult, CompareTarget, KeyRange, Request, TxnRequest};

/// The key of the comparison; its last byte is the version of this encoding.
const KEY: &[u8] = b"\0isopod/announcement/1";

/// Receives announcements on the thread that applies the log. It must not block or use the store.
pub(crate) type Subscriber = Box<dyn Fn(&[u8]) + Send + Sync>;

pub(crate) fn encode(payload: Bytes) -> Command {
    let compare = Compare {
        range: KeyRange::single(KEY),
        result: CompareResult::Equal,
        target: CompareTarget::Value(payload),
    };
    Command::internal(Request::Txn(TxnRequest { compare: vec![compare], ..TxnRequest::default() }))
}

pub(crate) fn decode(command: &Command) -> Option<&[u8]> {
    let (None, Request::Txn(txn)) = (&command.actor, &command.request) else { return None };
    match txn.compare.as_slice() {
        [Compare { range, target: CompareTarget::Value(payload), .. }] if range.key == KEY => {
            Some(payload)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use isopod_mvcc::{Actor, State};

    use super::*;

    #[test]
    fn changes_nothing_and_cannot_come_from_a_client() {
        let mut command = encode("news".into());
        assert_eq!(decode(&command), Some(&b"news"[..]));
        let mut state = State::new();
        let before = state.revision();
        assert_eq!(state.apply(2, 1, &command).revision, before);
        command.actor = Some(Actor { user: String::new(), auth_revision: 1 });
        assert_eq!(decode(&command), None);
    }
}
