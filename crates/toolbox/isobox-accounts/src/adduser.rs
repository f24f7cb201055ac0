//! `adduser`: creates a user, with a group and a home directory.

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program, users};
use rustix::fs::Mode;

use crate::database::{GROUP, GSHADOW, Lock, PASSWD, SHADOW, Table};
use crate::{addgroup, numbers, passwd, session};

/// The `adduser` applet, which creates a user.
pub(crate) const ADDUSER: Applet = Applet::new(
    "adduser",
    adduser,
    "[OPTIONS] USER [GROUP]\n\n\
     Create a user account, or make USER a member of GROUP\n\n\
     \t-h DIR\tHome directory\n\
     \t-g GECOS\tGECOS field\n\
     \t-s SHELL\tLogin shell\n\
     \t-G GROUP\tGroup\n\
     \t-S\tCreate a system user\n\
     \t-D\tDon't assign a password\n\
     \t-H\tDon't create home directory\n\
     \t-u UID\tUser ID\n\
     \t-k SKEL\tSkeleton directory (/etc/skel)\n\
     \t--root DIR\tOperate on the system mounted at DIR",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new(
    "h:g:s:G:DSHu:k:",
    "home=:h gecos=:g shell=:s ingroup=:G disabled-password:D empty-password:D system:S \
     no-create-home:H uid=:u skel=:k root=",
);
const OPT_ROOT: char = SPEC.long_only("root");

/// The options for a new user.
#[derive(Default)]
struct UserOptions {
    home: Option<String>,
    gecos: Option<String>,
    shell: Option<String>,
    group: Option<String>,
    uid: Option<u32>,
    skeleton: Option<OsString>,
    system: bool,
    no_password: bool,
    no_home: bool,
}

fn adduser(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = UserOptions::default();
    let mut root = None;
    let mut has_options = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        has_options |= option != OPT_ROOT;
        match option {
            'h' => options.home = Some(arguments.text()?),
            'g' => options.gecos = Some(arguments.text()?),
            's' => options.shell = Some(arguments.text()?),
            'G' => options.group = Some(arguments.text()?),
            'u' => options.uid = Some(numbers::parse(&arguments.value())?),
            'k' => options.skeleton = Some(arguments.value()),
            OPT_ROOT => root = Some(arguments.value()),
            'S' => options.system = true,
            'D' => options.no_password = true,
            'H' => options.no_home = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, 2)?;
    crate::need_root()?;
    crate::enter_root(root)?;
    let name = operands[0].to_string_lossy().into_owned();

    // `adduser USER GROUP` without options only adds a member.
    if let (Some(group), false) = (operands.get(1), has_options) {
        let _lock = Lock::take()?;
        addgroup::add_member(cx, &name, &group.to_string_lossy())?;
        return Ok(cx.status());
    }

    numbers::check_name(&name)?;
    let lock = Lock::take()?;
    let user = create(cx, &name, &options)?;
    drop(lock);

    if !options.no_home {
        make_home(cx, &user, options.skeleton)?;
    }
    if !options.no_password && !options.system {
        match passwd::ask_new(cx, &user, "", true)? {
            Some(new) => {
                let setting = crate::crypt::setting("sha512", None)?;
                let _lock = Lock::take()?;
                crate::database::store_password(&name, &crate::crypt::crypt(&new, &setting)?)?;
            }
            None => cx.report(&Error::message(format!("password for {name} is unchanged"))),
        }
    }
    Ok(cx.status())
}

/// Adds the user to the account files. Without `-G` or `-S`, it gets a new group of the same name
/// and ID.
fn create(cx: &mut Context<'_>, name: &str, options: &UserOptions) -> Result<users::User> {
    let existing = users::users();
    let groups = users::groups();
    if existing.iter().any(|user| user.name == name) {
        return Err(Error::message(format!("user '{name}' in use")));
    }

    let group = options.group.as_deref().or(options.system.then_some("nogroup"));
    let gid = match group {
        Some(group) => Some(
            users::gid_of(group).ok_or_else(|| Error::message(format!("unknown group {group}")))?,
        ),
        None if groups.iter().any(|group| group.name == name) => {
            return Err(Error::message(format!("group '{name}' in use")));
        }
        None => None,
    };

    // A new group takes the same number, which must then be free for both.
    let uid = numbers::choose(options.uid, options.system, "uid", |number| {
        existing.iter().any(|user| user.uid == number)
            || gid.is_none() && groups.iter().any(|group| group.gid == number)
    })?;

    let shell = options.shell.clone().unwrap_or_else(|| {
        // The default is the caller's `SHELL`, or else root's.
        let own = existing.iter().find(|user| user.uid == 0).map(|root| root.shell.clone());
        let own = cx.variables.get("SHELL").and_then(|shell| shell.into_string().ok()).or(own);
        let own = own.filter(|shell| !shell.is_empty());
        if options.system {
            "/sbin/nologin".to_owned()
        } else {
            own.unwrap_or_else(|| session::DEFAULT_SHELL.to_owned())
        }
    });
    let user = users::User {
        name: name.to_owned(),
        uid,
        gid: gid.unwrap_or(uid),
        gecos: options.gecos.clone().unwrap_or_else(|| "Linux User,,,".to_owned()),
        home: options.home.clone().unwrap_or_else(|| format!("/home/{name}")),
        shell,
    };

    for field in [&user.gecos, &user.home, &user.shell] {
        if field.contains([':', '\n']) {
            return Err(Error::message(format!("'{field}' contains a colon or a newline")));
        }
    }

    let mut passwd = Table::open_required(PASSWD)?;
    passwd.push(format!("{name}:x:{uid}:{}:{}:{}:{}", user.gid, user.gecos, user.home, user.shell));
    passwd.save()?;

    // The account is locked (`!`) until it gets a password.
    if let Some(mut shadow) = Table::open(SHADOW)? {
        let today = isobox_applet::time::now().0 / 86_400;
        shadow.remove(name);
        shadow.push(format!("{name}:!:{today}:0:99999:7:::"));
        shadow.save()?;
    }

    match group {
        Some(group) => addgroup::add_member(cx, name, group)?,
        None => {
            let mut group = Table::open_required(GROUP)?;
            group.push(format!("{name}:x:{uid}:"));
            group.save()?;
            if let Some(mut gshadow) = Table::open(GSHADOW)? {
                gshadow.push(format!("{name}:!::"));
                gshadow.save()?;
            }
        }
    }
    Ok(user)
}

/// Creates the home directory from the skeleton. An existing one only gets a new owner and mode.
fn make_home(cx: &mut Context<'_>, user: &users::User, skeleton: Option<OsString>) -> Result<()> {
    let home = OsString::from(&user.home);
    let fail = |errno| Error::path(&user.home, errno);
    match rustix::fs::mkdirat(rustix::fs::CWD, &home, Mode::from_raw_mode(0o755)) {
        Ok(()) => {
            let given = skeleton.is_some();
            let mut skeleton = skeleton.unwrap_or_else(|| "/etc/skel".into());
            if given || std::path::Path::new(&skeleton).is_dir() {
                skeleton.push("/.");
                run(cx, &["cp".into(), "-R".into(), skeleton, home.clone()])?;
            }
            let owner = format!("{}:{}", user.uid, user.gid);
            run(cx, &["chown".into(), "-R".into(), owner.into(), home.clone()])?;
        }
        Err(rustix::io::Errno::EXIST) => {
            let owner = (rustix::fs::Uid::from_raw(user.uid), rustix::fs::Gid::from_raw(user.gid));
            rustix::fs::chown(&home, Some(owner.0), Some(owner.1)).map_err(fail)?;
        }
        Err(errno) => {
            cx.report(&fail(errno));
            return Ok(());
        }
    }

    // With the set-group-ID bit, new files belong to the user's group.
    rustix::fs::chmod(&home, Mode::from_raw_mode(0o2755)).map_err(fail)
}

/// Runs a helper program, and records its failure.
fn run(cx: &mut Context<'_>, words: &[OsString]) -> Result<()> {
    match program::command(cx, words, None).status() {
        Ok(status) if status.success() => {}
        // The program has printed its own error.
        Ok(_) => cx.failed = true,
        Err(error) => return Err(program::failed(&words[0], &error)),
    }
    Ok(())
}
