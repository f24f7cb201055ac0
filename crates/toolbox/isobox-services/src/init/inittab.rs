//! `/etc/inittab`: which programs run when, on which terminal.

/// The occasion on which a program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// First, waited for.
    Sysinit,
    /// Next, waited for.
    Wait,
    /// Next, not waited for.
    Once,
    /// From then on, again whenever it ends.
    Respawn,
    /// The same, once somebody has pressed Enter.
    AskFirst,
    /// Runs when Ctrl-Alt-Del is pressed.
    CtrlAltDel,
    /// Before the machine stops.
    Shutdown,
    /// In place of this process, on `SIGQUIT`.
    Restart,
}

const KINDS: [(&str, Kind); 8] = [
    ("sysinit", Kind::Sysinit),
    ("wait", Kind::Wait),
    ("once", Kind::Once),
    ("respawn", Kind::Respawn),
    ("askfirst", Kind::AskFirst),
    ("ctrlaltdel", Kind::CtrlAltDel),
    ("shutdown", Kind::Shutdown),
    ("restart", Kind::Restart),
];

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    /// A device, or nothing for the terminal of init itself.
    pub(crate) terminal: String,
    pub(crate) command: String,
}

impl Entry {
    pub(crate) fn new(kind: Kind, terminal: &str, command: &str) -> Self {
        Self { kind, terminal: terminal.to_owned(), command: command.to_owned() }
    }
}

/// `TERMINAL:RUNLEVELS:ACTION:COMMAND`, where levels mean nothing; and the numbers of lines that
/// are not understood.
pub(crate) fn parse(text: &str) -> (Vec<Entry>, Vec<usize>) {
    let mut entries = Vec::new();
    let mut wrong = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let fields: Vec<&str> = line.splitn(4, ':').collect();
        let entry = match fields[..] {
            [terminal, _, action, command] if !command.is_empty() => {
                KINDS.iter().find(|(name, _)| *name == action).map(|&(_, kind)| {
                    let line = terminal.strip_prefix("/dev/").unwrap_or(terminal);
                    let device = if line.is_empty() { "" } else { "/dev/" };
                    Entry { kind, terminal: format!("{device}{line}"), command: command.to_owned() }
                })
            }
            _ => None,
        };
        match entry {
            Some(entry) => entries.push(entry),
            None => wrong.push(number + 1),
        }
    }
    (entries, wrong)
}

/// Returns the entries that apply without the file.
pub(crate) fn default() -> Vec<Entry> {
    let shell = "-/bin/sh";
    vec![
        Entry::new(Kind::Sysinit, "", "/etc/init.d/rcS"),
        Entry::new(Kind::AskFirst, "", shell),
        Entry::new(Kind::AskFirst, "/dev/tty2", shell),
        Entry::new(Kind::AskFirst, "/dev/tty3", shell),
        Entry::new(Kind::AskFirst, "/dev/tty4", shell),
        Entry::new(Kind::CtrlAltDel, "", "reboot"),
        Entry::new(Kind::Shutdown, "", "umount -a -r"),
        Entry::new(Kind::Shutdown, "", "swapoff -a"),
        Entry::new(Kind::Restart, "", "init"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_four_fields() {
        let text = "# comment\n\n::sysinit:/etc/rc a:b\ntty1:2345:respawn:/sbin/getty 0 tty1\n\
                    /dev/tty2::askfirst:-/bin/sh\nid:3:initdefault:\n::once:\n::never:x\nbad\n";
        let (entries, wrong) = parse(text);
        assert_eq!(
            entries,
            [
                Entry::new(Kind::Sysinit, "", "/etc/rc a:b"),
                Entry::new(Kind::Respawn, "/dev/tty1", "/sbin/getty 0 tty1"),
                Entry::new(Kind::AskFirst, "/dev/tty2", "-/bin/sh"),
            ]
        );
        assert_eq!(wrong, [6, 7, 8, 9]);
    }
}
