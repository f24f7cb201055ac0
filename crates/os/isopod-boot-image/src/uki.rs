//! Unified kernel images: systemd's EFI stub with the kernel and its inputs as PE sections.

use std::path::PathBuf;

use crate::{Error, put};

const SECTION_HEADER_BYTES: usize = 40;
const PE32_PLUS: usize = 0x20b;
/// `IMAGE_SCN_CNT_INITIALIZED_DATA | IMAGE_SCN_MEM_READ`.
const READ_ONLY_DATA: usize = 0x4000_0040;

/// The architectures that have EFI formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Architecture {
    /// x86-64.
    Amd64,
    /// AArch64.
    Arm64,
}

impl Architecture {
    /// The architecture of this program.
    pub const HOST: Self = if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    /// Returns the path in an EFI system partition that firmware boots by default.
    #[must_use]
    pub fn default_boot_path(self) -> String {
        format!("EFI/BOOT/BOOT{}.EFI", self.efi_name().to_uppercase())
    }

    /// Returns the path at which distributions install systemd's EFI stub.
    #[must_use]
    pub fn installed_stub(self) -> PathBuf {
        format!("/usr/lib/systemd/boot/efi/linux{}.efi.stub", self.efi_name()).into()
    }

    /// Returns the path at which distributions install systemd-boot.
    #[must_use]
    pub fn installed_boot_loader(self) -> PathBuf {
        format!("/usr/lib/systemd/boot/efi/systemd-boot{}.efi", self.efi_name()).into()
    }

    fn efi_name(self) -> &'static str {
        match self {
            Self::Amd64 => "x64",
            Self::Arm64 => "aa64",
        }
    }
}

/// The inputs of a unified kernel image.
#[derive(Debug, Clone, Copy)]
pub struct Uki<'a> {
    /// systemd's EFI stub.
    pub stub: &'a [u8],
    /// The text of `os-release`, from which boot loaders take the title and version.
    pub os_release: &'a str,
    /// The kernel command line.
    pub cmdline: &'a str,
    /// The initramfs.
    pub initrd: &'a [u8],
    /// The kernel.
    pub kernel: &'a [u8],
}

/// The offsets and alignments in a stub's headers.
struct Layout {
    coff: usize,
    optional: usize,
    table_end: usize,
    headers_end: usize,
    section_count: usize,
    section_alignment: usize,
    file_alignment: usize,
    file_end: usize,
    memory_end: usize,
}

impl Uki<'_> {
    /// Returns the unsigned EFI executable.
    pub fn build(&self) -> Result<Vec<u8>, Error> {
        // The kernel comes last, because it may decompress itself in place.
        let sections = [
            (".osrel", self.os_release.as_bytes()),
            (".cmdline", self.cmdline.as_bytes()),
            (".initrd", self.initrd),
            (".linux", self.kernel),
        ];
        let sections: Vec<_> = sections.into_iter().filter(|(_, data)| !data.is_empty()).collect();
        let layout = Layout::parse(self.stub)
            .ok_or_else(|| Error::Format("the EFI stub is not a 64-bit PE executable".into()))?;
        let table_end = layout.table_end + sections.len() * SECTION_HEADER_BYTES;
        Error::check_size(
            "the EFI stub's section table",
            table_end as u64,
            layout.headers_end as u64,
        )?;

        let mut image = self.stub[..layout.file_end].to_vec();
        let mut address = layout.memory_end.next_multiple_of(layout.section_alignment);
        for (index, (name, data)) in sections.iter().enumerate() {
            let offset = image.len().next_multiple_of(layout.file_alignment);
            let stored = data.len().next_multiple_of(layout.file_alignment);
            let mut header = [0; SECTION_HEADER_BYTES];
            put(&mut header, 0, name.as_bytes());
            for (at, value) in
                [(8, data.len()), (12, address), (16, stored), (20, offset), (36, READ_ONLY_DATA)]
            {
                put(&mut header, at, &(value as u32).to_le_bytes());
            }
            put(&mut image, layout.table_end + index * SECTION_HEADER_BYTES, &header);
            image.resize(offset + stored, 0);
            put(&mut image, offset, data);
            address = (address + data.len()).next_multiple_of(layout.section_alignment);
        }
        Error::check_size(
            "the unified kernel image",
            address.max(image.len()) as u64,
            u32::MAX.into(),
        )?;
        let count = (layout.section_count + sections.len()) as u16;
        put(&mut image, layout.coff + 2, &count.to_le_bytes());
        put(&mut image, layout.optional + 56, &(address as u32).to_le_bytes());
        // The symbol table and any signature were cut off, and the checksum no longer holds.
        put(&mut image, layout.coff + 8, &[0; 8]);
        put(&mut image, layout.optional + 64, &[0; 4]);
        put(&mut image, layout.optional + 144, &[0; 8]);
        Ok(image)
    }
}

/// Returns the contents of a section of a unified kernel image, such as `.linux`.
#[must_use]
pub fn uki_section<'a>(image: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let layout = Layout::parse(image)?;
    let table_start = layout.table_end - layout.section_count * SECTION_HEADER_BYTES;
    let mut headers = image.get(table_start..layout.table_end)?.chunks(SECTION_HEADER_BYTES);
    let header = headers
        .find(|header| header[..8].split(|byte| *byte == 0).next() == Some(name.as_bytes()))?;

    let field = |offset: usize| Some(u32::from_le_bytes(*header[offset..].first_chunk()?) as usize);
    image.get(field(20)?..)?.get(..field(8)?)
}

impl Layout {
    fn parse(stub: &[u8]) -> Option<Self> {
        let number = |offset: usize, length: usize| {
            let bytes = stub.get(offset..offset + length)?.iter().rev();
            Some(bytes.fold(0, |value, &byte| value << 8 | usize::from(byte)))
        };
        let signature = number(0x3c, 4)?;
        let coff = signature + 4;
        let optional = signature + 24;
        let section_count = number(coff + 2, 2)?;
        let optional_bytes = number(coff + 16, 2)?;
        let table = optional + optional_bytes;
        let headers_end = number(optional + 60, 4)?;
        let mut file_end = headers_end;
        let mut memory_end = number(optional + 56, 4)?;
        for header in (0..section_count).map(|index| table + index * SECTION_HEADER_BYTES) {
            memory_end = memory_end.max(number(header + 12, 4)? + number(header + 8, 4)?);
            file_end = file_end.max(number(header + 20, 4)? + number(header + 16, 4)?);
        }
        let alignment = |offset| number(offset, 4).filter(|bytes| (1..=1 << 16).contains(bytes));
        let is_valid = stub.starts_with(b"MZ")
            && stub.get(signature..coff)? == b"PE\0\0"
            && number(optional, 2)? == PE32_PLUS
            && optional_bytes >= 152
            && file_end <= stub.len();
        is_valid.then_some(Self {
            coff,
            optional,
            table_end: table + section_count * SECTION_HEADER_BYTES,
            headers_end,
            section_count,
            section_alignment: alignment(optional + 32)?,
            file_alignment: alignment(optional + 36)?,
            file_end,
            memory_end,
        })
    }
}
