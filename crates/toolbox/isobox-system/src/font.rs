//! The console's font: `loadfont`, `setfont`.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::process::Stdio;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program};
use isopod_sys::device::{self, Record};
use rustix::fs::{Mode, OFlags};

use crate::console;

/// The `loadfont` applet, which loads a console font.
pub(crate) const LOADFONT: Applet = Applet::new(
    "loadfont",
    loadfont,
    "< font\n\nSet the console font to the one on standard input",
)
.at(Place::UsrSbin);
/// The `setfont` applet, which loads a console font.
pub(crate) const SETFONT: Applet = Applet::new(
    "setfont",
    setfont,
    "[-C TTY] FILE\n\nLoad a console font\n\n\t-C TTY\tAffect TTY instead of /dev/tty",
)
.at(Place::UsrSbin);

const NONE: Spec = Spec::new("", "");
const SETFONT_SPEC: Spec = Spec::new("C:", "console=:C");
const DIRECTORY: &str = "/usr/share/consolefonts";

/// Glyphs, and which characters they are for.
#[derive(Debug, PartialEq, Eq)]
struct Font {
    width: u32,
    height: u32,
    count: u32,
    /// 32 rows each.
    glyphs: Vec<u8>,
    characters: Vec<[u16; 2]>,
}

fn loadfont(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    let mut text = Vec::new();
    isobox_applet::Input::from(cx.stdin).read_to_end(&mut text).map_err(Error::read)?;
    let font = parse(&text).map_err(Error::message)?;
    load(&console::open(cx)?, &font)
}

fn setfont(cx: &mut Context<'_>) -> Result<Status> {
    let mut terminal = OsString::from("/dev/tty");
    let mut arguments = cx.parse(&SETFONT_SPEC);
    while arguments.next()?.is_some() {
        terminal = arguments.value();
    }
    let name = arguments.operands_between(1, 1)?.remove(0);
    let mut path = name.clone();
    if !name.as_encoded_bytes().contains(&b'/') && !Path::new(&name).exists() {
        path = Path::new(DIRECTORY).join(&name).into_os_string();
    }
    let text = read(cx, &path)?;
    let font = parse(&text).map_err(|why| Error::message(format!("{}: {why}", path.display())))?;
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::NOCTTY;
    load(&cx.open_with(&terminal, flags, Mode::empty())?, &font)
}

/// A file, which may be compressed.
fn read(cx: &mut Context<'_>, path: &OsStr) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    cx.open_file(path)?.read_to_end(&mut text).map_err(|error| Error::path(path, error))?;
    if !text.starts_with(&[0x1f, 0x8b]) {
        return Ok(text);
    }
    let words = [OsString::from("zcat"), path.to_owned()];
    let output = program::command(cx, &words, None).stdout(Stdio::piped()).output();
    let output = output.map_err(|error| program::failed(&words[0], &error))?;
    if output.status.success() { Ok(output.stdout) } else { Err(Error::silent(1)) }
}

fn load(console: &OwnedFd, font: &Font) -> Result<Status> {
    let fail = |error| Error::doing("can't load", "the font", error);
    let size = (font.width, font.height);
    device::set_font(console.as_fd(), size, font.count, &font.glyphs).map_err(fail)?;
    if !font.characters.is_empty() {
        device::exchange(console.as_fd(), Record::ClearCharacterMap, &mut [0; 6]).map_err(fail)?;
        device::set_character_map(console.as_fd(), &font.characters).map_err(fail)?;
    }
    Ok(Status::SUCCESS)
}

