//! The pager: what is shown, and what keys do with it.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::rc::Rc;

use isobox_applet::{Context, Error, Result, Status, program};
use isobox_regex::{Regex, Syntax};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::source::Source;
use super::view::{Look, rows};
use crate::keyboard::{Key, Keyboard};

const HELP: &[u8] = b"\
 j, e, enter, down    forward one line, or as many as the number typed before
 k, y, up             backward one line
 space, f, page down  forward one screen
 b, page up           backward one screen
 d, u                 half a screen forward, backward
 left, right          half a screen to the side
 g, <  and  G, >      go to line N (default: first, last)
 p, %                 go to a percentage of the file
 F                    follow the end of the file; any key stops
 /TEXT  ?TEXT         search for a regular expression forward, backward
 n, N                 next match, previous match
 &TEXT                show only lines that match; & alone shows all
 mA, 'A               set mark A, go to mark A
 :n, :p, :e FILE      next file, previous file, open FILE
 =                    show the current position
 -S, -N, -R, -i       toggle an option
 v                    edit the file with $VISUAL, $EDITOR or vi
 !COMMAND             run a command
 s FILE               save piped input to FILE
 h                    this text
 q                    quit
";

/// The options from the command line, and from `-` in the pager.
#[derive(Debug, Default)]
pub(super) struct Options {
    quit_at_end: bool,
    quit_if_short: bool,
    ignore_case: bool,
    long_prompt: bool,
    numbers: bool,
    colours: bool,
    chop: bool,
    keep_screen: bool,
    no_tildes: bool,
    /// Carried out first, as if typed.
    pub(super) commands: Vec<Vec<u8>>,
}

impl Options {
    /// Turns a switch the other way; false if there is none of that letter.
    pub(super) fn switch(&mut self, letter: char) -> bool {
        let switch = match letter {
            'e' | 'E' => &mut self.quit_at_end,
            'F' => &mut self.quit_if_short,
            'i' | 'I' => &mut self.ignore_case,
            'm' | 'M' => &mut self.long_prompt,
            'N' => &mut self.numbers,
            'r' | 'R' => &mut self.colours,
            'S' => &mut self.chop,
            'X' => &mut self.keep_screen,
            '~' => &mut self.no_tildes,
            _ => return false,
        };
        *switch = !*switch;
        true
    }
}

/// A row of the text: the line that it belongs to, and which of its rows it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Place {
    line: u64,
    row: usize,
}

/// Whether the pager goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Go,
    Quit,
}

pub(super) struct Pager<'c, 'a> {
    cx: &'c mut Context<'a>,
    keyboard: Keyboard<'a>,
    options: Options,
    files: Vec<OsString>,
    file: usize,
    source: Source<'a>,
    top: Place,
    /// The first row that is not shown any more; nothing if the end is on the screen.
    bottom: Option<Place>,
    /// Columns that are moved out of sight on the left.
    left: usize,
    pattern: Option<Rc<Regex>>,
    forward: bool,
    filter: Option<Rc<Regex>>,
    marks: BTreeMap<u8, Place>,
    message: Option<String>,
    utf8: bool,
}

impl<'c, 'a> Pager<'c, 'a> {
    pub(super) fn run(
        cx: &'c mut Context<'a>,
        files: Vec<OsString>,
        options: Options,
    ) -> Result<Status> {
        let source = Source::open(cx, &files[0])?;
        let keyboard = Keyboard::terminal(cx)?;
        let mut pager = Pager {
            utf8: cx.utf8(),
            cx,
            keyboard,
            options,
            files,
            file: 0,
            source,
            top: Place::default(),
            bottom: None,
            left: 0,
            pattern: None,
            forward: true,
            filter: None,
            marks: BTreeMap::new(),
            message: None,
        };
        if pager.options.quit_if_short && pager.files.len() == 1 {
            let rows = pager.screen();
            if pager.bottom.is_none() {
                for row in rows {
                    pager.cx.stdout.put(&row)?;
                    pager.cx.stdout.put(b"\n")?;
                }
                return Ok(Status::SUCCESS);
            }
        }
        pager.source.stop_at_keys(pager.keyboard.as_fd());
        let alternate = !pager.options.keep_screen;
        if alternate {
            pager.cx.stdout.put(b"\x1b[?1049h")?;
        }
        let outcome = pager.page();
        let end: &[u8] = if alternate { b"\r\x1b[K\x1b[?1049l" } else { b"\r\x1b[K" };
        pager.cx.stdout.put(end)?;
        pager.cx.stdout.flush()?;
        outcome.map(|()| Status::SUCCESS)
    }

