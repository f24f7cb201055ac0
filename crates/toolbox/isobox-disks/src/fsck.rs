//! `fsck`: starts the program that checks a file system of its type.

use std::ffi::{OsStr, OsString};

use isobox_applet::{Applet, Context, Error, Place, Result, Status, program};

use crate::table::{self, Entry};
use crate::{probe, tags};

/// The `fsck` applet, which runs the checkers of file systems.
pub(crate) const FSCK: Applet = Applet::new(
    "fsck",
    fsck,
    "[-ANRTVM] [-t TYPE] [OPTION]... [FILESYSTEM]...\n\n\
     Check file systems by running fsck.TYPE\n\n\
     \t-A\tCheck all entries of /etc/fstab with a nonzero pass number\n\
     \t-R\tWith -A, skip the root file system\n\
     \t-M\tSkip mounted file systems\n\
     \t-N\tDry run\n\
     \t-T\tDo not print the title\n\
     \t-V\tVerbose\n\
     \t-t TYPE\tFile system type\n\
     \tOther options are passed to fsck.TYPE",
)
.at(Place::Sbin)
.fails_with(8);

#[derive(Default)]
struct Settings {
    all: bool,
    skip_root: bool,
    skip_mounted: bool,
    dry: bool,
    verbose: bool,
    kind: Option<String>,
    for_program: Vec<OsString>,
}

fn fsck(cx: &mut Context<'_>) -> Result<Status> {
    let mut settings = Settings::default();
    let mut targets = Vec::new();
    // What is not known here is passed on, so that the usual reading of options does not do.
    let mut words = std::mem::take(&mut cx.args).into_iter();
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default().to_owned();
        if text == "--" {
            settings.for_program.extend(words.by_ref());
            break;
        }
        let Some(letters) = text.strip_prefix('-').filter(|letters| !letters.is_empty()) else {
            targets.push(word);
            continue;
        };
        let mut unknown = String::new();
        for (at, letter) in letters.char_indices() {
            match letter {
                'A' => settings.all = true,
                'R' => settings.skip_root = true,
                'M' => settings.skip_mounted = true,
                'N' => settings.dry = true,
                'V' => settings.verbose = true,
                'T' | 'P' | 'C' | 's' => {}
                't' => {
                    let rest = letters[at + 1..].to_owned();
                    let kind = if rest.is_empty() {
                        words.next().and_then(|word| word.into_string().ok())
                    } else {
                        Some(rest)
                    };
                    settings.kind = Some(kind.ok_or_else(|| Error::usage("-t needs a type"))?);
                    break;
                }
                other => unknown.push(other),
            }
        }
        if !unknown.is_empty() {
            settings.for_program.push(format!("-{unknown}").into());
        }
    }
    settings.run(cx, &targets)
}

impl Settings {
    fn run(&self, cx: &mut Context<'_>, targets: &[OsString]) -> Result<Status> {
        let known = table::read(table::WANTED).unwrap_or_default();
        let mut entries: Vec<Entry> = if self.all || targets.is_empty() {
            let mut entries: Vec<Entry> =
                known.into_iter().filter(|entry| entry.pass > 0).collect();
            entries.retain(|entry| table::is_chosen(self.kind.as_deref(), &entry.kind));
            isobox_applet::order::sort_by_key(&mut entries, |entry| entry.pass);
            entries
        } else {
            let find = |target: &OsString| {
                known.iter().find(|entry| [&entry.source, &entry.target].contains(&target)).cloned()
            };
            let unknown = |target: &OsString| Entry {
                source: target.clone(),
                target: OsString::new(),
                kind: "auto".to_owned(),
                options: String::new(),
                pass: 1,
            };
            targets.iter().map(|target| find(target).unwrap_or_else(|| unknown(target))).collect()
        };
        entries.retain(|entry| !(self.skip_root && entry.target == "/"));
        let mut status = 0;
        for entry in &entries {
            // Each bit of the exit status has a meaning of its own.
            status |= self.check(cx, entry)?;
        }
        Ok(Status::new(status))
    }

    fn check(&self, cx: &mut Context<'_>, entry: &Entry) -> Result<u8> {
        let source = tags::device(&entry.source)?;
        let real = table::real(&source);
        if self.skip_mounted && table::mounted().iter().any(|other| other.source == real) {
            return Ok(0);
        }
        let kind = match (&self.kind, entry.kind.as_str()) {
            (Some(kind), _) if !kind.starts_with("no") && !kind.contains(',') => kind.clone(),
            (_, "auto") => probe::file(&source)
                .map(|found| found.kind.to_owned())
                .ok_or_else(|| Error::message(format!("{}: unknown type", source.display())))?,
            (_, kind) => kind.to_owned(),
        };
        let mut words: Vec<OsString> = vec![format!("fsck.{kind}").into()];
        words.extend(self.for_program.iter().cloned());
        words.push(source);
        if self.verbose || self.dry {
            let line = words.join(OsStr::new(" "));
            writeln!(cx.stdout, "[{}] {}", entry.target.display(), line.display())?;
        }
        if self.dry {
            return Ok(0);
        }
        let status = program::command(cx, &words, None)
            .status()
            .map_err(|error| program::failed(&words[0], &error))?;
        Ok(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(8))
    }
}
