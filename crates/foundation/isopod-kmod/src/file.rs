//! A kernel module's file: an ELF object whose `.modinfo` section holds NUL-terminated `key=value`
//! strings.

/// A section's name, offset and length.
type Section<'a> = (&'a [u8], usize, usize);

/// Reads numbers of an ELF file of either width, in the machine's order of bytes.
struct Elf<'a> {
    bytes: &'a [u8],
    is_wide: bool,
}

impl<'a> Elf<'a> {
    fn new(bytes: &'a [u8]) -> Option<Self> {
        bytes.starts_with(b"\x7fELF").then(|| Self { bytes, is_wide: bytes.get(4) == Some(&2) })
    }

    fn number(&self, at: usize, length: usize) -> Option<usize> {
        let field = self.bytes.get(at..at.checked_add(length)?)?;
        let mut wide = [0; 8];
        wide[..length].copy_from_slice(field);
        usize::try_from(u64::from_le_bytes(wide)).ok()
    }

    /// The header of a section: offset of its name, offset and length of its content.
    fn header(&self, table: usize, size: usize, index: usize) -> Option<(usize, usize, usize)> {
        let at = table.checked_add(size.checked_mul(index)?)?;
        let (offset, length, width) = if self.is_wide { (24, 32, 8) } else { (16, 20, 4) };
        Some((
            self.number(at, 4)?,
            self.number(at.checked_add(offset)?, width)?,
            self.number(at.checked_add(length)?, width)?,
        ))
    }

    fn sections(&self) -> Option<Vec<Section<'a>>> {
        let (table, counts) =
            if self.is_wide { (self.number(40, 8)?, 58) } else { (self.number(32, 4)?, 46) };
        let [size, count, names] = [0, 2, 4].map(|at| self.number(counts + at, 2));
        let size = size?;
        let count = count?;
        let (_, names, names_length) = self.header(table, size, names?)?;
        let names = self.bytes.get(names..names.checked_add(names_length)?)?;
        (0..count)
            .map(|index| {
                let (name, offset, length) = self.header(table, size, index)?;
                let name = names.get(name..)?.split(|&byte| byte == 0).next()?;
                Some((name, offset, length))
            })
            .collect()
    }

    fn section(&self, wanted: &[u8]) -> Option<&'a [u8]> {
        let (_, offset, length) =
            self.sections()?.into_iter().find(|(name, ..)| *name == wanted)?;
        self.bytes.get(offset..offset.checked_add(length)?)
    }
}

/// Returns the entries of `.modinfo` in order, or `None` if the file is not a module.
pub fn modinfo(file: &[u8]) -> Option<Vec<(String, String)>> {
    let section = Elf::new(file)?.section(b".modinfo")?;
    let words = section.split(|&byte| byte == 0).filter(|word| !word.is_empty());
    let pair = |word: &[u8]| {
        let word = String::from_utf8_lossy(word).into_owned();
        word.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()))
    };
    Some(words.filter_map(pair).collect())
}

/// Returns the path of a program's dynamic loader, or `None` if it needs none.
pub fn interpreter(file: &[u8]) -> Option<&[u8]> {
    Elf::new(file)?.section(b".interp")?.strip_suffix(b"\0")
}

/// Returns the symbols that a module exports.
pub fn symbols(file: &[u8]) -> Vec<String> {
    let names = Elf::new(file).and_then(|elf| elf.section(b".strtab")).unwrap_or_default();
    names
        .split(|&byte| byte == 0)
        .filter_map(|name| name.strip_prefix(b"__ksymtab_"))
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect()
}

/// Returns a module's name from its file's path, with underscores for dashes.
pub fn name(path: &str) -> String {
    let file = path.rsplit('/').next().unwrap_or(path);
    file.split(".ko").next().unwrap_or(file).replace('-', "_")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The smallest module: section 1 holds the names, section 2 the words.
    pub(crate) fn module(words: &str) -> Vec<u8> {
        let names = b"\0.modinfo\0";
        let mut file = vec![0; 64];
        file[..5].copy_from_slice(b"\x7fELF\x02");
        let table = 64 + names.len() + words.len();
        for (at, value) in [(40, table), (58, 64), (60, 3), (62, 1)] {
            file[at..at + 2].copy_from_slice(&(value as u16).to_le_bytes());
        }
        file.extend_from_slice(names);
        file.extend_from_slice(words.as_bytes());
        for (name, offset, length) in
            [(0, 0, 0), (0, 64, names.len()), (1, 64 + names.len(), words.len())]
        {
            let mut header = [0; 64];
            header[0] = name;
            header[24..28].copy_from_slice(&(offset as u32).to_le_bytes());
            header[32..36].copy_from_slice(&(length as u32).to_le_bytes());
            file.extend_from_slice(&header);
        }
        file
    }

    #[test]
    fn words_are_read_and_damage_is_no_panic() {
        let file = module("license=GPL\0depends=a,b\0nothing\0");
        let found = modinfo(&file).unwrap();
        assert_eq!(found, [("license".into(), "GPL".into()), ("depends".into(), "a,b".into())]);
        // The end of the last header is not read.
        for length in 0..file.len() - 32 {
            assert!(modinfo(&file[..length]).is_none());
        }
        for at in 0..file.len() {
            let mut damaged = file.clone();
            damaged[at] = 0xff;
            let _ = modinfo(&damaged);
        }
        assert_eq!(name("kernel/x/snd-hda.ko.xz"), "snd_hda");
    }
}
