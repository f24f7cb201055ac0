//! `fdisk`: partition tables, shown and changed by commands.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::fs::FileTypeExt;

use isobox_applet::{Applet, Context, Error, Input, Place, Result, Spec, Status};
use isopod_sys::requests;

use crate::partition_types::{CODES, GUIDS, code_name};
use crate::partitions::{Part, Table, dimensions, geometry, is_extended};
use crate::{devices, uuid};

/// The `fdisk` applet, which lists and edits partition tables.
pub(crate) const FDISK: Applet = Applet::new(
    "fdisk",
    fdisk,
    "[-u] DISK\n   \
     or: fdisk -l [DISK]...\n\n\
     Edit or list MBR and GPT partition tables (command m shows help)\n\n\
     \t-l\tList the partition tables\n\
     \t-u\tUse sectors as units (always on)",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("luxb:C:H:S:", "list:l units=?:u");

fn fdisk(cx: &mut Context<'_>) -> Result<Status> {
    let mut show = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        // Sizes of sectors come from the disk, and nothing that is alive counts cylinders.
        show |= option == 'l';
    }
    let mut disks = arguments.operands();
    if !show {
        let [disk] = &disks[..] else { return Err(Error::usage("")) };
        return Session::open(cx, disk)?.run(cx);
    }
    let all = disks.is_empty();
    if all {
        let whole =
            devices::with_media().into_iter().filter(|device| device.text("partition").is_none());
        disks = whole.map(|device| device.path().into()).collect();
    }
    for disk in &disks {
        let outcome = list(cx, disk);
        if !all {
            cx.attempt(outcome)?;
        }
    }
    Ok(cx.status())
}

fn list(cx: &mut Context<'_>, path: &OsStr) -> Result<()> {
    let file = File::open(path).map_err(|error| Error::doing("can't open", path, error))?;
    let fail = |error| Error::path(path, error);
    let (bytes, sector_bytes) = dimensions(&file).map_err(fail)?;
    match Table::read(&file).map_err(fail)? {
        Some(table) => put_table(cx, path, &table),
        None => {
            put_disk(cx, path, bytes, sector_bytes)?;
            let path = path.display();
            writeln!(cx.stdout, "Disk {path} doesn't contain a valid partition table")
        }
    }
}

/// The lines above the table.
fn put_disk(cx: &mut Context<'_>, path: &OsStr, bytes: u64, sector_bytes: u64) -> Result<()> {
    let mib = bytes >> 20;
    let size = if mib < 10_000 { format!("{mib} MB") } else { format!("{} GB", mib / 1000) };
    let name = path.display();
    let sectors = bytes / sector_bytes;
    writeln!(
        cx.stdout,
        "Disk {name}: {size}, {} bytes, {sectors} sectors",
        sectors * sector_bytes
    )?;
    let cylinders = sectors / (255 * 63);
    writeln!(cx.stdout, "{cylinders} cylinders, 255 heads, 63 sectors/track")?;
    writeln!(cx.stdout, "Units: sectors of 1 * {sector_bytes} = {sector_bytes} bytes\n")
}

fn put_table(cx: &mut Context<'_>, path: &OsStr, table: &Table) -> Result<()> {
    if table.is_gpt {
        return put_gpt(cx, path, table);
    }
    put_disk(cx, path, table.sectors * table.sector_bytes, table.sector_bytes)?;
    let path = path.to_string_lossy();
    // Disks whose names end in a digit have a `p` in front of their partitions' numbers.
    let infix = if path.ends_with(|last: char| last.is_ascii_digit()) { "p" } else { "" };
    let width = (path.len() + infix.len()).max(7);
    writeln!(
        cx.stdout,
        "{:<width$}Boot StartCHS    EndCHS        StartLBA     EndLBA    Sectors  Size Id Type",
        "Device",
    )?;
    for (index, part) in table.parts.iter().enumerate().filter(|(_, part)| part.sectors > 0) {
        let chs = |sector| {
            let (cylinder, head, sector) = geometry(sector);
            format!("{cylinder},{head},{sector}")
        };
        writeln!(
            cx.stdout,
            "{:>name$} {}  {:<12}{:<12}{:>10} {:>10} {:>10} {} {:2x} {}",
            format!("{path}{infix}{}", index + 1),
            if part.is_bootable { '*' } else { ' ' },
            chs(part.start),
            chs(part.end()),
            part.start,
            part.end(),
            part.sectors,
            size_text(part.sectors * table.sector_bytes),
            part.code,
            code_name(part.code),
            name = width + 1,
        )?;
    }
    Ok(())
}

