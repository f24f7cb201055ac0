//! The toolbox's applets that work on text and bytes, one file each.

use isobox_applet::Applet;

mod md5;
mod positions;
mod tabs;

mod base64;
mod cat;
mod checksums;
mod cksum;
mod comm;
mod cut;
mod dos2unix;
mod expand;
mod fold;
mod join;
mod paste;
mod rev;
mod seq;
mod sort;
mod strings;
mod tac;
mod tr;
mod unexpand;
mod uniq;
mod wc;

/// The applets of this group.
pub static APPLETS: &[Applet] = &[
    base64::BASE32,
    base64::BASE64,
    base64::BASENC,
    cat::CAT,
    checksums::MD5SUM,
    checksums::SHA1SUM,
    checksums::SHA224SUM,
    checksums::SHA256SUM,
    checksums::SHA384SUM,
    checksums::SHA3SUM,
    checksums::SHA512SUM,
    cksum::CKSUM,
    cksum::CRC32,
    cksum::SUM,
    comm::COMM,
    cut::CUT,
    dos2unix::DOS2UNIX,
    dos2unix::UNIX2DOS,
    expand::EXPAND,
    fold::FOLD,
    join::JOIN,
    paste::PASTE,
    rev::REV,
    seq::SEQ,
    sort::SORT,
    strings::STRINGS,
    tac::TAC,
    tr::TR,
    unexpand::UNEXPAND,
    uniq::UNIQ,
    wc::WC,
];
