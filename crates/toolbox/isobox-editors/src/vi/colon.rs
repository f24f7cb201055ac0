//! Commands behind a colon, and the lines in front of them.

use super::editor::{Editor, Outcome, fail};
use super::files::Request;
use super::text::Position;
use crate::ed::Cursor;
use crate::keyboard::Key;

/// Commands by their whole names, and how much of a name is enough.
const COMMANDS: &[(&str, usize)] = &[
    ("args", 2),
    ("copy", 2),
    ("delete", 1),
    ("edit", 1),
    ("file", 1),
    ("global", 1),
    ("join", 1),
    ("list", 1),
    ("mark", 2),
    ("move", 1),
    ("next", 1),
    ("normal", 4),
    ("number", 2),
    ("previous", 4),
    ("print", 1),
    ("put", 2),
    ("quit", 1),
    ("read", 1),
    ("redo", 3),
    ("rewind", 3),
    ("set", 2),
    ("shell", 2),
    ("source", 2),
    ("substitute", 1),
    ("t", 1),
    ("undo", 1),
    ("version", 2),
    ("vglobal", 1),
    ("wq", 2),
    ("write", 1),
    ("xit", 1),
    ("yank", 1),
];

/// The maximum nesting depth of command files and `g`.
const DEPTH_MAX: usize = 20;

/// A command's addresses and arguments.
struct Line<'l> {
    /// First and last line, counted from 0; the place in front of the first one is nothing.
    first: usize,
    last: usize,
    given: bool,
    /// The last address was `0`.
    zero: bool,
    force: bool,
    rest: &'l [u8],
}

impl Line<'_> {
    /// Takes an address that is counted from 1.
    fn set(&mut self, address: usize) {
        (self.last, self.zero, self.given) = (address.saturating_sub(1), address == 0, true);
    }
}

