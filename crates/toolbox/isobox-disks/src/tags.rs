//! Devices by what is on them: `LABEL=`, `UUID=`, `PARTLABEL=`, `PARTUUID=`; `findfs` and `blkid`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

use crate::{devices, probe};

/// The `findfs` applet, which finds a file system by label or UUID.
pub(crate) const FINDFS: Applet = Applet::new(
    "findfs",
    findfs,
    "{LABEL|UUID|PARTLABEL|PARTUUID}=VALUE\n\nPrint the device that has this label or UUID",
)
.at(Place::Sbin);

const NONE: Spec = Spec::new("", "");

fn findfs(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let operands = arguments.operands_between(1, 1)?;
    let name = &operands[0];
    let Some((tag, value)) = split(name) else {
        if name.as_bytes().starts_with(b"/dev/") {
            cx.stdout.put(&[name.as_bytes(), b"\n"].concat())?;
            return Ok(Status::SUCCESS);
        }
        return Err(Error::usage(""));
    };
    let Some(path) = find(tag, &value) else { return Ok(Status::FAILURE) };
    cx.stdout.put(&[path.as_bytes(), b"\n"].concat())?;
    Ok(Status::SUCCESS)
}

/// The device that a source means; other sources as they are.
pub(crate) fn device(source: &OsStr) -> Result<OsString> {
    match split(source) {
        None => Ok(source.to_owned()),
        Some((tag, value)) => find(tag, &value)
            .ok_or_else(|| Error::message(format!("can't find {}", source.display()))),
    }
}

fn split(source: &OsStr) -> Option<(&str, String)> {
    let (tag, value) = source.to_str()?.split_once('=')?;
    let is_known = matches!(tag, "LABEL" | "UUID" | "PARTLABEL" | "PARTUUID");
    let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value);
    is_known.then(|| (tag, value.to_owned()))
}

fn find(tag: &str, value: &str) -> Option<OsString> {
    devices::with_media().into_iter().map(|device| device.path().into()).find(|path: &OsString| {
        facts(path).iter().any(|(name, found)| {
            *name == tag
                && (found == value || tag.ends_with("UUID") && found.eq_ignore_ascii_case(value))
        })
    })
}

/// Returns a device's tags, under the names that `blkid` uses.
fn facts(path: &OsStr) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    if let Some(found) = probe::file(path) {
        facts.extend([
            ("LABEL", found.label),
            ("UUID", found.uuid),
            ("TYPE", found.kind.to_owned()),
        ]);
    }
    if let Some(part) = devices::partition(path) {
        facts.extend([("PARTLABEL", part.label), ("PARTUUID", part.uuid)]);
    } else if facts.is_empty()
        && let Ok(file) = std::fs::File::open(path)
        && let Ok(Some(table)) = crate::partitions::Table::read(&file)
    {
        facts.extend([("PTUUID", table.uuid()), ("PTTYPE", table.kind_name().to_owned())]);
    }
    facts.retain(|(_, value)| !value.is_empty());
    facts
}

/// The `blkid` applet, which identifies the contents of block devices.
pub(crate) const BLKID: Applet = Applet::new(
    "blkid",
    blkid,
    "[-s TAG]... [-o FORMAT] [-t TAG=VALUE] [-L LABEL | -U UUID] [DEVICE]...\n\n\
     Print the type, label and UUID of DEVICEs (default: all block devices)\n\n\
     \t-s TAG\tShow only TAG: LABEL UUID TYPE PARTLABEL PARTUUID PTTYPE PTUUID\n\
     \t-o FORMAT\tfull (default), value, device, export, udev\n\
     \t-t TAG=VALUE\tShow only devices with this tag\n\
     \t-L, -U\tFind a device by label or UUID",
)
.at(Place::Sbin)
.fails_with(2);

const BLKID_SPEC: Spec = Spec::new(
    "s:o:t:L:U:c:w:pigkl",
    "match-tag=:s output=:o match-token=:t label=:L uuid=:U cache-file=:c probe:p info:i \
     garbage-collect:g list-one:l",
);

fn blkid(cx: &mut Context<'_>) -> Result<Status> {
    let mut tags = Vec::new();
    let mut format = "full".to_owned();
    let mut token = None;
    let mut one = false;
    let mut arguments = cx.parse(&BLKID_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            's' => tags.push(arguments.text()?),
            'o' => format = arguments.text()?,
            't' => token = Some(arguments.value()),
            'L' => {
                (token, format) =
                    (Some(format!("LABEL={}", arguments.text()?).into()), "device".into())
            }
            'U' => {
                (token, format) =
                    (Some(format!("UUID={}", arguments.text()?).into()), "device".into())
            }
            'l' => one = true,
            // Devices are always looked at: there is no cache that could be wrong.
            'c' | 'w' | 'p' | 'i' | 'g' | 'k' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if !["full", "value", "device", "export", "udev"].contains(&format.as_str()) {
        return Err(Error::usage(format!("unknown format '{format}'")));
    }
    let token: Option<OsString> = token;
    let token = token.map(|token| {
        split(&token).map(|(tag, value)| (tag.to_owned(), value)).or_else(|| {
            token.to_str()?.split_once('=').map(|(tag, value)| (tag.to_owned(), value.to_owned()))
        })
    });
    let token = match token {
        Some(None) => return Err(Error::usage("expected TAG=VALUE")),
        other => other.flatten(),
    };
    let mut paths = arguments.operands();
    if paths.is_empty() {
        paths = devices::with_media().into_iter().map(|device| device.path().into()).collect();
    }
    let mut count = 0;
    for path in &paths {
        let mut facts = facts(path);
        let fits = token.as_ref().is_none_or(|(tag, value)| {
            facts.iter().any(|(name, found)| name == tag && found == value)
        });
        facts.retain(|(name, _)| tags.is_empty() || tags.iter().any(|tag| tag == name));
        if !fits || facts.is_empty() {
            continue;
        }
        put(cx, path, &facts, &format, count)?;
        count += 1;
        if one {
            break;
        }
    }
    if count == 0 { Ok(Status::new(2)) } else { Ok(Status::SUCCESS) }
}

fn put(
    cx: &mut Context<'_>,
    path: &OsStr,
    facts: &[(&str, String)],
    format: &str,
    count: usize,
) -> Result<()> {
    match format {
        "device" => cx.stdout.put(path.as_bytes())?,
        "full" => {
            cx.stdout.put(path.as_bytes())?;
            cx.stdout.put(b":")?;
            for (name, value) in facts {
                write!(
                    cx.stdout,
                    " {name}=\"{}\"",
                    value.replace('\\', "\\\\").replace('"', "\\\"")
                )?;
            }
        }
        _ => {
            if count > 0 && format != "value" {
                cx.stdout.put(b"\n")?;
            }
            if format == "export" {
                cx.stdout.put(&[b"DEVNAME=", path.as_bytes(), b"\n"].concat())?;
            }
            for (name, value) in facts {
                match format {
                    "value" => writeln!(cx.stdout, "{value}")?,
                    "udev" => writeln!(cx.stdout, "ID_FS_{name}={}", value.replace(' ', "_"))?,
                    _ => writeln!(cx.stdout, "{name}={}", value.replace(' ', "\\ "))?,
                }
            }
            return Ok(());
        }
    }
    cx.stdout.put(b"\n")
}
