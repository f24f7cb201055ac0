//! A cache of the replies that the resolver built itself, which saves parsing and encoding.
//!
//! A reply is a function of the query and the cached objects. It needs no expiry, because the
//! cache is emptied whenever an object changes.

use std::collections::HashMap;
use std::sync::Mutex;

use isopod_base::lock;
use isopod_dns_server::Action;

/// Pods choose the names, so a full cache is emptied. With [`MESSAGE_MAX_BYTES`], it stays below
/// 5 MiB.
const ENTRIES_MAX: usize = 4096;
const MESSAGE_MAX_BYTES: usize = 512;

/// The header's layout is in RFC 1035, section 4.1.1.
const ID_BYTES: usize = 2;
const TRUNCATED: u8 = 0x02;

/// Replies to UDP queries, by the query without its ID.
#[derive(Default)]
pub(super) struct Replies(Mutex<HashMap<Box<[u8]>, Vec<u8>>>);

impl Replies {
    /// Returns the reply that an equal query got, or else what `decide` returns.
    pub(super) fn get_or(&self, query: &[u8], decide: impl FnOnce() -> Action) -> Action {
        let Some((id, key)) = query.split_first_chunk::<ID_BYTES>() else { return decide() };

        // The lock is held during `decide`, so that a reply from old objects cannot be stored
        // after the `clear` that follows their change.
        let mut replies = lock(&self.0);
        if let Some(reply) = replies.get(key) {
            let mut reply = reply.clone();
            reply[..ID_BYTES].copy_from_slice(id);
            return Action::Reply(reply);
        }

        let action = decide();
        if let Action::Reply(reply) = &action
            && query.len().max(reply.len()) <= MESSAGE_MAX_BYTES
            && is_same_for_each_id(reply)
        {
            if replies.len() >= ENTRIES_MAX {
                replies.clear();
            }
            replies.insert(key.into(), reply.clone());
        }
        action
    }

    /// Forgets all replies. Call it after a change of the objects.
    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }
}

/// Several answers are rotated by the query's ID, to spread the clients.
fn is_same_for_each_id(reply: &[u8]) -> bool {
    let [_, _, flags, _, _, _, high, low, ..] = *reply else { return false };
    let answer_count = u16::from_be_bytes([high, low]);
    answer_count <= 1 && flags & TRUNCATED == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(id: u8, flags: u8, answers: u8) -> Vec<u8> {
        vec![0, id, flags, 0, 0, 1, 0, answers, 0, 0, 0, 0]
    }

    /// Returns the cached reply to a query.
    fn cached(replies: &Replies, query: &[u8]) -> Option<Vec<u8>> {
        match replies.get_or(query, || Action::Forward) {
            Action::Reply(reply) => Some(reply),
            _ => None,
        }
    }

    #[test]
    fn only_a_reply_that_is_not_rotated_is_reused() {
        for (flags, answers, is_reused) in
            [(0x80, 0, true), (0x80, 1, true), (0x80, 2, false), (0x82, 1, false)]
        {
            let replies = Replies::default();
            replies.get_or(&header(1, 0, 0), || Action::Reply(header(1, flags, answers)));

            let expected = is_reused.then(|| header(2, flags, answers));
            assert_eq!(cached(&replies, &header(2, 0, 0)), expected, "{flags} {answers}");
            assert_eq!(cached(&replies, &header(2, 1, 0)), None);

            replies.clear();
            assert_eq!(cached(&replies, &header(2, 0, 0)), None);
        }
    }

    #[test]
    fn distinct_queries_do_not_grow_it_past_the_limit() {
        let replies = Replies::default();
        for number in 0..=ENTRIES_MAX {
            let query = [header(1, 0, 0), number.to_be_bytes().into()].concat();
            replies.get_or(&query, || Action::Reply(header(1, 0x80, 0)));
        }
        assert_eq!(lock(&replies.0).len(), 1);
    }
}
