//! The subset of nft(8)'s files that a host firewall needs. It does no IO.
//!
//! A file is understood completely or refused. Sets are constant here, so a rule with a set becomes
//! one rule for each element.

mod error;
mod parser;
mod rule;
mod tokens;

use std::io;

pub use self::error::{ParseError, RulesetError};

/// The places of the main file, as on Fedora and on Debian. The first that exists is loaded.
pub const RULESET_FILES: [&str; 2] = ["/etc/sysconfig/nftables.conf", "/etc/nftables.conf"];

/// The tables of a file and of those that it includes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Ruleset {
    /// The tables, in the order of their first definition.
    pub tables: Vec<Table>,
    /// The paths of the files that were read.
    pub files: Vec<String>,
}

/// A table.
#[derive(Debug, PartialEq, Eq)]
pub struct Table {
    /// The packets that it sees.
    pub family: Family,
    /// Its name.
    pub name: String,
    /// Its chains.
    pub chains: Vec<Chain>,
}

/// The family of a table, with the value of its `NFPROTO_` constant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// IPv4 and IPv6.
    Inet = 1,
    /// IPv4.
    Ip = 2,
    /// IPv6.
    Ip6 = 10,
}

/// A chain of the type `filter`, or a regular one.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// Its name.
    pub name: String,
    /// The `NF_INET_` number of the hook, and the priority.
    pub hook: Option<(u32, i32)>,
    /// Whether the policy is `drop`.
    pub drops: bool,
    /// The expressions of each rule.
    pub rules: Vec<Vec<Expression>>,
}

/// A step of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expression {
    /// Ends the rule unless a field passes a test, or if it does and `is_negated` is set.
    Match {
        /// The part of the packet.
        field: Field,
        /// The test, with values in the field's byte order.
        test: Test,
        /// Whether the operator is `!=`.
        is_negated: bool,
    },
    /// `counter`.
    Counter,
    /// `log`, with its prefix.
    Log(Option<String>),
    /// `limit rate`.
    Limit {
        /// The packets in each period.
        rate: u64,
        /// The period.
        period_s: u64,
        /// The packets that may come at once.
        burst: u32,
        /// Whether the packets over the rate match.
        is_over: bool,
    },
    /// `reject`, with its `NFT_REJECT_` type and ICMP code.
    Reject(u32, u8),
    /// The end of a rule.
    Verdict(Verdict),
}

/// A part of a packet or of its metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// The metadata with this `NFT_META_` key.
    Meta(u32),
    /// The connection's property with this `NFT_CT_` key.
    Connection(u32),
    /// The bytes at this offset of the network header, and their number.
    Network(u32, u32),
    /// The bytes at this offset of the transport header, and their number.
    Transport(u32, u32),
}

/// A test of a [`Field`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Test {
    /// It starts with these bytes.
    Equal(Vec<u8>),
    /// It is in the network with this address and mask.
    Prefix(Vec<u8>, Vec<u8>),
    /// It is in this inclusive range.
    Range(Vec<u8>, Vec<u8>),
    /// It has one of these bits.
    AnyBit(u32),
}

/// The next place of a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// `accept`.
    Accept,
    /// `drop`.
    Drop,
    /// `return`.
    Return,
    /// `jump`.
    Jump(String),
    /// `goto`.
    Goto(String),
}

impl Ruleset {
    /// Parses the file at `path`. `read` returns the text of a file, or the reason why it cannot.
    pub fn parse(
        path: &str,
        read: &dyn Fn(&str) -> io::Result<String>,
    ) -> Result<Self, RulesetError> {
        parser::parse(path, read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Ruleset, RulesetError> {
        Ruleset::parse("/main", &|path| match path {
            "/main" => Ok(text.into()),
            "/ports" => Ok("define WEB = { 80, 443 }".into()),
            _ => Err(io::ErrorKind::NotFound.into()),
        })
    }

    fn chain(lines: &str) -> Result<Vec<Vec<Expression>>, RulesetError> {
        let text = format!(
            "include \"/ports\"\ntable inet t {{\nset none {{ type inet_service; }}\nchain c {{\n{lines}\n}}\n}}"
        );
        Ok(parse(&text)?.tables.remove(0).chains.remove(0).rules)
    }

    #[test]
    fn a_set_means_the_same_as_its_elements() {
        for (short, long) in [
            (
                "tcp dport { ssh,\n$WEB, } drop",
                "tcp dport 22 drop; tcp dport 80 drop; tcp dport 443 drop",
            ),
            (
                "ct state vmap { new : accept, invalid: drop }",
                "ct state new accept; ct state invalid drop",
            ),
            ("ct state { established, related } accept", "ct state established,related accept"),
            ("iifname != { a, \"b\" } drop", "iifname != a iifname != b drop"),
            ("tcp dport @none accept", ""),
        ] {
            assert_eq!(chain(short).unwrap(), chain(long).unwrap(), "{short}");
        }
    }

    #[test]
    fn a_file_is_refused_unless_all_of_it_is_understood() {
        for line in [
            "type nat hook postrouting priority 100",
            "policy drop",
            "masquerade",
            "tcp dport 65536 accept",
            "tcp dport 9-1 accept",
            "tcp dport > 9 accept",
            "tcp dport $ABSENT accept",
            "tcp dport $WEB limit rate 1/second accept",
            "tcp flags syn accept",
            "ip saddr ::1 accept",
            "ip saddr 10.0.0.0/33 accept",
            "ct status != dnat drop",
            "iifname sixteen-letters-0 drop",
            "accept counter",
            "jump absent",
            "log prefix \"open",
        ] {
            assert!(chain(line).is_err_and(|error| error.line >= 5), "{line}");
        }
        for text in [
            "table bridge t {}",
            "table inet isopod {}",
            "table ip t { chain c { ip6 saddr ::1 drop; }; }",
            "table inet t { set s { flags dynamic; }; }",
            "table inet t { chain c {",
            "add rule inet t c drop",
            "include \"/absent\"",
            "include \"/main\"",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
