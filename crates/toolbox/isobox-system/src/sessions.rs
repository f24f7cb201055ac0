//! The applets that read `/run/utmp`: `who`, `w`, `users` and `runlevel`.

use std::os::unix::fs::MetadataExt;

use isobox_applet::time::{self, Civil};
use isobox_applet::{Applet, Context, Place, Result, Spec, Status, utmp};

/// The `users` applet, which prints the names of logged-in users.
pub(crate) const USERS: Applet =
    Applet::new("users", list_users, "\n\nPrint the names of logged-in users");

const NONE: Spec = Spec::new("", "");

fn list_users(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    let mut names: Vec<String> = utmp::sessions().into_iter().map(|session| session.user).collect();
    isobox_applet::order::sort(&mut names);
    if !names.is_empty() {
        writeln!(cx.stdout, "{}", names.join(" "))?;
    }
    Ok(Status::SUCCESS)
}

/// The `runlevel` applet, which prints the run level.
pub(crate) const RUNLEVEL: Applet = Applet::new(
    "runlevel",
    runlevel,
    "[FILE]\n\nPrint the previous (N: none) and current runlevel",
)
.at(Place::Sbin);

fn runlevel(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let records = match arguments.operands_between(0, 1)?.first() {
        Some(file) => utmp::parse(&std::fs::read(file).unwrap_or_default()),
        None => utmp::now(),
    };
    let Some(record) = records.iter().find(|record| record.kind == utmp::RUN_LEVEL) else {
        cx.stdout.put(b"unknown\n")?;
        return Ok(Status::FAILURE);
    };
    // Both are letters in the place of a process's number.
    let [now, before, ..] = record.pid.to_le_bytes();
    cx.stdout.put(&[if before == 0 { b'N' } else { before }, b' ', now, b'\n'])?;
    Ok(Status::SUCCESS)
}

/// The `who` applet, which lists login sessions.
pub(crate) const WHO: Applet = Applet::new(
    "who",
    who,
    "[-Hq]\n\n\
     Show who is logged in\n\n\
     \t-H\tPrint column headers\n\
     \t-q\tPrint only user names and their count",
);

const WHO_SPEC: Spec = Spec::new("aHq", "all:a heading:H count:q");

fn who(cx: &mut Context<'_>) -> Result<Status> {
    let mut headers = false;
    let mut count = false;
    let mut arguments = cx.parse(&WHO_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'H' => headers = true,
            'q' => count = true,
            // Accepted for compatibility; no effect.
            'a' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let sessions = utmp::sessions();
    if count {
        let names: Vec<&str> = sessions.iter().map(|session| session.user.as_str()).collect();
        writeln!(cx.stdout, "{}\n# users={}", names.join(" "), names.len())?;
        return Ok(Status::SUCCESS);
    }
    if headers {
        writeln!(cx.stdout, "USER            TTY             TIME             HOST")?;
    }
    for session in sessions {
        let time = Civil::local(session.seconds, 0).format("%F %H:%M");
        writeln!(cx.stdout, "{:<15} {:<15} {time} {}", session.user, session.line, session.host)?;
    }
    Ok(Status::SUCCESS)
}

/// The `w` applet, which lists login sessions.
pub(crate) const W: Applet = Applet::new("w", w, "\n\nShow logged-in users and their idle times");

fn w(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    cx.stdout.put(b"USER\t\tTTY\t\tIDLE\tTIME\t\t HOST\n")?;
    let now = time::now().0;
    for session in utmp::sessions() {
        // A terminal is read when somebody types.
        let terminal = std::fs::metadata(format!("/dev/{}", session.line));
        let idle = match terminal.map(|status| now - status.atime()) {
            Ok(idle @ 0..86_400) => format!("{:02}:{:02}", idle / 3600, idle / 60 % 60),
            Ok(_) => "old".to_owned(),
            Err(_) => "?".to_owned(),
        };
        let since = Civil::local(session.seconds, 0).format("%b %e %H:%M:%S");
        let user = &session.user;
        let line = &session.line;
        let host = &session.host;
        writeln!(cx.stdout, "{user:<15} {line:<15} {idle:<7} {since:<16} {host}")?;
    }
    Ok(Status::SUCCESS)
}
