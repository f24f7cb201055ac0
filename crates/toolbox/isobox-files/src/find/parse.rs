//! The parser of `find`'s command line. From the lowest precedence, its operators are `,`, `-o`,
//! `-a` and `!`.

use std::cmp::Ordering;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::mode::ModeChange;
use isobox_applet::{Context, Error, Result, dates, users};
use isobox_regex::{Options as Matching, Regex, Syntax};
use rustix::fs::{Access, AtFlags, FileType, Mode, OFlags};

use super::actions::{Batch, Target};
use super::tests_of_files::{Clock, Count, ModeMatch, Test};
use super::{Expression, Follow, Plan};

/// The maximum nesting depth of parentheses.
const DEPTH: usize = 1000;

struct Parser<'c, 'a> {
    cx: &'c Context<'a>,
    words: std::iter::Peekable<std::vec::IntoIter<OsString>>,
    plan: Options,
    targets: Vec<Target>,
    batches: Vec<Batch>,
    /// Whether `-regextype` selected extended regular expressions.
    extended: bool,
    /// Whether the expression has an action, so that no `-print` is implied.
    acts: bool,
    depth: usize,
}

struct Options {
    follow: Follow,
    depth_first: bool,
    one_system: bool,
    min_depth: usize,
    max_depth: usize,
}

type Parsed = (Vec<OsString>, Plan, Vec<Target>, Vec<Batch>);

/// Parses `[-H|-L|-P] [PATH]... [EXPRESSION]`. The files of `-fprint` and its relatives are created
/// here.
pub(super) fn parse(cx: &Context<'_>, words: Vec<OsString>) -> Result<Parsed> {
    let mut words = words.into_iter().peekable();
    let mut options = Options {
        follow: Follow::None,
        depth_first: false,
        one_system: false,
        min_depth: 0,
        max_depth: usize::MAX,
    };

    while let Some(word) = words.next_if(|word| word == "-H" || word == "-L" || word == "-P") {
        options.follow = match word.as_bytes() {
            b"-H" => Follow::Named,
            b"-L" => Follow::All,
            _ => Follow::None,
        };
    }
    words.next_if(|word| word == "--");

    // The paths end at the first word that can begin an expression.
    let mut paths = Vec::new();
    let is_path = |word: &OsString| {
        let bytes = word.as_bytes();
        !(bytes.starts_with(b"-") && bytes.len() > 1 || matches!(bytes, b"(" | b")" | b"!" | b","))
    };
    while let Some(path) = words.next_if(is_path) {
        paths.push(path);
    }
    if paths.is_empty() {
        paths.push(".".into());
    }

    let standard = Target { name: "standard output".into(), file: None, pending: Vec::new() };
    let mut parser = Parser {
        cx,
        words,
        plan: options,
        targets: vec![standard],
        batches: Vec::new(),
        extended: false,
        acts: false,
        depth: 0,
    };

    let print = || Expression::Print { target: 0, end: b'\n' };
    let expression = if parser.words.peek().is_none() {
        print()
    } else {
        let parsed = parser.list()?;
        if let Some(word) = parser.words.next() {
            return Err(Error::about("unexpected", word));
        }
        if parser.acts { parsed } else { Expression::And(vec![parsed, print()]) }
    };

    let Options { follow, depth_first, one_system, min_depth, max_depth } = parser.plan;
    let plan = Plan { expression, follow, depth_first, one_system, min_depth, max_depth };
    Ok((paths, plan, parser.targets, parser.batches))
}

impl Parser<'_, '_> {
    /// Consumes the next word if it is one of `names`.
    fn take(&mut self, names: &[&str]) -> bool {
        self.words.next_if(|word| names.iter().any(|name| word == name)).is_some()
    }

    fn list(&mut self) -> Result<Expression> {
        let mut operands = vec![self.disjunction()?];
        while self.take(&[","]) {
            operands.push(self.disjunction()?);
        }
        Ok(join(operands, Expression::Then))
    }

    fn disjunction(&mut self) -> Result<Expression> {
        let mut operands = vec![self.conjunction()?];
        while self.take(&["-o", "-or"]) {
            operands.push(self.conjunction()?);
        }
        Ok(join(operands, Expression::Or))
    }

