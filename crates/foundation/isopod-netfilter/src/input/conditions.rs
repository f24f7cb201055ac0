//! Runs one rule's expressions on the first packet of a [`Connection`].
//!
//! The numbers of attributes and keys are those of `linux/netfilter/nf_tables.h`.

use std::cmp::Ordering;

use isopod_netlink::{Attributes, text};

use super::{Connection, xtables};
use crate::Result;
use crate::ruleset::{self, Chain, StoredRule, be32};

pub(super) const TCP_SYN: u8 = 0x02;
/// The bit of a new connection, in nftables' and in xtables' masks of states.
pub(super) const STATE_NEW: u32 = 0x8;
const TCP: u8 = 6;
/// The verdict's register and sixteen words of data.
const REGISTER_BYTES: usize = 80;

/// The reasons why a rule may match or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Doubts {
    /// It depends on an address, a mark, or another interface.
    pub(super) is_for_some_sources: bool,
    /// It has a condition that is not understood.
    pub(super) is_unknown: bool,
    /// It matches because of the destination port.
    pub(super) names_port: bool,
}

impl Doubts {
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            is_for_some_sources: self.is_for_some_sources || other.is_for_some_sources,
            is_unknown: self.is_unknown || other.is_unknown,
            names_port: self.names_port || other.names_port,
        }
    }

    pub(super) fn is_certain(self) -> bool {
        !self.is_for_some_sources && !self.is_unknown
    }

    /// Notes a test of a value, and returns whether the rule may still match.
    pub(super) fn note(&mut self, origin: Origin, holds: bool) -> bool {
        match origin {
            Origin::Known => return holds,
            Origin::Port if !holds => return false,
            Origin::Port => self.names_port = true,
            Origin::Interface if holds => {}
            Origin::Interface | Origin::Source => self.is_for_some_sources = true,
            Origin::Unknown => self.is_unknown = true,
        }
        true
    }
}

/// The origin of a value that a rule tests, from the best known to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    Known,
    Port,
    /// The input interface. Visitors may also come by another one.
    Interface,
    /// A value that differs between visitors.
    Source,
    Unknown,
}

#[derive(Debug)]
pub(super) enum Verdict {
    Accept,
    Block,
    Return,
    Jump(String),
    Goto(String),
}

/// Returns the rule's verdict, unless it has none or cannot match.
pub(super) fn run(
    rule: &StoredRule,
    base: &Chain,
    connection: &Connection<'_>,
) -> Result<Option<(Doubts, Verdict)>> {
    let mut registers = Registers::new();
    let mut doubts = Doubts::default();

    for (name, data) in rule.expressions() {
        let expression = Expression(data);
        let mut verdict = None;
        let mut may_match = true;

        match name.as_str() {
            "meta" => registers.load(expression.number(1), meta(expression.number(2), connection)),
            "ct" => registers.load(expression.number(1), conntrack(expression.number(2))),
            "payload" => registers.load(expression.number(1), payload(expression, connection)),
            "bitwise" => registers.bitwise(expression),
            "cmp" => may_match = registers.compare(expression, &mut doubts),
            "range" => may_match = registers.range(expression, &mut doubts),
            "lookup" => {
                let elements =
                    ruleset::stored_elements(base.family, &base.table, &expression.text(1))?;
                (may_match, verdict) = registers.look_up(expression, &elements, &mut doubts);
            }
            "match" => {
                let info = expression.bytes(3);
                may_match = xtables::may_match(&expression.text(1), info, connection, &mut doubts);
            }
            // A single visitor stays below every limit. A flag turns the test into "over".
            "limit" => may_match = expression.number(5) != Some(1),
            "immediate" => verdict = Expression(expression.bytes(2)).verdict(),
            "reject" => verdict = Some(Verdict::Block),
            "target" if expression.text(1) == "REJECT" => verdict = Some(Verdict::Block),
            "queue" => verdict = Some(Verdict::Accept),
            "counter" | "log" | "target" => {}
            _ => {
                // It may have loaded any register.
                registers = Registers::new();
                doubts.is_unknown = true;
            }
        }

        if !may_match {
            return Ok(None);
        }
        if let Some(verdict) = verdict {
            return Ok(Some((doubts, verdict)));
        }
    }
    Ok(None)
}

/// The attributes of an expression, or of a part of one.
#[derive(Clone, Copy)]
struct Expression<'a>(&'a [u8]);

