//! `addgroup`: creates a group, or adds a member to one.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, users};

use crate::database::{GROUP, GSHADOW, Lock, Table};
use crate::numbers;

/// The `addgroup` applet, which creates a group, or adds a member to one.
pub(crate) const ADDGROUP: Applet = Applet::new(
    "addgroup",
    addgroup,
    "[-g GID] [-S] [USER] GROUP\n\n\
     Create GROUP, or make USER a member of it\n\n\
     \t-g GID\tGroup ID\n\
     \t-S\tCreate a system group\n\
     \t--root DIR\tOperate on the system mounted at DIR",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("g:S", "gid=:g system:S root=");
const OPT_ROOT: char = SPEC.long_only("root");

fn addgroup(cx: &mut Context<'_>) -> Result<Status> {
    let mut gid = None;
    let mut system = false;
    let mut root = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'g' => gid = Some(numbers::parse(&arguments.value())?),
            OPT_ROOT => root = Some(arguments.value()),
            'S' => system = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, 2)?;
    crate::need_root()?;
    let first = operands[0].to_string_lossy();

    if let Some(group) = operands.get(1) {
        if gid.is_some() {
            return Err(Error::usage("-g is only valid when creating a group"));
        }
        crate::enter_root(root)?;
        let _lock = Lock::take()?;
        add_member(cx, &first, &group.to_string_lossy())?;
        return Ok(cx.status());
    }

    crate::enter_root(root)?;
    numbers::check_name(&first)?;
    let _lock = Lock::take()?;

    let groups = users::groups();
    if groups.iter().any(|group| group.name == first) {
        return Err(Error::message(format!("group '{first}' in use")));
    }
    let taken = |number| groups.iter().any(|group| group.gid == number);
    let gid = numbers::choose(gid, system, "gid", taken)?;

    let mut group = Table::open_required(GROUP)?;
    group.push(format!("{first}:x:{gid}:"));
    group.save()?;
    if let Some(mut gshadow) = Table::open(GSHADOW)? {
        gshadow.push(format!("{first}:!::"));
        gshadow.save()?;
    }
    Ok(Status::SUCCESS)
}

/// Adds a user to an existing group, unless it is a member already.
pub(crate) fn add_member(cx: &mut Context<'_>, user: &str, group: &str) -> Result<()> {
    crate::session::find(user)?;
    let mut table = Table::open_required(GROUP)?;
    let unknown = || Error::message(format!("unknown group {group}"));
    let members = table.field(group, 3).ok_or_else(unknown)?;
    if members.split(',').any(|member| member == user) {
        return Ok(());
    }

    let with = |members: String| match members.as_str() {
        "" => user.to_owned(),
        members => format!("{members},{user}"),
    };
    table.set_field(group, 3, &with(members));
    table.save()?;

    if let Some(mut shadow) = Table::open(GSHADOW)?
        && let Some(members) = shadow.field(group, 3)
    {
        shadow.set_field(group, 3, &with(members));
        let saved = shadow.save();
        cx.attempt(saved)?;
    }
    Ok(())
}
