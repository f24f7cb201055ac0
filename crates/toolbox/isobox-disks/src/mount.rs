//! `mount`: file systems, directories and files appear at places.

use std::ffi::{OsStr, OsString};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, errno_text, program};
use isopod_sys::loop_device::{self, LoopDevice};
use isopod_sys::mount_attr::{self, MountAttr, mount_setattr};
use rustix::io::Errno;
use rustix::mount::{
    MountFlags, mount_bind, mount_bind_recursive, mount_change, mount_move, mount_remount,
};

use crate::options::{Flags, Operation, Options};
use crate::table::{self, Entry};
use crate::{network, probe, tags};

/// The `mount` applet, which mounts or lists file systems.
pub(crate) const MOUNT: Applet = Applet::new(
    "mount",
    mount,
    "[-afilnrvw] [-t TYPE,...] [-T FILE] [-O OPTION,...] [-o OPTION,...] [SOURCE] [DIR]\n\n\
     Mount SOURCE at DIR, or list mounts\n\n\
     \t-a\tMount all entries of /etc/fstab except noauto ones\n\
     \t-f\tDry run\n\
     \t-i\tDo not run a helper (mount.TYPE)\n\
     \t-l\tShow labels\n\
     \t-r\tRead-only\n\
     \t-w\tRead-write (default)\n\
     \t-v\tVerbose\n\
     \t-t TYPE\tFile system type or list of types (default: detect)\n\
     \t-T FILE\tRead FILE instead of /etc/fstab\n\
     \t-O OPT\tWith -a, mount only entries with option OPT\n\
     \t-L LABEL, -U UUID\tSelect the device by label or UUID\n\
     \t-B, -R, -M\tSame as -o bind, rbind, move\n\
     \t-m\tCreate DIR if it is missing\n\
     \t--make-[r]{shared|slave|private|unbindable} DIR\tSet mount propagation\n\
     -o OPTION: ro sync dirsync noatime nodiratime relatime strictatime lazytime nodev \
     noexec nosuid\n\
     \tnosymfollow (and their opposites), bind rbind move remount, loop offset=N \
     sizelimit=N,\n\
     \t[r]shared [r]slave [r]private [r]unbindable, and file system specific options",
)
.at(Place::Bin);

const SPEC: Spec = Spec::new(
    "afilnrvwsBRMmFt:T:O:o:L:U:",
    "all:a fake:f internal-only:i show-labels:l no-mtab:n read-only:r verbose:v rw:w read-write:w \
     bind:B rbind:R move:M mkdir:m types=:t fstab=:T test-opts=:O options=:o label=:L uuid=:U \
     source= target= make-shared make-slave make-private make-unbindable make-rshared make-rslave \
     make-rprivate make-runbindable",
);
const OPT_SOURCE: char = SPEC.long_only("source");
const OPT_TARGET: char = SPEC.long_only("target");
const OPT_MAKE_SHARED: char = SPEC.long_only("make-shared");
const OPT_MAKE_SLAVE: char = SPEC.long_only("make-slave");
const OPT_MAKE_PRIVATE: char = SPEC.long_only("make-private");
const OPT_MAKE_UNBINDABLE: char = SPEC.long_only("make-unbindable");
const OPT_MAKE_RSHARED: char = SPEC.long_only("make-rshared");
const OPT_MAKE_RSLAVE: char = SPEC.long_only("make-rslave");
const OPT_MAKE_RPRIVATE: char = SPEC.long_only("make-rprivate");
const OPT_MAKE_RUNBINDABLE: char = SPEC.long_only("make-runbindable");

/// The command line's settings, apart from the mount options.
#[derive(Default)]
struct Settings {
    all: bool,
    fake: bool,
    no_helper: bool,
    verbose: bool,
    kind: Option<String>,
    table: Option<OsString>,
    chosen: Option<String>,
    options: Vec<String>,
}

