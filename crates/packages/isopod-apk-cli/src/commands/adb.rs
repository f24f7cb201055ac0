//! `apk adbdump` and `apk adbsign`.

use std::fs::File;
use std::io::BufReader;

use isopod_apk_db::Error;
use isopod_apk_format::adb::{self, Block, Container, Signature, Value};
use isopod_apk_format::{Error as FormatError, Keyring, v3};
use isopod_base::hex;

use super::Command;
use crate::context::{Context, Status, write_file};
use crate::document::{Format, Node};
use crate::options::{GENERATION, flag, value};

pub(super) const ADBDUMP: Command = Command {
    name: "adbdump",
    operands: "FILE...",
    summary: "Print the metadata of v3 packages and indexes",
    example: "apk adbdump Packages.adb",
    options: &[&[value("format", "", "FORMAT", "Print as yaml (the default) or json")]],
    run: dump,
};

pub(super) const ADBSIGN: Command = Command {
    name: "adbsign",
    operands: "FILE...",
    summary: "Sign or recompress v3 packages and indexes in place",
    example: "apk adbsign --allow-untrusted --sign-key key.rsa Packages.adb",
    options: &[&[flag("reset-signatures", "", "Remove the existing signatures")], GENERATION],
    run: sign,
};

/// The way to show a value.
#[derive(Clone, Copy)]
enum Schema {
    Text,
    Hex,
    Number,
    Mode,
    Dependency,
    Xattr,
    Array(&'static Schema),
    Object(&'static [(&'static str, Schema)]),
}

use Schema::{Array, Hex, Number, Object, Text};

const DEPENDENCIES: Schema = Array(&Schema::Dependency);
#[rustfmt::skip]
const INFO: Schema = Object(&[
    ("name", Text), ("version", Text), ("hashes", Hex), ("description", Text), ("arch", Text),
    ("license", Text), ("origin", Text), ("maintainer", Text), ("url", Text), ("repo-commit", Hex),
    ("build-time", Number), ("installed-size", Number), ("file-size", Number),
    ("provider-priority", Number), ("depends", DEPENDENCIES), ("provides", DEPENDENCIES),
    ("replaces", DEPENDENCIES), ("install-if", DEPENDENCIES), ("recommends", DEPENDENCIES),
    ("layer", Number), ("tags", Array(&Text)),
]);
const ACL: Schema = Object(&[
    ("mode", Schema::Mode),
    ("user", Text),
    ("group", Text),
    ("xattrs", Array(&Schema::Xattr)),
]);
const FILE: Schema = Object(&[
    ("name", Text),
    ("acl", ACL),
    ("size", Number),
    ("mtime", Number),
    ("hash", Hex),
    ("target", Hex),
]);
#[rustfmt::skip]
const SCRIPTS: Schema = Object(&[
    ("trigger", Text), ("pre-install", Text), ("post-install", Text), ("pre-deinstall", Text),
    ("post-deinstall", Text), ("pre-upgrade", Text), ("post-upgrade", Text),
]);
const PACKAGE: Schema = Object(&[
    ("info", INFO),
    ("paths", Array(&Object(&[("name", Text), ("acl", ACL), ("files", Array(&FILE))]))),
    ("scripts", SCRIPTS),
    ("triggers", Array(&Text)),
    ("replaces-priority", Number),
]);
const INDEX: Schema =
    Object(&[("description", Text), ("packages", Array(&INFO)), ("pkgname-spec", Text)]);

fn node(schema: Schema, value: Value<'_>) -> Node {
    match schema {
        Text => Node::text(value.text()),
        Hex => Node::Text(hex::encode(value.bytes())),
        Number => Node::Number(value.number()),
        Schema::Mode => Node::Mode(value.number()),
        Schema::Dependency => Node::Text(v3::dependency_text(value)),
        Schema::Xattr => {
            let mut parts = value.bytes().splitn(2, |&byte| byte == 0);
            let name = String::from_utf8_lossy(parts.next().unwrap_or_default());
            Node::Text(format!("{name}={}", hex::encode(parts.next().unwrap_or_default())))
        }
        Array(item) => Node::Counted(value.items().map(|value| node(*item, value)).collect()),
        Object(fields) => {
            let present = fields.iter().zip(value.items()).filter(|(_, value)| !value.is_null());
            Node::Map(present.map(|(&(name, schema), value)| (name, node(schema, value))).collect())
        }
    }
}

fn dump(context: &Context<'_>) -> Status {
    let keyring = context.keyring()?;
    let format = context.format()?;
    for path in context.operands() {
        context
            .console
            .write(dump_file(path, &keyring, format).map_err(Error::format(path))?.as_bytes());
    }
    Ok(0)
}

fn dump_file(path: &str, keyring: &Keyring, format: Format) -> Result<String, FormatError> {
    let mut input = BufReader::new(File::open(path)?);
    let mut container = Container::open(&mut input)?;
    let schema = match container.schema {
        v3::PACKAGE => PACKAGE,
        v3::INDEX => INDEX,
        _ => return Err(FormatError::Invalid("unknown schema".to_owned())),
    };
    let body = Value::decode(&container.metadata, |root| Ok(node(schema, root)))?.render(format);
    if format == Format::Json {
        return Ok(body);
    }
    let id = u32::from_le_bytes(container.schema);
    let size = container.metadata.len();
    let mut text = format!(
        "#%SCHEMA: {id:08X}\n# ADB block, size: {size}, compat: 0, ver: {}\n{body}",
        container.metadata[1]
    );
    for signature in &container.signatures {
        let verdict = match signature.check(keyring, container.schema, &container.metadata) {
            Some(true) => "OK",
            _ => "UNTRUSTED signature",
        };
        if let [version, hash, rest @ ..] = &signature.0[..] {
            text += &format!(
                "# sig v{version:02x} h{hash:02x} {}..: {verdict}\n",
                hex::encode(&rest[..rest.len().min(54)])
            );
        }
    }
    while let Some(size) = container.next_data()? {
        text += &format!("# data block, size: {size}\n");
    }
    Ok(text)
}

fn sign(context: &Context<'_>) -> Status {
    let compression = context.compression()?;
    let keys = context.signing_keys()?;
    let keyring = context.keyring()?;
    for path in context.operands() {
        let mut input = BufReader::new(File::open(path).map_err(Error::io(path))?);
        // A symbolic link would be written through while its target is still being read.
        let real = std::fs::canonicalize(path).map_err(Error::io(path))?;
        write_file(&real.to_string_lossy(), &mut |out| {
            let mut container = Container::open(&mut input)?;
            container.verify(&keyring)?;
            let schema = container.schema;
            let metadata = std::mem::take(&mut container.metadata);
            let mut signatures = std::mem::take(&mut container.signatures);
            signatures.retain(|_| !context.on("reset-signatures"));
            for key in &keys {
                let signature = Signature::new(key, schema, &metadata)?;
                signatures.retain(|old| old.0.get(..18) != signature.0.get(..18));
                signatures.push(signature);
            }
            compression.unwrap_or(container.compression).write(out, &mut |out| {
                adb::write_head(out, schema, &metadata, &signatures)?;
                while let Some(length) = container.next_data()? {
                    adb::write_block(out, Block::Data, length, &mut container)?;
                }
                Ok(())
            })
        })?;
    }
    Ok(0)
}