impl<'a> Expression<'a> {
    fn bytes(self, kind: u16) -> &'a [u8] {
        Attributes::find(self.0, 0, kind).unwrap_or_default()
    }

    fn number(self, kind: u16) -> Option<u32> {
        be32(self.bytes(kind))
    }

    fn text(self, kind: u16) -> String {
        text(self.bytes(kind))
    }

    /// Returns the `NFTA_DATA_VALUE` in a nested attribute.
    fn value(self, kind: u16) -> &'a [u8] {
        Self(self.bytes(kind)).bytes(1)
    }

    /// Reads `NFTA_DATA_VERDICT`. `continue` is no verdict.
    fn verdict(self) -> Option<Verdict> {
        let verdict = Self(self.bytes(2));
        match verdict.number(1)?.cast_signed() {
            0 => Some(Verdict::Block),
            1 => Some(Verdict::Accept),
            -3 => Some(Verdict::Jump(verdict.text(2))),
            -4 => Some(Verdict::Goto(verdict.text(2))),
            -5 => Some(Verdict::Return),
            _ => None,
        }
    }
}

/// A loaded value. Only its length counts if it is not known.
type Loaded = (Origin, Vec<u8>);

fn meta(key: Option<u32>, connection: &Connection<'_>) -> Loaded {
    const PROTOCOL: u32 = 1;
    const MARK: u32 = 3;
    const IIF: u32 = 4;
    const IIFNAME: u32 = 6;
    const NFPROTO: u32 = 15;
    const L4PROTO: u32 = 16;
    const PKTTYPE: u32 = 19;
    const IIFGROUP: u32 = 21;

    let (family, ether_type) = match connection.is_v6 {
        true => (crate::IPV6, 0x86dd_u16),
        false => (crate::IPV4, 0x0800),
    };
    match key {
        Some(PROTOCOL) => (Origin::Known, ether_type.to_be_bytes().into()),
        Some(NFPROTO) => (Origin::Known, vec![family]),
        Some(L4PROTO) => (Origin::Known, vec![TCP]),
        Some(PKTTYPE) => (Origin::Known, vec![libc::PACKET_HOST]),
        Some(IIF) => (Origin::Interface, connection.interface_index.to_ne_bytes().into()),
        Some(IIFNAME) => {
            let mut name = connection.interface.as_bytes().to_vec();
            name.resize(libc::IFNAMSIZ, 0);
            (Origin::Interface, name)
        }
        Some(MARK | IIFGROUP) => (Origin::Source, vec![0; 4]),
        _ => (Origin::Unknown, vec![0; 4]),
    }
}

fn conntrack(key: Option<u32>) -> Loaded {
    const STATE: u32 = 0;
    const STATUS: u32 = 2;

    match key {
        Some(STATE) => (Origin::Known, STATE_NEW.to_ne_bytes().into()),
        Some(STATUS) => (Origin::Known, vec![0; 4]),
        _ => (Origin::Unknown, vec![0; 4]),
    }
}

fn payload(expression: Expression<'_>, connection: &Connection<'_>) -> Loaded {
    const NETWORK: u32 = 1;
    const TRANSPORT: u32 = 2;

    let [base, offset, length] = [2, 3, 4].map(|kind| expression.number(kind).unwrap_or_default());
    let (protocol_at, source_at, destination_at) =
        if connection.is_v6 { (6, 8, 24) } else { (9, 12, 16) };
    let unknown = vec![0; (length as usize).min(REGISTER_BYTES)];

    match (base, offset, length) {
        (NETWORK, at, 1) if at == protocol_at => (Origin::Known, vec![TCP]),
        (NETWORK, at, _) if at == source_at || at == destination_at => (Origin::Source, unknown),
        (TRANSPORT, 0, 2) => (Origin::Source, unknown),
        (TRANSPORT, 2, 2) => (Origin::Port, connection.port.to_be_bytes().into()),
        (TRANSPORT, 13, 1) => (Origin::Known, vec![TCP_SYN]),
        _ => (Origin::Unknown, unknown),
    }
}

/// The registers' bytes, each with its origin.
struct Registers([(Origin, u8); REGISTER_BYTES]);

impl Registers {
    fn new() -> Self {
        Self([(Origin::Unknown, 0); REGISTER_BYTES])
    }

    /// Registers 1 to 4 have 16 bytes. Those from 8 on are the same memory in words.
    fn offset(register: u32) -> usize {
        (if register < 8 { register * 16 } else { (register - 4) * 4 }) as usize
    }

    /// Stores a value, padded to whole words. An expression that sets a field has no register.
    fn load(&mut self, register: Option<u32>, (origin, mut bytes): Loaded) {
        let Some(register) = register else { return };
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        for (slot, byte) in self.0.iter_mut().skip(Self::offset(register)).zip(bytes) {
            *slot = (origin, byte);
        }
    }

