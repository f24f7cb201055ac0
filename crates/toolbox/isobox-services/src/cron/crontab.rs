//! `crontab`: shows and changes a user's jobs.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{Read, Seek, Write};
use std::path::{Path, PathBuf};

use isobox_applet::users::{self, User};
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, identity, program};

use super::crond::create_private;
use super::table::parse;
use super::{DIRECTORY, UPDATE};
use crate::daemon;

/// The `crontab` applet, which edits a user's scheduled jobs.
pub(crate) const CRONTAB: Applet = Applet::new(
    "crontab",
    crontab,
    "[-c DIR] [-u USER] [-ler]|[FILE]\n\n\
     List, edit or replace a user's crontab\n\n\
     \t-c DIR\tCrontab directory\n\
     \t-u USER\tOperate on USER's crontab\n\
     \t-l\tList crontab\n\
     \t-e\tEdit crontab\n\
     \t-r\tDelete crontab\n\
     \tFILE\tReplace crontab by FILE ('-': stdin)",
)
.privileged();

const SPEC: Spec = Spec::new("u:c:lerd", "");

fn crontab(cx: &mut Context<'_>) -> Result<Status> {
    let caller = rustix::process::getuid().as_raw();
    let mut name = None;
    let mut directory = PathBuf::from(DIRECTORY);
    let mut what = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'u' | 'c' if caller != 0 => {
                return Err(Error::message("must be root to use -u or -c"));
            }
            'u' => name = Some(arguments.text()?),
            'c' => directory = arguments.value().into(),
            option => {
                let option = if option == 'd' { 'r' } else { option };
                if what.is_some_and(|other| other != option) {
                    return Err(Error::usage("only one of -l, -e, -r"));
                }
                what = Some(option);
            }
        }
    }
    let operands = arguments.operands_between(0, 1)?;
    let user = users::users().into_iter().find(|user| match &name {
        Some(name) => user.name == *name,
        None => user.uid == caller,
    });
    let unknown = || Error::message(format!("unknown user {}", name.unwrap_or_default()));
    let user = user.ok_or_else(unknown)?;
    let path = directory.join(&user.name);
    match what {
        Some('l') => {
            let mut file = File::open(&path).map_err(|error| Error::path(&user.name, error))?;
            let mut text = Vec::new();
            file.read_to_end(&mut text).map_err(Error::read)?;
            cx.stdout.put(&text)?;
            return Ok(Status::SUCCESS);
        }
        Some('e') => edit(cx, &user, &directory, &path)?,
        Some(_) => match std::fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::path(&user.name, error));
            }
            _ => {}
        },
        None => {
            let file = operands.first().ok_or_else(|| Error::usage(""))?;
            let text = given(cx, &user, file)?;
            replace(cx, &path, &text)?;
        }
    }
    tell(&directory, &user.name)?;
    Ok(cx.status())
}

/// The new content, read with the rights of the user whose it will be.
fn given(cx: &mut Context<'_>, user: &User, file: &OsStr) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    if file == "-" {
        isobox_applet::Input::from(cx.stdin).read_to_end(&mut text).map_err(Error::read)?;
        return Ok(text);
    }
    if rustix::process::getuid().is_root() {
        let mut input = cx.open_file(file)?;
        input.read_to_end(&mut text).map_err(Error::read)?;
        return Ok(text);
    }
    // This process may read more than its caller; a child that gave that up may not.
    let (mut reader, writer) = std::io::pipe().map_err(Error::read)?;
    let words = ["cat".into(), "--".into(), file.to_owned()];
    let pid = daemon::start(cx, &words, None, &mut |_| {
        daemon::redirect(&writer, &[1])?;
        identity::become_user(user)
    })?;
    drop(writer);
    reader.read_to_end(&mut text).map_err(Error::read)?;
    match daemon::reap(Some(pid), true) {
        Some(ended) if ended.code == Some(0) => Ok(text),
        _ => Err(Error::silent(1)),
    }
}

/// Writes it whole; lines that `crond` will pass over are pointed out.
fn replace(cx: &mut Context<'_>, path: &Path, text: &[u8]) -> Result<()> {
    for why in parse(&String::from_utf8_lossy(text)).1 {
        cx.warn(&Error::message(why));
    }
    let mut new = path.to_owned().into_os_string();
    new.push(".new");
    let new = PathBuf::from(new);
    create_private(&new)?
        .write_all(text)
        .and_then(|()| std::fs::rename(&new, path))
        .map_err(|error| Error::path(path, error))
}

fn edit(cx: &mut Context<'_>, user: &User, directory: &Path, path: &Path) -> Result<()> {
    let mut copy = directory.as_os_str().to_owned();
    copy.push(format!(".{}", std::process::id()));
    let copy = PathBuf::from(copy);
    let old = std::fs::read(path).unwrap_or_default();
    let mut file = create_private(&copy)?;
    file.write_all(&old).map_err(|error| Error::path(&copy, error))?;
    let owner = (rustix::fs::Uid::from_raw(user.uid), rustix::fs::Gid::from_raw(user.gid));

    // If the copy stays root's, the editor reports that it cannot open it.
    rustix::fs::fchown(&file, Some(owner.0), Some(owner.1)).ok();

    let variable = |name: &str| cx.variables.get(name).filter(|value| !value.is_empty());
    let editor = variable("VISUAL").or_else(|| variable("EDITOR"));
    let editor = editor.unwrap_or_else(|| OsString::from("vi"));
    let words = [editor, copy.clone().into_os_string()];
    let pid = daemon::start(cx, &words, None, &mut |_| {
        identity::become_user(user)?;

        // The editor works in any directory.
        rustix::process::chdir("/tmp").ok();
        Ok(())
    });
    let edited = pid.and_then(|pid| {
        if daemon::reap(Some(pid), true).and_then(|ended| ended.code) != Some(0) {
            return Err(program::failed(&words[0], &std::io::ErrorKind::Interrupted.into()));
        }
        // Editors may have put a new file in its place.
        let mut text = Vec::new();
        let mut file = File::open(&copy).map_err(|error| Error::path(&copy, error))?;
        file.rewind().and_then(|()| file.read_to_end(&mut text)).map_err(Error::read)?;
        Ok(text)
    });
    // The text has been read, so a leftover copy loses nothing.
    std::fs::remove_file(&copy).ok();
    replace(cx, path, &edited?)
}

/// Leaves a note for `crond`, which looks every minute.
fn tell(directory: &Path, name: &str) -> Result<()> {
    let path = directory.join(UPDATE);
    let note = std::fs::OpenOptions::new().append(true).create(true).open(&path);
    note.and_then(|mut note| writeln!(note, "{name}")).map_err(|error| Error::path(&path, error))
}
