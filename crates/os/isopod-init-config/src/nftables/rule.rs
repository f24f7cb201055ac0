//! The matches and statements of one rule.

use std::net::IpAddr;

use super::parser::{Constants, MAX_RULES};
use super::tokens::{Tokens, unsupported};
use super::{Expression, Family, Field, ParseError, Test, Verdict};

const NFT_META_IIFNAME: Field = Field::Meta(6);
const NFT_META_OIFNAME: Field = Field::Meta(7);
const NFT_META_NFPROTO: Field = Field::Meta(15);
const NFT_META_L4PROTO: Field = Field::Meta(16);
const NFT_CT_STATE: Field = Field::Connection(0);
const NFT_CT_STATUS: Field = Field::Connection(2);
const NFT_REJECT_ICMP_UNREACH: u32 = 0;
const NFT_REJECT_TCP_RST: u32 = 1;
const NFT_REJECT_ICMPX_UNREACH: u32 = 2;
const IFNAMSIZ: usize = 16;
const MAX_PREFIX_BYTES: usize = 127;
/// The limit on the expressions of a rule. The kernel takes 128, and a match needs up to three.
const MAX_EXPRESSIONS: usize = 42;

const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const ICMPV6: u8 = 58;

type Names = &'static [(&'static str, u16)];

const FAMILIES: Names = &[("ipv4", 2), ("ipv6", 10)];
const STATES: Names =
    &[("invalid", 1), ("established", 2), ("related", 4), ("new", 8), ("untracked", 64)];
const STATUSES: Names = &[("snat", 16), ("dnat", 32)];
const PERIODS: [(&str, u64); 4] = [("second", 1), ("minute", 60), ("hour", 3600), ("day", 86_400)];
const ICMPX_CODES: Names =
    &[("no-route", 0), ("port-unreachable", 1), ("host-unreachable", 2), ("admin-prohibited", 3)];
#[rustfmt::skip]
const PROTOCOLS: Names = &[
    ("icmp", 1), ("igmp", 2), ("tcp", 6), ("udp", 17), ("gre", 47), ("esp", 50), ("ah", 51),
    ("icmpv6", 58), ("ipv6-icmp", 58), ("vrrp", 112), ("sctp", 132),
];
#[rustfmt::skip]
const SERVICES: Names = &[
    ("ssh", 22), ("smtp", 25), ("domain", 53), ("bootps", 67), ("bootpc", 68), ("http", 80),
    ("ntp", 123), ("https", 443), ("dhcpv6-client", 546), ("dhcpv6-server", 547),
];
#[rustfmt::skip]
const ICMP_TYPES: Names = &[
    ("echo-reply", 0), ("destination-unreachable", 3), ("redirect", 5), ("echo-request", 8),
    ("router-advertisement", 9), ("router-solicitation", 10), ("time-exceeded", 11),
    ("parameter-problem", 12),
];
#[rustfmt::skip]
const ICMPV6_TYPES: Names = &[
    ("destination-unreachable", 1), ("packet-too-big", 2), ("time-exceeded", 3),
    ("parameter-problem", 4), ("echo-request", 128), ("echo-reply", 129),
    ("mld-listener-query", 130), ("mld-listener-report", 131), ("mld-listener-done", 132),
    ("nd-router-solicit", 133), ("nd-router-advert", 134), ("nd-neighbor-solicit", 135),
    ("nd-neighbor-advert", 136), ("nd-redirect", 137), ("mld2-listener-report", 143),
];

/// The left side of a match.
struct Selector {
    field: Field,
    kind: Kind,
    /// The protocols that a packet must have for the field to exist.
    network: Option<Family>,
    transport: Option<u8>,
}

#[derive(Clone, Copy)]
enum Kind {
    Interface,
    /// An IP address of so many bytes.
    Address(usize),
    /// A number of so many bytes.
    Number(usize, Names),
    Flags(Names),
}

/// The rules that the words so far stand for.
struct Expansion {
    family: Family,
    rules: Vec<Vec<Expression>>,
}