    /// Shows the text and does what keys say until the end.
    fn page(&mut self) -> Result<()> {
        let (rows, _) = self.size();
        // What was on the screen moves up and stays.
        if self.options.keep_screen {
            self.cx.stdout.put(&b"\n".repeat(rows))?;
        }
        for command in std::mem::take(&mut self.options.commands) {
            let (first, rest) = command.split_first().unwrap_or((&b'g', &[]));
            match first {
                b'/' => self.look_for(rest, true),
                b'0'..=b'9' => {
                    let text = String::from_utf8_lossy(&command);
                    let number = text.trim_end_matches(|c: char| !c.is_ascii_digit()).parse();
                    self.go_to_line(number.unwrap_or(1));
                }
                _ => drop(self.press(Key::Byte(*first), None)?),
            }
        }
        let mut number = None;
        loop {
            self.draw(number)?;
            if !self.wait_for_key() {
                continue;
            }
            let Some(key) = self.keyboard.key() else { return Ok(()) };
            self.message = None;
            if let Key::Byte(digit @ b'0'..=b'9') = key {
                let more = number.unwrap_or(0_u64).saturating_mul(10);
                number = Some(more + u64::from(digit - b'0'));
                continue;
            }
            if self.press(key, number.take())? == Next::Quit {
                return Ok(());
            }
        }
    }

    /// Waits for a key; false if it was more of a pipe, whose end is on the screen.
    fn wait_for_key(&self) -> bool {
        if self.keyboard.is_ready() || self.bottom.is_some() || !self.source.is_open() {
            return true;
        }
        let mut fds = [
            PollFd::new(&self.keyboard, PollFlags::IN),
            PollFd::from_borrowed_fd(self.source.fd(), PollFlags::IN),
        ];
        poll(&mut fds, None).is_err() || !fds[0].revents().is_empty()
    }

    /// Rows and columns for the text.
    fn size(&self) -> (usize, usize) {
        let (rows, columns) = self.keyboard.size(self.cx);
        (rows - 1, columns)
    }

    /// The first line from there on that is shown at all.
    fn line(&mut self, mut start: u64) -> Option<(u64, Vec<u8>)> {
        loop {
            let line = self.source.line(start)?;
            let text = line.strip_suffix(b"\n").unwrap_or(&line);
            let shown = self.filter.as_ref().is_none_or(|only| only.is_match(text).unwrap_or(true));
            if shown {
                return Some((start, line));
            }
            start += line.len() as u64;
        }
    }

    fn line_before(&mut self, mut start: u64) -> Option<(u64, Vec<u8>)> {
        loop {
            start = self.source.line_before(start)?;
            let (found, line) = self.line(start)?;
            if found == start {
                return Some((start, line));
            }
        }
    }

    fn rows_of(&self, line: &[u8]) -> Vec<Vec<u8>> {
        let gutter = if self.options.numbers { 8 } else { 0 };
        let look = Look {
            width: self.size().1 - gutter,
            utf8: self.utf8,
            chop: self.options.chop || self.left > 0,
            left: self.left,
            raw: self.options.colours,
            pattern: self.pattern.as_deref(),
        };
        rows(line, &look)
    }

    /// The row behind another one.
    fn after(&mut self, place: Place) -> Option<Place> {
        let (line, text) = self.line(place.line)?;
        if place.row + 1 < self.rows_of(&text).len() {
            return Some(Place { line, row: place.row + 1 });
        }
        let next = line + text.len() as u64;
        // Of an open pipe there may be more; whether that is so shows later.
        if self.source.is_open() && next == self.source.size() {
            return Some(Place { line: next, row: 0 });
        }
        self.line(next).map(|(line, _)| Place { line, row: 0 })
    }

    fn before(&mut self, place: Place) -> Option<Place> {
        if place.row > 0 {
            return Some(Place { row: place.row - 1, ..place });
        }
        let (line, text) = self.line_before(place.line)?;
        Some(Place { line, row: self.rows_of(&text).len() - 1 })
    }

