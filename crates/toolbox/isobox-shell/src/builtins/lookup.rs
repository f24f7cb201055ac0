//! The builtins that look up or define command names: `type`, `command`, `hash` and `alias`, and
//! also `help` and `history`.

use super::{Args, Letters};
use crate::hash::Lookup;
use crate::names;
use crate::parse::is_reserved;
use crate::program::DEFAULT_PATH;
use crate::shell::{Run, Shell};

/// The output format of a lookup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    /// `command -v`
    Short,
    /// `command -V`, `type`
    Long,
}

/// Runs `type NAME…`.
pub(super) fn describe(shell: &mut Shell, args: Args<'_>) -> Run {
    // As in ash, any one option (`type -p`) selects the output of `command -v`.
    let short = args.at(1).is_some_and(|word| word.starts_with(b"-"));
    let (first, style) = if short { (2, Style::Short) } else { (1, Style::Long) };

    let mut status = 0;
    for name in args.from(first) {
        if !shell.describe(name, style, None) {
            status = 127;
        }
    }
    Ok(status)
}

/// Runs `command -v NAME…` and `command -V NAME…`. The executor handles the other forms.
pub(super) fn command(shell: &mut Shell, args: Args<'_>) -> Run {
    let mut letters = Letters::new(args, "vVp");
    let mut style = None;
    let mut path = None;
    while let Some((letter, _)) = letters.option(shell)? {
        match letter {
            b'v' => style = Some(Style::Short),
            b'V' => style = Some(Style::Long),
            _ => path = Some(DEFAULT_PATH),
        }
    }
    let Some(style) = style else { return Ok(0) };

    let mut status = if letters.next < args.len() { 0 } else { 127 };
    for name in args.from(letters.next) {
        if !shell.describe(name, style, path) {
            status = 127;
        }
    }
    Ok(status)
}

impl Shell {
    /// Prints what a name resolves to, in the shell's order of lookup. Returns false if it is not
    /// found.
    fn describe(&mut self, name: &[u8], style: Style, path: Option<&[u8]>) -> bool {
        let long = style == Style::Long;
        let text: Vec<u8> = if is_reserved(name) {
            if long { [name, b" is a shell keyword"].concat() } else { name.to_vec() }
        } else if let Some(value) = self.aliases.get(name).cloned() {
            if long {
                [name, b" is an alias for ", &value].concat()
            } else {
                let mut text = [b"alias ", name, b"="].concat();
                crate::quote::single(&value, &mut text);
                text
            }
        } else if super::find(name).is_some_and(|builtin| builtin.special) {
            if long { [name, b" is a special shell builtin"].concat() } else { name.to_vec() }
        } else if self.names.find(name).is_some_and(|name| self.function(name).is_some()) {
            if long { [name, b" is a function"].concat() } else { name.to_vec() }
        } else if super::find(name).is_some() {
            if long { [name, b" is a shell builtin"].concat() } else { name.to_vec() }
        } else {
            let path =
                path.map_or_else(|| self.variable(names::PATH).unwrap_or_default(), <[u8]>::to_vec);
            match self.hash.search(name, &path, self.registry) {
                Lookup::Program(program) | Lookup::Applet(_, Some(program)) => {
                    if long {
                        [name, b" is ", program.as_bytes()].concat()
                    } else {
                        program.as_bytes().to_vec()
                    }
                }
                // Scripts probe for `dpkg` or `rpm` this way, so an applet counts only with a link.
                Lookup::Applet(_, None) | Lookup::Denied | Lookup::Missing => {
                    if long {
                        self.warn_missing(name);
                    }
                    return false;
                }
            }
        };

        self.put(&[&text[..], b"\n"].concat());
        true
    }

    fn warn_missing(&mut self, name: &[u8]) {
        self.put(&[name, b": not found\n"].concat());
    }
}

