//! `chrt`, `ionice`: which process runs, and reads and writes, before others.

use std::ffi::OsStr;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, program};
use isopod_sys::priorities::{
    Who, io_priority, priority_range, scheduler, set_io_priority, set_scheduler,
};

/// The `chrt` applet, which prints or sets a scheduling policy.
pub(crate) const CHRT: Applet = Applet::new(
    "chrt",
    chrt,
    "[-rfobi] {PRIORITY PROGRAM [ARGUMENT]... | -p [PRIORITY] PID}\n   \
     or: chrt -m\n\n\
     Show or set the scheduling policy of a process, or run PROGRAM with one\n\n\
     \t-r\tSCHED_RR (default)\n\
     \t-f\tSCHED_FIFO\n\
     \t-o\tSCHED_OTHER\n\
     \t-b\tSCHED_BATCH\n\
     \t-i\tSCHED_IDLE\n\
     \t-R\tSet SCHED_RESET_ON_FORK\n\
     \t-p\tOperate on an existing PID\n\
     \t-m\tShow the valid priority ranges",
);

const CHRT_SPEC: Spec =
    Spec::new("+rfobiRpmav", "rr:r fifo:f other:o batch:b idle:i reset-on-fork:R pid:p max:m");

/// Letter, number and name of each policy.
const POLICIES: [(char, i32, &str); 6] = [
    ('o', 0, "OTHER"),
    ('f', 1, "FIFO"),
    ('r', 2, "RR"),
    ('b', 3, "BATCH"),
    ('i', 5, "IDLE"),
    ('d', 6, "DEADLINE"),
];
const RESET_ON_FORK: i32 = 0x4000_0000;

fn pid(text: &OsStr) -> Result<i32> {
    i32::try_from(number::unsigned(text)?).map_err(|_| number::invalid(text))
}

fn chrt(cx: &mut Context<'_>) -> Result<Status> {
    let mut policy = 2;
    let mut reset = 0;
    let mut running = false;
    let mut arguments = cx.parse(&CHRT_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'm' => {
                for (_, number, name) in POLICIES {
                    let (low, high) = priority_range(number);
                    writeln!(cx.stdout, "SCHED_{name} min/max priority\t: {low}/{high}")?;
                }
                return Ok(Status::SUCCESS);
            }
            'R' => reset = RESET_ON_FORK,
            'p' => running = true,
            letter => {
                policy = POLICIES
                    .iter()
                    .find(|(known, ..)| *known == letter)
                    .map_or(policy, |found| found.1);
            }
        }
    }
    let mut words = arguments.operands_between(1, usize::MAX)?;
    if running {
        let target = pid(&words.pop().unwrap_or_default())?;
        show(cx, target, "current")?;
        if let Some(priority) = words.first() {
            let outcome = set_scheduler(target, policy | reset, pid(priority)?);
            outcome.map_err(|error| {
                Error::doing("can't set the scheduling policy of", target.to_string(), error)
            })?;
            show(cx, target, "new")?;
        }
        return Ok(Status::SUCCESS);
    }
    // Only real time has priorities.
    let has_priority = matches!(policy, 1 | 2)
        || words.len() > 1 && words[0].to_str().is_some_and(|word| word.parse::<i32>().is_ok());
    let priority = if has_priority { pid(&words.remove(0))? } else { 0 };
    if words.is_empty() {
        return Err(Error::usage("no program given"));
    }
    set_scheduler(0, policy | reset, priority)
        .map_err(|error| Error::path("can't set the policy", error))?;
    Err(program::execute(cx, &words, None))
}

fn show(cx: &mut Context<'_>, target: i32, which: &str) -> Result<()> {
    let found = scheduler(target);
    let (policy, priority) = found.map_err(|error| {
        Error::doing("can't get the scheduling policy of", target.to_string(), error)
    })?;
    let number = policy & !RESET_ON_FORK;
    let name = POLICIES.iter().find(|(_, known, _)| *known == number).map_or("?", |found| found.2);
    let reset = if policy & RESET_ON_FORK == 0 { "" } else { "|SCHED_RESET_ON_FORK" };
    writeln!(cx.stdout, "pid {target}'s {which} scheduling policy: SCHED_{name}{reset}")?;
    writeln!(cx.stdout, "pid {target}'s {which} scheduling priority: {priority}")
}

/// The `ionice` applet, which prints or sets an I/O priority.
pub(crate) const IONICE: Applet = Applet::new(
    "ionice",
    ionice,
    "[-c CLASS] [-n PRIORITY] [-t] {[-p] PID... | -P GROUP... | -u UID... | [PROGRAM \
     [ARGUMENT]...]}\n\n\
     Show or set the I/O scheduling class of a process, or run PROGRAM with one\n\n\
     \t-c\tClass: 1 or realtime, 2 or best-effort, 3 or idle\n\
     \t-n\tPriority, from 0 (highest) to 7\n\
     \t-t\tIgnore failures to set the priority\n\
     \t-p, -P, -u\tOperate on PIDs, process groups, users",
)
.at(Place::Bin);

const IONICE_SPEC: Spec =
    Spec::new("+c:n:tpPu", "class=:c classdata=:n ignore:t pid:p pgid:P uid:u");

const CLASSES: [&str; 4] = ["none", "realtime", "best-effort", "idle"];

fn ionice(cx: &mut Context<'_>) -> Result<Status> {
    let mut class = None;
    let mut data = None;
    let mut tolerant = false;
    let mut who = None;
    let mut arguments = cx.parse(&IONICE_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => {
                let text = arguments.text()?;
                let named = CLASSES.iter().position(|name| *name == text);
                let found = named.or_else(|| text.parse().ok()).filter(|class| *class < 4);
                class =
                    Some(found.ok_or_else(|| Error::usage(format!("unknown class '{text}'")))?
                        as i32);
            }
            'n' => data = Some(pid(&arguments.value())?),
            't' => tolerant = true,
            'p' => who = Some(Who::Process),
            'P' => who = Some(Who::Group),
            'u' => who = Some(Who::User),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = arguments.operands();
    let wanted = match (class, data) {
        (None, None) => None,
        (Some(class @ (0 | 3)), _) => Some((class, 0)),
        (class, data) => Some((class.unwrap_or(2), data.unwrap_or(4))),
    };
    if who.is_none() && !words.is_empty() {
        let (class, data) = wanted.unwrap_or((2, 4));
        let outcome = set_io_priority(Who::Process, 0, class, data);
        if !tolerant {
            outcome.map_err(|error| Error::path("can't set the IO priority", error))?;
        }
        return Err(program::execute(cx, &words, None));
    }
    let targets = if words.is_empty() {
        vec![0]
    } else {
        words.iter().map(|word| pid(word)).collect::<Result<_>>()?
    };
    let who = who.unwrap_or(Who::Process);
    for target in targets {
        let fail =
            |error| Error::doing("can't get or set the IO priority of", target.to_string(), error);
        match wanted {
            Some((class, data)) => {
                let outcome = set_io_priority(who, target, class, data).map_err(fail);
                if !tolerant {
                    cx.attempt(outcome)?;
                }
            }
            None => {
                let (class, data) = io_priority(who, target).map_err(fail)?;
                let name = usize::try_from(class)
                    .ok()
                    .and_then(|class| CLASSES.get(class))
                    .unwrap_or(&"?");
                match class {
                    3 => writeln!(cx.stdout, "{name}")?,
                    _ => writeln!(cx.stdout, "{name}: prio {data}")?,
                }
            }
        }
    }
    Ok(cx.status())
}
