//! `fatattr`: the attributes of files on FAT.

use std::fs::File;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_sys::requests::{FAT_ATTRIBUTES, SET_FAT_ATTRIBUTES, exchange};

/// The `fatattr` applet, which prints or changes FAT attributes.
pub(crate) const FATATTR: Applet = Applet::new(
    "fatattr",
    fatattr,
    "[-+rhsvda]... FILE...\n\n\
     Show or change file attributes on a FAT file system\n\n\
     \t-, +\tClear or set: read-only, hidden, system, volume label, directory, archive",
)
.at(Place::Bin);

/// The letters of the bits, the lowest first.
const LETTERS: &str = "rhsvda67";
const NONE: Spec = Spec::new("", "");

fn fatattr(cx: &mut Context<'_>) -> Result<Status> {
    let mut added = 0;
    let mut removed = 0;
    // Words of attributes look like options, and there are no others.
    while let Some(word) = cx.args.first().and_then(|word| word.to_str()) {
        let (target, letters) = match word.split_at_checked(1) {
            Some(("+", letters)) => (&mut added, letters),
            Some(("-", letters)) if letters != "-" => (&mut removed, letters),
            _ => break,
        };
        for letter in letters.chars() {
            let bit = LETTERS.find(letter);
            *target |=
                1 << bit.ok_or_else(|| Error::usage(format!("unknown attribute '{letter}'")))?;
        }
        cx.args.remove(0);
    }
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    for path in arguments.operands_between(1, usize::MAX)? {
        let outcome = File::open(&path).and_then(|file| {
            let old = exchange(&file, &FAT_ATTRIBUTES, 0)?;
            let new = (old | added) & !removed;
            if added | removed == 0 {
                return Ok(Some(old));
            }
            exchange(&file, &SET_FAT_ATTRIBUTES, new).map(|_| None)
        });
        match outcome {
            Ok(Some(attributes)) => {
                let shown = |(bit, letter)| if attributes >> bit & 1 == 1 { letter } else { ' ' };
                let letters: String = LETTERS.chars().enumerate().map(shown).collect();
                writeln!(cx.stdout, "{letters} {}", path.display())?;
            }
            Ok(None) => {}
            Err(error) => cx.report(&Error::path(&path, error)),
        }
    }
    Ok(cx.status())
}
