//! Reads the nftables ruleset, other programs' tables included.

use crate::batch::{SUBSYSTEM, header};
use crate::{Error, Hook, INET, IPV4, IPV6, Result};
use isopod_netlink::{self as netlink, Attributes, Writer, text};
use std::fmt;

const NFT_MSG_GETCHAIN: u16 = 4;
const NFT_MSG_GETRULE: u16 = 7;
const NFT_MSG_GETSETELEM: u16 = 13;
const NFTA_CHAIN_TABLE: u16 = 1;
const NFTA_CHAIN_NAME: u16 = 3;
const NFTA_CHAIN_HOOK: u16 = 4;
const NFTA_CHAIN_POLICY: u16 = 5;
const NFTA_HOOK_HOOKNUM: u16 = 1;
const NFTA_RULE_TABLE: u16 = 1;
const NFTA_RULE_CHAIN: u16 = 2;
const NFTA_RULE_HANDLE: u16 = 3;
const NFTA_RULE_EXPRESSIONS: u16 = 4;
const NFTA_EXPR_NAME: u16 = 1;
const NFTA_EXPR_DATA: u16 = 2;
const NFTA_XT_NAME: u16 = 1;
const NFTA_IMMEDIATE_DATA: u16 = 2;
const NFTA_DATA_VERDICT: u16 = 2;
const NFTA_VERDICT_CODE: u16 = 1;
const NFTA_VERDICT_CHAIN: u16 = 2;
const NF_DROP: u32 = 0;
/// Length of `struct nfgenmsg`.
const HEADER_LENGTH: usize = 4;

/// A chain of the `ip`, `ip6` or `inet` family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The table's family.
    pub family: u8,
    /// The table's name.
    pub table: String,
    /// The chain's name.
    pub name: String,
    /// Whether it is a base chain on the forward hook.
    pub is_forward: bool,
    /// Whether it is a base chain on the input hook.
    pub is_input: bool,
    /// Whether its policy is `drop`.
    pub drops_by_default: bool,
}

impl Chain {
    /// Whether this is the `FORWARD` chain of iptables-nft or ip6tables-nft.
    pub fn is_iptables_forward(&self) -> bool {
        self.is_forward && self.family != INET && self.table == "filter" && self.name == "FORWARD"
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let family = match self.family {
            IPV4 => "ip",
            IPV6 => "ip6",
            _ => "inet",
        };
        write!(f, "{family} {} {}", self.table, self.name)
    }
}

/// A rule as the kernel reports it.
#[derive(Debug)]
pub struct StoredRule {
    /// Identifies the rule within its table.
    pub handle: u64,
    message: Vec<u8>,
}

/// The action of a rule that matches every packet.
#[derive(Debug, PartialEq, Eq)]
pub enum CatchAll {
    /// Drops or rejects.
    Block,
    /// Jumps or goes to a chain.
    Jump(String),
    /// Accepts or returns.
    Pass,
}

impl StoredRule {
    /// Returns the first string in the rule that starts with `prefix`. This finds a comment both
    /// in nft's user data and in iptables' `comment` match, and also finds interface names.
    pub fn find_text(&self, prefix: &str) -> Option<String> {
        let start = self.message.windows(prefix.len()).position(|w| w == prefix.as_bytes())?;
        Some(text(&self.message[start..]))
    }

    /// Returns the name and the attributes of each expression.
    pub(crate) fn expressions(&self) -> impl Iterator<Item = (String, &[u8])> {
        let list = Attributes::find(&self.message, HEADER_LENGTH, NFTA_RULE_EXPRESSIONS);
        Attributes::after(list.unwrap_or_default(), 0).map(|(_, expression)| {
            let find = |kind| Attributes::find(expression, 0, kind).unwrap_or_default();
            (text(find(NFTA_EXPR_NAME)), find(NFTA_EXPR_DATA))
        })
    }

    /// Returns the rule's action if it has one and no condition.
    pub fn catch_all(&self) -> Option<CatchAll> {
        for (name, data) in self.expressions() {
            let extension = || Attributes::find(data, 0, NFTA_XT_NAME).map(text);
            match name.as_str() {
                "counter" | "log" => {}
                "match" if extension()? == "comment" => {}
                "reject" => return Some(CatchAll::Block),
                "target" if extension()? == "REJECT" => return Some(CatchAll::Block),
                "immediate" => return verdict(data),
                _ => return None,
            }
        }
        None
    }
}

