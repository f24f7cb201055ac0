//! `devmem`: a register of a device, by its physical address.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::physical_memory::access;

/// The `devmem` applet, which reads or writes physical memory.
pub(crate) const DEVMEM: Applet = Applet::new(
    "devmem",
    devmem,
    "ADDRESS [WIDTH [VALUE]]\n\n\
     Read or write a physical memory address\n\n\
     \tWIDTH\tAccess width in bits: 8, 16, 32 or 64 (default: word size)",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("", "");

fn devmem(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    let words = arguments.operands_between(1, 3)?;
    let address = parse(&words[0])?;
    let width = match words.get(1).map(|word| word.to_string_lossy()).as_deref() {
        None => size_of::<usize>(),
        Some("8" | "b" | "B") => 1,
        Some("16" | "h" | "H") => 2,
        Some("32" | "w" | "W") => 4,
        Some("64" | "l" | "L") => 8,
        Some(other) => return Err(Error::usage(format!("bad width '{other}'"))),
    };
    let value = words.get(2).map(|word| parse(word)).transpose()?;
    let path = "/dev/mem";
    let file = std::fs::File::options()
        .read(true)
        .write(value.is_some())
        .open(path)
        .map_err(|error| Error::doing("can't open", path, error))?;
    let found =
        access(&file, address, width, value).map_err(|error| Error::path(&words[0], error))?;
    if value.is_none() {
        writeln!(cx.stdout, "0x{found:0digits$X}", digits = width * 2)?;
    }
    Ok(Status::SUCCESS)
}

/// Decimal, or hexadecimal after `0x`.
fn parse(text: &std::ffi::OsStr) -> Result<u64> {
    let digits = text.to_str().and_then(|text| text.strip_prefix("0x"));
    match digits {
        Some(digits) => u64::from_str_radix(digits, 16).map_err(|_| number::invalid(text)),
        None => number::unsigned(text),
    }
}