/// PSF of version 1 and 2, and bare glyphs of 8 dots.
fn parse(text: &[u8]) -> std::result::Result<Font, &'static str> {
    let word = |at: usize| {
        let bytes = text.get(at..at + 4)?;
        Some(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
    };
    let mut width = 8;
    let mut count = 256;
    let mut table = None;
    let (start, size, height);
    if let [0x36, 0x04, mode, bytes, ..] = *text {
        if mode & 1 != 0 {
            count = 512;
        }
        table = (mode & 2 != 0).then_some(false);
        (start, size, height) = (4, u32::from(bytes), u32::from(bytes));
    } else if text.starts_with(&[0x72, 0xb5, 0x4a, 0x86]) {
        let field = |at| word(at).ok_or("truncated header");
        table = (field(12)? & 1 != 0).then_some(true);
        count = field(16)?;
        (start, size, height) = (field(8)? as usize, field(20)?, field(24)?);
        width = field(28)?;
    } else if !text.is_empty() && text.len().is_multiple_of(256) && text.len() <= 256 * 32 {
        let rows = text.len() as u32 / 256;
        (start, size, height) = (0, rows, rows);
    } else {
        return Err("bad length or unsupported font type");
    }
    let row = width.div_ceil(8);
    if !(1..=32).contains(&width) || !(1..=32).contains(&height) || size != height * row {
        return Err("bad character size");
    }
    if !(1..=512).contains(&count) {
        return Err("bad number of characters");
    }
    let end = start.saturating_add(count as usize * size as usize);
    let bits = text.get(start..end).ok_or("bad length")?;
    let mut glyphs = Vec::with_capacity(count as usize * 32 * row as usize);
    for glyph in bits.chunks_exact(size as usize) {
        glyphs.extend_from_slice(glyph);
        glyphs.resize(glyphs.len().next_multiple_of(32 * row as usize), 0);
    }
    let characters = match table {
        Some(wide) => characters(&text[end..], wide, count),
        None => Vec::new(),
    };
    Ok(Font { width, height, count, glyphs, characters })
}

/// For every glyph the characters that it is for, up to a mark; sequences, which follow another
/// mark, are passed over.
fn characters(mut text: &[u8], utf8: bool, count: u32) -> Vec<[u16; 2]> {
    let mut found = Vec::new();
    for glyph in 0..count as u16 {
        let mut sequence = false;
        loop {
            let (value, size) = match *text {
                [first, second, ..] if !utf8 => (u16::from_le_bytes([first, second]).into(), 2),
                [first @ (0xfe | 0xff), ..] if utf8 => (0xff00 | u32::from(first), 1),
                [first, ..] if utf8 => {
                    let size = match first {
                        0..0xc0 => 1,
                        0xc0..0xe0 => 2,
                        0xe0..0xf0 => 3,
                        _ => 4,
                    };
                    let letter = text.get(..size).and_then(|bytes| std::str::from_utf8(bytes).ok());
                    (letter.and_then(|text| text.chars().next()).map_or(0, u32::from), size)
                }
                _ => return found,
            };
            text = &text[size..];
            match value {
                0xffff => break,
                0xfffe => sequence = true,
                value if !sequence => {
                    found.extend(u16::try_from(value).map(|value| [value, glyph]))
                }
                _ => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fonts_have_headers_or_none() {
        let bare = parse(&[7; 256 * 16]).unwrap();
        assert_eq!((bare.width, bare.height, bare.count, bare.glyphs.len()), (8, 16, 256, 8192));
        let mut first = vec![0x36, 4, 2, 8];
        first.extend([1; 256 * 8]);
        first.extend(b"A\0B\0\xfe\xffC\0\xff\xff\xff\xffD\0");
        let first = parse(&first).unwrap();
        assert_eq!(first.characters, [[65, 0], [66, 0], [68, 2]]);
        let mut second = vec![0x72, 0xb5, 0x4a, 0x86];
        for word in [0_u32, 32, 1, 2, 4, 2, 12] {
            second.extend(word.to_le_bytes());
        }
        second.extend([9; 8]);
        second.extend("Aé\u{20ac}".as_bytes());
        second.extend(b"\xffB\xff");
        let second = parse(&second).unwrap();
        assert_eq!((second.width, second.height, second.glyphs.len()), (12, 2, 128));
        assert_eq!(second.characters, [[65, 0], [0xe9, 0], [0x20ac, 0], [66, 1]]);
        for bad in [&b""[..], b"x", &[0x36, 4, 0, 16, 1], &[0x72, 0xb5, 0x4a, 0x86, 0]] {
            assert!(parse(bad).is_err());
        }
    }
}