fn verdict(immediate: &[u8]) -> Option<CatchAll> {
    let data = Attributes::find(immediate, 0, NFTA_IMMEDIATE_DATA)?;
    let verdict = Attributes::find(data, 0, NFTA_DATA_VERDICT)?;
    if let Some(chain) = Attributes::find(verdict, 0, NFTA_VERDICT_CHAIN) {
        return Some(CatchAll::Jump(text(chain)));
    }
    let code = be32(Attributes::find(verdict, 0, NFTA_VERDICT_CODE)?)?;
    Some(if code == NF_DROP { CatchAll::Block } else { CatchAll::Pass })
}

/// Lists the chains that IP packets traverse.
pub fn chains() -> Result<Vec<Chain>> {
    let mut request = Writer::default();
    request.message((SUBSYSTEM << 8) | NFT_MSG_GETCHAIN, netlink::DUMP, |w| w.raw(&header(0, 0)));
    let messages = dump(&request, "list nftables chains")?;
    Ok(messages.iter().filter_map(|message| read_chain(message)).collect())
}

fn read_chain(message: &[u8]) -> Option<Chain> {
    let family = *message.first().filter(|family| [INET, IPV4, IPV6].contains(family))?;
    let find = |kind| Attributes::find(message, HEADER_LENGTH, kind);
    let hook = find(NFTA_CHAIN_HOOK).and_then(|hook| Attributes::find(hook, 0, NFTA_HOOK_HOOKNUM));
    Some(Chain {
        family,
        table: text(find(NFTA_CHAIN_TABLE)?),
        name: text(find(NFTA_CHAIN_NAME)?),
        is_forward: hook.and_then(be32) == Some(Hook::Forward as u32),
        is_input: hook.and_then(be32) == Some(Hook::Input as u32),
        drops_by_default: find(NFTA_CHAIN_POLICY).and_then(be32) == Some(NF_DROP),
    })
}

/// Lists the rules of one chain, or of the whole table, in order. A missing chain has none.
pub fn rules(family: u8, table: &str, chain: Option<&str>) -> Result<Vec<StoredRule>> {
    let mut request = Writer::default();
    request.message((SUBSYSTEM << 8) | NFT_MSG_GETRULE, netlink::DUMP, |w| {
        w.raw(&header(family, 0));
        w.put_text(NFTA_RULE_TABLE, table);
        if let Some(chain) = chain {
            w.put_text(NFTA_RULE_CHAIN, chain);
        }
    });
    let read = |message: Vec<u8>| {
        let handle = Attributes::find(&message, HEADER_LENGTH, NFTA_RULE_HANDLE)?;
        Some(StoredRule { handle: u64::from_be_bytes(handle.try_into().ok()?), message })
    };
    Ok(dump(&request, "list nftables rules")?.into_iter().filter_map(read).collect())
}

/// Lists the keys of a set, each with its data if the set is a map.
pub fn elements(family: u8, table: &str, set: &str) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let value = |element: &[u8], kind| {
        let nested = Attributes::find(element, 0, kind).unwrap_or_default();
        Attributes::find(nested, 0, 1).unwrap_or_default().to_vec()
    };
    let elements = stored_elements(family, table, set)?;
    Ok(elements.iter().map(|element| (value(element, 1), value(element, 2))).collect())
}

/// Lists the attributes of each element of a set.
pub(crate) fn stored_elements(family: u8, table: &str, set: &str) -> Result<Vec<Vec<u8>>> {
    const NFTA_SET_ELEM_LIST_ELEMENTS: u16 = 3;
    let mut request = Writer::default();
    request.message((SUBSYSTEM << 8) | NFT_MSG_GETSETELEM, netlink::DUMP, |w| {
        w.raw(&header(family, 0));
        w.put_text(1, table);
        w.put_text(2, set);
    });
    let messages = dump(&request, "list the elements of an nftables set")?;
    let lists = messages.iter().filter_map(|message| {
        Attributes::find(message, HEADER_LENGTH, NFTA_SET_ELEM_LIST_ELEMENTS)
    });
    let elements = lists.flat_map(|list| Attributes::after(list, 0));
    Ok(elements.map(|(_, element)| element.to_vec()).collect())
}

fn dump(request: &Writer, action: &str) -> Result<Vec<Vec<u8>>> {
    crate::open()?.dump(request).map_err(Error::during(action))
}

pub(crate) fn be32(value: &[u8]) -> Option<u32> {
    value.try_into().ok().map(u32::from_be_bytes)
}
