//! `id`, `whoami`, `groups` and `logname`: print the user's identity.

use isobox_applet::users::{self, Names};
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, utmp};

/// The `id` applet, which prints user and group IDs.
pub(crate) const ID: Applet = Applet::new(
    "id",
    id,
    "[-ugGnr] [USER]\n\n\
     Print user and group IDs\n\n\
     \t-u\tPrint only the user ID\n\
     \t-g\tPrint only the group ID\n\
     \t-G\tPrint all group IDs\n\
     \t-n\tPrint names instead of numbers\n\
     \t-r\tPrint real instead of effective IDs",
);

const SPEC: Spec = Spec::new("ugGnra", "user:u group:g groups:G name:n real:r");

/// The IDs of a user or process.
struct Identity {
    uid: u32,
    euid: u32,
    gid: u32,
    egid: u32,
    groups: Vec<u32>,
}

impl Identity {
    /// Returns this process's IDs.
    fn own() -> Result<Self> {
        use rustix::process::{getegid, geteuid, getgid, getgroups, getuid};
        let failed = |errno| Error::doing("can't get", "groups", errno);
        let others = getgroups().map_err(failed)?.into_iter().map(rustix::process::Gid::as_raw);
        let gid = getgid().as_raw();
        let egid = getegid().as_raw();
        let mut identity =
            Self { uid: getuid().as_raw(), euid: geteuid().as_raw(), gid, egid, groups: vec![gid] };
        identity.add(std::iter::once(egid).chain(others));
        Ok(identity)
    }

    /// Looks up a user's IDs.
    fn of(name: &str) -> Result<Self> {
        let uid = users::uid_of(name);
        let user = users::users().into_iter().find(|user| Some(user.uid) == uid);
        let user = user.ok_or_else(|| Error::message(format!("unknown user {name}")))?;

        let uid = user.uid;
        let gid = user.gid;
        let mut identity = Self { uid, euid: uid, gid, egid: gid, groups: vec![gid] };
        identity.add(users::supplementary(name).into_iter());
        Ok(identity)
    }

    /// Adds groups that are not listed yet.
    fn add(&mut self, groups: impl Iterator<Item = u32>) {
        for group in groups {
            if !self.groups.contains(&group) {
                self.groups.push(group);
            }
        }
    }
}

fn id(cx: &mut Context<'_>) -> Result<Status> {
    let mut selection = None;
    let mut by_name = false;
    let mut real = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'n' => by_name = true,
            'r' => real = true,
            // Accepted for compatibility; no effect.
            'a' => {}
            option if selection.is_some_and(|other| other != option) => {
                return Err(Error::usage("only one of -u, -g, -G may be given"));
            }
            option => selection = Some(option),
        }
    }
    if (by_name || real) && selection.is_none() {
        return Err(Error::usage("-n and -r require -u, -g or -G"));
    }

    let operands = arguments.operands_between(0, 1)?;
    let identity = match operands.first() {
        Some(name) => Identity::of(&name.to_string_lossy())?,
        None => Identity::own()?,
    };

    let mut names = Names::default();
    let Some(selection) = selection else {
        let line = full_line(&identity, &mut names);
        writeln!(cx.stdout, "{line}")?;
        return Ok(Status::SUCCESS);
    };

    let user = if real { identity.uid } else { identity.euid };
    let group = if real { identity.gid } else { identity.egid };
    let text = match (selection, by_name) {
        ('u', false) => user.to_string(),
        ('u', true) => names.user(user),
        ('g', false) => group.to_string(),
        ('g', true) => names.group(group),
        (_, by_name) => list(&identity.groups, by_name, &mut names),
    };
    writeln!(cx.stdout, "{text}")?;
    Ok(Status::SUCCESS)
}

/// Formats groups as a list of names or numbers.
fn list(groups: &[u32], by_name: bool, names: &mut Names) -> String {
    let text = |&group: &u32| if by_name { names.group(group) } else { group.to_string() };
    groups.iter().map(text).collect::<Vec<String>>().join(" ")
}

/// Formats the default output: `uid=0(root) gid=0(root) groups=0(root)`.
fn full_line(identity: &Identity, names: &mut Names) -> String {
    let with_name = |number: u32, name: Option<String>| match name {
        Some(name) => format!("{number}({name})"),
        None => number.to_string(),
    };

    let mut line = format!(
        "uid={} gid={}",
        with_name(identity.uid, names.known_user(identity.uid)),
        with_name(identity.gid, names.known_group(identity.gid))
    );
    if identity.euid != identity.uid {
        let shown = with_name(identity.euid, names.known_user(identity.euid));
        line.push_str(&format!(" euid={shown}"));
    }
    if identity.egid != identity.gid {
        let shown = with_name(identity.egid, names.known_group(identity.egid));
        line.push_str(&format!(" egid={shown}"));
    }

    let groups: Vec<String> =
        identity.groups.iter().map(|&group| with_name(group, names.known_group(group))).collect();
    line.push_str(&format!(" groups={}", groups.join(",")));
    line
}

/// The `whoami` applet, which prints the effective user's name.
pub(crate) const WHOAMI: Applet =
    Applet::new("whoami", whoami, "\n\nPrint the effective user name").in_process();
/// The `groups` applet, which prints a user's groups.
pub(crate) const GROUPS: Applet =
    Applet::new("groups", groups, "[USER]\n\nPrint the groups that a user belongs to").in_process();
/// The `logname` applet, which prints the login name.
pub(crate) const LOGNAME: Applet =
    Applet::new("logname", logname, "\n\nPrint the login name").in_process();

const NONE: Spec = Spec::new("", "");

fn whoami(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;

    let uid = rustix::process::geteuid().as_raw();
    let name = Names::default().known_user(uid);
    let name = name.ok_or_else(|| Error::message(format!("unknown uid {uid}")))?;
    writeln!(cx.stdout, "{name}")?;
    Ok(Status::SUCCESS)
}

fn groups(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let operands = arguments.operands_between(0, 1)?;
    let identity = match operands.first() {
        Some(name) => Identity::of(&name.to_string_lossy())?,
        None => Identity::own()?,
    };

    let mut names = Names::default();
    let line = list(&identity.groups, true, &mut names);
    writeln!(cx.stdout, "{line}")?;
    for &group in identity.groups.iter().filter(|group| names.known_group(**group).is_none()) {
        cx.report(&Error::message(format!("unknown ID {group}")));
    }
    Ok(cx.status())
}

/// Returns the user who logged in at the terminal on standard input.
fn user_of_terminal(cx: &Context<'_>) -> Option<String> {
    let terminal = rustix::termios::ttyname(cx.stdin, Vec::new()).ok()?;
    let line = terminal.to_str().ok()?.strip_prefix("/dev/")?;
    utmp::sessions().into_iter().find(|session| session.line == line).map(|session| session.user)
}

fn logname(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;

    // The audit system keeps the login user, if the login program recorded one. Otherwise, ask
    // utmp.
    let text = std::fs::read_to_string("/proc/self/loginuid").unwrap_or_default();
    let uid = text.trim().parse().ok().filter(|&uid| uid != u32::MAX);
    let name = uid.and_then(|uid| Names::default().known_user(uid));
    match name.or_else(|| user_of_terminal(cx)) {
        Some(name) => writeln!(cx.stdout, "{name}")?,
        None => return Err(Error::message("no login name")),
    }
    Ok(Status::SUCCESS)
}