/// Reads a rule, and returns one for each combination of its sets' elements.
pub(super) fn parse(
    tokens: &mut Tokens<'_>,
    family: Family,
    constants: &Constants,
) -> Result<Vec<Vec<Expression>>, ParseError> {
    let mut expansion = Expansion { family, rules: vec![Vec::new()] };
    let mut is_decided = false;
    while !tokens.is_at_end_of_statement() {
        match tokens.next()? {
            "comment" => drop(tokens.word()?),
            word if is_decided => return Err(ParseError::AfterVerdict(word.into())),
            word => is_decided = expansion.statement(word, tokens, constants)?,
        }
    }

    // Each copy of the rule would count its own packets, and so multiply the rate.
    let is_limit = |expression: &Expression| matches!(expression, Expression::Limit { .. });
    if expansion.rules.len() > 1 && expansion.rules[0].iter().any(is_limit) {
        return Err(ParseError::LimitWithSet);
    }
    Ok(expansion.rules)
}

impl Expansion {
    /// Adds a match or a statement, and returns whether it ends the rule.
    fn statement(
        &mut self,
        word: &str,
        tokens: &mut Tokens<'_>,
        constants: &Constants,
    ) -> Result<bool, ParseError> {
        let expression = match word {
            "counter" => {
                // `nft list ruleset` prints the counts.
                for key in ["packets", "bytes"] {
                    tokens.take(key).then(|| tokens.word()).transpose()?;
                }
                Expression::Counter
            }
            "log" => match tokens.take("prefix").then(|| tokens.word()).transpose()? {
                Some(prefix) if prefix.len() > MAX_PREFIX_BYTES => {
                    return Err(ParseError::LogPrefixTooLong);
                }
                prefix => Expression::Log(prefix.map(Into::into)),
            },
            "limit" => limit(tokens)?,
            "reject" => self.reject(tokens)?,
            "accept" | "drop" | "return" | "jump" | "goto" => {
                Expression::Verdict(verdict(word, tokens)?)
            }
            _ => return self.add_match(&selector(word, tokens)?, tokens, constants),
        };
        let is_final = matches!(expression, Expression::Verdict(_) | Expression::Reject(..));
        self.add(expression)?;
        Ok(is_final)
    }

    /// Adds a match, and returns whether it is a verdict map.
    fn add_match(
        &mut self,
        selector: &Selector,
        tokens: &mut Tokens<'_>,
        constants: &Constants,
    ) -> Result<bool, ParseError> {
        let Selector { field, kind, network, transport } = *selector;
        self.require(network, transport)?;
        let matching = |value: &str, is_negated| {
            Ok::<_, ParseError>(Expression::Match { field, test: kind.test(value)?, is_negated })
        };

        // In nft, a map or `!=` compares all bits of the status, which is hardly ever meant.
        if field != NFT_CT_STATUS && tokens.take("vmap") {
            let mut branches = Vec::new();
            tokens.expect("{")?;
            tokens.list(|tokens| {
                let key = matching(tokens.word()?, false)?;
                tokens.expect(":")?;
                branches.push(vec![key, Expression::Verdict(verdict(tokens.next()?, tokens)?)]);
                Ok(())
            })?;
            return self.branch(&branches).map(|()| true);
        }

        let is_negated = field != NFT_CT_STATUS && !tokens.take("==") && tokens.take("!=");
        let mut values = constants.values(tokens)?;
        if let Kind::Flags(names) = kind {
            while tokens.take(",") {
                values.push(tokens.word()?.into());
            }
            let bits =
                values.iter().try_fold(0, |bits, name| named(names, name).map(|bit| bits | bit))?;
            self.add(Expression::Match { field, test: Test::AnyBit(bits.into()), is_negated })?;
        } else if is_negated {
            values.iter().try_for_each(|value| self.add(matching(value, true)?))?;
        } else {
            let branches = values.iter().map(|value| Ok(vec![matching(value, false)?]));
            self.branch(&branches.collect::<Result<Vec<_>, ParseError>>()?)?;
        }
        Ok(false)
    }

    /// Adds the tests of the protocols that a field belongs to.
    fn require(
        &mut self,
        network: Option<Family>,
        transport: Option<u8>,
    ) -> Result<(), ParseError> {
        let equal = |field, byte| Expression::Match {
            field,
            test: Test::Equal(vec![byte]),
            is_negated: false,
        };
        match network.filter(|network| *network != self.family) {
            Some(network) if self.family == Family::Inet => {
                self.add(equal(NFT_META_NFPROTO, network as u8))?
            }
            Some(_) => return Err(ParseError::FieldOfOtherFamily),
            None => {}
        }
        transport.map_or(Ok(()), |protocol| self.add(equal(NFT_META_L4PROTO, protocol)))
    }

