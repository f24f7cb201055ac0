//! `deluser` and `delgroup`: remove users, groups and memberships.

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program, users};

use crate::database::{GROUP, GSHADOW, Lock, PASSWD, SHADOW, Table};
use crate::session;

/// The `deluser` applet, which removes a user.
pub(crate) const DELUSER: Applet = Applet::new(
    "deluser",
    deluser,
    "[--remove-home] USER\n\n\
     Delete USER from the system\n\n\
     \t--root DIR\tOperate on the system mounted at DIR",
)
.at(Place::UsrSbin);
/// The `delgroup` applet, which removes a group or a membership.
pub(crate) const DELGROUP: Applet = Applet::new(
    "delgroup",
    delgroup,
    "[USER] GROUP\n\n\
     Remove GROUP, or only USER's membership in it\n\n\
     \t--root DIR\tOperate on the system mounted at DIR",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("", "remove-home root=");
const OPT_REMOVE_HOME: char = SPEC.long_only("remove-home");
const OPT_ROOT: char = SPEC.long_only("root");

fn deluser(cx: &mut Context<'_>) -> Result<Status> {
    let mut home = false;
    let mut root = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            OPT_REMOVE_HOME => home = true,
            OPT_ROOT => root = Some(arguments.value()),
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, 1)?;
    crate::need_root()?;
    crate::enter_root(root)?;
    let user = session::find(&operands[0].to_string_lossy())?;

    let _lock = Lock::take()?;
    for path in [PASSWD, SHADOW] {
        if let Some(mut table) = Table::open(path)?
            && table.remove(&user.name)
        {
            table.save()?;
        }
    }
    for path in [GROUP, GSHADOW] {
        if let Some(mut table) = Table::open(path)?
            && table.remove_member(None, &user.name) > 0
        {
            table.save()?;
        }
    }

    // The group of the user's name is removed too, unless others are in it.
    let own = users::groups().into_iter().find(|group| group.name == user.name);
    let used = |gid| users::users().iter().any(|user| user.gid == gid);
    if own.is_some_and(|own| own.members.is_empty() && !used(own.gid)) {
        remove_group(&user.name)?;
    }

    // A home such as /dev/null or / must not be removed.
    let is_own =
        std::path::Path::new(&user.home).is_dir() && !user.home.trim_matches('/').is_empty();
    if home && is_own {
        let words = ["rm", "-r", "-f", "--", &user.home].map(OsString::from);
        let status = program::command(cx, &words, None).status();
        cx.failed |= !status.map_err(|error| program::failed(&words[0], &error))?.success();
    }
    Ok(cx.status())
}

fn delgroup(cx: &mut Context<'_>) -> Result<Status> {
    let mut root = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            OPT_ROOT => root = Some(arguments.value()),
            OPT_REMOVE_HOME => return Err(Error::usage("--remove-home is only valid for deluser")),
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, 2)?;
    crate::need_root()?;
    crate::enter_root(root)?;
    let name = operands[operands.len() - 1].to_string_lossy();
    let group = users::groups().into_iter().find(|group| group.name == name);
    let group = group.ok_or_else(|| Error::message(format!("unknown group {name}")))?;

    let _lock = Lock::take()?;
    if operands.len() == 2 {
        let member = operands[0].to_string_lossy();
        for path in [GROUP, GSHADOW] {
            let Some(mut table) = Table::open(path)? else { continue };
            if table.remove_member(Some(&name), &member) > 0 {
                table.save()?;
            } else if path == GROUP {
                return Err(Error::message(format!("can't find {member} in {path}")));
            }
        }
        return Ok(Status::SUCCESS);
    }

    if let Some(user) = users::users().into_iter().find(|user| user.gid == group.gid) {
        let user = user.name;
        return Err(Error::message(format!("'{user}' still has '{name}' as their primary group!")));
    }
    remove_group(&name)?;
    Ok(Status::SUCCESS)
}

/// Removes a group from both group files.
fn remove_group(name: &str) -> Result<()> {
    for path in [GROUP, GSHADOW] {
        if let Some(mut table) = Table::open(path)?
            && table.remove(name)
        {
            table.save()?;
        }
    }
    Ok(())
}
