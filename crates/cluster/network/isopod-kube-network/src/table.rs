//! An nftables table as data, and the transaction that turns one state of it into another.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use isopod_netfilter::{Batch, Field, Hook, INET, Rule, SetType, octets};

/// The sets and chains of a table, without the sets' elements.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// The sets and maps by name.
    pub sets: BTreeMap<String, SetType>,
    /// The chains by name.
    pub chains: BTreeMap<String, Chain>,
}

/// The desired state of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The sets and chains.
    pub layout: Layout,
    /// The sets' elements.
    pub elements: BTreeSet<Element>,
}

/// A chain with its rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// The type, hook and priority of a base chain.
    pub hook: Option<(&'static str, Hook, i32)>,
    /// The rules in order.
    pub rules: Vec<Rule>,
}

/// An element of a set or map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Element {
    /// The set's name.
    pub set: Cow<'static, str>,
    /// The key.
    pub key: Vec<u8>,
    /// The value in a map; empty in a set.
    pub data: Vec<u8>,
}

impl Element {
    pub(crate) fn member(set: impl Into<Cow<'static, str>>, key: Vec<u8>) -> Self {
        Self { set: set.into(), key, data: Vec::new() }
    }
}

impl Layout {
    pub(crate) fn add_set(&mut self, name: &str, key: &[Field], data: &[Field]) -> &mut SetType {
        let types = |fields: &[Field]| fields.iter().map(|field| field.data_type()).collect();
        let set = SetType { key: types(key), data: types(data), dynamic_size: None };
        self.sets.entry(name.to_owned()).or_insert(set)
    }

    pub(crate) fn hook(&mut self, chain: &str, kind: &'static str, hook: Hook, priority: i32) {
        self.chain(chain).hook = Some((kind, hook, priority));
    }

    pub(crate) fn chain(&mut self, name: &str) -> &mut Chain {
        self.chains.entry(name.to_owned()).or_default()
    }

    pub(crate) fn add_rule(&mut self, chain: &str, rule: Rule) {
        self.chain(chain).rules.push(rule);
    }
}

/// Builds the transaction from the layout `old` to `new`. Without `old`, it replaces whatever
/// table of that name exists.
pub fn transaction(
    table: &str,
    (old, new): (Option<&Layout>, &Layout),
    removed: &[Element],
    added: &[Element],
) -> Batch {
    let mut batch = Batch::new(INET, table);
    let empty = Layout::default();
    let old = old.unwrap_or_else(|| {
        batch.add_table();
        batch.delete_table();
        batch.add_table();
        &empty
    });
    for (name, set) in new.sets.iter().filter(|(name, _)| !old.sets.contains_key(*name)) {
        batch.add_set(name, set);
    }
    for (name, chain) in new.chains.iter().filter(|(name, _)| !old.chains.contains_key(*name)) {
        match chain.hook {
            Some((kind, hook, priority)) => batch.add_chain(name, kind, hook, priority),
            None => batch.add_regular_chain(name),
        }
    }
    for (name, _) in old.chains.iter().filter(|(name, chain)| new.chains.get(*name) != Some(chain))
    {
        batch.flush_chain(name);
    }
    for (set, elements) in by_set(removed) {
        let keys: Vec<_> = elements.into_iter().map(|(key, _)| key).collect();
        batch.delete_elements(set, &keys);
    }
    for (set, elements) in by_set(added) {
        batch.add_elements(set, &elements);
    }
    for (name, chain) in
        new.chains.iter().filter(|(name, chain)| old.chains.get(*name) != Some(chain))
    {
        chain.rules.iter().for_each(|rule| batch.add_rule(name, rule));
    }
    for name in old.chains.keys().filter(|name| !new.chains.contains_key(*name)) {
        batch.delete_chain(name);
    }
    for name in old.sets.keys().filter(|name| !new.sets.contains_key(*name)) {
        batch.delete_set(name);
    }
    batch
}

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

fn by_set(elements: &[Element]) -> BTreeMap<&str, Pairs> {
    let mut sets: BTreeMap<&str, Pairs> = BTreeMap::new();
    for Element { set, key, data } in elements {
        sets.entry(set).or_default().push((key.clone(), data.clone()));
    }
    sets
}

/// Encodes the parts of a key that are present. Each part fills whole 4-byte registers.
pub(crate) fn key(address: Option<IpAddr>, protocol: Option<u8>, port: Option<u16>) -> Vec<u8> {
    let mut key = address.map(octets).unwrap_or_default();
    key.extend(protocol.into_iter().flat_map(|protocol| [protocol, 0, 0, 0]));
    key.extend(port.map(u16::to_be_bytes).into_iter().flat_map(|[high, low]| [high, low, 0, 0]));
    key
}

/// Returns the suffix of an address family's sets.
pub(crate) fn suffix(v6: bool) -> char {
    if v6 { '6' } else { '4' }
}
