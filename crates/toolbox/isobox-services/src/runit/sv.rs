//! `sv`, `svc`, `svok`: how services are, and what they should do.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use isobox_applet::{
    Applet, Context, Error, Result, Spec, Status as Exit, errno_text, number, program, time,
};
use rustix::fs::OFlags;

use super::status::{State, Status, Want};

/// The `sv` applet, which controls supervised services.
pub(crate) const SV: Applet = Applet::new(
    "sv",
    sv,
    "[-v] [-w SEC] CMD SERVICE_DIR...\n\n\
     Send a command to runsv services.\n\
     Commands (the first letter suffices):\n\n\
     status: query service status\n\
     up: start the service and keep it running\n\
     once: start the service without restarting it later\n\
     down: stop the service (TERM, then CONT) and leave it stopped;\n\
     \t./finish, if present, runs after ./run ends\n\
     exit: stop the service and its logger (TERM, then CONT); after that\n\
     \trunsv exits too\n\
     pause, cont, hup, alarm, interrupt, quit, 1, 2, term, kill: signal the\n\
     service (pause is STOP, 1 and 2 are USR1 and USR2)\n\
     start, stop, restart, shutdown, check, try-restart, force-stop, force-restart,\n\
     force-reload, force-shutdown: send the command and wait for it to take effect",
)
.fails_with(100);
/// The `svc` applet, which controls supervised services.
pub(crate) const SVC: Applet = Applet::new(
    "svc",
    svc,
    "[-udopchaitkx] SERVICE_DIR...\n\nSend commands to runsv services\n\n\
    \t-u\tUp: start the service and keep it running\n\
    \t-d\tDown: stop it (TERM, then CONT) and leave it stopped\n\
    \t-o\tOnce: start it without restarting it later\n\
    \t-pchaitk\tSignal it: p STOP, c CONT, h HUP, a ALRM, i INT, t TERM, k KILL\n\
    \t-x\tEnd runsv once the service has stopped",
);
/// The `svok` applet, which checks that a service is supervised.
pub(crate) const SVOK: Applet = Applet::new(
    "svok",
    svok,
    "SERVICE_DIR\n\nTest for a runsv that supervises SERVICE_DIR.\n\
    Exit status: 0 supervised, 100 not supervised,\n\
    111 SERVICE_DIR is missing (also prints an error).",
)
.fails_with(111);

const SPEC: Spec = Spec::new("+w:v", "");
const SVC_SPEC: Spec = Spec::new("udopchaitkx", "");
const NONE: Spec = Spec::new("", "");
const DEFAULT_DIRECTORY: &str = "/var/service";

/// A service as it was named.
struct Service {
    name: String,
    directory: PathBuf,
}

/// Names without a slash at either end are looked up where services are.
fn locate(cx: &Context<'_>, name: &str) -> PathBuf {
    if name.starts_with(['/', '.']) || name.ends_with('/') {
        return PathBuf::from(name);
    }
    let directory = cx.variables.get("SVDIR").unwrap_or_else(|| DEFAULT_DIRECTORY.into());
    PathBuf::from(directory).join(name)
}

/// Returns a command's control bytes, whether to wait, and whether to kill at the end.
fn meaning(word: &str) -> Option<(&'static str, bool, bool)> {
    Some(match word {
        "start" => ("u", true, false),
        "stop" => ("d", true, false),
        "restart" => ("tcu", true, false),
        "shutdown" => ("x", true, false),
        "try-restart" => ("tc", true, false),
        "reload" => ("h", true, false),
        "check" => ("C", true, false),
        "force-stop" | "D" => ("d", true, true),
        "force-reload" | "T" => ("tc", true, true),
        "force-restart" => ("tcu", true, true),
        "force-shutdown" | "X" | "E" => ("x", true, true),
        _ => {
            let single = match word.as_bytes().first()? {
                b's' => "s",
                b'e' | b'x' => "x",
                b'u' => "u",
                b'd' => "d",
                b'o' => "o",
                b'p' => "p",
                b'c' => "c",
                b'h' => "h",
                b'a' => "a",
                b'i' => "i",
                b'q' => "q",
                b't' => "t",
                b'k' => "k",
                b'1' => "1",
                b'2' => "2",
                _ => return None,
            };
            (single, false, false)
        }
    })
}

