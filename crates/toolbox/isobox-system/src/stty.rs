//! `stty`: shows and changes the settings of a terminal.

use std::ffi::OsStr;

use isobox_applet::{Applet, Context, Error, Place, Result, Status, number};
use rustix::fs::{Mode, OFlags};
use rustix::termios::{
    ControlModes, InputModes, LocalModes, OptionalActions, OutputModes, SpecialCodeIndex, Termios,
    Winsize, tcgetattr, tcgetwinsize, tcsetattr, tcsetwinsize,
};

use crate::stty_modes::{CONTROL, Combination, INPUT, LOCAL, MODES, Mode as Setting, OUTPUT};

/// The `stty` applet, which prints or changes terminal settings.
pub(crate) const STTY: Applet = Applet::new(
    "stty",
    stty,
    "[-a|g] [-F DEVICE] [SETTING]...\n\nChange terminal settings. By default, show the speed, the line discipline\n\
    and what differs from 'stty sane'\n\n\
    \t-F DEVICE\tOpen device instead of stdin\n\
    \t-a\tShow every setting in readable form\n\
    \t-g\tPrint in stty-readable form\n\
    \t[SETTING]\tsane, raw, cooked, [-]echo, rows N, cols N, intr ^C, a speed and more",
)
.at(Place::Bin);

/// The special characters: name, what `sane` makes of it, place.
const CHARACTERS: [(&str, u8, SpecialCodeIndex); 17] = [
    ("intr", 3, SpecialCodeIndex::VINTR),
    ("quit", 28, SpecialCodeIndex::VQUIT),
    ("erase", 127, SpecialCodeIndex::VERASE),
    ("kill", 21, SpecialCodeIndex::VKILL),
    ("eof", 4, SpecialCodeIndex::VEOF),
    ("eol", 0, SpecialCodeIndex::VEOL),
    ("eol2", 0, SpecialCodeIndex::VEOL2),
    ("swtch", 0, SpecialCodeIndex::VSWTC),
    ("start", 17, SpecialCodeIndex::VSTART),
    ("stop", 19, SpecialCodeIndex::VSTOP),
    ("susp", 26, SpecialCodeIndex::VSUSP),
    ("rprnt", 18, SpecialCodeIndex::VREPRINT),
    ("werase", 23, SpecialCodeIndex::VWERASE),
    ("lnext", 22, SpecialCodeIndex::VLNEXT),
    ("flush", 15, SpecialCodeIndex::VDISCARD),
    ("min", 1, SpecialCodeIndex::VMIN),
    ("time", 0, SpecialCodeIndex::VTIME),
];

/// Places of the characters in the kernel's order, for `-g`.
const ORDER: [SpecialCodeIndex; 17] = [
    SpecialCodeIndex::VINTR,
    SpecialCodeIndex::VQUIT,
    SpecialCodeIndex::VERASE,
    SpecialCodeIndex::VKILL,
    SpecialCodeIndex::VEOF,
    SpecialCodeIndex::VTIME,
    SpecialCodeIndex::VMIN,
    SpecialCodeIndex::VSWTC,
    SpecialCodeIndex::VSTART,
    SpecialCodeIndex::VSTOP,
    SpecialCodeIndex::VSUSP,
    SpecialCodeIndex::VEOL,
    SpecialCodeIndex::VREPRINT,
    SpecialCodeIndex::VDISCARD,
    SpecialCodeIndex::VWERASE,
    SpecialCodeIndex::VLNEXT,
    SpecialCodeIndex::VEOL2,
];
/// The C library's structure has room for so many, and so many are written.
const WRITTEN: usize = 32;

/// The flags of a terminal by field, and the rest of it.
struct Settings {
    flags: [u32; 4],
    rest: Termios,
}

impl Settings {
    fn get(cx: &Context<'_>, name: &OsStr) -> Result<Self> {
        let rest = tcgetattr(cx.stdin).map_err(|errno| Error::path(name, errno))?;
        let mut flags = [0; 4];
        flags[CONTROL] = rest.control_modes.bits();
        flags[INPUT] = rest.input_modes.bits();
        flags[OUTPUT] = rest.output_modes.bits();
        flags[LOCAL] = rest.local_modes.bits();
        Ok(Self { flags, rest })
    }

