//! `firewall`: loads the host's nftables file.
//!
//! All tables change in one transaction, so a file that the kernel refuses leaves the former rules
//! in force. Other programs' tables are never touched, whatever the file flushes.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_init_config::nftables::{
    Chain, Expression, Field, RULESET_FILES, Ruleset, Table, Test, Verdict,
};
use isopod_netlink::{APPEND, CREATE, Socket, Writer};
use rustix::net::{netlink, sockopt};

/// The families and names of the tables that were loaded last, as JSON.
const LOADED_TABLES: &str = "/run/isopod/firewall-tables.json";

const NFNL_SUBSYS_NFTABLES: u16 = 10;
const NFNL_MSG_BATCH_BEGIN: u16 = 16;
const NFNL_MSG_BATCH_END: u16 = 17;
const NFT_MSG_NEWTABLE: u16 = 0;
const NFT_MSG_DELTABLE: u16 = 2;
const NFT_MSG_NEWCHAIN: u16 = 3;
const NFT_MSG_NEWRULE: u16 = 6;
const NFT_REG_VERDICT: u32 = 0;
const NFT_REG_1: u32 = 1;

/// Replaces the tables of the last run by those of the file.
pub(crate) fn load() -> Result<()> {
    let path = RULESET_FILES.into_iter().find(|path| Path::new(path).exists());
    let path = path.with_context(|| format!("there is no {}", RULESET_FILES.join(" or ")))?;
    let ruleset = Ruleset::parse(path, &|path| fs::read_to_string(path))?;
    let tables: Vec<_> =
        ruleset.tables.iter().map(|table| (table.family as u8, table.name.clone())).collect();
    let former: Vec<(u8, String)> = match fs::read(LOADED_TABLES) {
        Ok(text) => serde_json::from_slice(&text).context(LOADED_TABLES)?,
        Err(_) => Vec::new(),
    };

    let mut batch = Writer::default();
    let [high, low] = NFNL_SUBSYS_NFTABLES.to_be_bytes();
    batch.message(NFNL_MSG_BATCH_BEGIN, 0, |writer| writer.raw(&[0, 0, high, low]));
    for (family, name) in former.iter().chain(&tables) {
        // Deleting a table that does not exist would be an error.
        message(&mut batch, NFT_MSG_NEWTABLE, *family, name, |_| {});
        message(&mut batch, NFT_MSG_DELTABLE, *family, name, |_| {});
    }
    ruleset.tables.iter().for_each(|table| add_table(&mut batch, table));
    batch.message(NFNL_MSG_BATCH_END, 0, |writer| writer.raw(&[0, 0, high, low]));

    let socket = Socket::open(Some(netlink::NETFILTER)).context("cannot reach nftables")?;
    // A transaction is one datagram. If the buffer cannot grow, sending reports it.
    sockopt::set_socket_send_buffer_size_force(&socket, batch.bytes().len().max(1 << 18)).ok();
    let outcome = socket.execute(&batch).map_err(|(_, error)| error);
    outcome.with_context(|| format!("the kernel refuses the rules of {path}"))?;
    fs::write(LOADED_TABLES, serde_json::to_vec(&tables)?).context(LOADED_TABLES)
}

/// Adds a message about a table, or about something in it.
fn message(batch: &mut Writer, kind: u16, family: u8, table: &str, body: impl FnOnce(&mut Writer)) {
    let flags = if kind == NFT_MSG_DELTABLE { 0 } else { CREATE | APPEND };
    batch.message(NFNL_SUBSYS_NFTABLES << 8 | kind, flags, |writer| {
        writer.raw(&[family, 0, 0, 0]);
        writer.put_text(1, table); // NFTA_TABLE_NAME, NFTA_CHAIN_TABLE or NFTA_RULE_TABLE
        body(writer);
    });
}

fn add_table(batch: &mut Writer, table: &Table) {
    let family = table.family as u8;
    message(batch, NFT_MSG_NEWTABLE, family, &table.name, |_| {});
    // All chains come first, because a rule can jump to a later one.
    for chain in &table.chains {
        message(batch, NFT_MSG_NEWCHAIN, family, &table.name, |writer| put_chain(writer, chain));
    }
    for chain in &table.chains {
        for rule in &chain.rules {
            message(batch, NFT_MSG_NEWRULE, family, &table.name, |writer| {
                writer.put_text(2, &chain.name); // NFTA_RULE_CHAIN
                writer.nest(4, |writer| {
                    rule.iter().for_each(|expression| put_expression(writer, expression))
                });
            });
        }
    }
}