    fn reject(&mut self, tokens: &mut Tokens<'_>) -> Result<Expression, ParseError> {
        if !tokens.take("with") {
            // "Port unreachable" in each family's numbering.
            return Ok(match self.family {
                Family::Inet => Expression::Reject(NFT_REJECT_ICMPX_UNREACH, 1),
                Family::Ip => Expression::Reject(NFT_REJECT_ICMP_UNREACH, 3),
                Family::Ip6 => Expression::Reject(NFT_REJECT_ICMP_UNREACH, 4),
            });
        }
        match tokens.next()? {
            "tcp" => {
                tokens.expect("reset")?;
                self.require(None, Some(TCP))?;
                Ok(Expression::Reject(NFT_REJECT_TCP_RST, 0))
            }
            "icmpx" if self.family == Family::Inet => {
                tokens.take("type");
                Ok(Expression::Reject(
                    NFT_REJECT_ICMPX_UNREACH,
                    named(ICMPX_CODES, tokens.word()?)? as u8,
                ))
            }
            other => Err(unsupported(other)),
        }
    }

    fn add(&mut self, expression: Expression) -> Result<(), ParseError> {
        self.branch(&[vec![expression]])
    }

    /// Continues each rule with each of the branches.
    fn branch(&mut self, branches: &[Vec<Expression>]) -> Result<(), ParseError> {
        if self.rules.len().saturating_mul(branches.len()) > MAX_RULES {
            return Err(ParseError::RuleTooLarge);
        }
        let continued =
            |rule| branches.iter().map(move |branch| [rule, branch.as_slice()].concat());
        self.rules = self.rules.iter().map(Vec::as_slice).flat_map(continued).collect();
        if self.rules.iter().any(|rule| rule.len() > MAX_EXPRESSIONS) {
            return Err(ParseError::TooManyMatches);
        }
        Ok(())
    }
}

fn selector(word: &str, tokens: &mut Tokens<'_>) -> Result<Selector, ParseError> {
    let (header, name) = match word {
        "iif" | "iifname" | "oif" | "oifname" => ("meta", word),
        "meta" | "ct" | "ip" | "ip6" | "tcp" | "udp" | "th" | "icmp" | "icmpv6" => {
            (word, tokens.next()?)
        }
        _ => return Err(unsupported(word)),
    };
    let (field, kind) = match (header, name) {
        ("meta", "iif" | "iifname") => (NFT_META_IIFNAME, Kind::Interface),
        ("meta", "oif" | "oifname") => (NFT_META_OIFNAME, Kind::Interface),
        ("meta", "nfproto") => (NFT_META_NFPROTO, Kind::Number(1, FAMILIES)),
        ("meta", "l4proto") => (NFT_META_L4PROTO, Kind::Number(1, PROTOCOLS)),
        ("ct", "state") => (NFT_CT_STATE, Kind::Flags(STATES)),
        ("ct", "status") => (NFT_CT_STATUS, Kind::Flags(STATUSES)),
        ("ip", "protocol") => (Field::Network(9, 1), Kind::Number(1, PROTOCOLS)),
        ("ip", "saddr") => (Field::Network(12, 4), Kind::Address(4)),
        ("ip", "daddr") => (Field::Network(16, 4), Kind::Address(4)),
        ("ip6", "nexthdr") => (Field::Network(6, 1), Kind::Number(1, PROTOCOLS)),
        ("ip6", "saddr") => (Field::Network(8, 16), Kind::Address(16)),
        ("ip6", "daddr") => (Field::Network(24, 16), Kind::Address(16)),
        ("tcp" | "udp" | "th", "sport") => (Field::Transport(0, 2), Kind::Number(2, SERVICES)),
        ("tcp" | "udp" | "th", "dport") => (Field::Transport(2, 2), Kind::Number(2, SERVICES)),
        ("icmp", "type") => (Field::Transport(0, 1), Kind::Number(1, ICMP_TYPES)),
        ("icmpv6", "type") => (Field::Transport(0, 1), Kind::Number(1, ICMPV6_TYPES)),
        _ => return Err(unsupported(&format!("{header} {name}"))),
    };
    let (network, transport) = match header {
        "ip" => (Some(Family::Ip), None),
        "ip6" => (Some(Family::Ip6), None),
        "icmp" => (Some(Family::Ip), Some(ICMP)),
        "icmpv6" => (Some(Family::Ip6), Some(ICMPV6)),
        "tcp" => (None, Some(TCP)),
        "udp" => (None, Some(UDP)),
        _ => (None, None),
    };
    Ok(Selector { field, kind, network, transport })
}