/// Runs `hash [-r] [NAME]…`.
pub(super) fn hash(shell: &mut Shell, args: Args<'_>) -> Run {
    let mut letters = Letters::new(args, "rv");
    while let Some((letter, _)) = letters.option(shell)? {
        if letter == b'r' {
            shell.hash.clear();
            if letters.next >= args.len() {
                return Ok(0);
            }
        }
    }

    if letters.next >= args.len() {
        for (name, found, _) in shell.hash.all() {
            let line = match found {
                Lookup::Program(path) | Lookup::Applet(_, Some(path)) => {
                    [path.as_bytes(), b"\n"].concat()
                }
                _ => [&name[..], b"\n"].concat(),
            };
            shell.put(&line);
        }
        return Ok(0);
    }

    let path = shell.variable(names::PATH).unwrap_or_default();
    let mut status = 0;
    for name in args.from(letters.next) {
        // Builtins and functions have no location to remember.
        if super::find(name).is_some()
            || shell.names.find(name).is_some_and(|name| shell.function(name).is_some())
        {
            continue;
        }

        shell.hash.forget(name);
        let found = shell.hash.find(name, &path, shell.registry);
        if matches!(found, Lookup::Missing | Lookup::Denied | Lookup::Applet(_, None)) {
            shell.warn(&[name, b": not found"].concat());
            status = 1;
        }
    }
    Ok(status)
}

/// Runs `alias [NAME[=VALUE]]…`.
pub(super) fn alias(shell: &mut Shell, args: Args<'_>) -> Run {
    if args.len() == 1 {
        let mut all: Vec<(Vec<u8>, Vec<u8>)> =
            shell.aliases.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        isobox_applet::order::sort(&mut all);
        for (name, value) in all {
            shell.print_alias(&name, &value);
        }
        return Ok(0);
    }

    let mut status = 0;
    for word in args.from(1) {
        match memchr::memchr(b'=', word).filter(|&at| at > 0) {
            Some(at) => {
                shell.aliases.insert(word[..at].to_vec(), word[at + 1..].to_vec());
            }
            None => match shell.aliases.get(word).cloned() {
                Some(value) => shell.print_alias(word, &value),
                None => {
                    shell.write_error(&[b"alias: ", word, b" not found\n"].concat());
                    status = 1;
                }
            },
        }
    }
    Ok(status)
}

impl Shell {
    /// Prints a definition, quoted so that the shell can read it back.
    fn print_alias(&mut self, name: &[u8], value: &[u8]) {
        let mut line = [name, b"="].concat();
        crate::quote::single(value, &mut line);
        line.push(b'\n');
        self.put(&line);
    }
}

/// Runs `unalias [-a] [NAME]…`.
pub(super) fn unalias(shell: &mut Shell, args: Args<'_>) -> Run {
    let mut letters = Letters::new(args, "a");
    while letters.option(shell)?.is_some() {
        shell.aliases.clear();
    }

    let mut status = 0;
    for name in args.from(letters.next) {
        if shell.aliases.remove(name).is_none() {
            shell.write_error(&[b"unalias: ", name, b" not found\n"].concat());
            status = 1;
        }
    }
    Ok(status)
}

/// Runs `help`, which lists the builtins and applets.
pub(super) fn help(shell: &mut Shell, _: Args<'_>) -> Run {
    let mut names: Vec<&str> = super::TABLE.iter().map(|builtin| builtin.name).collect();
    names.extend(shell.registry.all().iter().map(|applet| applet.name));

    let mut text = String::from("Built-in commands:\n------------------\n");
    let mut column = 0;
    for name in names {
        if column == 0 {
            text.push('\t');
            column = 8;
        } else if column + name.len() >= 70 {
            text.push_str("\n\t");
            column = 8;
        } else {
            text.push(' ');
            column += 1;
        }
        text.push_str(name);
        column += name.len();
    }
    text.push_str("\n\n");

    shell.put(text.as_bytes());
    Ok(0)
}

/// Runs `history`.
pub(super) fn history(shell: &mut Shell, _: Args<'_>) -> Run {
    let lines: Vec<Vec<u8>> = shell.history.lines().to_vec();
    for (number, line) in lines.iter().enumerate() {
        let line = [format!("{number:4} ").as_bytes(), line, b"\n"].concat();
        shell.put(&line);
    }
    Ok(0)
}
