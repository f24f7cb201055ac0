//! `grep`, `egrep`, `fgrep`: lines that match.

mod files;
mod options;
mod search;

use isobox_applet::{Applet, Context, Place, Result, Status};

use options::Grep;

/// The `grep` applet, which prints the lines that match patterns.
pub(crate) const GREP: Applet = Applet::new(
    "grep",
    grep,
    "[-HhnlLoqvsrRiwFEPxcz] [-m N] [-A|B|C N] { PATTERN | -e PATTERN... | -f FILE... } \
     [FILE]...\n\n\
     Print the lines of FILEs (or stdin) that match PATTERN\n\n\
     \t-H\tAdd 'filename:' prefix\n\
     \t-h\tDo not add 'filename:' prefix\n\
     \t-n\tAdd 'line_no:' prefix\n\
     \t-b\tAdd byte offset prefix\n\
     \t-l\tList the files with a match\n\
     \t-L\tList the files without a match\n\
     \t-c\tPrint the number of matching lines instead\n\
     \t-o\tPrint each match, not its whole line\n\
     \t-q\tPrint nothing; exit with 0 on a match, 1 otherwise\n\
     \t-v\tSelect non-matching lines\n\
     \t-s\tSuppress open and read errors\n\
     \t-r\tRecurse\n\
     \t-R\tRecurse and dereference symlinks\n\
     \t-i\tIgnore case\n\
     \t-w\tMatch whole words only\n\
     \t-x\tMatch whole lines only\n\
     \t-F\tTreat PATTERN as a fixed string\n\
     \t-E\tPATTERN is an extended regexp\n\
     \t-P\tPATTERN is a Perl regexp\n\
     \t-z\tNUL terminated input\n\
     \t-Z\tEnd file names with NUL\n\
     \t-I\tSkip binary files\n\
     \t-m N\tStop reading a file after N matching lines\n\
     \t-A N\tAlso print N lines after each match\n\
     \t-B N\tAlso print N lines before each match\n\
     \t-C N\tAlso print N lines before and after each match\n\
     \t-e PTRN\tPattern to match\n\
     \t-f FILE\tRead pattern from file\n\
     \t--include GLOB, --exclude GLOB, --exclude-dir GLOB\n\
     \t\tWith -r: files to search, files to skip, directories to skip\n\
     \t--color[=always|auto|never]\n\
     \t\tHighlight matches",
)
.at(Place::Bin)
.fails_with(2);

/// `grep -E`.
pub(crate) const EGREP: Applet = GREP.named("egrep");

/// `grep -F`.
pub(crate) const FGREP: Applet = GREP.named("fgrep");

fn grep(cx: &mut Context<'_>) -> Result<Status> {
    let mut grep = Grep::from_arguments(cx)?;
    files::search_all(cx, &mut grep)?;

    // POSIX: with `-q`, a match means success even after an error. Otherwise an error gives 2.
    let found = grep.found;
    Ok(match (found && grep.quiet, cx.failed, found) {
        (true, ..) | (false, false, true) => Status::SUCCESS,
        (false, true, _) => Status::new(2),
        (false, false, false) => Status::FAILURE,
    })
}
