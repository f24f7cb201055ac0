//! `cryptpw`, `mkpasswd`: what would be stored for a password.

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};

use crate::{crypt, prompt};

/// The `cryptpw` applet, which hashes a password.
pub(crate) const CRYPTPW: Applet = Applet::new(
    "cryptpw",
    cryptpw,
    "[-P FD] [-m METHOD] [-S SALT] [PASSWORD] [SALT]\n\n\
     Print the crypt(3) hash of PASSWORD\n\n\
     \t-P FD\tRead the password from file descriptor FD\n\
     \t-m METHOD\tsha512 (default), sha256, md5, des\n\
     \t-S SALT",
);
/// The `mkpasswd` applet, which hashes a password.
pub(crate) const MKPASSWD: Applet = CRYPTPW.named("mkpasswd");

const SPEC: Spec = Spec::new("sP:S:m:a:R:", "stdin:s password-fd=:P salt=:S method=:m rounds=:R");

fn cryptpw(cx: &mut Context<'_>) -> Result<Status> {
    let mut method = "sha512".to_owned();
    let mut salt = None;
    let mut rounds = None;
    let mut from = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            's' => from = Some(0),
            'P' => {
                let value = arguments.value();
                let descriptor = i32::try_from(number::unsigned(&value)?);
                from = Some(descriptor.map_err(|_| number::invalid(&value))?);
            }
            'S' => salt = Some(arguments.text()?),
            'R' => rounds = Some(number::unsigned(&arguments.value())?),
            'm' | 'a' => method = arguments.text()?,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut operands = arguments.operands_between(0, 2)?.into_iter();
    let password = operands.next();
    let salt = salt.or_else(|| operands.next().map(|salt| salt.to_string_lossy().into_owned()));
    let mut setting = match salt.filter(|salt| !salt.is_empty()) {
        // A stored hash names its own method. Scripts pass one to check a password.
        Some(stored) if stored.starts_with('$') => stored,
        salt => crypt::setting(&method, salt.as_deref())?,
    };
    if let Some(rounds) = rounds
        && (setting.starts_with("$5$") || setting.starts_with("$6$"))
    {
        setting.insert_str(3, &format!("rounds={rounds}$"));
    }
    let password = match (password, from) {
        (Some(password), _) => Some(password.into_encoded_bytes()),
        (None, Some(descriptor)) => {
            let input = isopod_sys::descriptor::numbered(descriptor);
            prompt::line(input, None)
        }
        (None, None) if cx.stdin_is_terminal() => prompt::ask(cx, "Password: ", None)?,
        (None, None) => prompt::line(cx.stdin, None),
    };
    let Some(password) = password else { return Err(Error::silent(0)) };
    writeln!(cx.stdout, "{}", crypt::crypt(&password, &setting)?)?;
    Ok(Status::SUCCESS)
}