    fn conjunction(&mut self) -> Result<Expression> {
        let mut operands = vec![self.negation()?];
        loop {
            // `-a` is implied between two operands.
            let explicit = self.take(&["-a", "-and"]);
            let ends = self
                .words
                .peek()
                .is_none_or(|word| word == ")" || word == "-o" || word == "-or" || word == ",");
            if ends && !explicit {
                return Ok(join(operands, Expression::And));
            }
            operands.push(self.negation()?);
        }
    }

    fn negation(&mut self) -> Result<Expression> {
        let mut negated = false;
        while self.take(&["!", "-not"]) {
            negated = !negated;
        }
        let inner = self.primary()?;
        Ok(if negated { Expression::Not(Box::new(inner)) } else { inner })
    }

    fn value(&mut self, name: &str) -> Result<OsString> {
        self.words.next().ok_or_else(|| Error::message(format!("{name} requires an argument")))
    }

    fn number(&mut self, name: &str) -> Result<Count> {
        let value = self.value(name)?;
        count(&value.to_string_lossy())
            .ok_or_else(|| Error::message(format!("{name}: '{}' is not a number", value.display())))
    }

    fn primary(&mut self) -> Result<Expression> {
        let Some(word) = self.words.next() else {
            return Err(Error::message("expected an expression after the last operator"));
        };
        let name = word.to_string_lossy().into_owned();
        if name == "(" {
            self.depth += 1;
            if self.depth > DEPTH || isobox_applet::stack::is_low() {
                return Err(Error::message("expression nested too deeply"));
            }
            let inner = self.list()?;
            if !self.take(&[")"]) {
                return Err(Error::message("expected ')'"));
            }
            self.depth -= 1;
            return Ok(inner);
        }

        if let Some(option) = self.option(&name)? {
            return Ok(option);
        }
        if let Some(test) = self.test(&name)? {
            return Ok(Expression::Test(test));
        }
        match self.action(&name)? {
            Some(action) => {
                self.acts |= !matches!(action, Expression::Prune);
                Ok(action)
            }
            None => Err(Error::message(format!("unrecognized: {name}"))),
        }
    }

    /// Parses a global option. It applies to the whole walk, and is always true in the expression.
    fn option(&mut self, name: &str) -> Result<Option<Expression>> {
        let levels = |parser: &mut Self| -> Result<usize> {
            let value = parser.value(name)?;
            isobox_applet::number::unsigned(&value)
                .map(|value| usize::try_from(value).unwrap_or(usize::MAX))
        };
        match name {
            "-maxdepth" => self.plan.max_depth = levels(self)?,
            "-mindepth" => self.plan.min_depth = levels(self)?,
            "-depth" | "-d" => self.plan.depth_first = true,
            "-xdev" | "-mount" => self.plan.one_system = true,
            "-follow" => self.plan.follow = Follow::All,
            "-noleaf" | "-warn" | "-nowarn" | "-ignore_readdir_race" | "-noignore_readdir_race" => {
            }
            "-regextype" => {
                let value = self.value(name)?;
                self.extended = match value.to_str() {
                    Some(
                        "posix-extended" | "posix-egrep" | "egrep" | "awk" | "posix-awk"
                        | "gnu-awk",
                    ) => true,
                    Some(
                        "emacs"
                        | "findutils-default"
                        | "posix-basic"
                        | "grep"
                        | "sed"
                        | "ed"
                        | "posix-minimal-basic",
                    ) => false,
                    _ => return Err(Error::about("unknown regular expression type", value)),
                };
            }
            _ => return Ok(None),
        }
        Ok(Some(Expression::Test(Test::True)))
    }

    fn pattern(&mut self, name: &str) -> Result<Vec<u8>> {
        Ok(self.value(name)?.as_bytes().to_vec())
    }