impl Editor<'_> {
    pub(super) fn colon(&mut self, line: &[u8]) -> Outcome {
        self.depth += 1;
        let outcome = match self.depth {
            ..=DEPTH_MAX => self.colon_line(line),
            _ => fail("Commands nested too deeply"),
        };
        self.depth = self.depth.saturating_sub(1);
        outcome
    }

    fn colon_line(&mut self, text: &[u8]) -> Outcome {
        let mut cursor = Cursor::new(text);
        while matches!(cursor.peek(), Some(b' ' | b'\t' | b':')) {
            cursor.at += 1;
        }
        if matches!(cursor.peek(), None | Some(b'"')) {
            return Ok(());
        }
        let mut line = self.range(&mut cursor)?;
        let letters = cursor.rest().iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        let mut word = &cursor.rest()[..letters];
        if letters == 0 {
            word = &cursor.rest()[..cursor.rest().len().min(1)];
        } else if word.starts_with(b"k") {
            word = b"k";
        }
        cursor.at += word.len();
        let known = COMMANDS
            .iter()
            .find(|(name, least)| word.len() >= *least && name.as_bytes().starts_with(word));
        let name = known.map_or(word, |(name, _)| name.as_bytes());
        line.force = letters > 0 && cursor.peek() == Some(b'!');
        cursor.at += usize::from(line.force);
        line.rest = cursor.rest().trim_ascii_start();
        // What takes the rest of the line as it is also takes a bar.
        let whole =
            matches!(name, b"global" | b"vglobal" | b"!" | b"normal" | b"substitute" | b"&");
        let shell = matches!(name, b"read" | b"write") && line.rest.starts_with(b"!");
        if whole || shell {
            return self.colon_command(name, &line);
        }
        let bar = memchr::memchr(b'|', line.rest);
        let next = bar.map(|at| &line.rest[at + 1..]);
        line.rest = line.rest[..bar.unwrap_or(line.rest.len())].trim_ascii_end();
        self.colon_command(name, &line)?;
        next.map_or(Ok(()), |next| self.colon(next))
    }

    /// Reads addresses: nothing, one, or two.
    fn range<'l>(&mut self, cursor: &mut Cursor<'l>) -> Outcome<Line<'l>> {
        let here = self.cursor;
        let mut line = Line {
            first: here.line,
            last: here.line,
            given: false,
            zero: false,
            force: false,
            rest: &[],
        };
        cursor.skip_blanks();
        if cursor.peek() == Some(b'%') {
            cursor.at += 1;
            (line.first, line.last, line.given) = (0, self.text.last(), true);
            return Ok(line);
        }
        if let Some(address) = self.address(cursor)? {
            line.set(address);
            line.first = line.last;
        }
        cursor.skip_blanks();
        if let Some(separator @ (b',' | b';')) = cursor.peek() {
            cursor.at += 1;
            line.given = true;
            if separator == b';' {
                self.cursor = Position::new(line.last.min(self.text.last()), 0);
            }
            match self.address(cursor)? {
                Some(address) => line.set(address),
                None => line.last = self.cursor.line,
            }
        }
        cursor.skip_blanks();
        self.cursor = here;
        if line.last > self.text.last() {
            return fail("Not that many lines in the file");
        }
        if line.first > line.last {
            return fail("Backwards range");
        }
        Ok(line)
    }

    /// One address, counted from 1.
    fn address(&mut self, cursor: &mut Cursor<'_>) -> Outcome<Option<usize>> {
        cursor.skip_blanks();
        let mut found = match cursor.peek() {
            Some(b'0'..=b'9') => cursor.number(),
            Some(b'.') => {
                cursor.at += 1;
                Some(self.cursor.line + 1)
            }
            Some(b'$') => {
                cursor.at += 1;
                Some(self.text.len())
            }
            Some(b'\'') => {
                cursor.at += 1;
                match cursor.next().and_then(|name| self.text.mark(name)) {
                    Some(mark) => Some(mark.line + 1),
                    None => return fail("Mark not set"),
                }
            }
            Some(delimiter @ (b'/' | b'?')) => {
                cursor.at += 1;
                let (pattern, _) = cursor.pattern(delimiter);
                self.set_pattern(&pattern, delimiter == b'/')?;
                let column = if delimiter == b'/' { self.len_of(self.cursor.line) } else { 0 };
                let regex = self.compile(b"")?;
                let from = Position::new(self.cursor.line, column);
                match self.search_from(&regex, from, delimiter == b'/')? {
                    Some(place) => Some(place.line + 1),
                    None => return fail("Pattern not found"),
                }
            }
            _ => None,
        };
        loop {
            cursor.skip_blanks();
            let Some(sign @ (b'+' | b'-')) = cursor.peek() else { return Ok(found) };
            cursor.at += 1;
            let count = match cursor.peek() {
                Some(b'0'..=b'9') => cursor.number().unwrap_or(usize::MAX / 2),
                _ => 1,
            };
            let from = found.unwrap_or(self.cursor.line + 1);
            let to = if sign == b'+' { from.checked_add(count) } else { from.checked_sub(count) };
            let Some(to) = to else { return fail("Not that many lines in the file") };
            found = Some(to);
        }
    }

    fn colon_command(&mut self, name: &[u8], line: &Line<'_>) -> Outcome {
        let first = line.first;
        let last = line.last;
        match name {
            b"" => self.go_to_line(last),
            b"delete" | b"yank" => {
                let (register, last) = self.register_and_count(line)?;
                self.register = register;
                let extent = self.lines(first, last);
                if name == b"yank" { self.yank(extent, false) } else { self.delete(extent) }
            }
            b"put" => {
                self.register = line.rest.first().copied();
                self.cursor = Position::new(last, 0);
                self.put(!line.zero, 1)?;
            }
            b"copy" | b"t" | b"move" => self.copy_or_move(name == b"move", line)?,
            b"join" => {
                let last = if line.given && first < last { last } else { first + 1 };
                self.join(first, last.min(self.text.last()), !line.force)?;
            }
            b"<" | b">" => {
                let more = line.rest.iter().take_while(|&&byte| byte == name[0]).count();
                self.shift(first, last, name == b">", 1 + more);
                self.go_to_line(last);
            }
            b"mark" | b"k" => match line.rest.first() {
                Some(&mark) if self.text.set_mark(mark, Position::new(last, 0)) => {}
                _ => return fail("Not a mark"),
            },
            b"print" | b"number" | b"list" | b"#" => {
                let text = String::from_utf8_lossy(self.text.line(last));
                self.message = Some(match name {
                    b"number" | b"#" => format!("{} {text}", last + 1),
                    _ => text.into_owned(),
                });
                self.cursor = Position::new(last, 0);
            }
            b"=" => {
                let number = if line.given { last + 1 } else { self.text.len() };
                self.message = Some(number.to_string());
            }
            b"undo" => self.pending.push_front(Key::Byte(b'u')),
            b"redo" => self.pending.push_front(Key::Byte(b'r' & 0x1f)),
            b"global" | b"vglobal" => {
                let inverted = line.force || name == b"vglobal";
                let (first, last) = if line.given { (first, last) } else { (0, self.text.last()) };
                self.global(first, last, inverted, line.rest)?;
            }
            b"substitute" | b"&" => self.substitute(first, last, line.rest)?,
            b"normal" => {
                for &byte in line.rest.iter().rev() {
                    self.pending.push_front(Key::Byte(byte));
                }
            }
            b"set" => self.set(line.rest)?,
            b"version" => {
                self.message = Some(format!("vi of isobox {}", isobox_applet::VERSION));
            }
            b"!" if line.given => self.filter_lines(first, last, line.rest)?,
            b"!" => {
                let command = self.expand_names(line.rest)?;
                self.outside.run(&command).or_else(fail)?;
            }
            b"shell" => self.outside.run(b"").or_else(fail)?,
            _ => {
                let request = Request {
                    lines: line.given.then_some((first, last)),
                    after: (!line.zero).then_some(last),
                    force: line.force,
                    rest: line.rest,
                };
                return self.file_request(name, &request);
            }
        }
        Ok(())
    }

    /// The register and the count behind `:d`.
    fn register_and_count(&self, line: &Line<'_>) -> Outcome<(Option<u8>, usize)> {
        let mut cursor = Cursor::new(line.rest);
        let register = cursor.peek().filter(u8::is_ascii_alphabetic);
        cursor.at += usize::from(register.is_some());
        cursor.skip_blanks();
        let last = match cursor.number() {
            Some(count @ 1..) => (line.last + count - 1).min(self.text.last()),
            _ => line.last,
        };
        match cursor.rest() {
            [] => Ok((register, last)),
            _ => fail("Trailing characters"),
        }
    }

    fn copy_or_move(&mut self, moved: bool, line: &Line<'_>) -> Outcome {
        let first = line.first;
        let last = line.last;
        let Some(to) = self.address(&mut Cursor::new(line.rest))? else {
            return fail("Missing destination address");
        };
        if to > self.text.len() {
            return fail("Not that many lines in the file");
        }
        if moved && (first + 1..last + 1).contains(&to) {
            return fail("Cannot move lines into themselves");
        }
        let from = Position::new(first, 0);
        let end = Position::new(last, usize::MAX);
        let pieces = self.text.between(from, end);
        let count = pieces.len();
        self.text.replace(to..to, pieces);
        if !moved {
            self.go_to_line(to + count - 1);
            return Ok(());
        }
        let shift = if to <= first { count } else { 0 };
        self.text.replace(first + shift..last + shift + 1, Vec::new());
        self.go_to_line(if to <= first { to + count - 1 } else { to - 1 });
        Ok(())
    }

    /// Runs a command on each line that matches, or does not.
    fn global(&mut self, first: usize, last: usize, inverted: bool, rest: &[u8]) -> Outcome {
        let mut cursor = Cursor::new(rest);
        let Some(delimiter) = cursor.next().filter(|byte| !byte.is_ascii_alphanumeric()) else {
            return fail("An expression is missing");
        };
        let (pattern, _) = cursor.pattern(delimiter);
        self.set_pattern(&pattern, true)?;
        let regex = self.compile(b"")?;
        let command = cursor.rest();
        let command = if command.is_empty() { b"p" } else { command };
        let mut matched = Vec::new();
        for line in first..=last {
            let found =
                regex.is_match(self.text.line(line)).or_else(|error| fail(error.to_string()))?;
            if found != inverted {
                matched.push(line);
            }
        }
        if matched.is_empty() {
            return fail("Pattern not found");
        }
        self.text.tag(&matched);
        let mut from = 0;
        while let Some(line) = self.text.next_tagged(from) {
            self.cursor = Position::new(line, 0);
            let before = self.text.len();
            self.colon(command)?;
            // What a command does is done near its line, or all above or all below it.
            from = (line + self.text.len()).saturating_sub(before).saturating_sub(1);
            while !self.pending.is_empty() {
                self.command()?;
            }
        }
        Ok(())
    }

    fn set(&mut self, words: &[u8]) -> Outcome {
        let words = String::from_utf8_lossy(words).into_owned();
        if words.is_empty() || words == "all" {
            self.message = Some(self.settings.all());
            return Ok(());
        }
        for word in words.split_whitespace() {
            if let Some(shown) = self.settings.set(word).or_else(fail)? {
                self.message = Some(shown);
            }
        }
        Ok(())
    }

    /// `%` is the file's name in a command, `#` that of the file before, `!` the last command.
    pub(super) fn expand_names(&mut self, text: &[u8]) -> Outcome<Vec<u8>> {
        let mut expanded = Vec::new();
        let mut bytes = text.iter().copied().peekable();
        while let Some(byte) = bytes.next() {
            let name = match byte {
                b'\\' if matches!(bytes.peek(), Some(b'%' | b'#' | b'!')) => {
                    expanded.extend(bytes.next());
                    continue;
                }
                b'%' => self.name.as_ref(),
                b'#' => self.other_name.as_ref(),
                b'!' if expanded.is_empty() && !self.shell_command.is_empty() => {
                    Some(&self.shell_command)
                }
                _ => {
                    expanded.push(byte);
                    continue;
                }
            };
            match name {
                Some(name) => expanded.extend_from_slice(name),
                None => return fail("No file name to substitute"),
            }
        }
        self.shell_command.clone_from(&expanded);
        Ok(expanded)
    }

    /// Runs a file of colon commands, or the text of `$EXINIT`.
    pub(super) fn source(&mut self, commands: &[u8]) -> Outcome {
        for line in commands.split(|&byte| byte == b'\n') {
            self.colon(line)?;
        }
        Ok(())
    }
}
