//! nftables over netlink: batches that the kernel applies whole or not at all.

use crate::{Error, Result, Rule};
use isopod_netlink::{self as netlink, Socket, Writer};
use rustix::net::sockopt;

pub(crate) const SUBSYSTEM: u16 = 10;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
const NEW_TABLE: u16 = 0;
const DEL_TABLE: u16 = 2;
const NEW_CHAIN: u16 = 3;
const DEL_CHAIN: u16 = 5;
const NEW_RULE: u16 = 6;
const DEL_RULE: u16 = 8;
const NEW_SET: u16 = 9;
const DEL_SET: u16 = 11;
const NEW_ELEMENT: u16 = 12;
const DEL_ELEMENT: u16 = 14;

/// Rules for IPv4 and IPv6 in one table.
pub const INET: u8 = 1;
/// Rules for IPv4.
pub const IPV4: u8 = 2;
/// Rules for IPv6.
pub const IPV6: u8 = 10;

const NFT_SET_MAP: u32 = 0x8;
const NFT_SET_TIMEOUT: u32 = 0x10;
const NFT_SET_EVAL: u32 = 0x20;
/// Attributes' values are shorter than 64 KiB, so elements go in portions.
const ELEMENTS_A_MESSAGE: usize = 500;

/// Where in its way through the kernel a packet meets a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// On arrival, before routing.
    Prerouting = 0,
    /// Before local delivery.
    Input = 1,
    /// Between two interfaces.
    Forward = 2,
    /// After a local process sent it.
    Output = 3,
    /// Before it leaves.
    Postrouting = 4,
}

/// The types of keys and data, as nft(8) numbers them. The kernel only stores the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataType {
    /// `ipv4_addr`.
    Ipv4 = 7,
    /// `ipv6_addr`.
    Ipv6 = 8,
    /// `inet_proto`.
    Protocol = 12,
    /// `inet_service`: a port.
    Service = 13,
    /// `mark`: 32 bits in host byte order.
    Mark = 19,
}

/// The declaration of a hashed set or map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetType {
    /// The parts of a key, at most five.
    pub key: Vec<DataType>,
    /// The parts of a map's value; empty for a set.
    pub data: Vec<DataType>,
    /// The capacity, if rules add elements that expire.
    pub dynamic_size: Option<u32>,
}

impl DataType {
    pub(crate) fn length(self) -> u32 {
        match self {
            Self::Ipv4 => 4,
            Self::Ipv6 => 16,
            // Every part of a concatenation takes whole registers.
            Self::Protocol | Self::Service | Self::Mark => 4,
        }
    }
}

/// A concatenation of types: its number for nft(8), and its length.
fn concatenation(types: &[DataType]) -> (u32, u32) {
    types.iter().fold((0, 0), |(number, length), &part| {
        ((number << 6) | part as u32, length + part.length())
    })
}

/// Changes to one table, applied together.
#[derive(Debug)]
pub struct Batch {
    writer: Writer,
    family: u8,
    table: String,
    sets: u32,
}

impl Batch {
    /// Starts a transaction on a table.
    pub fn new(family: u8, table: &str) -> Self {
        let mut writer = Writer::default();
        writer.message(BATCH_BEGIN, 0, |w| w.raw(&header(0, SUBSYSTEM)));
        Self { writer, family, table: table.to_owned(), sets: 0 }
    }

    fn message(&mut self, kind: u16, flags: u16, body: impl FnOnce(&mut Writer)) {
        let family = self.family;
        // Failures are always reported; asking for every success could overrun the socket.
        self.writer.message((SUBSYSTEM << 8) | kind, flags, |w| {
            w.raw(&header(family, 0));
            body(w);
        });
    }

    /// Makes the table if it is not there.
    pub fn add_table(&mut self) {
        let table = self.table.clone();
        self.message(NEW_TABLE, netlink::CREATE, |w| w.put_text(1, &table));
    }

    /// Removes the table with all that is in it.
    pub fn delete_table(&mut self) {
        let table = self.table.clone();
        self.message(DEL_TABLE, 0, |w| w.put_text(1, &table));
    }

    /// Makes a chain that packets meet at a hook; what it does not decide goes on.
    pub fn add_chain(&mut self, name: &str, kind: &str, hook: Hook, priority: i32) {
        let table = self.table.clone();
        self.message(NEW_CHAIN, netlink::CREATE, |w| {
            w.put_text(1, &table);
            w.put_text(3, name);
            w.nest(4, |w| {
                w.put_be32(1, hook as u32);
                w.put_be32(2, priority as u32);
            });
            w.put_text(7, kind);
        });
    }

    /// Creates a chain that only jumps lead to.
    pub fn add_regular_chain(&mut self, name: &str) {
        self.chain_message(NEW_CHAIN, netlink::CREATE, name);
    }

    /// Deletes a chain that no rule refers to.
    pub fn delete_chain(&mut self, name: &str) {
        self.chain_message(DEL_CHAIN, 0, name);
    }

    fn chain_message(&mut self, kind: u16, flags: u16, name: &str) {
        let table = self.table.clone();
        self.message(kind, flags, |w| {
            w.put_text(1, &table);
            w.put_text(3, name);
        });
    }