fn sv(cx: &mut Context<'_>) -> Result<Exit> {
    let mut verbose = false;
    let mut limit = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        verbose = true;
        if option == 'w' {
            limit = Some(number::unsigned(&arguments.value())?);
        }
    }
    let words = arguments.operands_between(2, usize::MAX)?;
    let limit = match (limit, cx.variables.get("SVWAIT")) {
        (Some(limit), _) => limit,
        (None, Some(limit)) => number::unsigned(&limit)?,
        _ => 7,
    };
    let words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let (commands, wait, kill) = meaning(&words[0]).ok_or_else(|| Error::usage(""))?;
    control(cx, commands, wait || verbose, kill, Duration::from_secs(limit), &words[1..])
}

/// The result of a request to a service.
enum Answer {
    Status(Status),
    /// Nobody watches it.
    Unwatched,
    Failed(String),
}

fn ask(service: &Service, part: &str) -> Answer {
    let directory = service.directory.join(part).join("supervise");
    let failed = |name: &str, error: &std::io::Error| {
        Answer::Failed(format!("can't open supervise/{name}: {}", errno_text(error)))
    };
    let flags = OFlags::NONBLOCK.bits() as i32;
    match OpenOptions::new().write(true).custom_flags(flags).open(directory.join("ok")) {
        Err(error) if error.raw_os_error() == Some(6) => return Answer::Unwatched,
        Err(error) => return failed("ok", &error),
        Ok(_) => {}
    }
    match std::fs::read(directory.join("status")) {
        Err(error) => failed("status", &error),
        Ok(bytes) => Status::parse(&bytes).map_or_else(
            || Answer::Failed("can't read supervise/status: bad format".to_owned()),
            Answer::Status,
        ),
    }
}

/// `run: NAME: (pid 12) 5s, normally down`
fn describe(service: &Service, part: &str, name: &str, status: &Status) -> String {
    let state = match status.state {
        State::Down => "down",
        State::Run => "run",
        State::Finish => "finish",
    };
    let mut text = format!("{state}: {name}: ");
    if status.state != State::Down {
        text.push_str(&format!("(pid {}) ", status.pid));
    }
    text.push_str(&format!("{}s", (time::now().0 - status.since).max(0)));
    let up = !service.directory.join(part).join("down").exists();
    let notes = if status.pid != 0 {
        [
            (!up, ", normally down"),
            (status.paused, ", paused"),
            (status.want == Want::Down, ", want down"),
            (status.got_term, ", got TERM"),
        ]
    } else {
        [(up, ", normally up"), (status.want == Want::Up, ", want up"), (false, ""), (false, "")]
    };
    notes.iter().filter(|(holds, _)| *holds).for_each(|(_, note)| text.push_str(note));
    text
}

fn control(
    cx: &mut Context<'_>,
    commands: &str,
    wait: bool,
    kill: bool,
    limit: Duration,
    names: &[String],
) -> Result<Exit> {
    let started = (time::now().0, Instant::now());
    let mut failures = 0_u8;
    let mut waiting = Vec::new();
    for name in names {
        let service = Service { name: name.clone(), directory: locate(cx, name) };
        if let Err(error) = std::fs::read_dir(&service.directory) {
            let why = errno_text(&error);
            writeln!(cx.stdout, "fail: {name}: can't change to service directory: {why}")?;
            failures = failures.saturating_add(1);
            continue;
        }
        let status = match ask(&service, "") {
            Answer::Status(status) => status,
            Answer::Unwatched if commands == "x" => {
                writeln!(cx.stdout, "ok: {name}: runsv not running")?;
                continue;
            }
            Answer::Unwatched => {
                writeln!(cx.stdout, "fail: {name}: runsv not running")?;
                failures = failures.saturating_add(1);
                continue;
            }
            Answer::Failed(why) => {
                writeln!(cx.stdout, "warning: {name}: {why}")?;
                failures = failures.saturating_add(1);
                continue;
            }
        };
        if commands == "s" {
            let mut line = describe(&service, "", name, &status);
            if service.directory.join("log").is_dir()
                && let Answer::Status(status) = ask(&service, "log")
            {
                line.push_str("; ");
                line.push_str(&describe(&service, "log", "log", &status));
            }
            writeln!(cx.stdout, "{line}")?;
            continue;
        }
        if commands != "C" && !is_wanted_already(commands, &status) {
            let sent = send(&service, commands);
            if let Err(error) = sent {
                let why = errno_text(&error);
                writeln!(cx.stdout, "warning: {name}: can't write to supervise/control: {why}")?;
                failures = failures.saturating_add(1);
                continue;
            }
        }
        waiting.push(service);
    }
    while wait && !waiting.is_empty() {
        let mut left = Vec::new();
        for service in waiting {
            match reached(cx, &service, commands, started.0) {
                Some(Some(status)) => {
                    let line = describe(&service, "", &service.name, &status);
                    writeln!(cx.stdout, "ok: {line}")?;
                }
                Some(None) => writeln!(cx.stdout, "ok: {}: runsv not running", service.name)?,
                None if started.1.elapsed() < limit => left.push(service),
                None => {
                    let status = match ask(&service, "") {
                        Answer::Status(status) => describe(&service, "", &service.name, &status),
                        _ => service.name.clone(),
                    };
                    writeln!(cx.stdout, "{}: {status}", if kill { "kill" } else { "timeout" })?;
                    failures = failures.saturating_add(1);
                    if kill {
                        // The timeout is reported whether or not the supervisor takes the command.
                        send(&service, "k").ok();
                    }
                }
            }
        }
        waiting = left;
        cx.stdout.flush()?;
        if !waiting.is_empty() {
            std::thread::sleep(Duration::from_millis(50));
        }
    }
    Ok(Exit::new(failures.min(99)))
}