fn put_gpt(cx: &mut Context<'_>, path: &OsStr, table: &Table) -> Result<()> {
    let (first, last) = table.usable();
    write!(
        cx.stdout,
        "Found valid GPT with protective MBR; using GPT\n\n\
         Disk {}: {} sectors, {}\nLogical sector size: {}\nDisk identifier (GUID): {}\n\
         Partition table holds up to {} entries\n\
         First usable sector is {first}, last usable sector is {last}\n\n\
         Number  Start (sector)    End (sector)  Size Name\n",
        path.display(),
        table.sectors,
        size_text(table.sectors * table.sector_bytes),
        table.sector_bytes,
        table.uuid(),
        table.parts.len(),
    )?;
    for (index, part) in table.parts.iter().enumerate().filter(|(_, part)| part.sectors > 0) {
        let size = size_text(part.sectors * table.sector_bytes);
        let number = index + 1;
        let start = part.start;
        let end = part.end();
        writeln!(cx.stdout, "{number:>6} {start:>15} {end:>15} {size:>5} {}", part.label)?;
    }
    Ok(())
}

/// Five places: `16.0M`, ` 150M`, `5120M`.
fn size_text(bytes: u64) -> String {
    let mut tenths = u128::from(bytes) * 10;
    let mut units = " KMGTPE".chars();
    let mut unit = units.next();
    while tenths >= 100_000 {
        tenths /= 1024;
        unit = units.next();
    }
    let unit = unit.unwrap_or('?');
    if tenths >= 1000 || unit == ' ' {
        format!("{:>4}{unit}", tenths / 10)
    } else {
        format!("{:>2}.{}{unit}", tenths / 10, tenths % 10)
    }
}

/// A table that is being changed.
struct Session<'a> {
    path: OsString,
    file: File,
    table: Table,
    input: Input<'a>,
}

/// Free sectors, the first and the last.
type Gap = (u64, u64);

impl<'a> Session<'a> {
    fn open(cx: &mut Context<'a>, path: &OsStr) -> Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .open(path)
            .map_err(|error| Error::doing("can't open", path, error))?;
        let fail = |error| Error::path(path, error);
        let (bytes, sector_bytes) = dimensions(&file).map_err(fail)?;
        if bytes / sector_bytes < 128 {
            return Err(Error::message(format!("{}: too small for partitions", path.display())));
        }
        let table = Table::read(&file).map_err(fail)?;
        if table.is_none() {
            writeln!(cx.stdout, "Device contains neither a valid DOS partition table, nor GPT")?;
            announce_new(cx, "DOS")?;
        }
        let table = table.unwrap_or_else(|| Table::new(false, bytes, sector_bytes));
        Ok(Self { path: path.to_owned(), file, table, input: Input::from(cx.stdin) })
    }