    /// Parses the test `name`, or returns `None` if it is not one.
    fn test(&mut self, name: &str) -> Result<Option<Test>> {
        const DAY: i64 = 86_400;
        let age = |parser: &mut Self, clock, unit| -> Result<Test> {
            Ok(Test::Age { clock, unit, count: parser.number(name)? })
        };
        Ok(Some(match name {
            "-true" => Test::True,
            "-false" => Test::False,
            "-name" => Test::Name { pattern: self.pattern(name)?, fold: false },
            "-iname" => Test::Name { pattern: self.pattern(name)?, fold: true },
            "-path" | "-wholename" => Test::Path { pattern: self.pattern(name)?, fold: false },
            "-ipath" | "-iwholename" => Test::Path { pattern: self.pattern(name)?, fold: true },
            "-lname" => Test::Link { pattern: self.pattern(name)?, fold: false },
            "-ilname" => Test::Link { pattern: self.pattern(name)?, fold: true },
            "-regex" | "-iregex" => {
                let pattern = self.pattern(name)?;
                let fold = name == "-iregex";
                // The longest match reaches the end if any does.
                let options = Matching { ignore_case: fold, ..Matching::default() };
                let regex = if self.extended {
                    Regex::new(&pattern, Syntax::Extended, options)
                } else {
                    Regex::new(&emacs(&pattern), Syntax::Basic, options)
                };
                Test::Regex(regex.map_err(|error| Error::message(error.to_string()))?)
            }
            "-type" => Test::Type(types(&self.value(name)?)?),
            "-xtype" => Test::OtherType(types(&self.value(name)?)?),
            "-perm" => self.permissions()?,
            "-readable" => Test::Accessible(Access::READ_OK),
            "-writable" => Test::Accessible(Access::WRITE_OK),
            "-executable" => Test::Accessible(Access::EXEC_OK),
            "-mtime" => age(self, Clock::Modification, DAY)?,
            "-atime" => age(self, Clock::Access, DAY)?,
            "-ctime" => age(self, Clock::Change, DAY)?,
            "-mmin" => age(self, Clock::Modification, 60)?,
            "-amin" => age(self, Clock::Access, 60)?,
            "-cmin" => age(self, Clock::Change, 60)?,
            "-newer" | "-mnewer" => {
                Test::Newer { clock: Clock::Modification, than: self.time_of(name, 'm')? }
            }
            "-anewer" => Test::Newer { clock: Clock::Access, than: self.time_of(name, 'm')? },
            "-cnewer" => Test::Newer { clock: Clock::Change, than: self.time_of(name, 'm')? },
            "-user" => {
                let value = self.value(name)?.to_string_lossy().into_owned();
                let uid = users::uid_of(&value)
                    .ok_or_else(|| Error::message(format!("unknown user {value}")))?;
                Test::Uid(Count { ordering: Ordering::Equal, value: uid.into() })
            }
            "-group" => {
                let value = self.value(name)?.to_string_lossy().into_owned();
                let gid = users::gid_of(&value)
                    .ok_or_else(|| Error::message(format!("unknown group {value}")))?;
                Test::Gid(Count { ordering: Ordering::Equal, value: gid.into() })
            }
            "-uid" => Test::Uid(self.number(name)?),
            "-gid" => Test::Gid(self.number(name)?),
            "-nouser" => Test::NoUser,
            "-nogroup" => Test::NoGroup,
            "-size" => self.size()?,
            "-empty" => Test::Empty,
            "-links" => Test::Links(self.number(name)?),
            "-inum" => Test::Inode(self.number(name)?),
            "-samefile" => {
                let stat = self.stat_of(name)?;
                Test::Same(stat.st_dev, stat.st_ino)
            }
            "-fstype" => {
                let kind = self.value(name)?;
                Test::FileSystem(devices(&kind.to_string_lossy()))
            }
            // `-newerXY` compares the file's time X with the reference's time Y.
            _ => match name
                .strip_prefix("-newer")
                .map(|rest| rest.chars().collect::<Vec<_>>())
                .as_deref()
            {
                Some([clock, reference]) => {
                    let clock = match clock {
                        'a' => Clock::Access,
                        'm' => Clock::Modification,
                        'c' => Clock::Change,
                        _ => return Ok(None),
                    };
                    Test::Newer { clock, than: self.time_of(name, *reference)? }
                }
                _ => return Ok(None),
            },
        }))
    }

