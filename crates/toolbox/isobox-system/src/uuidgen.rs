//! `uuidgen`: a random identifier.

use isobox_applet::{Applet, Context, Result, Spec, Status};

/// The `uuidgen` applet, which prints a UUID of version 4.
pub(crate) const UUIDGEN: Applet =
    Applet::new("uuidgen", uuidgen, "[-r]\n\nPrint a random UUID\n\n\t-r\tRandom (the only kind)");

const SPEC: Spec = Spec::new("r", "random:r");

fn uuidgen(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    writeln!(cx.stdout, "{}", isopod_base::uuid::random())?;
    Ok(Status::SUCCESS)
}
