//! `hwclock`, `rtcwake`, `adjtimex`: the clock on the board, and how the system's runs.

use std::fs::File;
use std::path::PathBuf;

use isobox_applet::time::{Civil, now};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, dates, number};
use isopod_sys::clock_tuning;
use isopod_sys::requests::{RTC_TIME, RtcTime, SET_RTC_ALARM, SET_RTC_TIME, exchange};
use rustix::time::{ClockId, Timespec, clock_settime};

/// The `hwclock` applet, which reads or sets the hardware clock.
pub(crate) const HWCLOCK: Applet = Applet::new(
    "hwclock",
    hwclock,
    "[-u | -l] [-f DEVICE] [-r | -s | -w | --systz]\n\n\
     Show or set the hardware clock (RTC)\n\n\
     \t-r\tShow the hardware clock (default)\n\
     \t-s\tSet the system clock from the hardware clock\n\
     \t-w\tSet the hardware clock from the system clock\n\
     \t--systz\tSet the kernel's time zone; correct the system clock if the RTC is in \
     local time\n\
     \t-u, -l\tThe RTC is in UTC, in local time (default: from /etc/adjtime)\n\
     \t-f DEVICE\tRTC device",
)
.at(Place::Sbin);

const HWCLOCK_SPEC: Spec =
    Spec::new("rswtulf:", "show:r get:r hctosys:s systohc:w systz:t utc:u localtime:l rtc=:f");

/// A clock on the board.
struct Board {
    file: File,
    path: PathBuf,
    is_utc: bool,
}

impl Board {
    fn open(path: Option<PathBuf>, is_utc: Option<bool>) -> Result<Self> {
        let usual = ["/dev/rtc", "/dev/rtc0", "/dev/misc/rtc"].map(PathBuf::from);
        let paths = path.map_or_else(|| usual.to_vec(), |path| vec![path]);
        let mut failure = None;
        for path in paths {
            match File::open(&path) {
                Ok(file) => {
                    return Ok(Self { file, path, is_utc: is_utc.unwrap_or_else(kept_in_utc) });
                }
                Err(error) => failure = Some(Error::doing("can't open", &path, error)),
            }
        }
        Err(failure.unwrap_or_else(|| Error::message("no RTC device found")))
    }

    /// Seconds since 1970.
    fn read(&self) -> Result<i64> {
        let [second, minute, hour, day, month, year, ..] = exchange(&self.file, &RTC_TIME, [0; 9])
            .map_err(|error| Error::path(&self.path, error))?;
        let small = |value: i32| u32::try_from(value).unwrap_or(0);
        let civil = Civil {
            year: i64::from(year) + 1900,
            month: small(month) + 1,
            day: small(day),
            hour: small(hour),
            minute: small(minute),
            second: small(second),
            nanosecond: 0,
            offset: 0,
            zone: String::new(),
        };
        Ok(if self.is_utc { civil.seconds() } else { civil.local_seconds() })
    }

    fn fields(&self, seconds: i64) -> RtcTime {
        let civil = if self.is_utc { Civil::utc(seconds, 0) } else { Civil::local(seconds, 0) };
        let [second, minute, hour, day, month] =
            [civil.second, civil.minute, civil.hour, civil.day, civil.month - 1]
                .map(u32::cast_signed);
        let year = i32::try_from(civil.year - 1900).unwrap_or(0);
        [second, minute, hour, day, month, year, 0, 0, 0]
    }
}

/// The third line of `/etc/adjtime` says `LOCAL` where the board's clock is shared with other
/// systems.
fn kept_in_utc() -> bool {
    let text = std::fs::read_to_string("/etc/adjtime").unwrap_or_default();
    text.lines().nth(2) != Some("LOCAL")
}