fn mount(cx: &mut Context<'_>) -> Result<Status> {
    let mut settings = Settings::default();
    let mut labels = false;
    let mut source = None;
    let mut target = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        let mut add = |option: &str| settings.options.push(option.to_owned());
        match option {
            'a' => settings.all = true,
            'f' => settings.fake = true,
            'i' => settings.no_helper = true,
            'l' => labels = true,
            'r' => add("ro"),
            'v' => settings.verbose = true,
            'w' => add("rw"),
            'B' => add("bind"),
            'R' => add("rbind"),
            'M' => add("move"),
            'm' => add("X-mount.mkdir"),
            't' => settings.kind = Some(arguments.text()?),
            'T' => settings.table = Some(arguments.value()),
            'O' => settings.chosen = Some(arguments.text()?),
            'o' => add(&arguments.text()?),
            'L' => source = Some(OsString::from(format!("LABEL={}", arguments.text()?))),
            'U' => source = Some(OsString::from(format!("UUID={}", arguments.text()?))),
            OPT_SOURCE => source = Some(arguments.value()),
            OPT_TARGET => target = Some(arguments.value()),
            OPT_MAKE_SHARED => add("shared"),
            OPT_MAKE_SLAVE => add("slave"),
            OPT_MAKE_PRIVATE => add("private"),
            OPT_MAKE_UNBINDABLE => add("unbindable"),
            OPT_MAKE_RSHARED => add("rshared"),
            OPT_MAKE_RSLAVE => add("rslave"),
            OPT_MAKE_RPRIVATE => add("rprivate"),
            OPT_MAKE_RUNBINDABLE => add("runbindable"),
            // No table of mounts is kept beside the kernel's, unknown options are the file
            // system's, and what is mounted at once is not worth a process each.
            'n' | 's' | 'F' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = arguments.operands_between(0, 2)?;
    let given = words.len() + usize::from(source.is_some()) + usize::from(target.is_some());
    if settings.all {
        return settings.mount_all(cx);
    }
    if given == 0 {
        show(cx, settings.kind.as_deref(), labels)?;
        return Ok(Status::SUCCESS);
    }
    let mut words = words.into_iter();
    if given == 1 {
        return settings
            .mount_known(cx, source.or(target).or_else(|| words.next()).unwrap_or_default());
    }
    let source = source.or_else(|| words.next());
    let target = target.or_else(|| words.next());
    let (Some(source), Some(target)) = (source, target) else {
        return Err(Error::usage("too many arguments"));
    };
    let entry = Entry {
        source,
        target,
        kind: settings.kind.clone().unwrap_or_else(|| "auto".to_owned()),
        options: String::new(),
        pass: 0,
    };
    settings.mount_entry(cx, &entry)
}

/// Prints the mounts, as the kernel knows them.
fn show(cx: &mut Context<'_>, kind: Option<&str>, labels: bool) -> Result<()> {
    for entry in table::read(table::MOUNTED)? {
        // The kernel's first root is of no interest, and is hidden in most cases.
        if entry.kind == "rootfs" || !table::is_chosen(kind, &entry.kind) {
            continue;
        }
        cx.stdout.put(entry.source.as_bytes())?;
        cx.stdout.put(b" on ")?;
        cx.stdout.put(entry.target.as_bytes())?;
        write!(cx.stdout, " type {} ({})", entry.kind, entry.options)?;
        if labels
            && let Some(label) = probe::file(&entry.source).map(|found| found.label)
            && !label.is_empty()
        {
            write!(cx.stdout, " [{}]", label)?;
        }
        cx.stdout.put(b"\n")?;
    }
    Ok(())
}

impl Settings {
    /// Mounts the file systems that are wanted at boot, in the table's order.
    fn mount_all(&self, cx: &mut Context<'_>) -> Result<Status> {
        let path = self.table.as_deref().unwrap_or(OsStr::new(table::WANTED));
        let mounted = table::mounted();
        for entry in table::read(path)? {
            let is_skipped = entry.has_option("noauto")
                || matches!(entry.kind.as_str(), "swap" | "ignore")
                || !entry.target.as_bytes().starts_with(b"/")
                || !table::is_chosen(self.kind.as_deref(), &entry.kind)
                || !table::has_options(&entry, self.chosen.as_deref());
            if is_skipped || !entry.has_option("remount") && is_there(&entry, &mounted) {
                continue;
            }
            let outcome = self.mount_entry(cx, &entry);
            if let Some(status) = cx.attempt(outcome)?
                && status != Status::SUCCESS
            {
                cx.failed = true;
            }
        }
        Ok(cx.status())
    }

    /// `mount DIR`, `mount DEVICE`: the rest is in a table.
    fn mount_known(&self, cx: &mut Context<'_>, name: OsString) -> Result<Status> {
        let mut given = Options::default();
        for list in &self.options {
            given.add(list)?;
        }
        let real = table::real(&name);
        let means = |entry: &Entry| {
            [&entry.source, &entry.target].into_iter().any(|known| *known == name || *known == real)
        };
        if given.operation != Operation::Remount {
            if !given.propagation.is_empty() {
                return self.change_propagation(&name, &given).map(|()| Status::SUCCESS);
            }
            let path = self.table.as_deref().unwrap_or(OsStr::new(table::WANTED));
            let entry = table::read(path)?.into_iter().rev().find(means).ok_or_else(|| {
                let path = path.display();
                Error::message(format!("can't find {} in {path}", name.display()))
            })?;
            return self.mount_entry(cx, &entry);
        }
        // What is mounted keeps its settings but for those that are given now.
        let entry = table::mounted().into_iter().rev().find(means).ok_or_else(|| {
            Error::message(format!("can't find {} in /proc/mounts", name.display()))
        })?;
        let mut now = Options::default();
        now.add(&entry.options)?;
        now.data.clear();
        for list in &self.options {
            now.add(list)?;
        }
        self.finish(cx, &entry, now)
    }

    fn change_propagation(&self, target: &OsStr, options: &Options) -> Result<()> {
        for flags in &options.propagation {
            if !self.fake {
                mount_change(target, *flags).map_err(|errno| failure(target, target, errno))?;
            }
        }
        Ok(())
    }

    fn mount_entry(&self, cx: &mut Context<'_>, entry: &Entry) -> Result<Status> {
        let mut options = Options::default();
        options.add(&entry.options)?;
        for list in &self.options {
            options.add(list)?;
        }
        let may_fail = options.may_fail && self.all;
        let source = match tags::device(&entry.source) {
            Ok(source) => source,
            Err(_) if may_fail => return Ok(Status::SUCCESS),
            Err(error) => return Err(error),
        };
        if may_fail
            && source.as_bytes().starts_with(b"/dev/")
            && !std::path::Path::new(&source).exists()
        {
            return Ok(Status::SUCCESS);
        }
        let mut entry = Entry { source, ..entry.clone() };
        if entry.kind == "auto"
            && let Some(kind) = network::kind(&entry.source)
        {
            entry.kind = kind.to_owned();
        }
        if options.make_target {
            std::fs::create_dir_all(&entry.target)
                .map_err(|error| Error::doing("can't create", &entry.target, error))?;
        }
        self.finish(cx, &entry, options)
    }

    /// Does what the options say.
    fn finish(&self, cx: &mut Context<'_>, entry: &Entry, options: Options) -> Result<Status> {
        let source = entry.source.as_os_str();
        let target = entry.target.as_os_str();
        if self.verbose {
            let kind = &entry.kind;
            writeln!(cx.stdout, "mount: {} on {} type {kind}", source.display(), target.display())?;
        }
        if options.operation == Operation::Mount
            && let Some(status) = self.run_helper(cx, entry, &options)?
        {
            return Ok(status);
        }
        if self.fake {
            return Ok(Status::SUCCESS);
        }
        match options.operation {
            Operation::Mount => self.mount_device(cx, entry, &options)?,
            Operation::Remount => remount(target, &options),
            Operation::Move => mount_move(source, target),
            Operation::Bind { recursive } => {
                let outcome = if recursive {
                    mount_bind_recursive(source, target)
                } else {
                    mount_bind(source, target)
                };
                // A bind mount begins with the flags of what it shows, and is changed after that.
                outcome.and_then(|()| change_flags(target, options.flags))
            }
        }
        .map_err(|errno| failure(source, target, errno))?;
        self.change_propagation(target, &options)?;
        Ok(Status::SUCCESS)
    }

    /// Types that the kernel does not mount by itself have a program each.
    fn run_helper(
        &self,
        cx: &mut Context<'_>,
        entry: &Entry,
        options: &Options,
    ) -> Result<Option<Status>> {
        if self.no_helper || entry.kind.contains(',') || entry.kind == "auto" {
            return Ok(None);
        }
        let whole = format!("/sbin/mount.{}", entry.kind);
        let (family, is_subtype) = match entry.kind.split_once('.') {
            Some((family, _)) => (format!("/sbin/mount.{family}"), true),
            None => (whole.clone(), false),
        };
        let exists = |path: &str| program::is_executable(OsStr::new(path), cx);
        let (helper, with_type) = match (exists(&whole), exists(&family)) {
            (true, _) => (whole, false),
            (_, true) => (family, is_subtype),
            _ => return Ok(None),
        };
        let mut words: Vec<OsString> =
            vec![helper.into(), entry.source.clone(), entry.target.clone(), "-o".into()];
        words.push(options.for_helper().into());
        if with_type {
            words.extend(["-t".into(), entry.kind.clone().into()]);
        }
        if self.fake {
            return Ok(Some(Status::SUCCESS));
        }
        let status = program::command(cx, &words, None)
            .status()
            .map_err(|error| program::failed(&words[0], &error))?;
        let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1);
        Ok(Some(Status::new(code)))
    }

    fn mount_device(
        &self,
        cx: &mut Context<'_>,
        entry: &Entry,
        options: &Options,
    ) -> Result<Result<(), Errno>> {
        let mut flags = options.flags.set;
        let mut source = entry.source.clone();
        // The device is held until it is mounted; after that the mount holds it.
        let mut held = None;
        let needs_device = !kernel_types().any(|(kind, needs)| kind == entry.kind && !needs);
        if options.wants_loop || needs_device && is_regular(&source) {
            let device = attach(cx, &source, options, &mut flags)?;
            source = device.path().as_os_str().to_owned();
            held = Some(device);
        }
        let mut data = options.data.clone();
        data.extend(network::address_option(&entry.kind, &source, &data)?);
        let data = std::ffi::CString::new(data.join(","))
            .map_err(|_| Error::usage("a mount option contains a NUL byte"))?;
        let kinds = kinds_to_try(&entry.kind, &source);
        if kinds.is_empty() {
            let source = source.display();
            return Err(Error::message(format!("can't detect the file system type of {source}")));
        }
        let mut outcome = Err(Errno::NODEV);
        for kind in &kinds {
            let attempt = |flags| {
                rustix::mount::mount(&source, &entry.target, kind.as_str(), flags, data.as_c_str())
            };
            outcome = attempt(flags);
            let asks_for_writing = !flags.contains(MountFlags::RDONLY)
                && !options.flags.cleared.contains(MountFlags::RDONLY);
            if matches!(outcome, Err(Errno::ACCESS | Errno::ROFS)) && asks_for_writing {
                outcome = attempt(flags | MountFlags::RDONLY);
                if outcome.is_ok() {
                    let source = source.display();
                    cx.warn(&Error::message(format!(
                        "{source} is write-protected, mounting read-only"
                    )));
                }
            }
            // Another type may fit where this one found nothing of its own.
            if !matches!(outcome, Err(Errno::INVAL | Errno::NODEV)) {
                break;
            }
        }
        drop(held);
        Ok(outcome)
    }
}