    /// The rows from the top one on; notes which one comes next.
    fn screen(&mut self) -> Vec<Vec<u8>> {
        let (count, _) = self.size();
        let mut shown = Vec::with_capacity(count);
        let mut at = self.top.line;
        let mut skip = self.top.row;
        self.bottom = None;
        while let Some((start, line)) = self.line(at) {
            for (row, text) in self.rows_of(&line).into_iter().enumerate().skip(skip) {
                if shown.len() == count {
                    self.bottom = Some(Place { line: start, row });
                    return shown;
                }
                if !self.options.numbers {
                    shown.push(text);
                    continue;
                }
                let mut numbered = match row {
                    0 => format!("{:>7} ", self.source.number_of(start)).into_bytes(),
                    _ => b" ".repeat(8),
                };
                numbered.extend_from_slice(&text);
                shown.push(numbered);
            }
            (at, skip) = (start + line.len() as u64, 0);
            if shown.len() == count && self.source.is_open() && at == self.source.size() {
                self.bottom = Some(Place { line: at, row: 0 });
                return shown;
            }
        }
        shown
    }

    fn draw(&mut self, number: Option<u64>) -> Result<()> {
        let (count, columns) = self.size();
        self.source.patient = false;
        let mut rows = self.screen();
        self.source.patient = true;
        if let Some(errno) = self.source.take_failure() {
            self.message = Some(errno.to_string());
        }
        let tilde: &[u8] = if self.options.no_tildes { b"" } else { b"~" };
        rows.resize(count, tilde.to_vec());
        let mut output = b"\x1b[H".to_vec();
        for row in rows {
            output.extend_from_slice(&row);
            output.extend_from_slice(b"\x1b[K\r\n");
        }
        let prompt = match (&self.message, number) {
            (Some(message), _) => message.clone(),
            (None, Some(number)) => format!(":{number}"),
            (None, None) => self.prompt(),
        };
        let prompt: String = prompt.chars().take(columns - 1).collect();
        let plain = prompt.starts_with(':');
        output.extend_from_slice(if plain { b"" } else { b"\x1b[7m" });
        output.extend_from_slice(prompt.as_bytes());
        output.extend_from_slice(b"\x1b[m\x1b[K");
        self.cx.stdout.put(&output)?;
        self.cx.stdout.flush()
    }

    fn name(&self) -> String {
        let name = &self.files[self.file];
        if name == "-" { String::new() } else { name.to_string_lossy().into_owned() }
    }

    fn prompt(&mut self) -> String {
        let at_end = self.bottom.is_none() && !self.source.is_open();
        if self.options.long_prompt {
            return self.position();
        }
        let of = match self.files.len() {
            1 => String::new(),
            count => format!(" (file {} of {count})", self.file + 1),
        };
        match (at_end, self.top == Place::default()) {
            (true, _) => "(END)".to_owned(),
            (_, true) if !self.name().is_empty() => self.name() + &of,
            _ => ":".to_owned(),
        }
    }

    /// The current position: `name lines 1-23/100 23%`.
    fn position(&mut self) -> String {
        let size = self.source.size();
        let end = self.bottom.map_or(size, |place| place.line);
        let first = self.source.number_of(self.top.line);
        let last = self.source.number_of(end).saturating_sub(1).max(first);
        let percent = (end * 100).checked_div(size).unwrap_or(100);
        let open = if self.source.is_open() { "+" } else { "" };
        format!("{} lines {first}-{last} byte {end}/{size}{open} {percent}%", self.name())
    }

    /// Moves by rows; false if there are no more.
    fn scroll(&mut self, forward: bool, count: usize) -> bool {
        for moved in 0..count {
            if forward {
                let Some(bottom) = self.bottom else { return moved > 0 };
                self.top = self.after(self.top).unwrap_or(self.top);
                self.bottom = self.after(bottom);
            } else {
                let Some(top) = self.before(self.top) else { return moved > 0 };
                self.top = top;
            }
        }
        true
    }

    fn go_to(&mut self, line: u64) {
        self.marks.insert(b'\'', self.top);
        self.top = Place { line, row: 0 };
        // Not so far that less than a screen is left.
        self.screen();
        if self.bottom.is_none() && !self.source.is_open() {
            self.go_to_end();
            self.top = self.top.min(Place { line, row: 0 });
        }
    }

    fn go_to_line(&mut self, number: u64) {
        let start = self.source.start_of(number);
        self.go_to(start);
    }

    fn go_to_end(&mut self) {
        self.top = Place { line: self.source.end(), row: 0 };
        self.scroll(false, self.size().0);
    }

