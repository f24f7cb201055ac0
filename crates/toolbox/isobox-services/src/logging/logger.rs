//! `logger`: a message for the log.

use std::os::unix::ffi::OsStrExt;

use isobox_applet::users::Names;
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, syslog};

use super::names::parse_priority;

/// The `logger` applet, which writes to the system log.
pub(crate) const LOGGER: Applet = Applet::new(
    "logger",
    logger,
    "[-is] [-t TAG] [-p PRIO] [-f FILE] [MESSAGE]\n\n\
     Send MESSAGE, or standard input, to the system log\n\n\
     \t-s\tCopy the message to stderr\n\
     \t-i\tLog the PID\n\
     \t-t TAG\tMessage tag (default: the user name)\n\
     \t-p PRIO\tPriority (number or FACILITY.LEVEL pair)\n\
     \t-f FILE\tLog the lines of FILE",
);

const SPEC: Spec = Spec::new("+p:st:if:", "priority=:p stderr:s tag=:t id=?:i file=:f");

fn logger(cx: &mut Context<'_>) -> Result<Status> {
    let mut priority = syslog::USER | syslog::NOTICE;
    let mut tag = None;
    let mut echo = false;
    let mut id = None;
    let mut file = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'p' => priority = parse_priority(&arguments.text()?).map_err(Error::message)?,
            's' => echo = true,
            'i' => {
                let given = arguments.optional_value();
                let own = || std::process::id().to_string();
                id = Some(given.map_or_else(own, |id| id.to_string_lossy().into_owned()));
            }
            'f' => file = Some(arguments.value()),
            't' => tag = Some(arguments.text()?),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let operands = arguments.operands();
    let mut tag = tag.unwrap_or_else(|| Names::default().user(rustix::process::geteuid().as_raw()));
    if let Some(id) = id {
        tag.push_str(&format!("[{id}]"));
    }
    let log = |cx: &Context<'_>, message: &[u8]| {
        if echo {
            let line = [tag.as_bytes(), b": ", message, b"\n"].concat();
            cx.write_stderr(&line);
        }
        syslog::send(priority, &tag, message);
    };
    if !operands.is_empty() {
        let words: Vec<&[u8]> = operands.iter().map(|word| word.as_bytes()).collect();
        log(cx, &words.join(&b' '));
        return Ok(Status::SUCCESS);
    }
    let mut input = cx.open(&file.unwrap_or_else(|| "-".into()))?;
    while let Some(line) = input.line(b'\n').map_err(Error::read)? {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        if !line.is_empty() {
            log(cx, line);
        }
    }
    Ok(Status::SUCCESS)
}
