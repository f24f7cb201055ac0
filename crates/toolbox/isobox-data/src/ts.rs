//! `ts`: puts the time in front of lines.

use isobox_applet::time::{self, Civil};
use isobox_applet::{Applet, Context, Error, Input, Result, Spec, Status};

/// The `ts` applet, which prefixes lines with timestamps.
pub(crate) const TS: Applet = Applet::new(
    "ts",
    ts,
    "[-is] [FORMAT]\n\n\
     Prefix each line of standard input with a timestamp\n\n\
     \t-i\tTime elapsed since the previous line\n\
     \t-s\tTime elapsed since the start\n\n\
     FORMAT is as for date; %.S, %.s and %.T include fractions of a second",
);

const OPTIONS: Spec = Spec::new("is", "");

fn ts(cx: &mut Context<'_>) -> Result<Status> {
    let mut since = None;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        since = Some(option);
    }
    let operands = arguments.operands_between(0, 1)?;
    let usual = if since.is_some() { "%H:%M:%S" } else { "%b %d %H:%M:%S" };
    let format = operands.first().map_or(usual.into(), |format| format.to_string_lossy());
    let mut input = Input::from(cx.stdin);
    let mut start = time::now();
    while let Some(line) = input.line(b'\n').map_err(Error::read)? {
        let now = time::now();
        let moment = match since {
            None => Civil::local(now.0, now.1),
            Some(_) => {
                let borrow = i64::from(now.1 < start.1);
                let nanoseconds = now.1 + borrow as u32 * 1_000_000_000 - start.1;
                Civil::utc(now.0 - start.0 - borrow, nanoseconds)
            }
        };
        if since == Some('i') {
            start = now;
        }
        let fraction = format!(".{:06}", moment.nanosecond / 1000);
        let mut format = format.replace("%.T", "%H:%M:%.S");
        for letter in ["S", "s"] {
            format = format.replace(&format!("%.{letter}"), &format!("%{letter}{fraction}"));
        }
        write!(cx.stdout, "{} ", moment.format(&format))?;
        cx.stdout.put(line)?;
        // Who looks at the times wants to see them at once.
        cx.stdout.flush()?;
    }
    Ok(cx.status())
}