    fn run(mut self, cx: &mut Context<'_>) -> Result<Status> {
        loop {
            let Some(line) = self.ask(cx, "\nCommand (m for help): ")? else {
                return Ok(Status::SUCCESS);
            };
            match line.chars().next().unwrap_or('\n').to_ascii_lowercase() {
                'a' => self.toggle_boot(cx)?,
                'd' => self.delete(cx)?,
                'l' => self.put_types(cx)?,
                'n' => self.add(cx)?,
                'o' | 'g' => {
                    let is_gpt = line.starts_with(['g', 'G']);
                    let bytes = self.table.sectors * self.table.sector_bytes;
                    announce_new(cx, if is_gpt { "GPT" } else { "DOS" })?;
                    self.table = Table::new(is_gpt, bytes, self.table.sector_bytes);
                }
                'p' => put_table(cx, &self.path, &self.table)?,
                'q' => return Ok(Status::SUCCESS),
                't' => self.change_type(cx)?,
                'u' => writeln!(cx.stdout, "Units are sectors")?,
                'v' => self.verify(cx)?,
                'w' => return self.write(cx),
                'c' => writeln!(cx.stdout, "DOS Compatibility flag is not set")?,
                '\n' => {}
                other => {
                    if other != 'm' {
                        writeln!(cx.stdout, "{other}: unknown command")?;
                    }
                    cx.stdout.put(COMMANDS)?;
                }
            }
        }
    }

    /// A line without the blanks around it; nothing at the end of the input.
    fn ask(&mut self, cx: &mut Context<'_>, question: &str) -> Result<Option<String>> {
        cx.stdout.put(question.as_bytes())?;
        cx.stdout.flush()?;
        let line = self.input.line(b'\n').map_err(Error::read)?;
        Ok(line.map(|line| String::from_utf8_lossy(line).trim().to_owned()))
    }

    /// A number; nothing at the end of the input.
    fn ask_number(
        &mut self,
        cx: &mut Context<'_>,
        what: &str,
        range: (u64, u64),
        default: Option<u64>,
    ) -> Result<Option<u64>> {
        let (low, high) = range;
        let shown = default.map(|value| format!(", default {value}")).unwrap_or_default();
        loop {
            let Some(line) = self.ask(cx, &format!("{what} ({low}-{high}{shown}): "))? else {
                return Ok(None);
            };
            let value = if line.is_empty() {
                if let Some(value) = default {
                    writeln!(cx.stdout, "Using default value {value}")?;
                }
                default
            } else {
                self.sectors(&line, low, high)
            };
            match value {
                Some(value) if (low..=high).contains(&value) => return Ok(Some(value)),
                Some(_) => writeln!(cx.stdout, "Value is out of range")?,
                None => {}
            }
        }
    }

    /// A sector, or `+N` sectors or `+N{K,M,G,T}` from `low` on, or `-N` before `high`.
    fn sectors(&self, text: &str, low: u64, high: u64) -> Option<u64> {
        let from_low = text.strip_prefix('+');
        let from_high = text.strip_prefix('-');
        let Some(amount) = from_low.or(from_high) else { return text.parse().ok() };
        let digits = amount.trim_end_matches(|letter: char| !letter.is_ascii_digit());
        let number: u64 = digits.parse().ok()?;
        let shift = match amount[digits.len()..].to_ascii_uppercase().as_str() {
            "" => None,
            "K" | "KIB" => Some(10),
            "M" | "MIB" => Some(20),
            "G" | "GIB" => Some(30),
            "T" | "TIB" => Some(40),
            _ => return None,
        };
        let sectors = match shift {
            None => number,
            Some(shift) => number.checked_mul(1 << shift)?.div_ceil(self.table.sector_bytes),
        };
        if from_high.is_some() {
            return high.checked_sub(sectors);
        }
        // `+16M` is how much, so the last sector is one less.
        low.checked_add(sectors).map(|end| if shift.is_some() { end - 1 } else { end })
    }

    /// The number of a partition that is there; the only one is not asked for.
    fn existing(&mut self, cx: &mut Context<'_>) -> Result<Option<usize>> {
        let parts = &self.table.parts;
        let mut there = (0..parts.len()).filter(|&index| parts[index].sectors > 0);
        let Some(first) = there.next() else {
            writeln!(cx.stdout, "No partition is defined yet!")?;
            return Ok(None);
        };
        if there.next().is_none() {
            writeln!(cx.stdout, "Selected partition {}", first + 1)?;
            return Ok(Some(first));
        }
        let range = (1, parts.len() as u64);
        let Some(number) = self.ask_number(cx, "Partition number", range, None)? else {
            return Ok(None);
        };
        let index = number as usize - 1;
        if self.table.parts[index].sectors == 0 {
            writeln!(cx.stdout, "Partition {number} does not exist yet!")?;
            return Ok(None);
        }
        Ok(Some(index))
    }