/// Whether what a table wants is mounted already.
fn is_there(entry: &Entry, mounted: &[Entry]) -> bool {
    let target = table::real(&entry.target);
    // The root is mounted by whoever started the machine.
    target == "/"
        || mounted.iter().any(|other| {
            let same_source = other.source == entry.source
                || tags::device(&entry.source)
                    .is_ok_and(|source| table::real(&source) == other.source);
            other.target == target && (same_source || other.kind == entry.kind)
        })
}

fn is_regular(path: &OsStr) -> bool {
    std::fs::metadata(path).is_ok_and(|metadata| metadata.is_file())
}

/// A file becomes a device, read-only if it cannot be written.
fn attach(
    cx: &mut Context<'_>,
    source: &OsStr,
    options: &Options,
    flags: &mut MountFlags,
) -> Result<LoopDevice> {
    let mut setup = options.loop_setup.clone();
    setup.flags |= loop_device::AUTOCLEAR;
    setup.name = table::real(source).as_bytes().to_vec();
    let mut writable = !flags.contains(MountFlags::RDONLY);
    let open = |writable| std::fs::File::options().read(true).write(writable).open(source);
    let file = open(writable).or_else(|error| {
        writable = false;
        open(false).map_err(|_| error)
    });
    let file = file.map_err(|error| Error::path(source, error))?;
    if !writable {
        setup.flags |= loop_device::READ_ONLY;
        if !flags.contains(MountFlags::RDONLY) {
            let source = source.display();
            cx.warn(&Error::message(format!("{source} is write-protected, mounting read-only")));
        }
        *flags |= MountFlags::RDONLY;
    }
    match &options.loop_device {
        Some(path) => LoopDevice::attach_at(path.as_ref(), file.as_fd(), &setup),
        None => LoopDevice::attach_part(file.as_fd(), &setup),
    }
    .map_err(|error| Error::doing("can't set up a loop device for", source, error))
}

