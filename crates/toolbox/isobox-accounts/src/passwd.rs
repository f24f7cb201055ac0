//! `passwd` and `chpasswd`: change passwords.

use isobox_applet::users::{Names, User};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, syslog};

use crate::crypt;
use crate::database::{Lock, store_password, stored_password};
use crate::{prompt, session};

/// The `passwd` applet, which changes or locks a password.
pub(crate) const PASSWD: Applet = Applet::new(
    "passwd",
    passwd,
    "[-a METHOD] [-dlu] [USER]\n\nSet the password of USER, or your own\n\n\
    \t-a METHOD\tsha512 (default), sha256, md5, des\n\
    \t-d\tSet the password to ''\n\t-l\tLock (disable) the account\n\
    \t-u\tUnlock (enable) the account",
)
.privileged();

const SPEC: Spec = Spec::new("a:lud", "algorithm=:a lock:l unlock:u delete:d");

fn passwd(cx: &mut Context<'_>) -> Result<Status> {
    let mut method = "sha512".to_owned();
    let mut operation = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => method = arguments.text()?,
            option => operation = Some(option),
        }
    }

    let operands = arguments.operands_between(0, 1)?;
    let caller = rustix::process::getuid().as_raw();
    if operation.is_some() && (caller != 0 || operands.is_empty()) {
        return Err(Error::usage("-l, -u and -d require root and a USER"));
    }

    let own = Names::default().user(caller);
    let name = operands.first().map_or(own.clone(), |name| name.to_string_lossy().into_owned());
    let user = session::find(&name)?;
    if caller != 0 && user.uid != caller {
        return Err(Error::message(format!("{own} can't change password for {name}")));
    }

    // A leading `!` locks an account, since no password hashes to that.
    let old = stored_password(&name)?.unwrap_or_default();
    let locked = old.starts_with('!');
    let new = match operation {
        Some('l') if !locked => format!("!{old}"),
        Some('u') if locked => old[1..].to_owned(),
        Some('d') => String::new(),
        Some(which) => {
            let state = if which == 'u' { "unlocked" } else { "locked" };
            return Err(Error::message(format!("password for {name} is already {state}")));
        }
        None => {
            if caller != 0 && locked {
                return Err(Error::message(format!("can't change locked password for {name}")));
            }
            match ask_new(cx, &user, &old, caller == 0)? {
                Some(new) => crypt::crypt(&new, &crypt::setting(&method, None)?)?,
                None => {
                    return Err(Error::message(format!("password for {name} is unchanged")));
                }
            }
        }
    };

    let _lock = Lock::take()?;
    store_password(&name, &new)?;
    let text = format!("password for {name} changed by {own}");
    syslog::send(syslog::AUTH | syslog::INFO, "passwd", text.as_bytes());
    cx.warn(&Error::message(text));
    Ok(Status::SUCCESS)
}

/// Asks for the old password unless root is calling, and twice for the new one. Returns `None` if
/// the password must stay.
pub(crate) fn ask_new(
    cx: &mut Context<'_>,
    user: &User,
    stored: &str,
    by_root: bool,
) -> Result<Option<Vec<u8>>> {
    writeln!(cx.stdout, "Changing password for {}", user.name)?;
    let mut old = None;
    if !by_root && !stored.is_empty() {
        let Some(answer) = prompt::ask(cx, "Old password: ", None)? else { return Ok(None) };
        if !crypt::verify(&answer, stored)? {
            let text = format!("incorrect password for {}", user.name);
            syslog::send(syslog::AUTH | syslog::WARNING, "passwd", text.as_bytes());
            session::pause_after_failure();
            cx.stdout.put(b"Incorrect password\n")?;
            return Ok(None);
        }
        old = Some(answer);
    }

    let Some(new) = prompt::ask(cx, "New password: ", None)? else { return Ok(None) };
    if let Some(why) = weakness(&new, old.as_deref(), user) {
        writeln!(cx.stdout, "Bad password: {why}")?;

        // Root is only warned.
        if !by_root {
            return Ok(None);
        }
    }

    let Some(again) = prompt::ask(cx, "Retype password: ", None)? else { return Ok(None) };
    if again != new {
        cx.stdout.put(b"Passwords don't match\n")?;
        return Ok(None);
    }
    Ok(Some(new))
}

