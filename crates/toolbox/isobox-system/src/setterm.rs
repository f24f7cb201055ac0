//! `setterm`: writes what sets attributes of a terminal.

use isobox_applet::{Applet, Context, Error, Result, Status};

/// The `setterm` applet, which sets a terminal's attributes.
pub(crate) const SETTERM: Applet = Applet::new(
    "setterm",
    setterm,
    "[OPTION VALUE]...\n\n\
     Set terminal attributes\n\n\
     \t--reset, --initialize, --default, --store\n\
     \t--clear [all|rest]\n\
     \t--cursor, --linewrap, --inversescreen, --repeat, --appcursorkeys on|off\n\
     \t--bold, --half-bright, --blink, --reverse, --underline on|off\n\
     \t--foreground, --background COLOR|default\n\
     \t--ulcolor, --hbcolor COLOR\n\
     \t--blank MINUTES, --powerdown MINUTES\n\
     \t--bfreq HERTZ, --blength MILLISECONDS",
);

const COLORS: [&str; 8] = ["black", "red", "green", "yellow", "blue", "magenta", "cyan", "white"];

/// Options with `on` or `off`, and what they write.
const SWITCHES: [(&str, &str, &str); 10] = [
    ("cursor", "\x1b[?25h", "\x1b[?25l"),
    ("linewrap", "\x1b[?7h", "\x1b[?7l"),
    ("inversescreen", "\x1b[?5h", "\x1b[?5l"),
    ("repeat", "\x1b[?8h", "\x1b[?8l"),
    ("appcursorkeys", "\x1b[?1h", "\x1b[?1l"),
    ("bold", "\x1b[1m", "\x1b[22m"),
    ("half-bright", "\x1b[2m", "\x1b[22m"),
    ("blink", "\x1b[5m", "\x1b[25m"),
    ("reverse", "\x1b[7m", "\x1b[27m"),
    ("underline", "\x1b[4m", "\x1b[24m"),
];

/// Options without a value.
const PLAIN: [(&str, &str); 4] = [
    ("reset", "\x1bc"),
    ("initialize", "\x1bc"),
    ("default", "\x1b[39;49m\x1b[0m"),
    ("store", "\x1b[8]"),
];

fn setterm(cx: &mut Context<'_>) -> Result<Status> {
    let words: Vec<String> = std::mem::take(&mut cx.args)
        .into_iter()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    if words.is_empty() {
        return Err(Error::usage(""));
    }
    let mut text = String::new();
    let mut words = words.iter().map(String::as_str).peekable();
    while let Some(word) = words.next() {
        // One minus sign was enough for a long time.
        let name = word.strip_prefix("--").or_else(|| word.strip_prefix('-'));
        let name = name.ok_or_else(|| Error::usage(format!("unknown option '{word}'")))?;
        let (name, mut value) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (name, None),
        };
        if let Some((_, sequence)) = PLAIN.iter().find(|(known, _)| *known == name) {
            text.push_str(sequence);
            continue;
        }
        value = value.or_else(|| words.next_if(|next| !next.starts_with("--")));
        text.push_str(&with_value(name, value)?);
    }
    cx.stdout.put(text.as_bytes())?;
    Ok(Status::SUCCESS)
}

fn with_value(name: &str, value: Option<&str>) -> Result<String> {
    let wrong = || Error::message(format!("argument error: {name} {}", value.unwrap_or_default()));
    let number = || value.and_then(|value| value.parse::<u16>().ok()).ok_or_else(wrong);
    let color = || {
        let place = |value: &str| {
            let known = COLORS.iter().position(|color| *color == value);
            known.or_else(|| value.parse().ok().filter(|number| *number < 8))
        };
        value.and_then(place).ok_or_else(wrong)
    };
    if let Some((_, on, off)) = SWITCHES.iter().find(|(known, ..)| *known == name) {
        return match value {
            None | Some("on") => Ok((*on).to_owned()),
            Some("off") => Ok((*off).to_owned()),
            _ => Err(wrong()),
        };
    }
    Ok(match name {
        "clear" => match value {
            None | Some("all") => "\x1b[H\x1b[J".to_owned(),
            Some("rest") => "\x1b[J".to_owned(),
            _ => return Err(wrong()),
        },
        "foreground" if value == Some("default") => "\x1b[39m".to_owned(),
        "background" if value == Some("default") => "\x1b[49m".to_owned(),
        "foreground" => format!("\x1b[3{}m", color()?),
        "background" => format!("\x1b[4{}m", color()?),
        "ulcolor" => format!("\x1b[1;{}]", color()?),
        "hbcolor" => format!("\x1b[2;{}]", color()?),
        "blank" if value == Some("poke") => "\x1b[13]".to_owned(),
        "blank" => format!("\x1b[9;{}]", number()?.min(60)),
        "powerdown" => format!("\x1b[14;{}]", if value.is_none() { 0 } else { number()?.min(60) }),
        "bfreq" => format!("\x1b[10;{}]", number()?),
        "blength" => format!("\x1b[11;{}]", number()?.min(2000)),
        // It is as `TERM` says.
        "term" => String::new(),
        _ => return Err(Error::usage(format!("unknown option '--{name}'"))),
    })
}