    fn set(mut self, cx: &Context<'_>, name: &OsStr) -> Result<()> {
        self.rest.control_modes = ControlModes::from_bits_retain(self.flags[CONTROL]);
        self.rest.input_modes = InputModes::from_bits_retain(self.flags[INPUT]);
        self.rest.output_modes = OutputModes::from_bits_retain(self.flags[OUTPUT]);
        self.rest.local_modes = LocalModes::from_bits_retain(self.flags[LOCAL]);
        tcsetattr(cx.stdin, OptionalActions::Drain, &self.rest)
            .map_err(|errno| Error::path(name, errno))?;
        // The kernel reports success if it did any of what was asked.
        let now = Self::get(cx, name)?;
        let same = now.flags == self.flags
            && ORDER.iter().all(|&at| now.rest.special_codes[at] == self.rest.special_codes[at]);
        if same {
            return Ok(());
        }
        let name = name.display();
        Err(Error::message(format!("{name}: cannot perform all requested operations")))
    }

    fn change(&mut self, mode: &Setting, on: bool) {
        let Some(what) = mode.combination else {
            let flags = &mut self.flags[mode.field];
            *flags &= !(mode.mask | mode.bits);
            *flags |= if on { mode.bits } else { 0 };
            return;
        };
        if what == Combination::Sane {
            for (_, value, place) in CHARACTERS {
                self.rest.special_codes[place] = value;
            }
            let simple = MODES.iter().filter(|mode| mode.combination.is_none());
            for mode in simple.filter(|mode| mode.sane.is_some()) {
                let flags = &mut self.flags[mode.field];
                if mode.sane == Some(true) {
                    *flags = *flags & !mode.mask | mode.bits;
                } else if mode.mask == 0 {
                    *flags &= !mode.bits;
                }
            }
            return;
        }
        if matches!(what, Combination::EraseKill | Combination::Dec) {
            self.rest.special_codes[SpecialCodeIndex::VERASE] = 127;
            self.rest.special_codes[SpecialCodeIndex::VKILL] = 21;
        }
        if what == Combination::Dec {
            self.rest.special_codes[SpecialCodeIndex::VINTR] = 3;
        }
        if what == Combination::Raw && on || what == Combination::Cooked && !on {
            self.rest.special_codes[SpecialCodeIndex::VMIN] = 1;
            self.rest.special_codes[SpecialCodeIndex::VTIME] = 0;
        }
        for &(field, clear, set) in what.changes(on) {
            self.flags[field] = self.flags[field] & !clear | set;
        }
    }

    /// `IFLAG:OFLAG:CFLAG:LFLAG:CHARACTER...`, in hexadecimal digits.
    fn save(&self) -> String {
        let numbers = [INPUT, OUTPUT, CONTROL, LOCAL].map(|field| self.flags[field]);
        let codes = ORDER.iter().map(|&at| u32::from(self.rest.special_codes[at]));
        let all = numbers.into_iter().chain(codes).chain(std::iter::repeat(0));
        let words: Vec<String> =
            all.take(4 + WRITTEN).map(|number| format!("{number:x}")).collect();
        words.join(":")
    }

    fn recover(&mut self, text: &str) -> Option<()> {
        let numbers: Vec<u32> = text
            .split(':')
            .map(|word| u32::from_str_radix(word, 16).ok())
            .collect::<Option<_>>()?;
        if numbers.len() < 4 + ORDER.len() || numbers.len() > 4 + WRITTEN {
            return None;
        }
        for (field, &number) in [INPUT, OUTPUT, CONTROL, LOCAL].into_iter().zip(&numbers) {
            self.flags[field] = number;
        }
        for (&at, &code) in ORDER.iter().zip(&numbers[4..]) {
            self.rest.special_codes[at] = u8::try_from(code).ok()?;
        }
        Some(())
    }
}

