//! `ascii`: the table of characters.

use isobox_applet::{Applet, Context, Result, Status};

/// The `ascii` applet, which prints the table of ASCII characters.
pub(crate) const ASCII: Applet =
    Applet::new("ascii", ascii, "\n\nPrint the table of ASCII characters").in_process();

const CONTROLS: &str = "NULSOHSTXETXEOTENQACKBELBS HT LF VT FF CR SO SI DLEDC1DC2DC3DC4NAKSYNETB\
                        CANEM SUBESCFS GS RS US ";

fn ascii(cx: &mut Context<'_>) -> Result<Status> {
    cx.stdout
        .put(b"Dec Hex    Dec Hex    Dec Hex  Dec Hex  Dec Hex  Dec Hex   Dec Hex   Dec Hex\n")?;
    for row in 0..16_u8 {
        for column in 0..8 {
            let code = row + 16 * column;
            let width = if column < 6 { 3 } else { 4 };
            write!(cx.stdout, "{code:width$} {code:02x} ")?;
            match code {
                0..32 => {
                    let at = usize::from(code) * 3;
                    write!(cx.stdout, "{} ", &CONTROLS[at..at + 3])?;
                }
                127 => cx.stdout.put(b"DEL")?,
                _ => write!(cx.stdout, "{}", char::from(code))?,
            }
            cx.stdout.put(match column {
                7 => b"\n",
                0 | 1 => b"",
                _ => b" ",
            })?;
        }
    }
    Ok(Status::SUCCESS)
}
