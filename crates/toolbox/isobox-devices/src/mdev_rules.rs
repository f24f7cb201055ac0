//! `/etc/mdev.conf`: who owns a device's node, what it is called, and what runs when it comes or
//! goes.
//!
//! ```text
//! [-][VARIABLE=regex;]... {regex | $VARIABLE=regex | @major,minor[-minor]} user:group mode \
//!     [>path | =path | !] [@command | $command | *command]
//! ```

use isobox_applet::users;
use isobox_regex::{Options, Regex, Span, Syntax};

/// The devices that a rule matches.
#[derive(Debug)]
enum Subject {
    /// The device's name.
    Name(Regex),
    /// A variable of the event.
    Variable(String, Regex),
    /// A major number, and a range of minor ones.
    Numbers(u32, u32, u32),
}

/// The naming of a device node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Naming {
    /// As the kernel calls it.
    Unchanged,
    /// So, with a link at the old place.
    Linked(String),
    /// So, and nothing at the old place.
    Moved(String),
    /// There is no node.
    Nothing,
}

/// The events on which a command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum When {
    /// The device came.
    Added,
    /// The device goes.
    Removed,
    /// Both.
    Always,
}

/// One line.
#[derive(Debug)]
pub(crate) struct Rule {
    /// Later rules are looked at, too.
    pub(crate) goes_on: bool,
    conditions: Vec<(String, Regex)>,
    subject: Subject,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
    naming: Naming,
    pub(crate) command: Option<(When, String)>,
}

/// A device, as far as rules look at it.
pub(crate) struct Device<'a> {
    pub(crate) name: &'a str,
    pub(crate) numbers: Option<(u32, u32)>,
    pub(crate) variable: &'a dyn Fn(&str) -> Option<String>,
}

/// All of the file that can be read, and what is wrong with the rest.
pub(crate) fn parse(text: &str) -> (Vec<Rule>, Vec<String>) {
    let mut rules = Vec::new();
    let mut wrong = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match parse_line(line) {
            Ok(rule) => rules.push(rule),
            Err(why) => wrong.push(format!("line {}: {why}", index + 1)),
        }
    }
    (rules, wrong)
}

fn regex(pattern: &str) -> Result<Regex, String> {
    let options = Options { line: true, ..Options::default() };
    Regex::new(pattern.as_bytes(), Syntax::Extended, options)
        .map_err(|error| format!("'{pattern}': {error}"))
}

/// The next word, and what follows it.
fn word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let end = text.find([' ', '\t']).unwrap_or(text.len());
    (&text[..end], text[end..].trim_start())
}

fn parse_line(line: &str) -> Result<Rule, String> {
    let (line, goes_on) = line.strip_prefix('-').map_or((line, false), |rest| (rest, true));
    let (mut matcher, rest) = word(line);
    let mut conditions = Vec::new();
    while let Some((condition, after)) = matcher.split_once(';') {
        let (name, pattern) = condition.split_once('=').ok_or("expected VARIABLE=regex;")?;
        conditions.push((name.to_owned(), regex(pattern)?));
        matcher = after;
    }
    let subject = if let Some(numbers) = matcher.strip_prefix('@') {
        let (major, minors) = numbers.split_once(',').ok_or("expected @major,minor")?;
        let (first, last) = minors.split_once('-').unwrap_or((minors, minors));
        let number = |text: &str| text.parse().map_err(|_| format!("bad number '{text}'"));
        Subject::Numbers(number(major)?, number(first)?, number(last)?)
    } else if let Some(variable) = matcher.strip_prefix('$') {
        let (name, pattern) = variable.split_once('=').ok_or("expected $VARIABLE=regex")?;
        Subject::Variable(name.to_owned(), regex(pattern)?)
    } else {
        Subject::Name(regex(matcher)?)
    };
    let (owner, rest) = word(rest);
    let (uid, gid) = match users::owner(owner)? {
        (Some(uid), Some(gid)) => (uid, gid),
        _ => return Err(format!("expected user:group instead of '{owner}'")),
    };
    let (mode, rest) = word(rest);
    let mode = u32::from_str_radix(mode, 8).map_err(|_| format!("bad mode '{mode}'"))?;
    let (name, after) = word(rest);
    let (naming, rest) = match name.chars().next() {
        Some('>') => (Naming::Linked(name[1..].to_owned()), after),
        Some('=') => (Naming::Moved(name[1..].to_owned()), after),
        Some('!') => (Naming::Nothing, after),
        _ => (Naming::Unchanged, rest),
    };
    let command = match rest.chars().next() {
        None => None,
        Some('@') => Some((When::Added, rest[1..].to_owned())),
        Some('$') => Some((When::Removed, rest[1..].to_owned())),
        Some('*') => Some((When::Always, rest[1..].to_owned())),
        Some(_) => return Err(format!("expected @, $ or * in front of '{rest}'")),
    };
    Ok(Rule { goes_on, conditions, subject, uid, gid, mode: mode & 0o7777, naming, command })
}