    /// Removes all rules of a chain.
    pub fn flush_chain(&mut self, chain: &str) {
        let table = self.table.clone();
        self.message(DEL_RULE, 0, |w| {
            w.put_text(1, &table);
            w.put_text(2, chain);
        });
    }

    /// Adds a rule at the end of a chain.
    pub fn add_rule(&mut self, chain: &str, rule: &Rule) {
        self.rule_message(netlink::CREATE | netlink::APPEND, chain, rule);
    }

    /// Adds a rule at the start of a chain.
    pub fn insert_rule(&mut self, chain: &str, rule: &Rule) {
        self.rule_message(netlink::CREATE, chain, rule);
    }

    fn rule_message(&mut self, flags: u16, chain: &str, rule: &Rule) {
        let table = self.table.clone();
        self.message(NEW_RULE, flags, |w| {
            w.put_text(1, &table);
            w.put_text(2, chain);
            rule.write(w);
        });
    }

    /// Deletes one rule of a chain.
    pub fn delete_rule(&mut self, chain: &str, handle: u64) {
        let table = self.table.clone();
        self.message(DEL_RULE, 0, |w| {
            w.put_text(1, &table);
            w.put_text(2, chain);
            w.put(3, &handle.to_be_bytes());
        });
    }

    /// Makes a map, which is looked up by hashing.
    pub fn add_map(&mut self, name: &str, key: &[DataType], data: &[DataType]) {
        self.add_set(name, &SetType { key: key.to_vec(), data: data.to_vec(), dynamic_size: None });
    }

    /// Creates a set or a map.
    pub fn add_set(&mut self, name: &str, set: &SetType) {
        self.sets += 1;
        let table = self.table.clone();
        let id = self.sets;
        self.message(NEW_SET, netlink::CREATE, |w| {
            let (key_type, key_length) = concatenation(&set.key);
            w.put_text(1, &table);
            w.put_text(2, name);
            w.put_be32(4, key_type);
            w.put_be32(5, key_length);
            w.put_be32(10, id);
            let mut flags = 0;
            if !set.data.is_empty() {
                let (data_type, data_length) = concatenation(&set.data);
                flags |= NFT_SET_MAP;
                w.put_be32(6, data_type);
                w.put_be32(7, data_length);
            }
            if let Some(size) = set.dynamic_size {
                flags |= NFT_SET_TIMEOUT | NFT_SET_EVAL;
                w.nest(9, |w| w.put_be32(1, size));
            }
            w.put_be32(3, flags);
        });
    }

    /// Deletes a set that no rule refers to.
    pub fn delete_set(&mut self, name: &str) {
        let table = self.table.clone();
        self.message(DEL_SET, 0, |w| {
            w.put_text(1, &table);
            w.put_text(2, name);
        });
    }

    /// Adds keys with their data, which is empty for a set.
    pub fn add_elements(&mut self, map: &str, elements: &[(Vec<u8>, Vec<u8>)]) {
        for portion in elements.chunks(ELEMENTS_A_MESSAGE) {
            let table = self.table.clone();
            self.message(NEW_ELEMENT, netlink::CREATE, |w| {
                w.put_text(1, &table);
                w.put_text(2, map);
                w.nest(3, |w| {
                    for (key, data) in portion {
                        w.nest(1, |w| {
                            w.nest(1, |w| w.put(1, key));
                            if !data.is_empty() {
                                w.nest(2, |w| w.put(1, data));
                            }
                        });
                    }
                });
            });
        }
    }

    /// Removes elements of a map; all of them must be there.
    pub fn delete_elements(&mut self, map: &str, keys: &[Vec<u8>]) {
        for portion in keys.chunks(ELEMENTS_A_MESSAGE) {
            let table = self.table.clone();
            self.message(DEL_ELEMENT, 0, |w| {
                w.put_text(1, &table);
                w.put_text(2, map);
                w.nest(3, |w| {
                    for key in portion {
                        w.nest(1, |w| w.nest(1, |w| w.put(1, key)));
                    }
                });
            });
        }
    }

    /// Applies all of it or nothing, in the network namespace of the calling thread.
    pub fn commit(self, action: &str) -> Result<()> {
        self.commit_on(&crate::open()?, action)
    }

    /// Commits on a socket from [`crate::open`].
    pub fn commit_on(mut self, socket: &Socket, action: &str) -> Result<()> {
        self.writer.message(BATCH_END, 0, |w| w.raw(&header(0, SUBSYSTEM)));
        // A transaction is one datagram. If the buffer cannot grow, sending reports it.
        let length = self.writer.bytes().len();
        if sockopt::socket_send_buffer_size(socket).is_ok_and(|size| size / 2 < length) {
            let _ = sockopt::set_socket_send_buffer_size_force(socket, length);
        }
        socket.execute(&self.writer).map_err(|(number, source)| Error {
            action: format!("{action} (message {number} of an nftables transaction)"),
            source,
        })
    }
}

/// `struct nfgenmsg`.
pub(crate) fn header(family: u8, resource: u16) -> [u8; 4] {
    let [high, low] = resource.to_be_bytes();
    [family, 0, high, low]
}