fn hwclock(cx: &mut Context<'_>) -> Result<Status> {
    let mut action = 'r';
    let mut is_utc = None;
    let mut path = None;
    let mut arguments = cx.parse(&HWCLOCK_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'u' => is_utc = Some(true),
            'l' => is_utc = Some(false),
            'f' => path = Some(PathBuf::from(arguments.value())),
            action_letter => action = action_letter,
        }
    }
    arguments.operands_between(0, 0)?;
    let (seconds, _) = now();
    let west = -Civil::local(seconds, 0).offset / 60;
    let zone_failed = |error| Error::path("can't set the time zone", error);
    if action == 't' {
        if !is_utc.unwrap_or_else(kept_in_utc) {
            // The first call of all shifts the clock; it must say how far.
            clock_tuning::set_zone(west).map_err(zone_failed)?;
            return Ok(Status::SUCCESS);
        }
        clock_tuning::set_zone(0)
            .and_then(|()| clock_tuning::set_zone(west))
            .map_err(zone_failed)?;
        return Ok(Status::SUCCESS);
    }
    let board = Board::open(path, is_utc)?;
    match action {
        's' => {
            let time = Timespec { tv_sec: board.read()?, tv_nsec: 0 };
            // First the zone, so that the kernel does not shift what is right already.
            clock_tuning::set_zone(0)
                .and_then(|()| clock_tuning::set_zone(west))
                .map_err(zone_failed)?;
            clock_settime(ClockId::Realtime, time)
                .map_err(|errno| Error::path("can't set the clock", errno))?;
        }
        'w' => {
            exchange(&board.file, &SET_RTC_TIME, board.fields(seconds))
                .map_err(|error| Error::path(&board.path, error))?;
        }
        _ => {
            let shown = Civil::local(board.read()?, 0).format("%a %b %e %H:%M:%S %Y");
            writeln!(cx.stdout, "{shown}  0.000000 seconds")?;
        }
    }
    Ok(Status::SUCCESS)
}

/// The `rtcwake` applet, which suspends the machine until a given time.
pub(crate) const RTCWAKE: Applet = Applet::new(
    "rtcwake",
    rtcwake,
    "[-aluv] [-d DEVICE] [-m MODE] {-s SECONDS | -t TIME}\n\n\
     Suspend the system until a wake-up time\n\n\
     \t-s SECONDS\tWake up after SECONDS\n\
     \t-t TIME\tWake up at TIME, in seconds since the epoch\n\
     \t-m MODE\tstandby (default), mem, disk, on,\n\
     \t\tno: only set the alarm\n\
     \t-d DEVICE\tRTC device\n\
     \t-u, -l\tThe RTC is in UTC, in local time",
)
.at(Place::UsrSbin);

const RTCWAKE_SPEC: Spec = Spec::new(
    "aluvnd:m:s:t:",
    "auto:a local:l utc:u verbose:v dry-run:n device=:d mode=:m seconds=:s time=:t date=",
);
const OPT_DATE: char = RTCWAKE_SPEC.long_only("date");

