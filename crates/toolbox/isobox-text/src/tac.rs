//! `tac`: lines in reverse order.

use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

/// The `tac` applet, which prints lines in reverse order.
pub(crate) const TAC: Applet = Applet::new(
    "tac",
    tac,
    "[-b] [-s STRING] [FILE]...\n\n\
     Print the lines of FILEs in reverse order\n\n\
     \t-b\tThe separator precedes each record\n\
     \t-s STRING\tRecord separator (default newline)",
);

const OPTIONS: Spec = Spec::new("bs:", "before:b separator=:s");

fn tac(cx: &mut Context<'_>) -> Result<Status> {
    let mut before = false;
    let mut separator = b"\n".to_vec();
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'b' => before = true,
            's' => separator = arguments.value().as_bytes().to_vec(),
            _ => return Err(arguments.unhandled(option)),
        }
    }

    if separator.is_empty() {
        separator.push(0);
    }
    let operands = arguments.operands();
    cx.each_input(&operands, |cx, input, name| {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes).map_err(|error| Error::path(name, error))?;

        let mut end = bytes.len();
        let finder = memchr::memmem::FinderRev::new(&separator);
        // Where the search for the separator in front of the last record ends.
        let mut limit = if before { end } else { end.saturating_sub(separator.len()) };
        if !before && !bytes.ends_with(&separator) {
            limit = end;
        }

        while let Some(at) = finder.rfind(&bytes[..limit]) {
            let start = if before { at } else { at + separator.len() };
            cx.stdout.put(&bytes[start..end])?;
            end = start;
            limit = at;
        }
        cx.stdout.put(&bytes[..end])
    })?;
    Ok(cx.status())
}
