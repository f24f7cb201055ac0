//! One application's keys, settings and pushes as a value, and the merge of two servers' changes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::access::Access;
use crate::keys::PublicKey;
use crate::source::Pushes;

/// All that a server, or a cluster, has of an application apart from the pushed files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    /// The keys and settings, by account name. A server leaves out an account that it cannot read,
    /// and the merge then keeps that account as it is.
    pub accounts: BTreeMap<String, Access>,
    /// The deployments.
    pub pushes: Pushes,
    /// The keys that were removed, which a server must not bring back with its first exchange.
    pub revoked: BTreeSet<PublicKey>,
}

impl Snapshot {
    /// Merges a server's changes into this shared snapshot. `base` is the server's state at its last
    /// exchange, and `now` is its present state.
    pub fn merge(&mut self, base: &Self, now: &Self) {
        self.merge_accounts(base, now);
        self.merge_pushes(&base.pushes, &now.pushes);
    }

    fn merge_accounts(&mut self, base: &Self, now: &Self) {
        for (name, present) in &now.accounts {
            let is_first_exchange = !base.accounts.contains_key(name);
            let earlier = base.accounts.get(name).cloned().unwrap_or_default();
            let shared = self.accounts.entry(name.clone()).or_default();

            // At its first exchange, a server may still have keys that were revoked elsewhere. Later,
            // a new key was added on purpose, which also lifts its revocation.
            let not_new = if is_first_exchange { &self.revoked } else { &earlier.keys };
            let added = &present.keys - not_new;
            let removed = &earlier.keys - &present.keys;
            shared.keys = &(&shared.keys - &removed) | &added;
            self.revoked = &(&self.revoked - &added) | &removed;

            if let Some(settings) = &present.settings {
                merge_map(
                    shared.settings.get_or_insert_default(),
                    &earlier.settings.unwrap_or_default(),
                    settings,
                );
            }
        }
        self.accounts.retain(|_, access| *access != Access::default());
    }

    fn merge_pushes(&mut self, base: &Pushes, now: &Pushes) {
        // A server that has lost its files must not erase them for the others. It gets them back.
        if now.last.is_none() {
            return;
        }
        let shared = &mut self.pushes;
        merge_map(&mut shared.releases, &base.releases, &now.releases);

        // Clocks are compared only if another server has also deployed since `base`, as can happen
        // before the first exchange. The later deployment then wins.
        let is_unchallenged = shared.time_s == base.time_s;
        if now != base && (is_unchallenged || now.time_s >= shared.time_s) {
            shared.last.clone_from(&now.last);
            shared.time_s = now.time_s;
            if now.tip != base.tip {
                shared.tip.clone_from(&now.tip);
            }
        }
    }
}

/// Applies to `shared` the removals, additions and changes that lead from `base` to `now`.
fn merge_map<T: Clone + PartialEq>(
    shared: &mut BTreeMap<String, T>,
    base: &BTreeMap<String, T>,
    now: &BTreeMap<String, T>,
) {
    shared.retain(|name, _| now.contains_key(name) || !base.contains_key(name));
    let changed = now.iter().filter(|(name, value)| base.get(*name) != Some(value));
    shared.extend(changed.map(|(name, value)| (name.clone(), value.clone())));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::tests::key;
    use crate::source::Deployment;

    /// `?` is an account that cannot be read.
    fn with_keys(letters: &str) -> Snapshot {
        let keys = || Access { keys: letters.chars().map(key).collect(), settings: None };
        let accounts = (letters != "?").then(|| ("me".to_owned(), keys())).into_iter().collect();
        Snapshot { accounts, ..Snapshot::default() }
    }

    #[test]
    fn a_revoked_key_stays_revoked_and_a_new_one_spreads() {
        for (shared, base, now, expected) in [
            ("a", "a", "ab", "ab"),
            ("ab", "ab", "b", "b"),
            ("b", "ab", "ab", "b"),
            ("ac", "ab", "bd", "cd"),
            ("a", "?", "", "a"),
            ("a", "a", "?", "a"),
        ] {
            let mut merged = with_keys(shared);
            merged.merge(&with_keys(base), &with_keys(now));
            assert_eq!(
                merged.accounts,
                with_keys(expected).accounts,
                "{shared}, with {base} to {now}"
            );
        }

        let mut merged = with_keys("ab");
        merged.merge(&with_keys("ab"), &with_keys("b"));
        merged.merge(&with_keys("?"), &with_keys("ac"));
        assert_eq!(merged.accounts, with_keys("bc").accounts, "a server that is upgraded later");
    }

    #[test]
    fn the_last_push_wins_also_with_a_slow_clock() {
        let pushed = |time_s: u64| {
            let last = (time_s > 0)
                .then(|| Deployment { version: time_s.to_string(), ..Deployment::default() });
            Snapshot { pushes: Pushes { last, time_s, ..Pushes::default() }, ..Snapshot::default() }
        };
        for (shared, base, now, expected) in
            [(0, 0, 5, 5), (5, 5, 3, 3), (3, 5, 5, 3), (5, 0, 3, 5), (5, 5, 0, 5)]
        {
            let mut merged = pushed(shared);
            merged.merge(&pushed(base), &pushed(now));
            assert_eq!(merged, pushed(expected), "{shared}, with {base} to {now}");
        }
    }
}