    fn stat_of(&mut self, name: &str) -> Result<rustix::fs::Stat> {
        let file = self.value(name)?;
        let flags = if self.plan.follow == Follow::None {
            AtFlags::SYMLINK_NOFOLLOW
        } else {
            AtFlags::empty()
        };
        rustix::fs::statat(self.cx.dir, &file, flags).map_err(|errno| Error::path(&file, errno))
    }

    /// Reads a reference time: a file's `a`, `c` or `m` time, or for `t` a date.
    fn time_of(&mut self, name: &str, which: char) -> Result<(i64, u64)> {
        if which == 't' {
            let text = self.value(name)?.to_string_lossy().into_owned();
            let (seconds, nano) = dates::parse(&text, isobox_applet::time::now(), false)
                .ok_or_else(|| Error::message(format!("{name}: invalid date '{text}'")))?;
            return Ok((seconds, nano.into()));
        }

        let stat = self.stat_of(name)?;
        Ok(match which {
            'a' => (stat.st_atime, stat.st_atime_nsec),
            'c' => (stat.st_ctime, stat.st_ctime_nsec),
            'm' => (stat.st_mtime, stat.st_mtime_nsec),
            _ => return Err(Error::message(format!("unrecognized: {name}"))),
        })
    }

    fn permissions(&mut self) -> Result<Test> {
        let value = self.value("-perm")?.to_string_lossy().into_owned();
        let invalid = || Error::message(format!("-perm: invalid mode '{value}'"));
        let (matching, text) = match value.as_bytes().first() {
            Some(b'-') => (ModeMatch::All, &value[1..]),
            Some(b'/') => (ModeMatch::Any, &value[1..]),
            // `+x` is a mode, `+111` an old way to write `/111`.
            Some(b'+') if value[1..].starts_with(|c: char| c.is_ascii_digit()) => {
                (ModeMatch::Any, &value[1..])
            }
            _ => (ModeMatch::Exact, value.as_str()),
        };
        let change = ModeChange::parse(text).ok_or_else(invalid)?;
        Ok(Test::Permissions { mode: change.apply(0, false, 0), matching })
    }

    fn size(&mut self) -> Result<Test> {
        let value = self.value("-size")?.to_string_lossy().into_owned();
        let invalid = || Error::message(format!("-size: invalid size '{value}'"));
        let (digits, unit) = match value.as_bytes().last().ok_or_else(invalid)? {
            b'c' => (&value[..value.len() - 1], 1),
            b'w' => (&value[..value.len() - 1], 2),
            b'b' => (&value[..value.len() - 1], 512),
            b'k' => (&value[..value.len() - 1], 1 << 10),
            b'M' => (&value[..value.len() - 1], 1 << 20),
            b'G' => (&value[..value.len() - 1], 1 << 30),
            _ => (value.as_str(), 512),
        };
        Ok(Test::Size { count: count(digits).ok_or_else(invalid)?, unit })
    }

    /// Reads the name of an output file, and returns its index. Actions that name the same file
    /// share it.
    fn target(&mut self, name: &str) -> Result<usize> {
        let file = self.value(name)?;
        if let Some(index) =
            self.targets.iter().position(|target| target.file.is_some() && target.name == file)
        {
            return Ok(index);
        }

        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC;
        let opened = self.cx.open_with(&file, flags, Mode::from_raw_mode(0o666))?;
        self.targets.push(Target { name: file, file: Some(opened), pending: Vec::new() });
        Ok(self.targets.len() - 1)
    }

    fn action(&mut self, name: &str) -> Result<Option<Expression>> {
        Ok(Some(match name {
            "-print" => Expression::Print { target: 0, end: b'\n' },
            "-print0" => Expression::Print { target: 0, end: 0 },
            "-printf" => Expression::PrintFormat { target: 0, format: self.pattern(name)? },
            "-ls" => Expression::List { target: 0 },
            "-fprint" => Expression::Print { target: self.target(name)?, end: b'\n' },
            "-fprint0" => Expression::Print { target: self.target(name)?, end: 0 },
            "-fprintf" => {
                let target = self.target(name)?;
                Expression::PrintFormat { target, format: self.pattern(name)? }
            }
            "-fls" => Expression::List { target: self.target(name)? },
            "-exec" => self.execution(name, false, false)?,
            "-execdir" => self.execution(name, false, true)?,
            "-ok" => self.execution(name, true, false)?,
            "-okdir" => self.execution(name, true, true)?,
            "-delete" => {
                self.plan.depth_first = true;
                Expression::Delete
            }
            "-prune" => Expression::Prune,
            "-quit" => Expression::Quit,
            _ => return Ok(None),
        }))
    }

