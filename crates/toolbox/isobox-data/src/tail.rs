//! `tail`: the last lines or bytes, and what is appended later.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Input, Output, Result, Spec, Status, copy, number};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::fs::{FileType, SeekFrom, fstat, seek};

/// The `tail` applet, which prints the end of files, and can follow them.
pub(crate) const TAIL: Applet = Applet::new(
    "tail",
    tail,
    "[-n [+]N] [-c [+]N] [-fFqvz] [-s SECONDS] [--pid PID] [FILE]...\n\n\
     Print the last 10 lines of FILEs, with headers if there are several\n\n\
     \t-n N\tPrint the last N lines; with +N, start at line N\n\
     \t-c N\tLikewise in bytes (suffixes: b, k, m, G, kB...)\n\
     \t-f\tFollow: print data as the file grows\n\
     \t-F\tFollow by name: reopen a file that is replaced or rotated\n\
     \t-s N\tPoll every N seconds (default 1)\n\
     \t--pid PID\tWith -f, exit after process PID exits\n\
     \t-q\tNever print headers\n\
     \t-v\tAlways print headers\n\
     \t-z\tLines are NUL-terminated",
);

const OPTIONS: Spec = Spec::new(
    "n:c:fFqvzs:",
    "lines=:n bytes=:c follow=? retry sleep-interval=:s pid= quiet:q silent:q verbose:v \
     zero-terminated:z",
);
const OPT_FOLLOW: char = OPTIONS.long_only("follow");
const OPT_RETRY: char = OPTIONS.long_only("retry");
const OPT_PID: char = OPTIONS.long_only("pid");

/// The way files are followed: not at all, with `-f`, or with `-F`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Follow {
    No,
    Descriptor,
    Name,
}

/// The part of each file to print.
struct TailOptions {
    bytes: bool,
    count: u64,
    /// Whether `count` is `+N`, the first line or byte to print.
    from_start: bool,
    delimiter: u8,
}

fn tail(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = TailOptions { bytes: false, count: 10, from_start: false, delimiter: b'\n' };
    let mut follow = Follow::No;
    let mut headers = None;
    let mut interval = Duration::from_secs(1);
    let mut pid = None;
    if let Some(first) = cx.args.first_mut() {
        modernize(first);
    }

    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'n' | 'c' => {
                options.bytes = option == 'c';
                let value = arguments.value();
                let bytes = value.as_bytes();
                options.from_start = bytes.starts_with(b"+");
                let digits = bytes.strip_prefix(b"-").unwrap_or(bytes);
                options.count =
                    number::size(OsStr::from_bytes(digits)).map_err(|_| number::invalid(&value))?;
            }
            'f' => follow = Follow::Descriptor,
            OPT_FOLLOW => match arguments.optional_value() {
                Some(how) if how == "name" => follow = Follow::Name,
                Some(how) if how != "descriptor" => {
                    return Err(Error::about("expected --follow=name or descriptor, not", how));
                }
                _ => follow = Follow::Descriptor,
            },
            'F' => follow = Follow::Name,
            // `-F` always retries.
            OPT_RETRY => {}
            's' => interval = number::seconds(&arguments.value())?,
            OPT_PID => pid = Some(number::unsigned(&arguments.value())?),
            'q' => headers = Some(false),
            'v' => headers = Some(true),
            'z' => options.delimiter = 0,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut operands = arguments.operands();
    if operands.is_empty() {
        operands.push("-".into());
    }
    let headers = headers.unwrap_or(operands.len() > 1);

    let mut first = true;
    let mut files = Vec::new();
    for name in &operands {
        let input = cx.open(name);
        let outcome = match input {
            Ok(mut input) => {
                if headers {
                    header(&mut cx.stdout, name, &mut first)?;
                }
                let outcome = print(&mut cx.stdout, &mut input, &options);
                files.push(Followed { name: name.clone(), input: Some(input) });
                outcome.map_err(|error| error.on(name))
            }
            Err(error) => {
                if follow == Follow::Name {
                    files.push(Followed { name: name.clone(), input: None });
                }
                Err(error)
            }
        };
        cx.attempt(outcome)?;
    }

    if follow != Follow::No {
        // POSIX ignores `-f` when standard input is a pipe.
        files.retain(|file| file.name != "-" || is_regular(cx.stdin));
        if !files.is_empty() {
            return follow_files(cx, &mut files, follow, headers, interval, pid);
        }
    }
    Ok(cx.status())
}

