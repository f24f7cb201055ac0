//! The toolbox's applets for bytes as they are: parts of files, codes, dumps, numbers;
//! and those for text that have no inner loop of their own. This crate is built for size,
//! `isobox-text` for speed.

use isobox_applet::Applet;

mod ascii;
mod calculator;
mod cmp;
mod expr;
mod factor;
mod fmt;
mod head;
mod hexdump;
mod iconv;
mod look;
mod more;
mod nl;
mod od;
mod shuf;
mod split;
mod tail;
mod ts;
mod tsort;
mod uuencode;
mod xxd;

/// The applets of this group.
pub static APPLETS: &[Applet] = &[
    ascii::ASCII,
    calculator::BC,
    calculator::DC,
    cmp::CMP,
    expr::EXPR,
    factor::FACTOR,
    fmt::COLUMN,
    fmt::FMT,
    head::HEAD,
    hexdump::HEXDUMP.named("hd"),
    hexdump::HEXDUMP,
    iconv::ICONV,
    look::LOOK,
    more::MORE,
    nl::NL,
    od::OD,
    shuf::SHUF,
    split::CSPLIT,
    split::SPLIT,
    tail::TAIL,
    ts::TS,
    tsort::TSORT,
    uuencode::UUDECODE,
    uuencode::UUENCODE,
    xxd::XXD,
];