    /// Parses a command up to `;` or `{} +`.
    fn execution(&mut self, name: &str, ask: bool, in_directory: bool) -> Result<Expression> {
        let mut words: Vec<OsString> = Vec::new();
        loop {
            let word = self.value(name)?;
            if word == ";" {
                break;
            }
            if word == "+" && !ask && words.last().is_some_and(|last| last == "{}") {
                words.pop();
                if words.is_empty() {
                    break;
                }
                let length = words
                    .iter()
                    .map(|word| word.len() + super::actions::ARGUMENT_OVERHEAD_BYTES)
                    .sum();
                self.batches.push(Batch {
                    words,
                    in_directory,
                    files: Vec::new(),
                    length,
                    directory: None,
                });
                return Ok(Expression::ExecuteMany(self.batches.len() - 1));
            }
            words.push(word);
        }

        if words.is_empty() {
            return Err(Error::message(format!("{name} requires a program")));
        }
        Ok(Expression::Execute { words, ask, in_directory })
    }
}

/// Applies an operator to its operands, if there is more than one.
fn join(mut operands: Vec<Expression>, operator: fn(Vec<Expression>) -> Expression) -> Expression {
    if operands.len() == 1 { operands.remove(0) } else { operator(operands) }
}

/// Parses `N`, `+N` or `-N`.
fn count(text: &str) -> Option<Count> {
    let (ordering, digits) = match text.as_bytes().first()? {
        b'+' => (Ordering::Greater, &text[1..]),
        b'-' => (Ordering::Less, &text[1..]),
        _ => (Ordering::Equal, text),
    };
    if !digits.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    Some(Count { ordering, value: digits.parse().ok()? })
}

/// Translates `find`'s default Emacs syntax, where a bare `+` or `?` repeats, into a basic regular
/// expression.
fn emacs(pattern: &[u8]) -> Vec<u8> {
    let mut basic = Vec::new();
    let mut bytes = pattern.iter().copied().peekable();
    let mut bracket = false;
    while let Some(byte) = bytes.next() {
        match byte {
            b'[' if !bracket => {
                bracket = true;
                basic.push(byte);
                if let Some(next) = bytes.next_if(|next| matches!(next, b'^')) {
                    basic.push(next);
                }
                if let Some(next) = bytes.next_if(|next| matches!(next, b']')) {
                    basic.push(next);
                }
            }
            b']' if bracket => {
                bracket = false;
                basic.push(byte);
            }
            b'+' | b'?' if !bracket => basic.extend([b'\\', byte]),
            b'\\' if !bracket => match bytes.next() {
                Some(next @ (b'+' | b'?')) => basic.push(next),
                Some(next) => basic.extend([byte, next]),
                None => basic.push(byte),
            },
            _ => basic.push(byte),
        }
    }
    basic
}

fn types(text: &OsStr) -> Result<Vec<FileType>> {
    text.as_bytes()
        .iter()
        .filter(|&&letter| letter != b',')
        .map(|letter| match letter {
            b'f' => Ok(FileType::RegularFile),
            b'd' => Ok(FileType::Directory),
            b'l' => Ok(FileType::Symlink),
            b'b' => Ok(FileType::BlockDevice),
            b'c' => Ok(FileType::CharacterDevice),
            b'p' => Ok(FileType::Fifo),
            b's' => Ok(FileType::Socket),
            _ => Err(Error::about("unknown file type", text)),
        })
        .collect()
}

/// The devices on which file systems of a type are mounted.
fn devices(kind: &str) -> Vec<u64> {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    mounts
        .lines()
        .filter_map(|line| {
            let (front, back) = line.split_once(" - ")?;
            let (major, minor) = front.split(' ').nth(2)?.split_once(':')?;
            (back.split(' ').next()? == kind)
                .then(|| Some(rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?)))
                .flatten()
        })
        .collect()
}