/// Rewrites an obsolete option such as `-5`, `-5f` or `+5` as `-n5`, `-fn5` or `-n+5`.
fn modernize(word: &mut OsString) {
    let bytes = word.as_bytes();
    if bytes.len() < 2 || !matches!(bytes[0], b'-' | b'+') {
        return;
    }
    let digits = bytes[1..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    if digits == 0 {
        return;
    }
    let letters = &bytes[1 + digits..];
    if !letters.iter().all(|letter| b"fclbF".contains(letter)) {
        return;
    }

    let unit = if letters.iter().any(|letter| b"cb".contains(letter)) { b'c' } else { b'n' };
    let mut rewritten = b"-".to_vec();
    rewritten.extend(letters.iter().filter(|letter| b"fF".contains(letter)));
    rewritten.push(unit);
    if bytes[0] == b'+' {
        rewritten.push(b'+');
    }
    rewritten.extend(&bytes[1..=digits]);
    if letters.contains(&b'b') {
        rewritten.push(b'b');
    }
    *word = OsStr::from_bytes(&rewritten).to_owned();
}

/// Prints the line that names a file, after an empty one unless it is the `first`.
pub(crate) fn header(output: &mut Output<'_>, name: &OsStr, first: &mut bool) -> Result<()> {
    output.put(if std::mem::take(first) { b"==> " } else { b"\n==> " })?;
    output.put(if name == "-" { b"standard input" } else { name.as_bytes() })?;
    output.put(b" <==\n")
}

fn is_regular(fd: BorrowedFd<'_>) -> bool {
    fstat(fd).is_ok_and(|status| FileType::from_raw_mode(status.st_mode).is_file())
}

/// Prints the selected part of one file.
fn print(output: &mut Output<'_>, input: &mut Input<'_>, options: &TailOptions) -> Result<()> {
    if options.from_start {
        let skip = options.count.saturating_sub(1);
        if options.bytes {
            skip_bytes(input, skip)?
        } else {
            skip_lines(input, skip, options.delimiter)?
        }
        return copy::to_output(input, output, OsStr::new("input"));
    }

    // A regular file is searched from its end. Anything else must be read through.
    if is_regular(input.as_fd())
        && let Some(start) = start_of_tail(input, options)?
    {
        seek(input.as_fd(), SeekFrom::Start(start)).map_err(|errno| Error::read(errno.into()))?;
        return copy::to_output(input, output, OsStr::new("input"));
    }
    if options.bytes {
        last_bytes(output, input, options.count)
    } else {
        last_lines(output, input, options)
    }
}

/// Reads and discards up to `left` bytes.
pub(crate) fn skip_bytes(input: &mut Input<'_>, mut left: u64) -> Result<()> {
    while left > 0 {
        let available = input.chunk().map_err(Error::read)?.len();
        if available == 0 {
            break;
        }
        let count = usize::try_from(left).unwrap_or(usize::MAX).min(available);
        input.consume(count);
        left -= count as u64;
    }
    Ok(())
}

fn skip_lines(input: &mut Input<'_>, lines: u64, delimiter: u8) -> Result<()> {
    for _ in 0..lines {
        if input.line(delimiter).map_err(Error::read)?.is_none() {
            break;
        }
    }
    Ok(())
}

/// Returns the offset at which a file's tail begins. Returns `None` if its size is of no use, as in
/// /proc.
fn start_of_tail(input: &mut Input<'_>, options: &TailOptions) -> Result<Option<u64>> {
    let Ok(status) = fstat(input.as_fd()) else { return Ok(None) };
    let Ok(position) = seek(input.as_fd(), SeekFrom::Current(0)) else { return Ok(None) };
    let size = u64::try_from(status.st_size).unwrap_or(0);
    if size <= position {
        return Ok(None);
    }

    if options.bytes {
        return Ok(Some(size.saturating_sub(options.count).max(position)));
    }
    if options.count == 0 {
        return Ok(Some(size));
    }

    // Count the delimiters backwards, a block at a time.
    let mut block = vec![0; 64 * 1024];
    let mut end = size;
    let mut left = options.count;
    let mut last = true;
    while end > position {
        let length = (block.len() as u64).min(end - position);
        let start = end - length;
        let part = &mut block[..usize::try_from(length).unwrap_or(0)];
        let mut filled = 0;
        while filled < part.len() {
            let offset = start + filled as u64;
            match rustix::io::pread(input.as_fd(), &mut part[filled..], offset) {
                Ok(0) => return Ok(None),
                Ok(count) => filled += count,
                Err(rustix::io::Errno::INTR) => {}
                Err(errno) => return Err(Error::read(errno.into())),
            }
        }

        let mut searched = part.len();
        // The final delimiter does not begin another line.
        if std::mem::take(&mut last) && part.last() == Some(&options.delimiter) {
            searched -= 1;
        }
        for at in memchr::memrchr_iter(options.delimiter, &part[..searched]) {
            left -= 1;
            if left == 0 {
                return Ok(Some(start + at as u64 + 1));
            }
        }
        end = start;
    }
    Ok(Some(position))
}

/// Reads to the end, and prints the last `count` bytes.
fn last_bytes(output: &mut Output<'_>, input: &mut Input<'_>, count: u64) -> Result<()> {
    let keep = usize::try_from(count).unwrap_or(usize::MAX);
    let mut held: Vec<u8> = Vec::new();
    loop {
        let chunk = input.chunk().map_err(Error::read)?;
        if chunk.is_empty() {
            break;
        }
        held.extend_from_slice(chunk);
        let taken = chunk.len();
        input.consume(taken);

        // Dropping the surplus in large steps keeps the copying linear.
        if held.len() > keep.saturating_mul(2).max(1 << 20) {
            let surplus = held.len() - keep;
            held.drain(..surplus);
        }
    }
    output.put(&held[held.len().saturating_sub(keep)..])
}

/// Reads to the end, and prints the last lines.
fn last_lines(output: &mut Output<'_>, input: &mut Input<'_>, options: &TailOptions) -> Result<()> {
    let mut held: VecDeque<Vec<u8>> = VecDeque::new();
    while let Some(line) = input.line(options.delimiter).map_err(Error::read)? {
        // Reuse the buffer of the line that drops out.
        let mut kept = if held.len() as u64 >= options.count {
            held.pop_front().unwrap_or_default()
        } else {
            Vec::new()
        };
        if options.count > 0 {
            kept.clear();
            kept.extend_from_slice(line);
            held.push_back(kept);
        }
    }
    held.iter().try_for_each(|line| output.put(line))
}

/// A file that is being followed. It has no input while its name does not exist.
struct Followed<'a> {
    name: OsString,
    input: Option<Input<'a>>,
}