    fn toggle_boot(&mut self, cx: &mut Context<'_>) -> Result<()> {
        if let Some(index) = self.existing(cx)? {
            let part = &mut self.table.parts[index];
            if self.table.is_gpt {
                // The old BIOS' flag among GPT's attributes.
                part.attributes ^= 4;
            } else {
                part.is_bootable = !part.is_bootable;
            }
        }
        Ok(())
    }

    fn delete(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let Some(index) = self.existing(cx)? else { return Ok(()) };
        if !self.table.is_gpt && index >= 4 {
            self.table.parts.remove(index);
            return Ok(());
        }
        if self.table.parts[index].is_extended() && !self.table.is_gpt {
            self.table.parts.truncate(4);
        }
        self.table.parts[index] = Part::default();
        Ok(())
    }

    fn change_type(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let Some(index) = self.existing(cx)? else { return Ok(()) };
        loop {
            let question = "Hex code (type L to list codes): ";
            let Some(answer) = self.ask(cx, question)? else { return Ok(()) };
            if answer.eq_ignore_ascii_case("l") {
                self.put_types(cx)?;
                continue;
            }
            let code = u8::from_str_radix(&answer, 16).ok();
            let part = &mut self.table.parts[index];
            if self.table.is_gpt {
                let known = GUIDS.iter().find(|(known, ..)| Some(*known) == code);
                let text = known.map_or(answer.as_str(), |(_, guid, _)| guid);
                let Some(guid) = uuid::parse(text) else { continue };
                part.guid = uuid::mixed(guid);
                writeln!(cx.stdout, "Changed system type of partition {} to {text}", index + 1)?;
                return Ok(());
            }
            let Some(code) = code.filter(|&code| code != 0) else { continue };
            if is_extended(code) != is_extended(part.code) {
                let message = "You cannot change a partition into an extended one or vice versa\n\
                               Delete it first\n";
                return cx.stdout.put(message.as_bytes());
            }
            part.code = code;
            let number = index + 1;
            let name = code_name(code);
            return writeln!(
                cx.stdout,
                "Changed system type of partition {number} to {code:x} ({name})"
            );
        }
    }

    fn put_types(&self, cx: &mut Context<'_>) -> Result<()> {
        if self.table.is_gpt {
            for (code, guid, name) in GUIDS {
                writeln!(cx.stdout, "{code:2x} {guid} {name}")?;
            }
            return Ok(());
        }
        let rows = CODES.len().div_ceil(3);
        for row in 0..rows {
            let mut line = String::new();
            for (code, name) in CODES.iter().skip(row).step_by(rows) {
                line.push_str(&format!("{code:2x} {name:<22} "));
            }
            writeln!(cx.stdout, "{}", line.trim_end())?;
        }
        Ok(())
    }

    fn add(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let parts = &self.table.parts;
        let extended = parts.iter().find(|part| part.is_extended() && !self.table.is_gpt).cloned();
        let has_primary = parts
            .iter()
            .take(if self.table.is_gpt { parts.len() } else { 4 })
            .any(|part| part.sectors == 0);
        if !has_primary && extended.is_none() {
            let message = if self.table.is_gpt {
                "The maximum number of partitions has been created\n"
            } else {
                "You must delete some partition and add an extended partition first\n"
            };
            return cx.stdout.put(message.as_bytes());
        }
        let mut letter = 'p';
        if !self.table.is_gpt && !has_primary {
            letter = 'l';
        } else if !self.table.is_gpt {
            let other = if extended.is_some() { "l   logical (5 or over)" } else { "e   extended" };
            let question = format!("Partition type\n   p   primary partition (1-4)\n   {other}\n");
            let Some(answer) = self.ask(cx, &question)? else { return Ok(()) };
            letter = answer.chars().next().unwrap_or('p').to_ascii_lowercase();
            if letter != 'p' && !other.starts_with(letter) {
                return writeln!(cx.stdout, "Invalid partition number for type '{letter}'");
            }
        }
        match (letter, extended) {
            ('l', Some(extended)) => self.add_logical(cx, &extended),
            _ => self.add_primary(cx, letter == 'e'),
        }
    }