fn stty(cx: &mut Context<'_>) -> Result<Status> {
    let mut all = false;
    let mut save = false;
    let mut device = None;
    let mut words = Vec::new();
    let mut arguments = std::mem::take(&mut cx.args).into_iter();
    while let Some(word) = arguments.next() {
        let text = word.to_string_lossy().into_owned();
        match text.as_str() {
            "-a" | "--all" => all = true,
            "-g" | "--save" => save = true,
            "-ag" | "-ga" => (all, save) = (true, true),
            "-F" => {
                let name = arguments.next();
                device = Some(name.ok_or_else(|| Error::usage("-F requires an argument"))?);
            }
            _ => match text.strip_prefix("-F").or_else(|| text.strip_prefix("--file=")) {
                Some(name) => device = Some(name.into()),
                None => words.push(text),
            },
        }
    }
    if all && save {
        return Err(Error::message("-a and -g are mutually exclusive"));
    }
    if (all || save) && !words.is_empty() {
        return Err(Error::message("modes may not be set when -a or -g is used"));
    }
    let opened = match &device {
        // Without waiting for a carrier.
        Some(name) => Some(cx.open_with(name, OFlags::RDONLY | OFlags::NONBLOCK, Mode::empty())?),
        None => None,
    };
    let name = device.unwrap_or_else(|| "standard input".into());
    if let Some(opened) = &opened {
        let number = std::os::fd::AsRawFd::as_raw_fd(opened);
        cx.stdin = isopod_sys::descriptor::numbered(number);
    }
    let mut settings = Settings::get(cx, &name)?;
    if save {
        writeln!(cx.stdout, "{}", settings.save())?;
        return Ok(Status::SUCCESS);
    }
    if words.is_empty() {
        show(cx, &settings, all)?;
        return Ok(Status::SUCCESS);
    }
    let mut changed = false;
    let mut words = words.iter();
    while let Some(word) = words.next() {
        changed |= apply(cx, &name, &mut settings, word, &mut words)?;
    }
    if changed {
        settings.set(cx, &name)?;
    }
    Ok(Status::SUCCESS)
}

/// Does what one word says; tells whether that is to be set.
fn apply(
    cx: &mut Context<'_>,
    device: &OsStr,
    settings: &mut Settings,
    word: &str,
    others: &mut std::slice::Iter<'_, String>,
) -> Result<bool> {
    let (name, on) = word.strip_prefix('-').map_or((word, true), |name| (name, false));
    let invalid = || Error::about("invalid argument", word);
    if let Some(mode) = MODES.iter().find(|mode| mode.name == name) {
        if !on && !mode.reversible {
            return Err(invalid());
        }
        settings.change(mode, on);
        return Ok(true);
    }
    let mut argument = || {
        let missing = || Error::message(format!("{word} requires an argument"));
        others.next().ok_or_else(missing)
    };
    if let Some((name, _, place)) = CHARACTERS.iter().find(|(name, ..)| *name == word) {
        let text = argument()?;
        let value = character(text, matches!(*name, "min" | "time"));
        settings.rest.special_codes[*place] =
            value.ok_or_else(|| Error::about("invalid argument", text))?;
        return Ok(true);
    }
    let count = |text: &String| -> Result<u16> {
        u16::try_from(number::size(text.as_ref())?).map_err(|_| number::invalid(text.as_ref()))
    };
    let fail = |errno| Error::path(device, errno);
    match word {
        "rows" | "cols" | "columns" => {
            let value = count(argument()?)?;
            let mut size: Winsize = tcgetwinsize(cx.stdin).map_err(fail)?;
            *(if word == "rows" { &mut size.ws_row } else { &mut size.ws_col }) = value;
            tcsetwinsize(cx.stdin, size).map_err(fail)?;
            return Ok(false);
        }
        "size" => {
            let size = tcgetwinsize(cx.stdin).map_err(fail)?;
            writeln!(cx.stdout, "{} {}", size.ws_row, size.ws_col)?;
            return Ok(false);
        }
        "speed" => {
            writeln!(cx.stdout, "{}", settings.rest.output_speed())?;
            return Ok(false);
        }
        "line" => {
            let line = count(argument()?)?;
            settings.rest.line_discipline = u8::try_from(line).map_err(|_| invalid())?;
            return Ok(true);
        }
        _ => {}
    }
    if settings.recover(word).is_some() {
        return Ok(true);
    }
    let text = if matches!(word, "ispeed" | "ospeed") { argument()? } else { word };
    let speed: u32 = text.parse().map_err(|_| Error::about("invalid argument", text))?;
    // The speed is in the same field as other flags.
    settings.rest.control_modes = ControlModes::from_bits_retain(settings.flags[CONTROL]);
    match word {
        "ispeed" => settings.rest.set_input_speed(speed),
        "ospeed" => settings.rest.set_output_speed(speed),
        _ => settings.rest.set_speed(speed),
    }
    .map_err(|_| Error::about("invalid argument", text))?;
    settings.flags[CONTROL] = settings.rest.control_modes.bits();
    Ok(true)
}