/// Returns the reason that a password is too easy to guess, if any.
fn weakness(new: &[u8], old: Option<&[u8]>, user: &User) -> Option<&'static str> {
    const SHORTEST: usize = 6;
    let length = new.len();
    if length < SHORTEST {
        return Some("too short");
    }

    let host = rustix::system::uname();
    let others = [
        (user.name.as_bytes(), "similar to username"),
        (user.gecos.as_bytes(), "similar to gecos"),
        (host.nodename().to_bytes(), "similar to hostname"),
    ];
    if let Some((_, why)) = others.iter().find(|(other, _)| is_similar(new, other)) {
        return Some(why);
    }

    if new.iter().any(|byte| new.iter().filter(|other| *other == byte).count() * 2 >= length) {
        return Some("too many similar characters");
    }

    let kinds: [fn(&u8) -> bool; 4] =
        [u8::is_ascii_lowercase, u8::is_ascii_uppercase, u8::is_ascii_digit, |byte| {
            !byte.is_ascii_alphanumeric()
        }];
    // Each missing kind of character requires two more characters.
    let missing = kinds.iter().filter(|is| !new.iter().any(is)).count();
    if length < SHORTEST + 2 * missing {
        return Some("too weak");
    }
    old.is_some_and(|old| is_similar(new, old)).then_some("similar to old password")
}

/// Returns whether either contains the other, forwards or backwards, ignoring case.
fn is_similar(new: &[u8], other: &[u8]) -> bool {
    let other = other.to_ascii_lowercase();
    let mut new = new.to_ascii_lowercase();
    for _ in 0..2 {
        if !other.is_empty()
            && (memchr::memmem::find(&new, &other).is_some()
                || memchr::memmem::find(&other, &new).is_some())
        {
            return true;
        }
        new.reverse();
    }
    false
}

/// The `chpasswd` applet, which sets passwords from a list.
pub(crate) const CHPASSWD: Applet = Applet::new(
    "chpasswd",
    chpasswd,
    "[-me] [-c METHOD] [-R DIR]\n\n\
     Read USER:PASSWORD lines from standard input and set the passwords\n\n\
     \t-e\tPasswords are already hashed\n\
     \t-m\tSame as -c md5\n\
     \t-c METHOD\tsha512 (default), sha256, md5, des\n\
     \t-R DIR\tOperate on the system mounted at DIR",
)
.at(Place::UsrSbin);

const CHPASSWD_SPEC: Spec = Spec::new("emc:R:", "encrypted:e md5:m crypt-method=:c root=:R");

fn chpasswd(cx: &mut Context<'_>) -> Result<Status> {
    let mut method = "sha512".to_owned();
    let mut hashed = false;
    let mut root = None;
    let mut arguments = cx.parse(&CHPASSWD_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'e' => hashed = true,
            'm' => method = "md5".to_owned(),
            'c' => method = arguments.text()?,
            'R' => root = Some(arguments.value()),
            _ => return Err(arguments.unhandled(option)),
        }
    }

    arguments.operands_between(0, 0)?;
    crate::need_root()?;
    crate::enter_root(root)?;

    let _lock = Lock::take()?;
    let mut input = isobox_applet::Input::from(cx.stdin);
    while let Some(line) = input.line(b'\n').map_err(Error::read)? {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let Some(at) = memchr::memchr(b':', line) else {
            return Err(Error::message("missing new password"));
        };
        let name = String::from_utf8_lossy(&line[..at]).into_owned();
        let password = &line[at + 1..];
        session::find(&name)?;

        let stored = if hashed {
            String::from_utf8_lossy(password).into_owned()
        } else {
            crypt::crypt(password, &crypt::setting(&method, None)?)?
        };
        if stored.contains(':') {
            return Err(Error::message(format!("password for '{name}' contains a colon")));
        }

        store_password(&name, &stored)?;
        cx.warn(&Error::message(format!("password for '{name}' changed")));
    }
    Ok(Status::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn easy_passwords_are_told_why() {
        let user = User {
            name: "johndoe".into(),
            uid: 1,
            gid: 1,
            gecos: "John Doe".into(),
            home: String::new(),
            shell: String::new(),
        };
        for (new, expected) in [
            ("", Some("too short")),
            ("23577315", Some("too weak")),
            ("johndoe123%", Some("similar to username")),
            ("eoD nhoJ^44@", Some("similar to gecos")),
            ("d4#21?'S", Some("similar to old password")),
            ("aaaaaaa^3D1", Some("too many similar characters")),
            ("}(^#rrSX3S*22", None),
        ] {
            assert_eq!(weakness(new.as_bytes(), Some(b"Ad4#21?'S|"), &user), expected, "{new}");
        }
    }
}