    fn add_primary(&mut self, cx: &mut Context<'_>, is_extended: bool) -> Result<()> {
        let count = if self.table.is_gpt { self.table.parts.len() } else { 4 };
        let free: Vec<usize> =
            (0..count).filter(|&index| self.table.parts[index].sectors == 0).collect();
        let index = if let [only] = free[..] {
            writeln!(cx.stdout, "Selected partition {}", only + 1)?;
            only
        } else {
            let default = Some(free[0] as u64 + 1);
            let range = (1, count as u64);
            let Some(number) = self.ask_number(cx, "Partition number", range, default)? else {
                return Ok(());
            };
            number as usize - 1
        };
        if self.table.parts[index].sectors > 0 {
            let number = index + 1;
            return writeln!(
                cx.stdout,
                "Partition {number} is already defined, delete it before re-adding"
            );
        }
        let gaps = gaps(self.table.usable(), &self.table.parts[..count]);
        let Some((start, end, _)) = self.ask_place(cx, &gaps)? else { return Ok(()) };
        let (code, guid, id) = if self.table.is_gpt {
            let linux = uuid::parse(GUIDS[1].1).unwrap_or_default();
            (0, uuid::mixed(linux), uuid::random())
        } else {
            (if is_extended { 5 } else { 0x83 }, [0; 16], [0; 16])
        };
        self.table.parts[index] =
            Part { start, sectors: end + 1 - start, code, guid, id, ..Part::default() };
        Ok(())
    }

    fn add_logical(&mut self, cx: &mut Context<'_>, extended: &Part) -> Result<()> {
        // Each begins with a sector for its own table.
        let used: Vec<Part> = self.table.parts[4..]
            .iter()
            .map(|part| Part {
                start: part.own_table,
                sectors: part.end() + 1 - part.own_table,
                ..Part::default()
            })
            .collect();
        let mut gaps = gaps((extended.start, extended.end()), &used);
        gaps.retain_mut(|gap| {
            gap.0 += 1;
            gap.0 < gap.1
        });
        let Some((start, end, gap)) = self.ask_place(cx, &gaps)? else { return Ok(()) };
        self.table.parts.push(Part {
            start,
            sectors: end + 1 - start,
            code: 0x83,
            own_table: gap.0 - 1,
            ..Part::default()
        });
        Ok(())
    }

    /// First and last sector, and the gap that they lie in.
    fn ask_place(&mut self, cx: &mut Context<'_>, gaps: &[Gap]) -> Result<Option<(u64, u64, Gap)>> {
        let step = (1 << 20) / self.table.sector_bytes;
        // Where the disk's own blocks begin, if that leaves anything.
        let aligned =
            |gap: &Gap| Some(gap.0.next_multiple_of(step)).filter(|start| *start <= gap.1);
        let default = gaps.iter().find_map(aligned).or_else(|| gaps.first().map(|gap| gap.0));
        let (Some(default), Some(first), Some(last)) = (default, gaps.first(), gaps.last()) else {
            writeln!(cx.stdout, "No free sectors available")?;
            return Ok(None);
        };
        let range = (first.0, last.1);
        let (start, gap) = loop {
            let Some(start) = self.ask_number(cx, "First sector", range, Some(default))? else {
                return Ok(None);
            };
            match gaps.iter().find(|gap| (gap.0..=gap.1).contains(&start)) {
                Some(gap) => break (start, *gap),
                None => writeln!(cx.stdout, "Sector {start} is already allocated")?,
            }
        };
        let question = "Last sector or +size{,K,M,G,T}";
        let end = self.ask_number(cx, question, (start, gap.1), Some(gap.1))?;
        Ok(end.map(|end| (start, end, gap)))
    }

