//! An application's past on its way to another machine: for a move, or from a node to the server that asks.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::path::Path;

use isopod_log_archive::frames::{put_field, take_field};
use isopod_log_archive::{Archive, Mask};

use crate::{Excerpt, Range, Store, name_on_cluster};

/// The first byte of a node's answer, and of the first part of a move's stream.
const VERSION: u8 = 1;
/// The bound of a part of a move's stream, which is a whole timeline or a segment of logs.
const PART_BYTES_MAX: u64 = 256 << 20;

/// The answers of a cluster's nodes about one application.
#[derive(Default)]
pub struct Shares {
    /// The nodes' own samples, which add up.
    measured: Excerpt,
    /// The rest: commands, alerts, and the time on an engine. A move may have copied samples into it.
    noted: Excerpt,
}

/// Writes an engine's application's timeline and logs, for [`receive`].
///
/// # Errors
/// Fails if they cannot be read or written. The stream is then unusable.
pub fn send(data_root: &Path, name: &str, output: &mut dyn Write) -> io::Result<()> {
    let mut write = |part: &[u8]| {
        output.write_all(&(part.len() as u64).to_le_bytes())?;
        output.write_all(part)
    };
    let mut timeline = vec![VERSION];
    timeline.extend(Store::of(data_root).excerpt(name, Range::ALL)?.encode()?);
    write(&timeline)?;
    for part in Archive::on_engine(data_root, name).export(0)? {
        write(&part?)?;
    }
    write(&[])?;
    output.flush()
}

/// Adds what [`send`] has written to an engine's stores. A repetition adds nothing.
///
/// # Errors
/// Fails if the stream is cut short, or the disk is full.
pub fn receive(data_root: &Path, name: &str, input: &mut dyn Read) -> io::Result<()> {
    let mut read = || {
        let mut length = [0; 8];
        input.read_exact(&mut length)?;
        let length = u64::from_le_bytes(length);
        if length > PART_BYTES_MAX {
            return Err(io::Error::other("a part of the timeline or the logs is too large"));
        }
        let mut part = vec![0; length as usize];
        input.read_exact(&mut part).map(|()| part)
    };
    Store::of(data_root).import(name, &Excerpt::decode(strip_version(&read()?)?)?)?;

    let mut import = Archive::on_engine(data_root, name).import()?;
    loop {
        match read()? {
            end if end.is_empty() => return import.finish(),
            part => import.add(&part, None, |_| true, |_, _| {})?,
        }
    }
}

/// Returns a node's answer about a cluster's application, for [`Shares::add`].
///
/// # Errors
/// Fails if a file cannot be read.
pub fn share(data_root: &Path, namespace: &str, name: &str, range: Range) -> io::Result<Vec<u8>> {
    let measured = Store::of(data_root).excerpt(&name_on_cluster(namespace, name), range)?;
    let noted = read_noted(data_root, namespace, name, range)?;

    let mut bytes = vec![VERSION];
    put_field(&mut bytes, &measured.encode()?);
    put_field(&mut bytes, &noted.encode()?);
    Ok(bytes)
}

/// Returns the name under which a server stores the commands and alerts of a cluster's application.
#[must_use]
pub fn name_of_notes(namespace: &str, project: &str) -> String {
    name_on_cluster(namespace, project) + "/notes"
}

/// Returns a machine's entries about a cluster's application, apart from its node's samples: the events
/// of the whole server, the application's commands and alerts, and its time on this machine's engine.
///
/// # Errors
/// Fails if a file cannot be read.
pub fn read_noted(
    data_root: &Path,
    namespace: &str,
    name: &str,
    range: Range,
) -> io::Result<Excerpt> {
    let store = Store::of(data_root);
    let mut noted = store.excerpt(&name_of_notes(namespace, name), range)?;
    if is_on_cluster(data_root, namespace, name)? {
        noted.unite(&store.excerpt(name, range)?);
    }
    Ok(noted)
}

/// Reports whether what an engine keeps under a name belongs to the cluster's application, and not to
/// one of the engine's own.
///
/// # Errors
/// Fails if the engine's record cannot be read.
pub fn is_on_cluster(data_root: &Path, namespace: &str, name: &str) -> io::Result<bool> {
    if name.is_empty() || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    {
        return Ok(false);
    }
    let path = data_root.join(isopod_app::DIRECTORY).join(name).join(isopod_app::RECORD_FILE);
    // Without a record, a command that names no namespace means the one of the application's name.
    let Some(json) = isopod_base::files::read(&path)? else { return Ok(namespace == name) };
    let record: isopod_app::Application = serde_json::from_slice(&json)?;
    Ok(record.place == isopod_app::Place::Cluster { namespace: namespace.to_owned() })
}

impl Shares {
    /// Adds a node's answer.
    ///
    /// # Errors
    /// Fails if it is none of [`share`].
    pub fn add(&mut self, answer: &[u8]) -> io::Result<()> {
        let mut answer = strip_version(answer)?;
        let mut take = || {
            let field = take_field(&mut answer);
            Excerpt::decode(field.ok_or_else(|| io::Error::other("the answer is cut short"))?)
        };
        let (measured, noted) = (take()?, take()?);
        self.measured.add(measured);
        self.noted.unite(&noted);
        Ok(())
    }

    /// Masks the paths that the nodes have stored, as [`Excerpt::conceal`] does.
    pub fn conceal(&mut self, mask: &Mask, can_mask: impl Fn(i64) -> bool) {
        self.measured.conceal(mask, can_mask);
    }

    /// Returns all entries, each once. Nodes know a service by the name of its objects, and `services`
    /// has its own name by that.
    #[must_use]
    pub fn finish(mut self, services: &BTreeMap<String, String>) -> Excerpt {
        self.measured.join_nodes(services);
        self.measured.unite(&self.noted);
        self.measured
    }
}

fn strip_version(bytes: &[u8]) -> io::Result<&[u8]> {
    match bytes {
        [VERSION, rest @ ..] => Ok(rest),
        _ => Err(io::Error::other("another version of isopod has sent the timeline")),
    }
}