impl Kind {
    fn test(self, value: &str) -> Result<Test, ParseError> {
        let test = match self {
            Self::Flags(names) => Some(Test::AnyBit(named(names, value)?.into())),
            Self::Interface => interface(value).map(Test::Equal),
            Self::Address(length) => match value.split_once('/') {
                Some((host, bits)) => address(host, length).and_then(|host| prefix(&host, bits)),
                None => equal_or_range(value, |text| address(text, length)),
            },
            Self::Number(length, names) => {
                equal_or_range(value, |text| number(text, length, names))
            }
        };
        test.ok_or_else(|| ParseError::FieldValue(value.into()))
    }
}

fn equal_or_range(value: &str, bytes: impl Fn(&str) -> Option<Vec<u8>>) -> Option<Test> {
    bytes(value).map(Test::Equal).or_else(|| {
        let (first, last) = value.split_once('-')?;
        let (first, last) = (bytes(first)?, bytes(last)?);
        (first <= last).then_some(Test::Range(first, last))
    })
}

/// Returns a name padded with zeros, or only the part before a final `*`.
fn interface(name: &str) -> Option<Vec<u8>> {
    let mut bytes = name.strip_suffix('*').unwrap_or(name).as_bytes().to_vec();
    // To nft, `iif 1` is an index.
    let is_index = bytes.iter().all(u8::is_ascii_digit);
    if is_index || bytes.len() >= IFNAMSIZ || bytes.contains(&b'\\') {
        return None;
    }
    if !name.ends_with('*') {
        bytes.resize(IFNAMSIZ, 0);
    }
    Some(bytes)
}

fn address(text: &str, length: usize) -> Option<Vec<u8>> {
    let octets = match text.parse().ok()? {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    (octets.len() == length).then_some(octets)
}

fn prefix(address: &[u8], bits: &str) -> Option<Test> {
    let bits = bits.parse::<usize>().ok().filter(|bits| *bits <= address.len() * 8)?;
    let mask_byte = |index: usize| (0xff00_u16 >> bits.saturating_sub(index * 8).min(8)) as u8;
    let mask: Vec<u8> = (0..address.len()).map(mask_byte).collect();
    Some(Test::Prefix(address.iter().zip(&mask).map(|(byte, mask)| byte & mask).collect(), mask))
}

fn number(text: &str, length: usize, names: Names) -> Option<Vec<u8>> {
    // To nft, a leading zero means octal.
    let decimal = || text.parse().ok().filter(|number: &u16| number.to_string() == text);
    let bytes = named(names, text).ok().or_else(decimal)?.to_be_bytes();
    let (high, low) = bytes.split_at(bytes.len() - length);
    high.iter().all(|byte| *byte == 0).then(|| low.to_vec())
}

fn named(names: Names, word: &str) -> Result<u16, ParseError> {
    let entry = names.iter().find(|(name, _)| *name == word);
    entry.map(|(_, value)| *value).ok_or_else(|| unsupported(word))
}

fn verdict(word: &str, tokens: &mut Tokens<'_>) -> Result<Verdict, ParseError> {
    match word {
        "accept" => Ok(Verdict::Accept),
        "drop" => Ok(Verdict::Drop),
        "return" => Ok(Verdict::Return),
        "jump" => Ok(Verdict::Jump(tokens.word()?.into())),
        "goto" => Ok(Verdict::Goto(tokens.word()?.into())),
        _ => Err(unsupported(word)),
    }
}

/// Reads `rate [over] N/PERIOD [burst N packets]`.
fn limit(tokens: &mut Tokens<'_>) -> Result<Expression, ParseError> {
    tokens.expect("rate")?;
    let is_over = tokens.take("over");
    let word = tokens.word()?;
    let (rate, period) = word.split_once('/').unwrap_or_default();
    let rate = rate.parse().ok().filter(|rate| *rate > 0);
    let period_s = PERIODS.iter().find(|(name, _)| *name == period).map(|(_, seconds)| *seconds);
    let (rate, period_s) = rate.zip(period_s).ok_or_else(|| ParseError::Rate(word.into()))?;

    let mut burst = 5;
    if tokens.take("burst") {
        burst = tokens.word()?.parse().map_err(|_| ParseError::Burst)?;
        tokens.expect("packets")?;
    }
    Ok(Expression::Limit { rate, period_s, burst, is_over })
}