    fn verify(&self, cx: &mut Context<'_>) -> Result<()> {
        let there: Vec<(usize, &Part)> =
            self.table.parts.iter().enumerate().filter(|(_, part)| part.sectors > 0).collect();
        for (at, (index, part)) in there.iter().enumerate() {
            if part.end() >= self.table.sectors {
                writeln!(cx.stdout, "Partition {} extends past the end of the disk", index + 1)?;
            }
            for (other, second) in &there[at + 1..] {
                let within = part.is_extended() && *other >= 4;
                if !within && part.start <= second.end() && second.start <= part.end() {
                    writeln!(
                        cx.stdout,
                        "Partition {} overlaps partition {}",
                        index + 1,
                        other + 1
                    )?;
                }
            }
        }
        let used: u64 = there
            .iter()
            .filter(|(_, part)| !part.is_extended())
            .map(|(_, part)| part.sectors)
            .sum();
        writeln!(cx.stdout, "{} unallocated sectors", self.table.sectors.saturating_sub(used + 1))
    }

    fn write(mut self, cx: &mut Context<'_>) -> Result<Status> {
        self.table.write(&self.file).map_err(|error| Error::path(&self.path, error))?;
        writeln!(cx.stdout, "The partition table has been altered.")?;
        let is_device = self.file.metadata().is_ok_and(|found| found.file_type().is_block_device());
        if is_device {
            writeln!(cx.stdout, "Calling ioctl() to re-read partition table")?;
            if let Err(error) = requests::command(&self.file, &requests::READ_PARTITIONS, 0) {
                let why = "WARNING: rereading partition table failed, kernel still uses old table";
                return Err(Error::path(why, error));
            }
        }
        Ok(Status::SUCCESS)
    }
}

fn announce_new(cx: &mut Context<'_>, kind: &str) -> Result<()> {
    writeln!(
        cx.stdout,
        "Building a new {kind} disklabel. Changes will remain in memory only,\n\
         until you decide to write them. After that the previous content\nwon't be recoverable.\n"
    )
}

/// Returns the free ranges between partitions.
fn gaps((first, last): Gap, parts: &[Part]) -> Vec<Gap> {
    let mut used: Vec<Gap> =
        parts.iter().filter(|part| part.sectors > 0).map(|part| (part.start, part.end())).collect();
    isobox_applet::order::sort(&mut used);
    let mut found = Vec::new();
    let mut at = first;
    for (start, end) in used {
        if start > at && at <= last {
            found.push((at, (start - 1).min(last)));
        }
        at = at.max(end + 1);
    }
    if at <= last {
        found.push((at, last));
    }
    found
}

const COMMANDS: &[u8] = b"Command Action\n\
a\ttoggle a bootable flag\n\
d\tdelete a partition\n\
g\tcreate a new empty GPT\n\
l\tlist known partition types\n\
n\tadd a new partition\n\
o\tcreate a new empty DOS partition table\n\
p\tprint the partition table\n\
q\tquit without saving changes\n\
t\tchange a partition's system id\n\
v\tverify the partition table\n\
w\twrite table to disk and exit\n";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_lie_between_partitions() {
        let part = |start, sectors| Part { start, sectors, ..Part::default() };
        let parts = [part(50, 10), part(10, 10), part(0, 0), part(20, 5)];
        assert_eq!(gaps((1, 99), &parts), [(1, 9), (25, 49), (60, 99)]);
        assert_eq!(gaps((10, 19), &parts), []);
    }

    #[test]
    fn sizes_take_five_places() {
        for (bytes, expected) in [
            (16 << 20, "16.0M"),
            (150 << 20, " 150M"),
            (5 << 30, "5120M"),
            (25_113_362_944, "23.3G"),
            (512, " 512 "),
        ] {
            assert_eq!(size_text(bytes), expected);
        }
    }
}