/// Writes the attributes of `enum nft_chain_attributes`.
fn put_chain(writer: &mut Writer, chain: &Chain) {
    writer.put_text(3, &chain.name);
    if let Some((hook, priority)) = chain.hook {
        writer.nest(4, |writer| put_numbers(writer, &[hook, priority.cast_unsigned()]));
        writer.put_be32(5, u32::from(!chain.drops));
        writer.put_text(7, "filter");
    }
}

/// Writes an expression. Its attributes are numbered as in the kernel's `enum nft_NAME_attributes`.
fn put_expression(writer: &mut Writer, expression: &Expression) {
    match expression {
        Expression::Match { field, test, is_negated } => {
            put_load(writer, *field);
            put_test(writer, test, *is_negated);
        }
        Expression::Counter => put(writer, "counter", |_| {}),
        Expression::Log(prefix) => {
            put(writer, "log", |writer| prefix.iter().for_each(|text| writer.put_text(2, text)));
        }
        Expression::Limit { rate, period_s, burst, is_over } => put(writer, "limit", |writer| {
            writer.put(1, &rate.to_be_bytes());
            writer.put(2, &period_s.to_be_bytes());
            writer.put_be32(3, *burst);
            writer.put_be32(5, u32::from(*is_over));
        }),
        Expression::Reject(kind, code) => put(writer, "reject", |writer| {
            writer.put_be32(1, *kind);
            writer.put(2, &[*code]);
        }),
        Expression::Verdict(verdict) => put(writer, "immediate", |writer| {
            writer.put_be32(1, NFT_REG_VERDICT);
            writer.nest(2, |writer| writer.nest(2, |writer| put_verdict(writer, verdict)));
        }),
    }
}

fn put_load(writer: &mut Writer, field: Field) {
    let (name, numbers) = match field {
        Field::Meta(key) => ("meta", vec![NFT_REG_1, key]),
        Field::Connection(key) => ("ct", vec![NFT_REG_1, key]),
        Field::Network(offset, length) => ("payload", vec![NFT_REG_1, 1, offset, length]),
        Field::Transport(offset, length) => ("payload", vec![NFT_REG_1, 2, offset, length]),
    };
    put(writer, name, |writer| put_numbers(writer, &numbers));
}

fn put_test(writer: &mut Writer, test: &Test, is_negated: bool) {
    let compare = |writer: &mut Writer, name, is_negated: bool, values: &[&[u8]]| {
        put(writer, name, |writer| {
            put_numbers(writer, &[NFT_REG_1, is_negated.into()]);
            values.iter().zip(3..).for_each(|(value, kind)| put_data(writer, kind, value));
        });
    };
    let mask = |writer: &mut Writer, mask: &[u8]| {
        put(writer, "bitwise", |writer| {
            put_numbers(writer, &[NFT_REG_1, NFT_REG_1, mask.len() as u32]);
            put_data(writer, 4, mask);
            put_data(writer, 5, &vec![0; mask.len()]);
        });
    };
    match test {
        Test::Equal(value) => compare(writer, "cmp", is_negated, &[value]),
        Test::Range(first, last) => compare(writer, "range", is_negated, &[first, last]),
        Test::Prefix(network, bits) => {
            mask(writer, bits);
            compare(writer, "cmp", is_negated, &[network]);
        }
        Test::AnyBit(bits) => {
            mask(writer, &bits.to_ne_bytes());
            compare(writer, "cmp", !is_negated, &[&[0; 4]]);
        }
    }
}

fn put_verdict(writer: &mut Writer, verdict: &Verdict) {
    let (code, chain): (i32, _) = match verdict {
        Verdict::Drop => (0, None),
        Verdict::Accept => (1, None),
        Verdict::Jump(chain) => (-3, Some(chain)),
        Verdict::Goto(chain) => (-4, Some(chain)),
        Verdict::Return => (-5, None),
    };
    writer.put_be32(1, code.cast_unsigned());
    chain.into_iter().for_each(|chain| writer.put_text(2, chain));
}

/// Writes an element of `NFTA_RULE_EXPRESSIONS`.
fn put(writer: &mut Writer, name: &str, attributes: impl FnOnce(&mut Writer)) {
    writer.nest(1, |writer| {
        writer.put_text(1, name);
        writer.nest(2, attributes);
    });
}

/// Writes numbers as the attributes 1, 2 and so on.
fn put_numbers(writer: &mut Writer, numbers: &[u32]) {
    numbers.iter().zip(1..).for_each(|(number, kind)| writer.put_be32(kind, *number));
}

fn put_data(writer: &mut Writer, kind: u16, value: &[u8]) {
    writer.nest(kind, |writer| writer.put(1, value));
}