fn rtcwake(cx: &mut Context<'_>) -> Result<Status> {
    let mut is_utc = None;
    let mut path = None;
    let mut mode = "standby".to_owned();
    let mut dry = false;
    let mut alarm = None;
    let mut arguments = cx.parse(&RTCWAKE_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => is_utc = Some(false),
            'u' => is_utc = Some(true),
            'n' => dry = true,
            'd' => path = Some(PathBuf::from("/dev").join(arguments.value())),
            'm' => mode = arguments.text()?,
            's' => alarm = Some(now().0 + number::signed(&arguments.value())?),
            't' => alarm = Some(number::signed(&arguments.value())?),
            OPT_DATE => {
                let text = arguments.text()?;
                let parsed = dates::parse(&text, now(), false).map(|(seconds, _)| seconds);
                alarm =
                    Some(parsed.ok_or_else(|| Error::message(format!("invalid date '{text}'")))?);
            }
            // Accepted for compatibility; no effect.
            'a' | 'v' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let alarm = alarm.ok_or_else(|| Error::usage("-s SECONDS or -t TIME is required"))?;
    if alarm <= now().0 {
        return Err(Error::message("the wake-up time is in the past"));
    }
    let board = Board::open(path, is_utc)?;
    // The board's clock may be wrong: what counts is how long it is from now.
    let at = board.read()? + alarm - now().0;
    let shown = Civil::local(alarm, 0).format("%a %b %e %H:%M:%S %Y");
    writeln!(cx.stdout, "wakeup from \"{mode}\" at {shown}")?;
    cx.stdout.flush()?;
    if dry {
        return Ok(Status::SUCCESS);
    }
    let mut wake = [0; 10];
    wake[0] = 1;
    wake[1..].copy_from_slice(&board.fields(at));
    exchange(&board.file, &SET_RTC_ALARM, wake).map_err(|error| Error::path(&board.path, error))?;
    if !matches!(mode.as_str(), "no" | "on") {
        rustix::fs::sync();
        let state = "/sys/power/state";
        std::fs::write(state, &mode).map_err(|error| Error::path(state, error))?;
    }
    Ok(Status::SUCCESS)
}

/// The `adjtimex` applet, which reads or tunes the kernel's clock.
pub(crate) const ADJTIMEX: Applet = Applet::new(
    "adjtimex",
    adjtimex,
    "[-q] [-o OFFSET] [-f FREQUENCY] [-p CONSTANT] [-t TICK]\n\n\
     Show or set the kernel's clock discipline parameters\n\n\
     \t-q\tQuiet\n\
     \t-o OFFSET\tTime offset in microseconds\n\
     \t-f FREQUENCY\tFrequency adjustment (65536 is 1 ppm)\n\
     \t-t TICK\tMicroseconds per tick, usually 10000\n\
     \t-p CONSTANT\tPLL time constant",
)
.at(Place::Sbin);

const ADJTIMEX_SPEC: Spec = Spec::new("qo:f:p:t:", "");

fn adjtimex(cx: &mut Context<'_>) -> Result<Status> {
    const MODES: [(char, u32); 4] = [('o', 0x8001), ('f', 0x2), ('p', 0x20), ('t', 0x4000)];
    const STATES: [&str; 6] = [
        "clock synchronized",
        "insert leap second",
        "delete leap second",
        "leap second in progress",
        "leap second has occurred",
        "clock not synchronized",
    ];
    const FLAGS: [&str; 8] =
        ["PLL", "PPSFREQ", "PPSTIME", "FLL", "INS", "DEL", "UNSYNC", "FREQHOLD"];
    let mut quiet = false;
    let mut changes = Vec::new();
    let mut arguments = cx.parse(&ADJTIMEX_SPEC);
    while let Some(option) = arguments.next()? {
        match MODES.iter().find(|(letter, _)| *letter == option) {
            Some((letter, mode)) => {
                changes.push((*letter, *mode, number::signed(&arguments.value())?))
            }
            None => quiet = true,
        }
    }
    arguments.operands_between(0, 0)?;
    let (state, clock) = clock_tuning::adjust(|clock| {
        for (letter, mode, value) in &changes {
            clock.modes |= mode;
            match letter {
                'o' => clock.offset = *value,
                'f' => clock.freq = *value,
                'p' => clock.constant = *value,
                _ => clock.tick = *value,
            }
        }
    })
    .map_err(|error| Error::path("adjtimex", error))?;
    if quiet {
        return Ok(Status::SUCCESS);
    }
    let flags: Vec<&str> = FLAGS
        .iter()
        .enumerate()
        .filter(|(bit, _)| clock.status >> bit & 1 == 1)
        .map(|(_, name)| *name)
        .collect();
    let state_text =
        usize::try_from(state).ok().and_then(|state| STATES.get(state)).unwrap_or(&"error");
    write!(
        cx.stdout,
        "    mode:         {}\n-o  offset:       {} us\n-f  freq.adjust:  {} (65536 = 1ppm)\n    \
         maxerror:     {}\n    esterror:     {}\n    status:       {} ({})\n-p  timeconstant: {}\n    \
         precision:    {} us\n    tolerance:    {}\n-t  tick:         {} us\n    \
         time.tv_sec:  {}\n    time.tv_usec: {}\n    return value: {state} ({state_text})\n",
        clock.modes,
        clock.offset,
        clock.freq,
        clock.maxerror,
        clock.esterror,
        clock.status,
        flags.join(" | "),
        clock.constant,
        clock.precision,
        clock.tolerance,
        clock.tick,
        clock.time.tv_sec,
        clock.time.tv_usec,
    )?;
    Ok(Status::SUCCESS)
}
