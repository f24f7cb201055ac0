//! `less`: text page by page, forwards and backwards.

mod pager;
mod source;
mod view;

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Result, Spec, Status, copy};

use pager::{Options, Pager};

/// The `less` applet, which pages through files in both directions.
pub(crate) const LESS: Applet = Applet::new(
    "less",
    less,
    "[-EFIMNRSX~] [-p TEXT] [+COMMAND] [FILE]...\n\n\
     View FILEs or standard input one screen at a time\n\n\
     \t-E\tQuit at the end of the last file\n\
     \t-F\tQuit if the file fits on one screen\n\
     \t-I,-i\tIgnore case in searches\n\
     \t-M,-m\tShow the position in the status line\n\
     \t-N\tNumber lines\n\
     \t-R\tPass color escape sequences through\n\
     \t-S\tTruncate long lines\n\
     \t-X\tDo not clear the screen on exit\n\
     \t-~\tDo not show ~ past the end of the file\n\
     \t-p TEXT\tStart at the first match of TEXT\n\n\
     Press h for a list of keys",
);

const SPEC: Spec = Spec::new(
    "EeFIiMmNnRrSsXcKqQfgGwWaJLuUx:b:h:j:y:z:p:P:t:T:o:O:D:k:~",
    "quit-at-eof:e QUIT-AT-EOF:E quit-if-one-screen:F ignore-case:i IGNORE-CASE:I long-prompt:m \
     LONG-PROMPT:M LINE-NUMBERS:N RAW-CONTROL-CHARS:R raw-control-chars:r chop-long-lines:S \
     no-init:X pattern=:p tilde:~",
);

fn less(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options::default();
    let mut words = std::mem::take(&mut cx.args);
    // `$LESS` holds options, with or without their first minus sign.
    if let Some(own) = cx.variables.get("LESS").and_then(|own| own.into_string().ok()) {
        let own = own.split([' ', '$']).filter(|word| !word.is_empty());
        let own =
            own.map(|word| if word.starts_with('-') { word.into() } else { format!("-{word}") });
        words.splice(..0, own.map(OsString::from));
    }
    words.retain(|word| {
        let command = word.as_encoded_bytes().strip_prefix(b"+").filter(|rest| !rest.is_empty());
        options.commands.extend(command.map(<[u8]>::to_vec));
        command.is_none()
    });
    cx.args = words;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'p' => {
                let text = arguments.value().into_encoded_bytes();
                options.commands.push([b"/", &text[..]].concat());
            }
            option => {
                options.switch(option);
            }
        }
    }
    let mut files = arguments.operands();
    if files.is_empty() {
        if cx.stdin_is_terminal() {
            return Err(isobox_applet::Error::usage("missing filename"));
        }
        files.push("-".into());
    }
    if !cx.stdout.is_terminal() {
        cx.each_input(&files, |cx, input, name| copy::to_output(input, &mut cx.stdout, name))?;
        return Ok(cx.status());
    }
    Pager::run(cx, files, options)
}
