//! `uname`, `arch`: what the machine is.

use std::ffi::CStr;

use isobox_applet::{Applet, Context, Place, Result, Spec, Status};

/// The `uname` applet, which prints the kernel's name and version.
pub(crate) const UNAME: Applet = Applet::new(
    "uname",
    uname,
    "[-amnrspvio]\n\n\
     Print system information\n\n\
     \t-a\tAll\n\
     \t-m\tMachine architecture\n\
     \t-n\tHost name\n\
     \t-r\tKernel release\n\
     \t-s\tKernel name (default)\n\
     \t-v\tKernel version\n\
     \t-p\tProcessor type\n\
     \t-i\tHardware platform\n\
     \t-o\tOperating system",
)
.at(Place::Bin)
.in_process();
/// The `arch` applet, which prints the machine's architecture.
pub(crate) const ARCH: Applet =
    Applet::new("arch", arch, "\n\nPrint the machine architecture").at(Place::Bin).in_process();

const UNAME_SPEC: Spec = Spec::new(
    "amnrspvio",
    "all:a machine:m nodename:n kernel-release:r kernel-name:s processor:p kernel-version:v \
     hardware-platform:i operating-system:o",
);
const NONE: Spec = Spec::new("", "");

fn text(field: &CStr) -> String {
    field.to_string_lossy().into_owned()
}

fn uname(cx: &mut Context<'_>) -> Result<Status> {
    let mut wanted = String::new();
    let mut arguments = cx.parse(&UNAME_SPEC);
    while let Some(option) = arguments.next()? {
        wanted.push(option);
    }
    arguments.operands_between(0, 0)?;
    if wanted.is_empty() {
        wanted.push('s');
    }
    let all = wanted.contains('a');
    let system = rustix::system::uname();
    let unknown = || "unknown".to_owned();
    let fields = [
        ('s', text(system.sysname())),
        ('n', text(system.nodename())),
        ('r', text(system.release())),
        ('v', text(system.version())),
        ('m', text(system.machine())),
        ('p', unknown()),
        ('i', unknown()),
        ('o', "GNU/Linux".to_owned()),
    ];
    let shown: Vec<String> = fields
        .into_iter()
        // What is not known is left out where all is asked for.
        .filter(|(letter, value)| wanted.contains(*letter) || all && value != "unknown")
        .map(|(_, value)| value)
        .collect();
    writeln!(cx.stdout, "{}", shown.join(" "))?;
    Ok(Status::SUCCESS)
}

fn arch(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    writeln!(cx.stdout, "{}", text(rustix::system::uname().machine()))?;
    Ok(Status::SUCCESS)
}
