//! How long writes wait for the disk, by the prefix of their keys.

use bytes::Bytes;
use isopod_mvcc::{KeyRange, Operation, RangeEnd, Request, TxnRequest};

/// The durability that a write must reach before it is acknowledged. The stricter, the greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// Once it is in the log in memory: it comes to the disk along with something else.
    Memory,
    /// The same, but it is on the disk a heartbeat's time later.
    Batched,
    /// Once it is on the disks of a majority.
    #[default]
    Fsync,
}

/// The durability of keys by their prefixes; the longest prefix counts, and a key without one is
/// [`Durability::Fsync`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DurabilityRules(Vec<(Bytes, Durability)>);

impl DurabilityRules {
    /// Adds a rule. Returns false if the prefix already has one.
    pub fn add(&mut self, prefix: impl Into<Bytes>, durability: Durability) -> bool {
        let prefix = prefix.into();
        let is_new = self.0.iter().all(|(known, _)| *known != prefix);
        if is_new {
            self.0.push((prefix, durability));
        }
        is_new
    }

    /// The prefixes, as they were added.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, Durability)> {
        self.0.iter().map(|(prefix, durability)| (prefix, *durability))
    }

    /// Returns whether there is no rule.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The durability of a request: that of the strictest key it names. What names no key, such as
    /// a lease, is [`Durability::Fsync`].
    pub(crate) fn of(&self, request: &Request) -> Durability {
        if self.is_empty() {
            return Durability::Fsync;
        }
        match request {
            Request::Put(put) => self.of_key(&put.key),
            Request::Delete(delete) => self.of_range(&delete.range),
            Request::Txn(txn) => self.of_txn(txn).unwrap_or_default(),
            _ => Durability::Fsync,
        }
    }

    fn of_key(&self, key: &[u8]) -> Durability {
        let around = self.0.iter().filter(|(prefix, _)| key.starts_with(prefix));
        let longest = around.max_by_key(|(prefix, _)| prefix.len());
        longest.map_or(Durability::Fsync, |(_, durability)| *durability)
    }

    fn of_range(&self, range: &KeyRange) -> Durability {
        if range.end == RangeEnd::Single {
            return self.of_key(&range.key);
        }

        let around =
            self.0.iter().filter(|(prefix, _)| KeyRange::prefix(prefix.clone()).covers(range));
        let Some((outer, durability)) = around.max_by_key(|(prefix, _)| prefix.len()) else {
            return Durability::Fsync;
        };

        // Longer prefixes may begin within the range.
        let inner = self
            .0
            .iter()
            .filter(|(prefix, _)| prefix.len() > outer.len() && prefix.starts_with(outer));
        inner.map(|(_, durability)| *durability).fold(*durability, Durability::max)
    }

    /// None if it names no key.
    fn of_txn(&self, txn: &TxnRequest) -> Option<Durability> {
        let compared = txn.compare.iter().map(|compare| self.of_range(&compare.range));
        let operations = txn.success.iter().chain(&txn.failure);
        let touched = operations.filter_map(|operation| match operation {
            Operation::Range(range) => Some(self.of_range(&range.range)),
            Operation::Put(put) => Some(self.of_key(&put.key)),
            Operation::Delete(delete) => Some(self.of_range(&delete.range)),
            Operation::Txn(txn) => self.of_txn(txn),
        });
        compared.chain(touched).max()
    }
}

#[cfg(test)]
mod tests {
    use isopod_mvcc::{DeleteRequest, PutRequest};

    use super::Durability::{Batched, Fsync, Memory};
    use super::*;

    fn rules() -> DurabilityRules {
        let mut rules = DurabilityRules::default();
        for (prefix, durability) in
            [("/events/", Memory), ("/leases/", Batched), ("/events/kept/", Fsync)]
        {
            assert!(rules.add(prefix, durability));
        }
        assert!(!rules.add("/events/", Batched));
        rules
    }

    fn put(key: &'static str) -> PutRequest {
        PutRequest { key: key.into(), ..PutRequest::default() }
    }

    #[test]
    fn the_longest_prefix_of_a_key_counts() {
        for (key, durability) in [
            ("/events/a", Memory),
            ("/leases/a", Batched),
            ("/events/kept/a", Fsync),
            ("/events", Fsync),
            ("/pods/a", Fsync),
        ] {
            assert_eq!(rules().of(&Request::Put(put(key))), durability, "{key}");
        }
        assert_eq!(DurabilityRules::default().of(&Request::Put(put("/events/a"))), Fsync);
        assert_eq!(rules().of(&Request::LeaseRevoke(1)), Fsync);
    }

    #[test]
    fn a_range_is_as_strict_as_what_may_be_in_it() {
        for (range, durability) in [
            (KeyRange::prefix("/leases/"), Batched),
            (KeyRange::prefix("/leases/node"), Batched),
            (KeyRange::new("/leases/a", "/leases0"), Batched),
            (KeyRange::new("/leases/a", "/leases00"), Fsync),
            (KeyRange::prefix("/leases"), Fsync),
            (KeyRange::prefix("/events/"), Fsync),
            (KeyRange::all(), Fsync),
        ] {
            let delete = DeleteRequest { range: range.clone(), prev_kv: false };
            assert_eq!(rules().of(&Request::Delete(delete)), durability, "{range:?}");
        }
    }

    #[test]
    fn a_transaction_is_as_strict_as_its_strictest_key() {
        let txn = |keys: &[&'static str]| {
            let inner = TxnRequest {
                failure: keys.iter().map(|key| Operation::Put(put(key))).collect(),
                ..TxnRequest::default()
            };
            let success = vec![Operation::Txn(inner)];
            rules().of(&Request::Txn(TxnRequest { success, ..TxnRequest::default() }))
        };
        assert_eq!(txn(&["/events/a"]), Memory);
        assert_eq!(txn(&["/events/a", "/leases/a"]), Batched);
        assert_eq!(txn(&["/events/a", "/leases/a", "/pods/a"]), Fsync);
        assert_eq!(txn(&[]), Fsync);
    }
}
