//! `inetd.conf`: `[ADDRESS:]SERVICE TYPE PROTOCOL wait|nowait USER PROGRAM [ARGV0 [ARGUMENT]…]`

use std::ffi::OsString;

use isobox_applet::{Error, Result};

/// A line of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) host: Option<String>,
    /// A port by name or number, or the path of a local socket.
    pub(super) service: String,
    pub(super) is_stream: bool,
    pub(super) is_local: bool,
    pub(super) v6: bool,
    /// The program gets the listening socket, and nobody else until it has ended.
    pub(super) waits: bool,
    /// The maximum number of starts per minute.
    pub(super) most: Option<u64>,
    pub(super) user: String,
    pub(super) task: Task,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Task {
    Builtin(Builtin),
    /// The file, then its name and arguments.
    Program(Vec<OsString>),
}

/// Small services that need no program (RFC 862 to 868).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Builtin {
    Echo,
    Discard,
    Chargen,
    Time,
    Daytime,
}

impl Entry {
    pub(super) fn is_at_same_place(&self, other: &Self) -> bool {
        let place = |entry: &Self| {
            (entry.host.clone(), entry.service.clone(), entry.is_stream, entry.is_local, entry.v6)
        };
        place(self) == place(other)
    }
}

/// All entries with the numbers of their lines.
pub(super) fn parse(text: &str) -> Vec<(usize, Result<Entry>)> {
    // A line `ADDRESS:` alone holds for what follows.
    let mut host = None;
    let mut entries = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            [] => {}
            [first, ..] if first.starts_with('#') => {}
            [only] if only.ends_with(':') => {
                host = Some(only.trim_end_matches(':').to_owned()).filter(|host| host != "*");
            }
            _ => entries.push((number + 1, entry(&words, host.as_ref()))),
        }
    }
    entries
}

fn entry(words: &[&str], host: Option<&String>) -> Result<Entry> {
    let [service, kind, protocol, wait, user, program, arguments @ ..] = words else {
        return Err(Error::message("expected SERVICE TYPE PROTOCOL WAIT USER PROGRAM"));
    };
    let bad = |what: &str, word: &str| Error::message(format!("unknown {what} '{word}'"));
    let is_stream = match *kind {
        "stream" => true,
        "dgram" => false,
        other => return Err(bad("type", other)),
    };
    let (is_local, v6) = match *protocol {
        "unix" => (true, false),
        "tcp" | "udp" | "tcp4" | "udp4" => (false, false),
        "tcp6" | "udp6" => (false, true),
        other => return Err(bad("protocol", other)),
    };
    let (wait, most) = wait.split_once('.').map_or((*wait, None), |(w, most)| (w, Some(most)));
    let waits = match wait {
        "wait" => true,
        "nowait" => false,
        other => return Err(bad("word for waiting", other)),
    };
    let most = most.map(|most| most.parse().map_err(|_| bad("count", most))).transpose()?;
    let (own_host, service) = match service.rsplit_once(':') {
        Some((host, service)) if !is_local => (Some(host.to_owned()), service),
        _ => (None, *service),
    };
    let task = if *program == "internal" {
        Task::Builtin(match service {
            "echo" => Builtin::Echo,
            "discard" => Builtin::Discard,
            "chargen" => Builtin::Chargen,
            "time" => Builtin::Time,
            "daytime" => Builtin::Daytime,
            other => return Err(bad("internal service", other)),
        })
    } else {
        let name = arguments.first().unwrap_or(program);
        let words = [program, name].into_iter().chain(arguments.iter().skip(1));
        Task::Program(words.map(OsString::from).collect())
    };
    Ok(Entry {
        host: own_host.or_else(|| host.cloned()),
        service: service.to_owned(),
        is_stream,
        is_local,
        v6,
        waits,
        most,
        user: user.replace('.', ":"),
        task,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read() {
        let entries = parse(
            "# comment\n127.0.0.1:8080 stream tcp nowait.100 nobody.nogroup /bin/cat cat -u\n\
             echo dgram udp wait root internal\n10.0.0.1:\nftp stream tcp6 nowait root /bin/x\n\
             x stream tcp\ny stream tcp maybe root /bin/x\n",
        );
        let good: Vec<&Entry> =
            entries.iter().filter_map(|(_, entry)| entry.as_ref().ok()).collect();
        assert_eq!((entries.len(), good.len()), (5, 3));
        assert_eq!((good[0].host.as_deref(), good[0].most), (Some("127.0.0.1"), Some(100)));
        assert_eq!(good[0].user, "nobody:nogroup");
        assert_eq!(good[0].task, Task::Program(vec!["/bin/cat".into(), "cat".into(), "-u".into()]));
        assert_eq!(good[1].task, Task::Builtin(Builtin::Echo));
        assert_eq!((good[2].host.as_deref(), good[2].v6), (Some("10.0.0.1"), true));
    }
}