/// Prints what is appended to the files, for ever or until process `pid` has exited.
fn follow_files<'a>(
    cx: &mut Context<'a>,
    files: &mut [Followed<'a>],
    follow: Follow,
    headers: bool,
    interval: Duration,
    pid: Option<u64>,
) -> Result<Status> {
    let mut last_printed = files.len() - 1;
    let changes = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok();
    loop {
        cx.stdout.flush()?;
        if let Some(changes) = &changes {
            watch(changes, files);
        }

        // Check before reading, so that the process's last output is still printed.
        let ended = pid.is_some_and(|pid| {
            rustix::fs::access(format!("/proc/{pid}"), rustix::fs::Access::EXISTS).is_err()
        });

        for (index, file) in files.iter_mut().enumerate() {
            if follow == Follow::Name {
                reopen(cx, file)?;
            }
            let name = file.name.clone();
            let Some(input) = &mut file.input else { continue };
            rewind_if_truncated(cx, input, &name)?;

            let mut buffer = [0; 8192];
            loop {
                let count = isobox_applet::read(input.as_fd(), &mut buffer)
                    .map_err(|error| Error::path(&name, error))?;
                if count == 0 {
                    break;
                }
                if headers && std::mem::replace(&mut last_printed, index) != index {
                    header(&mut cx.stdout, &name, &mut false)?;
                }
                cx.stdout.put(&buffer[..count])?;
            }
        }

        cx.stdout.flush()?;
        if ended {
            return Ok(cx.status());
        }
        wait(changes.as_ref(), interval);
    }
}