fn is_wanted_already(commands: &str, status: &Status) -> bool {
    match commands {
        "u" => status.want == Want::Up,
        "d" => status.want == Want::Down && status.got_term,
        _ => false,
    }
}

fn send(service: &Service, commands: &str) -> std::io::Result<()> {
    let flags = OFlags::NONBLOCK.bits() as i32;
    let path = service.directory.join("supervise/control");
    OpenOptions::new().write(true).custom_flags(flags).open(path)?.write_all(commands.as_bytes())
}

/// Whether all commands have had their effect: `Some` with the status if the service is watched.
fn reached(
    cx: &mut Context<'_>,
    service: &Service,
    commands: &str,
    started: i64,
) -> Option<Option<Status>> {
    let status = match ask(service, "") {
        Answer::Status(status) => status,
        Answer::Unwatched if commands == "x" => return Some(None),
        _ => return None,
    };
    let runs = status.pid != 0;
    let restarted = status.since >= started && runs && !status.got_term;
    let mut check = || {
        let script = service.directory.join("check");
        if !script.exists() {
            return true;
        }
        // The script runs in the service's directory, where a relative path would miss it.
        let Ok(script) = std::path::absolute(script) else { return false };
        let mut command = program::command(cx, &[script.into_os_string()], None);
        command.current_dir(&service.directory).status().is_ok_and(|status| status.success())
    };
    let done = commands.bytes().all(|command| match command {
        b'x' => false,
        b'u' => runs && status.state == State::Run && check(),
        // A status of before the command says that it should be up.
        b'd' => !runs && status.state == State::Down && status.want == Want::Down,
        b'C' => !runs || check(),
        b't' | b'k' => !runs && status.want == Want::Down || restarted && check(),
        b'o' => {
            if runs {
                status.want == Want::Down
            } else {
                status.since >= started
            }
        }
        b'p' => !runs || status.paused,
        b'c' => !runs || !status.paused,
        _ => true,
    });
    done.then_some(Some(status))
}

fn svc(cx: &mut Context<'_>) -> Result<Exit> {
    let mut commands = String::new();
    let mut arguments = cx.parse(&SVC_SPEC);
    while let Some(option) = arguments.next()? {
        commands.push(option);
    }
    let names = arguments.operands_between(1, usize::MAX)?;
    let names: Vec<String> = names.iter().map(|name| name.to_string_lossy().into_owned()).collect();
    if commands.is_empty() {
        return Err(Error::usage("missing command"));
    }
    for at in 0..commands.len() {
        let status = control(cx, &commands[at..=at], false, false, Duration::ZERO, &names)?;
        if status != Exit::SUCCESS {
            return Ok(Exit::FAILURE);
        }
    }
    Ok(Exit::SUCCESS)
}

fn svok(cx: &mut Context<'_>) -> Result<Exit> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let operands = arguments.operands();
    let [name] = &operands[..] else {
        cx.report(&Error::message("usage: svok SERVICE"));
        return Ok(Exit::new(100));
    };
    let directory = locate(cx, &name.to_string_lossy());
    std::fs::read_dir(&directory)
        .map_err(|error| Error::doing("can't change directory to", &directory, error))?;
    let flags = OFlags::NONBLOCK.bits() as i32;
    let ok = directory.join("supervise/ok");
    match OpenOptions::new().write(true).custom_flags(flags).open(&ok) {
        Ok(_) => Ok(Exit::SUCCESS),
        Err(error) if error.kind() == ErrorKind::NotFound || error.raw_os_error() == Some(6) => {
            Ok(Exit::new(100))
        }
        Err(error) => Err(Error::doing("can't open", &ok, error)),
    }
}
