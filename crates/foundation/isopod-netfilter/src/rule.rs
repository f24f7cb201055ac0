//! Rules: what the kernel's small machine does with a packet, instruction by instruction.

use crate::{DataType, Subnet, octets};
use isopod_netlink::Writer;
use std::time::Duration;

/// A register: four of 16 bytes, or the same as sixteen of 4 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Register(u32);

impl Register {
    /// The first of 16 bytes.
    pub const FIRST: Self = Self(1);

    /// The `index`th of 4 bytes; the 0th is where the first of 16 bytes begins.
    pub const fn word(index: u32) -> Self {
        Self(8 + index)
    }
}

/// Which end of the way of a packet is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The sender, or the input interface.
    Source,
    /// The receiver, or the output interface.
    Destination,
}

/// One part of a set's key or of a map's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// An address of the packet; `true` is IPv6.
    Address(Direction, bool),
    /// An address of the connection before NAT; `true` is IPv6.
    OriginalAddress(Direction, bool),
    /// The transport protocol.
    Protocol,
    /// The destination port.
    Port,
    /// The destination port before NAT.
    OriginalPort,
    /// A random number below this one.
    Random(u32),
}

impl Field {
    /// Returns the type of the field in a set's declaration.
    pub fn data_type(self) -> DataType {
        match self {
            Self::Address(_, false) | Self::OriginalAddress(_, false) => DataType::Ipv4,
            Self::Address(_, true) | Self::OriginalAddress(_, true) => DataType::Ipv6,
            Self::Protocol => DataType::Protocol,
            Self::Port | Self::OriginalPort => DataType::Service,
            Self::Random(_) => DataType::Mark,
        }
    }
}

const META_MARK: u32 = 3;
const META_IIFNAME: u32 = 6;
const META_OIFNAME: u32 = 7;
const META_NFPROTO: u32 = 15;
const META_L4PROTO: u32 = 16;
const META_IIFGROUP: u32 = 21;
const META_OIFGROUP: u32 = 22;
const META_IIFKIND: u32 = 26;
const META_OIFKIND: u32 = 27;
const NFTA_RULE_EXPRESSIONS: u16 = 4;
const NFTA_RULE_USERDATA: u16 = 7;
const CT_STATE: u32 = 0;
const CT_STATUS: u32 = 2;
const CT_PROTO_DST: u32 = 12;
const CT_SRC_IP: u32 = 19;
const CT_SRC_IP6: u32 = 21;
const STATE_NEW: u32 = 0x8;
const ESTABLISHED_OR_RELATED: u32 = 0x6;
const DESTINATION_CHANGED: u32 = 0x20;
const LOCAL: u32 = 2;
const EQUAL: u32 = 0;
const NOT_EQUAL: u32 = 1;
const LESS_OR_EQUAL: u32 = 3;
const GREATER_OR_EQUAL: u32 = 5;
const TRANSPORT_HEADER: u32 = 2;
const DROP: u32 = 0;
const ACCEPT: u32 = 1;
const NFT_JUMP: u32 = -3_i32 as u32;
const NFT_GOTO: u32 = -4_i32 as u32;
const NFT_RETURN: u32 = -5_i32 as u32;
const NAME_LENGTH: usize = 16;

/// A rule in the making: conditions first, then what to do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    expressions: Vec<u8>,
    comment: Option<String>,
}