/// Watches the open files for writes; watching twice does no harm.
fn watch(changes: &OwnedFd, files: &[Followed<'_>]) {
    for input in files.iter().filter_map(|file| file.input.as_ref()) {
        let open = format!("/proc/self/fd/{}", input.as_fd().as_raw_fd());
        // Without a watch, the file is still polled.
        inotify::add_watch(changes, open, WatchFlags::MODIFY).ok();
    }
}

/// Waits for a change, at most for `interval`. Not every file system sends events, and a new file
/// under a followed name sends none.
fn wait(changes: Option<&OwnedFd>, interval: Duration) {
    let Some(changes) = changes else { return std::thread::sleep(interval) };
    let limit = Timespec::try_from(interval).ok();
    // After an interruption or an error, the caller only checks the files early.
    poll(&mut [PollFd::new(changes, PollFlags::IN)], limit.as_ref()).ok();
    while rustix::io::read(changes, &mut [0; 4096]).is_ok_and(|count| count > 0) {}
}

/// Starts again from the beginning of a file that has become shorter.
fn rewind_if_truncated(cx: &mut Context<'_>, input: &Input<'_>, name: &OsStr) -> Result<()> {
    let (Ok(status), Ok(position)) =
        (fstat(input.as_fd()), seek(input.as_fd(), SeekFrom::Current(0)))
    else {
        // A pipe has no position.
        return Ok(());
    };

    if u64::try_from(status.st_size).unwrap_or(0) < position && is_regular(input.as_fd()) {
        let mut text = name.as_bytes().to_vec();
        text.extend_from_slice(b": file truncated");
        cx.warn(&Error::bytes(text));
        seek(input.as_fd(), SeekFrom::Start(0)).map_err(|errno| Error::path(name, errno))?;
    }
    Ok(())
}

/// Reopens a file if its name now leads to another one.
fn reopen<'a>(cx: &mut Context<'a>, file: &mut Followed<'a>) -> Result<()> {
    if file.name == "-" {
        return Ok(());
    }

    let now = rustix::fs::statat(cx.dir, &file.name, rustix::fs::AtFlags::empty());
    let before = file.input.as_ref().and_then(|input| fstat(input.as_fd()).ok());
    match (now, before) {
        (Ok(now), Some(before)) if (now.st_dev, now.st_ino) == (before.st_dev, before.st_ino) => {}
        (Ok(_), before) => {
            if let Ok(input) = cx.open_file(&file.name) {
                let what: &[u8] = if before.is_some() {
                    b" has been replaced; following the new file"
                } else {
                    b" has appeared; following the new file"
                };
                let mut text = file.name.as_bytes().to_vec();
                text.extend_from_slice(what);
                cx.warn(&Error::bytes(text));
                file.input = Some(input);
            }
        }
        (Err(errno), Some(_)) => {
            cx.warn(&Error::path(&file.name, errno));
            // Print what was written before the name went away.
            if let Some(mut input) = file.input.take() {
                let copied = copy::to_output(&mut input, &mut cx.stdout, &file.name);
                cx.attempt(copied)?;
            }
        }
        (Err(_), None) => {}
    }
    Ok(())
}
