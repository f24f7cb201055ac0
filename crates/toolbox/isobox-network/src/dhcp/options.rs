//! Options by name: as scripts get them, and as command lines and files give them.

use std::net::{Ipv4Addr, Ipv6Addr};

use isobox_applet::{Error, Result};
use isopod_base::hex;

/// The type of an option's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Address,
    Addresses,
    /// Pairs with a slash between.
    AddressPairs,
    Text,
    /// Text that scripts may take for a name: nothing else gets through.
    Name,
    U8,
    U16,
    U32,
    S32,
    /// Names as DNS writes them (RFC 3397).
    Domains,
    /// Destinations with routers (RFC 3442).
    Routes,
    /// RFC 5969.
    SixRd,
}

/// Number, name, content, and whether a client asks for it.
type Row = (u8, &'static str, Kind, bool);

const TABLE: &[Row] = &[
    (1, "subnet", Kind::Address, true),
    (2, "timezone", Kind::S32, false),
    (3, "router", Kind::Addresses, true),
    (6, "dns", Kind::Addresses, true),
    (9, "lprsrv", Kind::Addresses, false),
    (12, "hostname", Kind::Name, true),
    (13, "bootsize", Kind::U16, false),
    (15, "domain", Kind::Name, true),
    (16, "swapsrv", Kind::Address, false),
    (17, "rootpath", Kind::Text, false),
    (23, "ipttl", Kind::U8, false),
    (26, "mtu", Kind::U16, false),
    (28, "broadcast", Kind::Address, true),
    (33, "routes", Kind::AddressPairs, false),
    (40, "nisdomain", Kind::Name, false),
    (41, "nissrv", Kind::Addresses, false),
    (42, "ntpsrv", Kind::Addresses, true),
    (44, "wins", Kind::Addresses, false),
    (51, "lease", Kind::U32, false),
    (54, "serverid", Kind::Address, false),
    (56, "message", Kind::Text, false),
    (60, "vendor", Kind::Text, false),
    (66, "tftp", Kind::Name, false),
    (67, "bootfile", Kind::Text, false),
    (100, "tzstr", Kind::Text, false),
    (101, "tzdbstr", Kind::Text, false),
    (119, "search", Kind::Domains, false),
    (121, "staticroutes", Kind::Routes, false),
    (132, "vlanid", Kind::U16, false),
    (133, "vlanpriority", Kind::U8, false),
    (209, "pxeconffile", Kind::Text, false),
    (210, "pxepathprefix", Kind::Text, false),
    (211, "reboottime", Kind::U32, false),
    (212, "ip6rd", Kind::SixRd, false),
    (249, "msstaticroutes", Kind::Routes, false),
    (252, "wpad", Kind::Text, false),
];

/// The table of options.
#[derive(Debug)]
pub(crate) struct Options;

impl Options {
    /// Numbers of those that a client asks for.
    pub(crate) fn wanted() -> Vec<u8> {
        TABLE.iter().filter(|row| row.3).map(|row| row.0).collect()
    }

    /// An option by its name or number.
    pub(crate) fn number(text: &str) -> Result<u8> {
        if let Some(row) = TABLE.iter().find(|row| row.1 == text) {
            return Ok(row.0);
        }
        let digits = text.strip_prefix("0x");
        let number = digits.map_or(text.parse().ok(), |digits| u8::from_str_radix(digits, 16).ok());
        number.filter(|number| (1..255).contains(number)).ok_or_else(|| {
            let names: Vec<&str> = TABLE.iter().map(|row| row.1).collect();
            Error::message(format!("unknown option '{text}', known options: {}", names.join(" ")))
        })
    }

    /// Name and value of an option, as the environment of a script has them.
    pub(crate) fn variable(number: u8, value: &[u8]) -> (String, String) {
        match TABLE.iter().find(|row| row.0 == number) {
            Some(row) => (row.1.to_owned(), text(row.2, value)),
            None => (format!("opt{number}"), hex::encode(value)),
        }
    }

    /// The bytes of a value that somebody wrote.
    pub(crate) fn value(number: u8, words: &str) -> Result<Vec<u8>> {
        let invalid = || Error::message(format!("bad option value '{words}'"));
        let kind = TABLE.iter().find(|row| row.0 == number).map(|row| row.2);
        let each = |parse: fn(&str) -> Option<Vec<u8>>| {
            let parts = words.split([' ', '\t', ',']).filter(|word| !word.is_empty());
            let bytes: Option<Vec<Vec<u8>>> = parts.map(parse).collect();
            bytes.map(|bytes| bytes.concat()).filter(|bytes| !bytes.is_empty())
        };
        let value = match kind {
            None => from_hexadecimal(words),
            Some(Kind::Text | Kind::Name) => Some(words.trim_matches('"').as_bytes().to_vec()),
            Some(Kind::Address | Kind::Addresses) => each(address),
            Some(Kind::AddressPairs) => each(|word| {
                let (a, b) = word.split_once('/')?;
                Some([address(a)?, address(b)?].concat())
            }),
            Some(Kind::U8) => each(|word| Some(vec![word.parse().ok()?])),
            Some(Kind::U16) => each(|word| Some(word.parse::<u16>().ok()?.to_be_bytes().to_vec())),
            Some(Kind::U32) => each(|word| Some(word.parse::<u32>().ok()?.to_be_bytes().to_vec())),
            Some(Kind::S32) => each(|word| Some(word.parse::<i32>().ok()?.to_be_bytes().to_vec())),
            Some(Kind::Domains) => each(|word| {
                let mut bytes = Vec::new();
                for label in word.trim_end_matches('.').split('.') {
                    bytes.push(u8::try_from(label.len()).ok().filter(|l| (1..64).contains(l))?);
                    bytes.extend(label.bytes());
                }
                bytes.push(0);
                Some(bytes)
            }),
            Some(Kind::Routes) => routes_value(words),
            Some(Kind::SixRd) => None,
        };
        value.ok_or_else(invalid)
    }
}

fn address(word: &str) -> Option<Vec<u8>> {
    word.parse::<Ipv4Addr>().ok().map(|address| address.octets().to_vec())
}

/// `10.0.0.0/8 192.0.2.1, …`
fn routes_value(words: &str) -> Option<Vec<u8>> {
    let words: Vec<&str> = words.split([' ', '\t', ',']).filter(|word| !word.is_empty()).collect();
    let mut bytes = Vec::new();
    for pair in words.chunks(2) {
        let target: isopod_base::Cidr = pair[0].parse().ok()?;
        let std::net::IpAddr::V4(network) = target.address() else { return None };

        // RFC 3442 sends the length, and then only the octets that the prefix covers.
        bytes.push(target.length());
        bytes.extend(&network.octets()[..usize::from(target.length()).div_ceil(8)]);
        bytes.extend(address(pair.get(1)?)?);
    }
    (!bytes.is_empty()).then_some(bytes)
}

fn from_hexadecimal(text: &str) -> Option<Vec<u8>> {
    hex::decode(&text.replace(':', "")).filter(|bytes| !bytes.is_empty())
}

fn text(kind: Kind, value: &[u8]) -> String {
    let groups = |size: usize, show: &dyn Fn(&[u8]) -> String| {
        value.chunks_exact(size).map(show).collect::<Vec<_>>().join(" ")
    };
    let quad = |b: &[u8]| Ipv4Addr::new(b[0], b[1], b[2], b[3]).to_string();
    let long = |b: &[u8]| u32::from_be_bytes([b[0], b[1], b[2], b[3]]);
    match kind {
        Kind::Address | Kind::Addresses => groups(4, &quad),
        Kind::AddressPairs => groups(8, &|b| format!("{}/{}", quad(b), quad(&b[4..]))),
        Kind::U8 => groups(1, &|b| b[0].to_string()),
        Kind::U16 => groups(2, &|b| u16::from_be_bytes([b[0], b[1]]).to_string()),
        Kind::U32 => groups(4, &|b| long(b).to_string()),
        Kind::S32 => groups(4, &|b| long(b).cast_signed().to_string()),
        Kind::Text | Kind::Name => {
            let text = String::from_utf8_lossy(value).trim_end_matches('\0').to_owned();
            let safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
            if kind == Kind::Name && (text.starts_with('-') || !text.chars().all(safe)) {
                return "bad".to_owned();
            }
            text.replace('\0', "")
        }
        Kind::Domains => domains(value).unwrap_or_default().join(" "),
        Kind::Routes => routes(value).join(" "),
        Kind::SixRd => match value {
            [mask, length, rest @ ..] if rest.len() >= 20 && *mask <= 32 && *length <= 128 => {
                let prefix: [u8; 16] = rest[..16].try_into().expect("sixteen bytes");
                let relays: Vec<String> = rest[16..].chunks_exact(4).map(quad).collect();
                format!("{mask} {length} {} {}", Ipv6Addr::from(prefix), relays.join(" "))
            }
            _ => String::new(),
        },
    }
}

fn routes(mut value: &[u8]) -> Vec<String> {
    let mut routes = Vec::new();
    while let [length @ 0..=32, rest @ ..] = value {
        let given = usize::from(*length).div_ceil(8);
        let Some((parts, rest)) = rest.split_at_checked(given + 4) else { break };
        let mut target = [0; 4];
        target[..given].copy_from_slice(&parts[..given]);
        let router: [u8; 4] = parts[given..].try_into().expect("four bytes");
        routes.push(format!("{}/{length} {}", Ipv4Addr::from(target), Ipv4Addr::from(router)));
        value = rest;
    }
    routes
}

/// Names with pointers to what came before, only letters that a name may have.
pub(crate) fn domains(value: &[u8]) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut start = 0;
    while start < value.len() {
        let mut at = start;
        let mut next = None;
        let mut limit = start;
        let mut name = String::new();
        loop {
            match usize::from(*value.get(at)?) {
                0 => break,
                length @ 1..=63 => {
                    let label = value.get(at + 1..=at + length)?;
                    if !label.iter().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
                        || label.starts_with(b"-")
                    {
                        return None;
                    }
                    if !name.is_empty() {
                        name.push('.');
                    }
                    name.extend(label.iter().map(|byte| char::from(*byte)));
                    at += 1 + length;
                }
                high @ 192.. => {
                    let target = (high & 63) << 8 | usize::from(*value.get(at + 1)?);
                    next = next.or(Some(at + 2));
                    // Only backwards, so that it ends.
                    if target >= limit {
                        return None;
                    }
                    (limit, at) = (target, target);
                }
                _ => return None,
            }
        }
        names.push(name);
        start = next.unwrap_or(at + 1);
    }
    Some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_and_shown() {
        for (name, words, shown) in [
            ("dns", "10.0.0.1 10.0.0.2", "10.0.0.1 10.0.0.2"),
            ("lease", "3600", "3600"),
            ("hostname", "box", "box"),
            ("search", "a.example b.example", "a.example b.example"),
            (
                "staticroutes",
                "10.0.0.0/8 192.0.2.1, 0.0.0.0/0 192.0.2.2",
                "10.0.0.0/8 192.0.2.1 0.0.0.0/0 192.0.2.2",
            ),
            ("timezone", "-3600", "-3600"),
            ("0x3d", "0100BEEF", "0100beef"),
        ] {
            let number = Options::number(name).unwrap();
            let value = Options::value(number, words).unwrap();
            assert_eq!(Options::variable(number, &value).1, shown, "{name}");
        }
        assert!(Options::number("nonsense").is_err());
        assert!(Options::value(6, "x").is_err());
    }

    #[test]
    fn names_that_would_harm_a_script_are_not_passed() {
        assert_eq!(Options::variable(12, b"$(reboot)").1, "bad");
        assert_eq!(Options::variable(12, b"-rf").1, "bad");
        assert_eq!(domains(b"\x03a;b\x00"), None);
        assert_eq!(domains(b"\x01a\x00\x01b\xc0\x00"), Some(vec!["a".into(), "b.a".into()]));
        assert_eq!(domains(b"\xc0\x00"), None);
    }
}
