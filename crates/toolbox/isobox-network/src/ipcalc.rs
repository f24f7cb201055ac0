//! `ipcalc`: derives the network, broadcast address and prefix of an IPv4 address.

use std::net::Ipv4Addr;

use isobox_applet::{Applet, Context, Error, Place, Reason, Result, Spec, Status};

use crate::rtnetlink::mask;

/// The `ipcalc` applet, which derives network parameters from an address.
pub(crate) const IPCALC: Applet = Applet::new(
    "ipcalc",
    ipcalc,
    "[-bnmphs] ADDRESS[/PREFIX] [NETMASK]\n\n\
    Derive network parameters from an IP address\n\n\
    \t-b\tBroadcast address\n\t-n\tNetwork address\n\t-m\tDefault netmask for IP\n\
    \t-p\tPrefix for IP/NETMASK\n\t-h\tResolved host name\n\t-s\tNo error messages",
)
.at(Place::Bin);

const SPEC: Spec =
    Spec::new("mbnphs", "netmask:m broadcast:b network:n prefix:p hostname:h silent:s");

fn ipcalc(cx: &mut Context<'_>) -> Result<Status> {
    let mut wanted = String::new();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        wanted.push(option);
    }
    let words = arguments.operands_between(1, 2)?;

    let silent = wanted.contains('s');
    match calculate(cx, &wanted, &words[0].to_string_lossy(), words.get(1)) {
        Err(error) if silent && matches!(error.reason(), Reason::Message(_)) => Ok(Status::FAILURE),
        outcome => outcome.map(|()| Status::SUCCESS),
    }
}

/// Prints the values whose option letters are in `wanted`.
fn calculate(
    cx: &mut Context<'_>,
    wanted: &str,
    text: &str,
    netmask: Option<&std::ffi::OsString>,
) -> Result<()> {
    let about_network = wanted.contains(['b', 'n', 'p']);
    if !about_network && (wanted.trim_matches('s').is_empty() || netmask.is_some()) {
        return Err(Error::usage(""));
    }

    // Unlike `isopod_base::Cidr`, this allows a missing or empty length, and says which part is
    // wrong.
    let (address, length) =
        text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
    let bad = |what: &str, text: &str| Error::message(format!("bad {what}: {text}"));
    let address: Ipv4Addr = address.parse().map_err(|_| bad("IP address", address))?;
    let length = length.filter(|length| !length.is_empty());
    let length = length
        .map(|text| text.parse().ok().filter(|bits| *bits <= 32).ok_or_else(|| bad("prefix", text)))
        .transpose()?;

    let netmask = netmask.map(|word| word.to_string_lossy());
    let netmask = match (netmask, length) {
        (Some(_), Some(_)) => return Err(Error::message("use prefix or netmask, not both")),
        (Some(text), None) => text.parse().map_err(|_| bad("netmask", &text))?,
        (None, Some(length)) => mask(length),
        // Without either, the address's historical class decides.
        (None, None) => match address.octets()[0] {
            0..=127 => mask(8),
            128..=191 => mask(16),
            _ => mask(24),
        },
    };

    let bits = address.to_bits();
    let mask_bits = netmask.to_bits();
    for letter in ['m', 'b', 'n', 'p', 'h'].into_iter().filter(|letter| wanted.contains(*letter)) {
        match letter {
            'm' => writeln!(cx.stdout, "NETMASK={netmask}")?,
            'b' => writeln!(cx.stdout, "BROADCAST={}", Ipv4Addr::from_bits(bits | !mask_bits))?,
            'n' => writeln!(cx.stdout, "NETWORK={}", Ipv4Addr::from_bits(bits & mask_bits))?,
            'p' => writeln!(cx.stdout, "PREFIX={}", mask_bits.count_ones())?,
            _ => {
                let name = isopod_dns::name_of(address.into());
                let none = || Error::message(format!("can't find hostname for {text}"));
                writeln!(cx.stdout, "HOSTNAME={}", name.ok_or_else(none)?.to_ascii_lowercase())?;
            }
        }
    }
    Ok(())
}