    /// A line typed at the bottom of the screen; nothing if it was given up.
    fn ask(&mut self, prompt: &str) -> Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        loop {
            let shown = String::from_utf8_lossy(&line).into_owned();
            write!(self.cx.stdout, "\r\x1b[K{prompt}{shown}")?;
            self.cx.stdout.flush()?;
            match self.keyboard.key() {
                Some(Key::Byte(b'\r' | b'\n')) => return Ok(Some(line)),
                None | Some(Key::Byte(0x1b | 0x03)) => return Ok(None),
                Some(Key::Byte(0x08 | 0x7f)) => {
                    if line.is_empty() {
                        return Ok(None);
                    }
                    line.truncate(crate::characters::before(&line, line.len(), self.utf8));
                }
                Some(Key::Byte(0x15)) => line.clear(),
                Some(Key::Byte(byte)) => line.push(byte),
                Some(_) => {}
            }
        }
    }

    fn compile(&mut self, text: &[u8]) -> Option<Rc<Regex>> {
        let ignore_case = self.options.ignore_case && !text.iter().any(u8::is_ascii_uppercase);
        let options = isobox_regex::Options {
            ignore_case,
            utf8: self.utf8,
            ..isobox_regex::Options::default()
        };
        match Regex::new(text, Syntax::Extended, options) {
            Ok(regex) => Some(Rc::new(regex)),
            Err(error) => {
                self.message = Some(error.to_string());
                None
            }
        }
    }

    fn look_for(&mut self, text: &[u8], forward: bool) {
        if !text.is_empty() {
            let Some(pattern) = self.compile(text) else { return };
            self.pattern = Some(pattern);
        }
        self.forward = forward;
        self.search(forward, 1, !text.is_empty());
    }

    /// Goes to the next line with a match; `here` says that the top one counts too.
    fn search(&mut self, forward: bool, times: u64, here: bool) {
        let Some(pattern) = self.pattern.clone() else {
            self.message = Some("No previous regular expression".to_owned());
            return;
        };
        let mut next =
            if forward { self.line(self.top.line) } else { self.line_before(self.top.line) };
        if forward
            && !here
            && let Some((start, line)) = next
        {
            next = self.line(start + line.len() as u64);
        }
        let mut left = times;
        while let Some((start, line)) = next {
            let text = line.strip_suffix(b"\n").unwrap_or(&line);
            if pattern.is_match(text).unwrap_or(false) {
                left -= 1;
                if left == 0 {
                    self.marks.insert(b'\'', self.top);
                    self.top = Place { line: start, row: 0 };
                    return;
                }
            }
            next = if forward {
                self.line(start + line.len() as u64)
            } else {
                self.line_before(start)
            };
        }
        self.message = Some("Pattern not found".to_owned());
    }

    fn press(&mut self, key: Key, number: Option<u64>) -> Result<Next> {
        let (rows, columns) = self.size();
        let count = number.map(|number| usize::try_from(number).unwrap_or(usize::MAX));
        const fn control(letter: u8) -> u8 {
            letter & 0x1f
        }
        const C_B: u8 = control(b'b');
        const C_D: u8 = control(b'd');
        const C_E: u8 = control(b'e');
        const C_F: u8 = control(b'f');
        const C_G: u8 = control(b'g');
        const C_K: u8 = control(b'k');
        const C_N: u8 = control(b'n');
        const C_P: u8 = control(b'p');
        const C_U: u8 = control(b'u');
        const C_V: u8 = control(b'v');
        const C_Y: u8 = control(b'y');
        let moved = match key {
            Key::Byte(b'q' | b'Q' | 0x03) => return Ok(Next::Quit),
            Key::Byte(b'Z') => {
                let quits = self.keyboard.key() == Some(Key::Byte(b'Z'));
                return Ok(if quits { Next::Quit } else { Next::Go });
            }
            Key::Down | Key::Byte(b'j' | b'e' | b'\r' | b'\n' | C_E | C_N) => {
                self.scroll(true, count.unwrap_or(1))
            }
            Key::Up | Key::Byte(b'k' | b'y' | C_Y | C_K | C_P) => {
                self.scroll(false, count.unwrap_or(1));
                true
            }
            Key::PageDown | Key::Byte(b' ' | b'f' | C_F | C_V) => {
                self.scroll(true, count.unwrap_or(rows))
            }
            Key::PageUp | Key::Byte(b'b' | C_B) => {
                self.scroll(false, count.unwrap_or(rows));
                true
            }
            Key::Byte(b'd' | C_D) => self.scroll(true, count.unwrap_or(rows / 2)),
            Key::Byte(b'u' | C_U) => {
                self.scroll(false, count.unwrap_or(rows / 2));
                true
            }
            Key::Left => {
                self.left = self.left.saturating_sub(count.unwrap_or(columns / 2));
                true
            }
            Key::Right => {
                self.left += count.unwrap_or(columns / 2);
                true
            }
            _ => {
                self.other_key(key, number)?;
                true
            }
        };
        if !moved && self.options.quit_at_end && self.file + 1 == self.files.len() {
            return Ok(Next::Quit);
        }
        if key == Key::Byte(b':') {
            return self.colon();
        }
        if key == Key::Byte(C_G) || key == Key::Byte(b'=') {
            self.message = Some(self.position());
        }
        Ok(Next::Go)
    }

    /// Keys that go far, look for something or run something.
    fn other_key(&mut self, key: Key, number: Option<u64>) -> Result<()> {
        match key {
            Key::Home | Key::Byte(b'g' | b'<') => self.go_to_line(number.unwrap_or(1)),
            Key::End | Key::Byte(b'G' | b'>') => match number {
                Some(number) => self.go_to_line(number),
                None => {
                    self.marks.insert(b'\'', self.top);
                    self.go_to_end();
                }
            },
            Key::Byte(b'p' | b'%') => {
                let at = self.source.end() / 100 * number.unwrap_or(0).min(100);
                let start = self.source.line_before(at).unwrap_or(0);
                self.go_to(start);
            }
            Key::Byte(b'F') => self.follow()?,
            Key::Byte(key @ (b'/' | b'?')) => {
                if let Some(text) = self.ask(&char::from(key).to_string())? {
                    self.look_for(&text, key == b'/');
                }
            }
            Key::Byte(key @ (b'n' | b'N')) => {
                self.search(self.forward == (key == b'n'), number.unwrap_or(1), false);
            }
            Key::Byte(b'&') => {
                if let Some(text) = self.ask("&/")? {
                    self.filter = if text.is_empty() { None } else { self.compile(&text) };
                    self.top = self
                        .line(self.top.line)
                        .map_or(Place::default(), |(line, _)| Place { line, row: 0 });
                }
            }
            Key::Byte(b'm') => {
                if let Some(Key::Byte(name)) = self.keyboard.key() {
                    self.marks.insert(name, self.top);
                }
            }
            Key::Byte(b'\'') => match self.keyboard.key() {
                Some(Key::Byte(b'^')) => self.go_to(0),
                Some(Key::Byte(b'$')) => self.go_to_end(),
                Some(Key::Byte(name)) => match self.marks.get(&name).copied() {
                    Some(place) => {
                        self.marks.insert(b'\'', self.top);
                        self.top = place;
                    }
                    None => self.message = Some("Mark not set".to_owned()),
                },
                _ => {}
            },
            Key::Byte(b'-') => {
                let letter = self.ask("-")?.and_then(|text| text.first().copied());
                if !letter.is_some_and(|letter| self.options.switch(char::from(letter))) {
                    self.message = Some("No such option".to_owned());
                }
                self.top.row = 0;
            }
            Key::Byte(b'v') => self.edit()?,
            Key::Byte(b'!') => {
                if let Some(command) = self.ask("!")? {
                    let words = ["sh".into(), "-c".into(), OsStr::from_bytes(&command).to_owned()];
                    self.start(&words, true)?;
                }
            }
            Key::Byte(b's') => {
                if let Some(name) = self.ask("log file: ")? {
                    self.save(&name);
                }
            }
            Key::Byte(b'h' | b'H') => {
                self.cx.stdout.put(b"\x1b[H\x1b[2J")?;
                for line in HELP.split(|&byte| byte == b'\n') {
                    self.cx.stdout.put(line)?;
                    self.cx.stdout.put(b"\r\n")?;
                }
                self.cx.stdout.put(b"\x1b[7mPress any key to continue\x1b[m")?;
                self.cx.stdout.flush()?;
                self.keyboard.key();
            }
            _ => {}
        }
        Ok(())
    }

    /// `F`: stays at the end while the file grows, until a key is pressed.
    fn follow(&mut self) -> Result<()> {
        loop {
            self.source.patient = false;
            self.go_to_end();
            self.message = Some("Waiting for data... (any key stops)".to_owned());
            self.draw(None)?;
            let size = self.source.size();
            loop {
                let timeout = Timespec { tv_sec: 0, tv_nsec: 250_000_000 };
                let mut fds = [
                    PollFd::new(&self.keyboard, PollFlags::IN),
                    PollFd::from_borrowed_fd(self.source.fd(), PollFlags::IN),
                ];
                // A file is always ready: only its size tells.
                let fds = if self.source.is_open() { &mut fds[..] } else { &mut fds[..1] };
                poll(fds, Some(&timeout)).ok();
                if self.keyboard.is_ready() {
                    self.keyboard.key();
                    self.message = None;
                    return Ok(());
                }
                if self.source.is_open() && !fds[1].revents().is_empty()
                    || self.source.size() != size
                {
                    break;
                }
            }
        }
    }

    fn colon(&mut self) -> Result<Next> {
        let Some(command) = self.ask(":")? else { return Ok(Next::Go) };
        let to = match command.first() {
            Some(b'q' | b'Q') => return Ok(Next::Quit),
            Some(b'n') => Some(self.file + 1),
            Some(b'p') => self.file.checked_sub(1),
            Some(b'x') => Some(0),
            Some(b'e') => {
                let name = OsStr::from_bytes(command[1..].trim_ascii()).to_owned();
                self.files.insert(self.file + 1, name);
                Some(self.file + 1)
            }
            Some(b'f') => {
                self.message = Some(self.position());
                return Ok(Next::Go);
            }
            _ => return Ok(Next::Go),
        };
        let Some(to) = to.filter(|&to| to < self.files.len()) else {
            self.message = Some("No such file in the list".to_owned());
            return Ok(Next::Go);
        };
        match Source::open(self.cx, &self.files[to]) {
            Ok(source) => {
                (self.source, self.file) = (source, to);
                self.source.stop_at_keys(self.keyboard.as_fd());
                (self.top, self.left) = (Place::default(), 0);
            }
            Err(error) => {
                self.message = Some(String::from_utf8_lossy(&error.text()).into_owned());
                if command[0] == b'e' {
                    self.files.remove(to);
                }
            }
        }
        Ok(Next::Go)
    }

    /// `v`: the file in an editor, at the line that is shown first.
    fn edit(&mut self) -> Result<()> {
        let name = self.files[self.file].clone();
        if name == "-" {
            self.message = Some("Cannot edit standard input".to_owned());
            return Ok(());
        }
        let own = ["VISUAL", "EDITOR"].iter().find_map(|name| self.cx.variables.get(name));
        let editor = own.filter(|editor| !editor.is_empty()).unwrap_or_else(|| "vi".into());
        let line = self.source.number_of(self.top.line);
        let mut command = editor;
        command.push(format!(" +{line} \"$1\""));
        let words = ["sh".into(), "-c".into(), command, "sh".into(), name];
        self.start(&words, false)
    }

    /// Runs a program on the terminal.
    fn start(&mut self, words: &[OsString], wait: bool) -> Result<()> {
        self.cx.stdout.put(b"\r\x1b[K\x1b[?1049l")?;
        self.keyboard.leave();
        let mut command = program::command(self.cx, words, None);
        if let Ok(terminal) = self.keyboard.as_fd().try_clone_to_owned() {
            command.stdin(terminal);
        }
        if let Err(error) = command.status() {
            self.message = Some(error.to_string());
        }
        self.keyboard.enter()?;
        if wait {
            self.cx.stdout.put(b"\r\n!done (press a key)")?;
            self.cx.stdout.flush()?;
            self.keyboard.key();
        }
        self.cx.stdout.put(b"\x1b[?1049h")
    }

    /// `s`: keeps all of the text in a new file.
    fn save(&mut self, name: &[u8]) {
        let name = OsStr::from_bytes(name);
        let flags =
            rustix::fs::OFlags::WRONLY | rustix::fs::OFlags::CREATE | rustix::fs::OFlags::EXCL;
        let outcome = self.cx.open_with(name, flags, 0o666.into()).and_then(|file| {
            let mut at = 0;
            while let Some(line) = self.source.line(at) {
                at += line.len() as u64;
                isobox_applet::write_all(file.as_fd(), &line)
                    .map_err(|error| Error::path(name, error))?;
            }
            Ok(())
        });
        if let Err(error) = outcome {
            self.message = Some(String::from_utf8_lossy(&error.text()).into_owned());
        }
    }
}
