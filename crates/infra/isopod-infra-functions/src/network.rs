//! Functions on IP address prefixes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use isopod_infra_values::{Value, quote};

use crate::Mode::Strict;
use crate::{Call, Entry, Outcome, bad};

pub(crate) const TABLE: &[Entry] = &[
    ("cidrhost(prefix string, hostnum number) string", Strict, host),
    ("cidrnetmask(prefix string) string", Strict, |c| match Prefix::parse(c.text(0))? {
        prefix if prefix.bits == 32 => Ok(prefix.address(!prefix.host_mask()).into()),
        _ => Err("IPv6 addresses cannot have a netmask".into()),
    }),
    ("cidrsubnet(prefix string, newbits number, netnum number) string", Strict, subnet),
    ("cidrsubnets(prefix string, newbits... number) list:string", Strict, subnets),
    ("cidrcontains(containing_prefix string, contained_ip_or_prefix string) bool", Strict, |c| {
        let outer = Prefix::parse(c.text(0))?;
        let text = c.text(1);
        let inner = Prefix::parse(&if text.contains('/') {
            text.into()
        } else {
            format!("{text}/{}", if text.contains(':') { 128 } else { 32 })
        })?;
        if inner.bits != outer.bits {
            return Err("address family mismatch".into());
        }
        Ok((inner.length >= outer.length && inner.base & !outer.host_mask() == outer.base).into())
    }),
];

/// A network. Unlike `isopod_base::Cidr`, it accepts octets with leading zeros, as Terraform does.
#[derive(Clone, Copy)]
struct Prefix {
    base: u128,
    length: u32,
    bits: u32,
}

impl Prefix {
    fn parse(text: &str) -> Outcome<Self> {
        let parsed = text.split_once('/').and_then(|(address, length)| {
            // Octets with leading zeros are decimal, as they were in Go before 1.17.
            let octets = address
                .split('.')
                .map(|octet| octet.parse().ok())
                .collect::<Option<Vec<u8>>>()
                .and_then(|octets| <[u8; 4]>::try_from(octets).ok());
            let (base, bits) = match octets.map(IpAddr::from).or_else(|| address.parse().ok())? {
                IpAddr::V4(v4) => (v4.to_bits().into(), 32),
                IpAddr::V6(v6) => (v6.to_bits(), 128),
            };
            let prefix =
                Self { base, length: length.parse().ok().filter(|length| *length <= bits)?, bits };
            Some(Self { base: base & !prefix.host_mask(), ..prefix })
        });
        Ok(parsed.ok_or_else(|| format!("invalid CIDR address: {}", quote(text)))?)
    }

    fn host_mask(self) -> u128 {
        u128::MAX.checked_shr(128 - (self.bits - self.length)).unwrap_or(0)
    }

    fn address(self, number: u128) -> String {
        if self.bits == 32 {
            Ipv4Addr::from_bits(number as u32).to_string()
        } else {
            Ipv6Addr::from_bits(number).to_string()
        }
    }

    fn extended(self, call: &Call<'_>, index: usize) -> Outcome<Self> {
        let more = call.size(index)?;
        if more > (self.bits - self.length) as usize {
            return Err(bad(
                index,
                format!("insufficient address space to extend prefix of {} by {more}", self.length),
            ));
        }
        Ok(Self { length: self.length + more as u32, ..self })
    }

    fn at(self, base: u128) -> String {
        format!("{}/{}", self.address(base), self.length)
    }
}

fn host(call: &Call<'_>) -> Outcome {
    let prefix = Prefix::parse(call.text(0))?;
    let number =
        call.number(1).to_integer().ok_or_else(|| bad(1, "value must be a whole number"))?;
    let offset =
        if call.number(1).signum() < 0 { &number + prefix.host_mask() + 1 } else { number.clone() };
    let offset = u128::try_from(offset).ok().filter(|offset| *offset <= prefix.host_mask());
    Ok(prefix
        .address(
            prefix.base
                | offset.ok_or_else(|| {
                    format!(
                        "prefix of {} does not accommodate a host numbered {number}",
                        prefix.length
                    )
                })?,
        )
        .into())
}

fn subnet(call: &Call<'_>) -> Outcome {
    let outer = Prefix::parse(call.text(0))?;
    let inner = outer.extended(call, 1)?;
    let offset = call
        .number(2)
        .to_integer()
        .and_then(|number| u128::try_from(number << (inner.bits - inner.length)).ok())
        .filter(|offset| *offset <= outer.host_mask());
    Ok(inner
        .at(outer.base
            | offset.ok_or_else(|| {
                format!(
                    "prefix extension of {} does not accommodate a subnet numbered {}",
                    inner.length - outer.length,
                    call.number(2)
                )
            })?)
        .into())
}

fn subnets(call: &Call<'_>) -> Outcome {
    let outer = Prefix::parse(call.text(0))?;
    let mut next = Some(0u128);
    let mut results = Vec::new();
    for index in 1..call.args.len() {
        let inner = outer.extended(call, index)?;
        if inner.length == outer.length {
            return Err(bad(index, "must extend prefix by at least one bit"));
        }
        let offset = next
            .and_then(|next| next.checked_next_multiple_of(inner.host_mask() + 1))
            .filter(|offset| *offset <= outer.host_mask());
        let offset = offset.ok_or_else(|| {
            bad(
                index,
                format!(
                    "not enough remaining address space for a subnet with a prefix of {} bits",
                    inner.length
                ),
            )
        })?;
        results.push(inner.at(outer.base | offset));
        next = (offset | inner.host_mask()).checked_add(1);
    }
    Ok(Value::strings(results))
}