/// `^C`, `x`, `undef`, `^-`, or a number.
fn character(text: &str, number: bool) -> Option<u8> {
    let parse = || {
        let text = text.to_ascii_lowercase();
        match text.strip_prefix("0x") {
            Some(digits) => u8::from_str_radix(digits, 16).ok(),
            None if text.len() > 1 && text.starts_with('0') => u8::from_str_radix(&text, 8).ok(),
            None => text.parse().ok(),
        }
    };
    match text.as_bytes() {
        _ if number => parse(),
        [] => Some(0),
        [single] => Some(*single),
        b"undef" | b"^-" => Some(0),
        b"^?" => Some(127),
        [b'^', letter, ..] => Some(letter & 0x1f),
        _ => parse(),
    }
}

fn visible(code: u8) -> String {
    match code {
        0 => "<undef>".to_owned(),
        1..32 => format!("^{}", char::from(code + 64)),
        127 => "^?".to_owned(),
        128.. => format!("M-{}", visible(code - 128).replace("<undef>", "^@")),
        _ => char::from(code).to_string(),
    }
}

/// Words in lines that fit the screen.
struct Lines {
    text: String,
    column: usize,
    width: usize,
}

impl Lines {
    fn put(&mut self, word: &str) {
        if self.column > 0 {
            self.column += 1;
            let full = self.column + word.len() >= self.width;
            self.text.push(if full { '\n' } else { ' ' });
            self.column = if full { 0 } else { self.column };
        }
        self.text.push_str(word);
        self.column += word.len();
    }

    fn end(&mut self) {
        if self.column > 0 {
            self.text.push('\n');
            self.column = 0;
        }
    }
}

fn show(cx: &mut Context<'_>, settings: &Settings, all: bool) -> Result<()> {
    let width = tcgetwinsize(cx.stdout.fd()).map_or(0, |size| usize::from(size.ws_col));
    let width = if width == 0 { 80 } else { width };
    let mut lines = Lines { text: String::new(), column: 0, width };
    let input = settings.rest.input_speed();
    let output = settings.rest.output_speed();
    lines.put(&if input == 0 || input == output {
        format!("speed {output} baud;")
    } else {
        format!("ispeed {input} baud; ospeed {output} baud;")
    });
    if all && let Ok(size) = tcgetwinsize(cx.stdin) {
        lines.put(&format!("rows {}; columns {};", size.ws_row, size.ws_col));
    }
    lines.put(&format!("line = {};", settings.rest.line_discipline));
    lines.end();
    for (name, _, place) in &CHARACTERS[..15] {
        lines.put(&format!("{name} = {};", visible(settings.rest.special_codes[*place])));
    }
    let code = |place| settings.rest.special_codes[place];
    let least = code(SpecialCodeIndex::VMIN);
    let time = code(SpecialCodeIndex::VTIME);
    lines.put(&format!("min = {least}; time = {time};"));
    lines.end();
    let mut field = CONTROL;
    for mode in MODES.iter().filter(|mode| mode.combination.is_none() && !mode.synonym) {
        if mode.field != field {
            lines.end();
            field = mode.field;
        }
        let mask = if mode.mask == 0 { mode.bits } else { mode.mask };
        if settings.flags[field] & mask == mode.bits {
            if all || mode.sane == Some(false) {
                lines.put(mode.name);
            }
        } else if mode.reversible && (all || mode.sane == Some(true)) {
            lines.put(&format!("-{}", mode.name));
        }
    }
    lines.end();
    cx.stdout.put(lines.text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_are_written_in_many_ways() {
        for (text, value, shown) in [
            ("^C", 3, "^C"),
            ("^?", 127, "^?"),
            ("undef", 0, "<undef>"),
            ("^-", 0, "<undef>"),
            ("x", 120, "x"),
            ("0x1b", 27, "^["),
            ("033", 27, "^["),
            ("27", 27, "^["),
            ("195", 195, "M-C"),
        ] {
            assert_eq!(character(text, false), Some(value), "{text}");
            assert_eq!(visible(value), shown, "{text}");
        }
        assert_eq!(character("5", true), Some(5));
        assert_eq!(character("999", false), None);
    }
}