/// Types that the kernel has now, and whether they need a device.
fn kernel_types() -> impl Iterator<Item = (String, bool)> {
    let text = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
    let lines: Vec<(String, bool)> = text
        .lines()
        .filter_map(|line| {
            let (attribute, kind) = line.split_once('\t')?;
            Some((kind.to_owned(), attribute != "nodev"))
        })
        .collect();
    lines.into_iter()
}

/// The types given, or what the device looks like, or all that the kernel knows.
fn kinds_to_try(given: &str, source: &OsStr) -> Vec<String> {
    if given != "auto" {
        return given.split(',').map(str::to_owned).collect();
    }
    if let Some(found) = probe::file(source) {
        return vec![found.kind.to_owned()];
    }
    if !std::path::Path::new(source).exists() {
        // The kernel says best what is wrong with it.
        return vec!["ext4".to_owned()];
    }
    kernel_types().filter(|(_, needs_device)| *needs_device).map(|(kind, _)| kind).collect()
}

fn remount(target: &OsStr, options: &Options) -> Result<(), Errno> {
    mount_remount(target, options.flags.set, options.data_text())
}

/// Flags of one mount, without a look at the file system below.
fn change_flags(target: &OsStr, flags: Flags) -> Result<(), Errno> {
    const ATTRIBUTES: &[(MountFlags, u64)] = &[
        (MountFlags::RDONLY, mount_attr::RDONLY),
        (MountFlags::NOSUID, mount_attr::NOSUID),
        (MountFlags::NODEV, mount_attr::NODEV),
        (MountFlags::NOEXEC, mount_attr::NOEXEC),
        (MountFlags::NODIRATIME, mount_attr::NODIRATIME),
        (MountFlags::NOSYMFOLLOW, mount_attr::NOSYMFOLLOW),
        (MountFlags::NOATIME, mount_attr::NOATIME),
        (MountFlags::STRICTATIME, mount_attr::STRICTATIME),
    ];
    let mut change = MountAttr::default();
    for (flag, attribute) in ATTRIBUTES {
        if flags.set.contains(*flag) {
            change.set |= attribute;
        } else if flags.cleared.contains(*flag) && attribute & mount_attr::ATIME == 0 {
            change.clear |= attribute;
        }
    }
    let times = MountFlags::NOATIME | MountFlags::STRICTATIME | MountFlags::RELATIME;
    if flags.set.intersects(times) {
        change.clear |= mount_attr::ATIME;
    }
    if change == MountAttr::default() {
        return Ok(());
    }
    let path = std::ffi::CString::new(table::real(target).as_bytes()).map_err(|_| Errno::INVAL)?;
    match mount_setattr(rustix::fs::CWD, &path, false, &change, None) {
        Ok(()) => Ok(()),
        Err(error) => match Errno::from_io_error(&error) {
            // Before Linux 5.12.
            Some(Errno::NOSYS) => mount_remount(target, MountFlags::BIND | flags.set, c""),
            errno => Err(errno.unwrap_or(Errno::IO)),
        },
    }
}

fn failure(source: &OsStr, target: &OsStr, errno: Errno) -> Error {
    let source = source.display();
    let target = target.display();
    let why = errno_text(&errno.into());
    Error::status(format!("mounting {source} on {target} failed: {why}"), u8::MAX)
}