impl Rule {
    /// Returns the rule for devices that no line matches.
    pub(crate) fn fallback() -> Option<Self> {
        parse_line(".* 0:0 660").ok()
    }

    /// Whether this rule is for a device; what its node is called then.
    pub(crate) fn applies(&self, device: &Device<'_>) -> Option<Naming> {
        let fits = |(name, regex): &(String, Regex)| {
            (device.variable)(name).is_some_and(|value| find(regex, &value).is_some())
        };
        if !self.conditions.iter().all(fits) {
            return None;
        }
        let (text, groups) = match &self.subject {
            Subject::Name(regex) => (device.name.to_owned(), find(regex, device.name)?),
            Subject::Variable(name, regex) => {
                let value = (device.variable)(name)?;
                let groups = find(regex, &value)?;
                (value, groups)
            }
            Subject::Numbers(major, first, last) => {
                let (own_major, minor) = device.numbers?;
                if own_major != *major || !(*first..=*last).contains(&minor) {
                    return None;
                }
                (String::new(), Vec::new())
            }
        };
        let name = |pattern: &str| {
            let mut name = expand(pattern, &text, &groups);
            if name.ends_with('/') {
                // Into that directory.
                name.push_str(device.name.rsplit('/').next().unwrap_or(device.name));
            }
            name
        };
        Some(match &self.naming {
            Naming::Linked(pattern) => Naming::Linked(name(pattern)),
            Naming::Moved(pattern) => Naming::Moved(name(pattern)),
            other => other.clone(),
        })
    }
}

fn find(regex: &Regex, text: &str) -> Option<Vec<Option<Span>>> {
    regex.groups_at(text.as_bytes(), 0).ok().flatten()
}

/// `%1` is what the first parentheses matched, `%0` all of it.
fn expand(pattern: &str, text: &str, groups: &[Option<Span>]) -> String {
    let mut name = String::new();
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        let group = (letter == '%').then(|| letters.peek()?.to_digit(10)).flatten();
        match group {
            None => name.push(letter),
            Some(group) => {
                letters.next();
                if let Some(Some((start, end))) = groups.get(group as usize) {
                    name.push_str(text.get(*start..*end).unwrap_or_default());
                }
            }
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(text: &str, name: &str, numbers: (u32, u32)) -> Option<(usize, Naming)> {
        let (rules, wrong) = parse(text);
        assert_eq!(wrong, Vec::<String>::new());
        let variable = |name: &str| (name == "SUBSYSTEM").then(|| "block".to_owned());
        let device = Device { name, numbers: Some(numbers), variable: &variable };
        rules.iter().enumerate().find_map(|(index, rule)| Some((index, rule.applies(&device)?)))
    }

    #[test]
    fn the_whole_grammar_is_read() {
        let text = "# comment\n\
            null 0:0 666\n\
            SUBSYSTEM=block;sd[a-z]([0-9]*) 0:0 660 >disks/%1/%0\n\
            -SUBSYSTEM=usb;.* 0:0 660\n\
            @10,200-201 root:root 600 =net/\n\
            $SUBSYSTEM=b(.*)k root:0 640 !\t*echo $MDEV\n";
        for (name, numbers, expected) in [
            ("null", (1, 3), (0, Naming::Unchanged)),
            ("sda12", (8, 12), (1, Naming::Linked("disks/12/sda12".into()))),
            ("tun", (10, 200), (3, Naming::Moved("net/tun".into()))),
            ("xsda", (8, 0), (4, Naming::Nothing)),
        ] {
            assert_eq!(first(text, name, numbers), Some(expected), "{name}");
        }
        let (rules, _) = parse(text);
        assert!(rules[2].goes_on);
        assert_eq!(rules[4].command, Some((When::Always, "echo $MDEV".to_owned())));
        assert_eq!(rules[4].mode, 0o640);
    }

    #[test]
    fn what_is_wrong_is_named_and_the_rest_holds() {
        let (rules, wrong) = parse(
            "a 0:0 660\nb nobody-at-all:0 660\n[ 0:0 660\nc 0:0 9\nd 0:0 660 echo\n@x 0:0 1\ne 0:0 660\n",
        );
        assert_eq!((rules.len(), wrong.len()), (2, 5));
        assert!(wrong[0].starts_with("line 2: "));
    }
}