impl Rule {
    /// Starts a rule that matches every packet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Writes the rule's expressions and comment as attributes of a rule message.
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.nest(NFTA_RULE_EXPRESSIONS, |w| w.raw(&self.expressions));
        if let Some(comment) = &self.comment {
            // libnftnl's format: type 0, length, and the text with its terminating zero.
            let header = [0, comment.len() as u8 + 1];
            writer.put(NFTA_RULE_USERDATA, &[&header, comment.as_bytes(), &[0]].concat());
        }
    }

    /// Sets the comment that nft and iptables show, of at most 127 bytes.
    pub fn comment(self, comment: String) -> Self {
        Self { comment: Some(comment), ..self }
    }

    /// Counts packets and bytes.
    pub fn counter(self) -> Self {
        self.expression("counter", |_| {})
    }

    /// Matches packets whose input and output interfaces are both bridges.
    pub fn between_bridges(self) -> Self {
        [META_IIFKIND, META_OIFKIND].into_iter().fold(self, |rule, key| {
            rule.meta(key, Register::FIRST).compare(Register::FIRST, EQUAL, &padded("bridge"))
        })
    }

    fn expression(mut self, name: &str, body: impl FnOnce(&mut Writer)) -> Self {
        let mut writer = Writer::default();
        writer.nest(1, |w| {
            w.put_text(1, name);
            w.nest(2, body);
        });
        self.expressions.extend_from_slice(writer.bytes());
        self
    }

    fn meta(self, key: u32, register: Register) -> Self {
        self.expression("meta", |w| {
            w.put_be32(2, key);
            w.put_be32(1, register.0);
        })
    }

    fn compare(self, register: Register, operator: u32, value: &[u8]) -> Self {
        self.expression("cmp", |w| {
            w.put_be32(1, register.0);
            w.put_be32(2, operator);
            w.nest(3, |w| w.put(1, value));
        })
    }

    fn mask(self, register: Register, mask: &[u8]) -> Self {
        self.bitwise(register, mask, &vec![0; mask.len()])
    }

    fn bitwise(self, register: Register, mask: &[u8], xor: &[u8]) -> Self {
        self.expression("bitwise", |w| {
            w.put_be32(1, register.0);
            w.put_be32(2, register.0);
            w.put_be32(3, mask.len() as u32);
            w.nest(4, |w| w.put(1, mask));
            w.nest(5, |w| w.put(1, xor));
        })
    }

    fn payload(self, base: u32, offset: u32, length: u32, register: Register) -> Self {
        self.expression("payload", |w| {
            w.put_be32(1, register.0);
            w.put_be32(2, base);
            w.put_be32(3, offset);
            w.put_be32(4, length);
        })
    }

    /// Of IPv4 or of IPv6.
    pub fn family(self, v6: bool) -> Self {
        let family = if v6 { libc::AF_INET6 } else { libc::AF_INET };
        self.meta(META_NFPROTO, Register::FIRST).compare(Register::FIRST, EQUAL, &[family as u8])
    }

    /// Of a transport protocol by number.
    pub fn protocol(self, protocol: u8) -> Self {
        self.meta(META_L4PROTO, Register::FIRST).compare(Register::FIRST, EQUAL, &[protocol])
    }

    /// To a port, after `protocol`.
    pub fn port(self, port: u16) -> Self {
        self.load_port(Register::FIRST).compare(Register::FIRST, EQUAL, &port.to_be_bytes())
    }

    /// Matches the source port, after `protocol`.
    pub fn source_port(self, port: u16) -> Self {
        self.payload(TRANSPORT_HEADER, 0, 2, Register::FIRST).compare(
            Register::FIRST,
            EQUAL,
            &port.to_be_bytes(),
        )
    }

    /// Runs an xtables target, as iptables-nft does. `info` is the structure of its revision.
    pub fn xtables_target(self, name: &str, revision: u32, info: &[u8]) -> Self {
        self.expression("target", |w| {
            w.put_text(1, name);
            w.put_be32(2, revision);
            w.put(3, info);
        })
    }

    /// Matches an inclusive range of destination ports, after `protocol`.
    pub fn ports(self, first: u16, last: u16) -> Self {
        self.load_port(Register::FIRST)
            .compare(Register::FIRST, GREATER_OR_EQUAL, &first.to_be_bytes())
            .compare(Register::FIRST, LESS_OR_EQUAL, &last.to_be_bytes())
    }

    /// Matches an inclusive range of ICMP types, after `protocol`.
    pub fn icmp_types(self, first: u8, last: u8) -> Self {
        self.payload(TRANSPORT_HEADER, 0, 1, Register::FIRST)
            .compare(Register::FIRST, GREATER_OR_EQUAL, &[first])
            .compare(Register::FIRST, LESS_OR_EQUAL, &[last])
    }

    /// Matches packets whose mark has all of these bits, in the form that iptables-nft writes.
    pub fn marked(self, bits: u32) -> Self {
        self.meta(META_MARK, Register::FIRST).mask(Register::FIRST, &bits.to_ne_bytes()).compare(
            Register::FIRST,
            EQUAL,
            &bits.to_ne_bytes(),
        )
    }

    /// Sets or clears bits of the packet's mark.
    pub fn set_mark(self, bits: u32, on: bool) -> Self {
        let xor = if on { bits } else { 0 };
        self.meta(META_MARK, Register::FIRST)
            .bitwise(Register::FIRST, &(!bits).to_ne_bytes(), &xor.to_ne_bytes())
            .expression("meta", |w| {
                w.put_be32(2, META_MARK);
                w.put_be32(3, Register::FIRST.0);
            })
    }

    /// From or to this interface.
    pub fn interface(self, direction: Direction, name: &str) -> Self {
        self.compare_interface(direction, EQUAL, name)
    }

    /// From or to any other interface.
    pub fn other_interface(self, direction: Direction, name: &str) -> Self {
        self.compare_interface(direction, NOT_EQUAL, name)
    }

    fn compare_interface(self, direction: Direction, operator: u32, name: &str) -> Self {
        let key = match direction {
            Direction::Source => META_IIFNAME,
            Direction::Destination => META_OIFNAME,
        };
        self.meta(key, Register::FIRST).compare(Register::FIRST, operator, &padded(name))
    }

    /// From or to an interface in this group of interfaces.
    pub fn in_group(self, direction: Direction, group: u32) -> Self {
        self.compare_group(direction, EQUAL, group)
    }

    /// From or to an interface that is not in this group of interfaces.
    pub fn outside_group(self, direction: Direction, group: u32) -> Self {
        self.compare_group(direction, NOT_EQUAL, group)
    }

    fn compare_group(self, direction: Direction, operator: u32, group: u32) -> Self {
        let key = match direction {
            Direction::Source => META_IIFGROUP,
            Direction::Destination => META_OIFGROUP,
        };
        self.meta(key, Register::FIRST).compare(Register::FIRST, operator, &group.to_ne_bytes())
    }

    /// With an address in a network, after `family`.
    pub fn network(self, direction: Direction, network: &[u8], prefix: u8) -> Self {
        self.compare_network(direction, EQUAL, network, prefix)
    }

    /// Matches an address in a subnet, after `family`.
    pub fn in_subnet(self, direction: Direction, subnet: Subnet) -> Self {
        self.compare_network(direction, EQUAL, &octets(subnet.address()), subnet.prefix())
    }

    /// Matches an address outside a subnet, after `family`.
    pub fn outside_subnet(self, direction: Direction, subnet: Subnet) -> Self {
        self.compare_network(direction, NOT_EQUAL, &octets(subnet.address()), subnet.prefix())
    }

    fn compare_network(
        self,
        direction: Direction,
        operator: u32,
        network: &[u8],
        prefix: u8,
    ) -> Self {
        let mask = prefix_mask(network.len(), prefix);
        let masked: Vec<u8> = network.iter().zip(&mask).map(|(byte, mask)| byte & mask).collect();
        let rule = self.load_address(direction, network.len() == 16, Register::FIRST);
        let whole = usize::from(prefix) == network.len() * 8;
        let rule = if whole { rule } else { rule.mask(Register::FIRST, &mask) };
        rule.compare(Register::FIRST, operator, &masked)
    }

    /// With any other address than this one, after `family`.
    pub fn other_address(self, direction: Direction, address: &[u8]) -> Self {
        self.load_address(direction, address.len() == 16, Register::FIRST).compare(
            Register::FIRST,
            NOT_EQUAL,
            address,
        )
    }

    /// To an address of this machine.
    pub fn destination_is_local(self) -> Self {
        const FIB_DESTINATION_ADDRESS: u32 = 2;
        const FIB_ADDRESS_TYPE: u32 = 3;
        self.expression("fib", |w| {
            w.put_be32(3, FIB_DESTINATION_ADDRESS);
            w.put_be32(2, FIB_ADDRESS_TYPE);
            w.put_be32(1, Register::FIRST.0);
        })
        .compare(Register::FIRST, EQUAL, &LOCAL.to_ne_bytes())
    }

    /// Of a connection that is known, or an answer to one.
    pub fn known_connection(self) -> Self {
        self.connection(CT_STATE, ESTABLISHED_OR_RELATED)
    }

    /// Of a connection whose destination was changed: to a published port.
    pub fn destination_changed(self) -> Self {
        self.connection(CT_STATUS, DESTINATION_CHANGED)
    }

    /// Matches packets of a connection that has seen no reply.
    pub fn new_connection(self) -> Self {
        self.connection(CT_STATE, STATE_NEW)
    }

    fn connection(self, key: u32, bits: u32) -> Self {
        self.expression("ct", |w| {
            w.put_be32(2, key);
            w.put_be32(1, Register::FIRST.0);
        })
        .mask(Register::FIRST, &bits.to_ne_bytes())
        .compare(Register::FIRST, NOT_EQUAL, &[0; 4])
    }

    /// Loads an address of the packet.
    pub fn load_address(self, direction: Direction, v6: bool, register: Register) -> Self {
        let (offset, length) = match (direction, v6) {
            (Direction::Source, false) => (12, 4),
            (Direction::Destination, false) => (16, 4),
            (Direction::Source, true) => (8, 16),
            (Direction::Destination, true) => (24, 16),
        };
        const NETWORK_HEADER: u32 = 1;
        self.payload(NETWORK_HEADER, offset, length, register)
    }

    /// Loads the transport protocol.
    pub fn load_protocol(self, register: Register) -> Self {
        self.meta(META_L4PROTO, register)
    }

    /// Loads the destination port.
    pub fn load_port(self, register: Register) -> Self {
        self.payload(TRANSPORT_HEADER, 2, 2, register)
    }

    /// Loads a concatenation into the first registers.
    pub fn load(self, fields: &[Field]) -> Self {
        let mut word = 0;
        fields.iter().fold(self, |rule, &field| {
            let register = Register::word(word);
            word += words(&[field]);
            rule.load_field(field, register)
        })
    }

    fn load_field(self, field: Field, register: Register) -> Self {
        let original = |rule: Self, key: u32| {
            rule.expression("ct", |w| {
                w.put_be32(2, key);
                w.put_be32(1, register.0);
                w.put(3, &[0]);
            })
        };
        match field {
            Field::Address(direction, v6) => self.load_address(direction, v6, register),
            Field::OriginalAddress(direction, v6) => {
                let source = if v6 { CT_SRC_IP6 } else { CT_SRC_IP };
                original(self, source + u32::from(direction == Direction::Destination))
            }
            Field::Protocol => self.load_protocol(register),
            Field::Port => self.load_port(register),
            Field::OriginalPort => original(self, CT_PROTO_DST),
            Field::Random(modulus) => self.expression("numgen", |w| {
                const NFT_NG_RANDOM: u32 = 1;
                w.put_be32(1, register.0);
                w.put_be32(2, modulus);
                w.put_be32(3, NFT_NG_RANDOM);
            }),
        }
    }

    /// Matches if the concatenation of `key` is in a set.
    pub fn in_set(self, key: &[Field], set: &str) -> Self {
        self.membership(key, set, 0)
    }

    /// Matches if the concatenation of `key` is not in a set.
    pub fn outside_set(self, key: &[Field], set: &str) -> Self {
        const NFT_LOOKUP_F_INV: u32 = 1;
        self.membership(key, set, NFT_LOOKUP_F_INV)
    }

    fn membership(self, key: &[Field], set: &str, flags: u32) -> Self {
        self.load(key).expression("lookup", |w| {
            w.put_text(1, set);
            w.put_be32(2, Register::FIRST.0);
            w.put_be32(5, flags);
        })
    }

    /// Adds an element to a dynamic map, or restarts the timeout of the one that has this key.
    pub fn update_map(self, map: &str, key: &[Field], data: &[Field], timeout: Duration) -> Self {
        const NFT_DYNSET_OP_UPDATE: u32 = 1;
        self.load(&[key, data].concat()).expression("dynset", |w| {
            w.put_text(1, map);
            w.put_be32(3, NFT_DYNSET_OP_UPDATE);
            w.put_be32(4, Register::FIRST.0);
            w.put_be32(5, Register::word(words(key)).0);
            w.put(6, &(timeout.as_millis() as u64).to_be_bytes());
        })
    }

    /// Goes on if the key that begins in the first register is in a map, whose data take its
    /// place.
    pub fn look_up(self, map: &str) -> Self {
        self.expression("lookup", |w| {
            w.put_text(1, map);
            w.put_be32(2, Register::FIRST.0);
            w.put_be32(3, Register::FIRST.0);
        })
    }

    /// Changes the destination to the address in the first register and the port in `port`.
    pub fn change_destination(self, v6: bool, port: Register) -> Self {
        self.nat(1, v6, Some(port))
    }

    /// Changes the destination to this address of IPv4 and this port.
    pub fn fixed_destination(self, address: &[u8; 4], port: u16) -> Self {
        let address = address.to_vec();
        let port_bytes = port.to_be_bytes();
        let load = |register: Register, bytes: Vec<u8>| {
            move |w: &mut Writer| {
                w.put_be32(1, register.0);
                w.nest(2, |w| w.put(1, &bytes));
            }
        };
        self.expression("immediate", load(Register::FIRST, address))
            .expression("immediate", load(Register::word(1), port_bytes.to_vec()))
            .change_destination(false, Register::word(1))
    }

    /// Changes the source to an address.
    pub fn change_source(self, address: &[u8]) -> Self {
        let v6 = address.len() == 16;
        self.expression("immediate", |w| {
            w.put_be32(1, Register::FIRST.0);
            w.nest(2, |w| w.put(1, address));
        })
        .nat(0, v6, None)
    }

    /// Changes one end's IPv4 address to that in the first register, and keeps its port if it can.
    pub fn translate(self, direction: Direction) -> Self {
        self.nat(u32::from(direction == Direction::Destination), false, None)
    }

    fn nat(self, kind: u32, v6: bool, port: Option<Register>) -> Self {
        let family = if v6 { libc::AF_INET6 } else { libc::AF_INET };
        self.expression("nat", |w| {
            w.put_be32(1, kind);
            w.put_be32(2, family as u32);
            w.put_be32(3, Register::FIRST.0);
            if let Some(port) = port {
                w.put_be32(5, port.0);
            }
        })
    }

    /// Changes the source to the address of the interface that the packet leaves by.
    pub fn masquerade(self) -> Self {
        self.expression("masq", |_| {})
    }

    /// Lowers the segment size that a TCP handshake announces to what the packet's route carries:
    /// `tcp flags syn tcp option maxseg size set rt mtu`.
    pub fn clamp_mss(self) -> Self {
        const TCP_FLAGS_OFFSET: u32 = 13;
        const TCP_SYN: u8 = 0x02;
        const TCPOPT_MAXSEG: u8 = 2;
        const NFT_RT_TCPMSS: u32 = 3;
        const NFT_BYTEORDER_HTON: u32 = 1;
        const NFT_EXTHDR_OP_TCPOPT: u32 = 1;

        let register = Register::FIRST;
        self.protocol(libc::IPPROTO_TCP as u8)
            .payload(TRANSPORT_HEADER, TCP_FLAGS_OFFSET, 1, register)
            .mask(register, &[TCP_SYN])
            .compare(register, NOT_EQUAL, &[0])
            .expression("rt", |w| {
                w.put_be32(1, register.0);
                w.put_be32(2, NFT_RT_TCPMSS);
            })
            .expression("byteorder", |w| {
                w.put_be32(1, register.0);
                w.put_be32(2, register.0);
                w.put_be32(3, NFT_BYTEORDER_HTON);
                w.put_be32(4, 2);
                w.put_be32(5, 2);
            })
            // The size is the two bytes after the option's kind and length.
            .expression("exthdr", |w| {
                w.put_be32(7, register.0);
                w.put(2, &[TCPOPT_MAXSEG]);
                w.put_be32(3, 2);
                w.put_be32(4, 2);
                w.put_be32(6, NFT_EXTHDR_OP_TCPOPT);
            })
    }

    /// Lets it pass this table.
    pub fn accept(self) -> Self {
        self.verdict(ACCEPT, None)
    }

    /// Lets it vanish.
    pub fn drop(self) -> Self {
        self.verdict(DROP, None)
    }

    /// Answers with a TCP reset, after `protocol`. For tables of the `inet` family.
    pub fn reject_with_reset(self) -> Self {
        const NFT_REJECT_TCP_RST: u32 = 1;
        self.expression("reject", |w| w.put_be32(1, NFT_REJECT_TCP_RST))
    }

    /// Answers with ICMP "port unreachable". For tables of the `inet` family.
    pub fn reject(self) -> Self {
        const NFT_REJECT_ICMPX_UNREACH: u32 = 2;
        const NFT_REJECT_ICMPX_PORT_UNREACH: u8 = 1;
        self.expression("reject", |w| {
            w.put_be32(1, NFT_REJECT_ICMPX_UNREACH);
            w.put(2, &[NFT_REJECT_ICMPX_PORT_UNREACH]);
        })
    }

    /// Evaluates a chain, then continues here.
    pub fn jump(self, chain: &str) -> Self {
        self.verdict(NFT_JUMP, Some(chain))
    }

    /// Continues in another chain.
    pub fn goto(self, chain: &str) -> Self {
        self.verdict(NFT_GOTO, Some(chain))
    }

    /// Returns to the calling chain.
    pub fn return_to_caller(self) -> Self {
        self.verdict(NFT_RETURN, None)
    }

    fn verdict(self, code: u32, chain: Option<&str>) -> Self {
        self.expression("immediate", |w| {
            w.put_be32(1, 0);
            w.nest(2, |w| {
                w.nest(2, |w| {
                    w.put_be32(1, code);
                    if let Some(chain) = chain {
                        w.put_text(2, chain);
                    }
                });
            });
        })
    }
}

/// Returns the number of 4-byte registers that a concatenation takes.
fn words(fields: &[Field]) -> u32 {
    fields.iter().map(|field| field.data_type().length() / 4).sum()
}

fn padded(name: &str) -> Vec<u8> {
    let mut bytes = name.as_bytes().to_vec();
    bytes.resize(NAME_LENGTH, 0);
    bytes
}

fn prefix_mask(length: usize, prefix: u8) -> Vec<u8> {
    (0..length)
        .map(|index| {
            let bits = usize::from(prefix).saturating_sub(index * 8).min(8);
            (0xff00_u32 >> bits) as u8
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::prefix_mask;

    #[test]
    fn masks() {
        assert_eq!(prefix_mask(4, 12), [255, 0xf0, 0, 0]);
        assert_eq!(prefix_mask(4, 0), [0; 4]);
        assert_eq!(prefix_mask(4, 32), [255; 4]);
        assert_eq!(prefix_mask(16, 64)[7..9], [255, 0]);
    }
}