    fn read(&self, register: Option<u32>, length: usize) -> Loaded {
        let slots = self.0.iter().skip(Self::offset(register.unwrap_or_default())).take(length);
        let origin = slots.clone().map(|(origin, _)| *origin).max().unwrap_or(Origin::Unknown);
        (origin, slots.map(|(_, byte)| *byte).collect())
    }

    fn bitwise(&mut self, expression: Expression<'_>) {
        let (mask, xor) = (expression.value(4), expression.value(5));
        // Shifts have no mask.
        if mask.is_empty() {
            return self.load(expression.number(2), (Origin::Unknown, vec![0; 4]));
        }
        let (origin, bytes) = self.read(expression.number(1), mask.len());
        let bytes = bytes.iter().zip(mask).zip(xor).map(|((byte, mask), xor)| (byte & mask) ^ xor);
        self.load(expression.number(2), (origin, bytes.collect()));
    }

    fn compare(&self, expression: Expression<'_>, doubts: &mut Doubts) -> bool {
        const TESTS: [fn(Ordering) -> bool; 6] = [
            Ordering::is_eq,
            Ordering::is_ne,
            Ordering::is_lt,
            Ordering::is_le,
            Ordering::is_gt,
            Ordering::is_ge,
        ];
        let constant = expression.value(3);
        let (origin, value) = self.read(expression.number(1), constant.len());
        let test = expression.number(2).and_then(|operator| TESTS.get(operator as usize));
        doubts.note(origin, test.is_some_and(|test| test(value.as_slice().cmp(constant))))
    }

    fn range(&self, expression: Expression<'_>, doubts: &mut Doubts) -> bool {
        let (first, last) = (expression.value(3), expression.value(4));
        let (origin, value) = self.read(expression.number(1), first.len());
        let is_inverted = expression.number(2) == Some(1);
        doubts.note(origin, (first..=last).contains(&value.as_slice()) != is_inverted)
    }

    /// Returns whether the rule may match, and the verdict if the set is a map of verdicts.
    fn look_up(
        &mut self,
        expression: Expression<'_>,
        elements: &[Vec<u8>],
        doubts: &mut Doubts,
    ) -> (bool, Option<Verdict>) {
        let elements = Vec::from_iter(elements.iter().map(|element| Expression(element)));
        let is_inverted = expression.number(5) == Some(1);
        let Some(length) = elements.iter().map(|element| element.value(1).len()).max() else {
            return (is_inverted, None);
        };

        let (origin, key) = self.read(expression.number(2), length);
        let found = find(&elements, &key);
        let may_match = doubts.note(origin, found.is_some() != is_inverted);

        let destination = expression.number(3);
        let is_verdict_map = destination == Some(0);
        if !is_verdict_map {
            self.load(destination, (Origin::Unknown, vec![0; 16]));
            // A key such as `address . port` may open this port to some.
            doubts.names_port |= origin > Origin::Interface && self.has_port(expression, length);
            return (may_match, None);
        }
        let verdict = match origin {
            Origin::Source | Origin::Unknown => Some(Verdict::Accept),
            _ => found.and_then(|element| Expression(element.bytes(2)).verdict()),
        };
        (may_match, verdict)
    }

    fn has_port(&self, lookup: Expression<'_>, length: usize) -> bool {
        let start = Self::offset(lookup.number(2).unwrap_or_default());
        self.0.iter().skip(start).take(length).any(|(origin, _)| *origin == Origin::Port)
    }
}

/// Returns the element of a set that holds `key`.
fn find<'a>(elements: &[Expression<'a>], key: &[u8]) -> Option<Expression<'a>> {
    const KEY: u16 = 1;
    const FLAGS: u16 = 3;
    const KEY_END: u16 = 10;
    let is_end = |element: &Expression<'_>| element.number(FLAGS).is_some_and(|it| it & 1 != 0);

    // An interval is an element for its start and one after its end. At one key, a start wins.
    if elements.iter().any(is_end) {
        let before = elements.iter().filter(|element| element.value(KEY) <= key);
        let nearest = before.max_by_key(|element| (element.value(KEY), !is_end(element)));
        return nearest.filter(|element| !is_end(element)).copied();
    }

    // An interval of a concatenation is one element, with bounds for each field.
    let holds = |element: &&Expression<'_>| {
        let first = element.value(KEY);
        let last = Some(element.value(KEY_END)).filter(|last| !last.is_empty()).unwrap_or(first);
        let bounds = first.chunks(4).zip(last.chunks(4));
        !first.is_empty()
            && bounds.zip(key.chunks(4)).all(|((first, last), word)| (first..=last).contains(&word))
    };
    elements.iter().find(holds).copied()
}
