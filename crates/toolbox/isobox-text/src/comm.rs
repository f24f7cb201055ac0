//! `comm`: lines of two sorted files, in three columns.

use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

/// The `comm` applet, which compares two sorted files.
pub(crate) const COMM: Applet = Applet::new(
    "comm",
    comm,
    "[-123z] FILE1 FILE2\n\n\
     Compare sorted files: lines in FILE1 only, in FILE2 only, in both\n\n\
     \t-1\tSuppress lines unique to FILE1\n\
     \t-2\tSuppress lines unique to FILE2\n\
     \t-3\tSuppress lines common to both\n\
     \t--total\tPrint a summary\n\
     \t--output-delimiter STR\tColumn separator (default TAB)\n\
     \t--check-order, --nocheck-order\tCheck, do not check that the input is sorted\n\
     \t-z\tLines are NUL-terminated",
);

const OPTIONS: Spec =
    Spec::new("123z", "total output-delimiter= check-order nocheck-order zero-terminated:z");
const OPT_TOTAL: char = OPTIONS.long_only("total");
const OPT_OUTPUT_DELIMITER: char = OPTIONS.long_only("output-delimiter");
const OPT_CHECK_ORDER: char = OPTIONS.long_only("check-order");
const OPT_NOCHECK_ORDER: char = OPTIONS.long_only("nocheck-order");

fn comm(cx: &mut Context<'_>) -> Result<Status> {
    // The columns are the lines of only the first file, of only the second, and of both.
    let mut columns = [true; 3];
    let mut total = false;
    let mut delimiter = b"\t".to_vec();
    let mut end = b'\n';
    let mut check = None;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            '1' => columns[0] = false,
            '2' => columns[1] = false,
            '3' => columns[2] = false,
            OPT_TOTAL => total = true,
            OPT_OUTPUT_DELIMITER => delimiter = arguments.value().as_bytes().to_vec(),
            OPT_CHECK_ORDER => check = Some(true),
            OPT_NOCHECK_ORDER => check = Some(false),
            'z' => end = 0,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let names = arguments.operands_between(2, 2)?;
    let mut inputs = [cx.open(&names[0])?, cx.open(&names[1])?];
    let mut lines = [Vec::new(), Vec::new()];
    let mut open = [true; 2];
    let mut unsorted = [false; 2];
    let mut counts = [0_u64; 3];
    let mut due = [true; 2];

    loop {
        // Read the next line of each file whose last one was used.
        for side in 0..2 {
            if !std::mem::take(&mut due[side]) {
                continue;
            }
            let line = inputs[side].line(end).map_err(|error| Error::path(&names[side], error))?;
            match line {
                Some(line) => {
                    let line = line.strip_suffix(&[end]).unwrap_or(line);
                    unsorted[side] |= line < lines[side].as_slice();
                    lines[side].clear();
                    lines[side].extend_from_slice(line);
                }
                None => open[side] = false,
            }
            if unsorted[side] && check == Some(true) {
                return Err(Error::message(format!("file {} is not in sorted order", side + 1)));
            }
        }

        let column = match open {
            [false, false] => break,
            [true, false] => 0,
            [false, true] => 1,
            [true, true] => match lines[0].cmp(&lines[1]) {
                std::cmp::Ordering::Less => 0,
                std::cmp::Ordering::Greater => 1,
                std::cmp::Ordering::Equal => 2,
            },
        };
        counts[column] += 1;
        due = [column != 1, column != 0];

        if columns[column] {
            for _ in columns[..column].iter().filter(|&&shown| shown) {
                cx.stdout.put(&delimiter)?;
            }
            cx.stdout.put(&lines[usize::from(column == 1)])?;
            cx.stdout.put_byte(end)?;
        }
    }

    if total {
        for count in counts {
            write!(cx.stdout, "{count}")?;
            cx.stdout.put(&delimiter)?;
        }
        cx.stdout.put(b"total")?;
        cx.stdout.put_byte(end)?;
    }

    for (side, unsorted) in (1..).zip(unsorted) {
        // Files that pair up in spite of it are fine unless the check was asked for.
        if unsorted && check.is_none() && counts[..2] != [0, 0] {
            cx.report(&Error::message(format!("file {} is not in sorted order", side)));
        }
    }
    Ok(cx.status())
}
