//! The keys of every specification as one table, which drives decoding and merging.

use serde_json::Value;

/// The newest specification is 3.`LATEST`.0.
pub(crate) const LATEST: u8 = 6;

#[derive(Clone, Copy)]
pub(crate) enum Type {
    Text,
    Integer,
    Boolean,
    Object(&'static [Field]),
    List(&'static Type, Key),
    /// Accepted without a look inside.
    Opaque,
}

/// The identity of a list's items, for merging and for finding duplicates.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Key {
    /// Items are appended, and may repeat.
    None,
    /// The item itself.
    Value,
    Field(&'static str),
    /// A partition's number, or else its label.
    Partition,
}

#[derive(Clone, Copy)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) kind: Type,
    /// The minor version that introduced the key.
    pub(crate) since: u8,
    pub(crate) butane_only: bool,
    /// Lists of one namespace share their keys, as files, directories and links do.
    pub(crate) namespace: &'static str,
}

impl Key {
    pub(crate) fn of(self, item: &Value) -> Option<String> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        match self {
            Self::None => None,
            Self::Value => Some(text(item)),
            Self::Field(name) => Some(text(&item[name])),
            Self::Partition => Some(match item["number"].as_i64() {
                Some(number) if number != 0 => format!("number {number}"),
                _ => format!("label {}", text(&item["label"])),
            }),
        }
    }
}

/// Returns Butane's spelling of an Ignition key.
pub(crate) fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.replace("MiB", "Mib").chars() {
        if letter.is_ascii_uppercase() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

impl Field {
    const fn since(mut self, minor: u8) -> Self {
        self.since = minor;
        self
    }

    const fn butane(mut self) -> Self {
        self.butane_only = true;
        self
    }

    const fn shares(mut self, namespace: &'static str) -> Self {
        self.namespace = namespace;
        self
    }
}

const fn field(name: &'static str, kind: Type) -> Field {
    Field { name, kind, since: 0, butane_only: false, namespace: name }
}

const fn text(name: &'static str) -> Field {
    field(name, Type::Text)
}

const fn integer(name: &'static str) -> Field {
    field(name, Type::Integer)
}

const fn boolean(name: &'static str) -> Field {
    field(name, Type::Boolean)
}

const fn object(name: &'static str, fields: &'static [Field]) -> Field {
    field(name, Type::Object(fields))
}

const fn texts(name: &'static str, key: Key) -> Field {
    field(name, Type::List(&Type::Text, key))
}

const fn list(name: &'static str, item: &'static Type, key: &'static str) -> Field {
    field(name, Type::List(item, Key::Field(key)))
}

pub(crate) const CONFIG: &[Field] = &[
    text("variant").butane(),
    text("version").butane(),
    object("ignition", IGNITION),
    object("kernelArguments", KERNEL_ARGUMENTS).since(3),
    object("passwd", &[list("users", &USER, "name"), list("groups", &GROUP, "name")]),
    object("storage", STORAGE),
    object("systemd", &[list("units", &UNIT, "name")]),
    field("bootDevice", Type::Opaque).butane().since(2),
    field("grub", Type::Opaque).butane().since(4),
];

const IGNITION: &[Field] = &[
    text("version"),
    object("config", &[list("merge", &REFERENCE, "source"), field("replace", REFERENCE)]),
    object("timeouts", &[integer("httpResponseHeaders"), integer("httpTotal")]),
    object("security", &[object("tls", &[list("certificateAuthorities", &REFERENCE, "source")])]),
    object("proxy", &[text("httpProxy"), text("httpsProxy"), texts("noProxy", Key::Value)])
        .since(1),
];

const KERNEL_ARGUMENTS: &[Field] = &[
    texts("shouldExist", Key::Value).shares("arguments"),
    texts("shouldNotExist", Key::Value).shares("arguments"),
];

const fn resource(compression_since: u8) -> [Field; 6] {
    const HEADER: Type = Type::Object(&[text("name"), text("value")]);
    const VERIFICATION: &[Field] = &[text("hash")];
    [
        text("source"),
        text("compression").since(compression_since),
        list("httpHeaders", &HEADER, "name").since(1),
        object("verification", VERIFICATION),
        text("inline").butane().since(compression_since),
        text("local").butane().since(1),
    ]
}

const CONTENTS: Type = Type::Object(&resource(0));
const REFERENCE: Type = Type::Object(&resource(1));
const OWNER: &[Field] = &[integer("id"), text("name")];

const STORAGE: &[Field] = &[
    list("disks", &DISK, "device"),
    list("raid", &RAID, "name"),
    list("luks", &LUKS, "name").since(2),
    list("filesystems", &FILESYSTEM, "device"),
    list("directories", &DIRECTORY, "path").shares("nodes"),
    list("files", &FILE, "path").shares("nodes"),
    list("links", &LINK, "path").shares("nodes"),
    field("trees", Type::List(&TREE, Key::None)).butane().since(1),
];

const DISK: Type = Type::Object(&[
    text("device"),
    boolean("wipeTable"),
    field("partitions", Type::List(&PARTITION, Key::Partition)),
]);

const PARTITION: Type = Type::Object(&[
    text("label"),
    integer("number"),
    integer("sizeMiB"),
    integer("startMiB"),
    text("typeGuid"),
    text("guid"),
    boolean("wipePartitionEntry"),
    boolean("shouldExist"),
    boolean("resize").since(2),
]);

const RAID: Type = Type::Object(&[
    text("name"),
    text("level"),
    texts("devices", Key::Value),
    integer("spares"),
    texts("options", Key::None),
]);

const LUKS: Type = Type::Object(&[
    text("name"),
    text("device"),
    field("keyFile", REFERENCE),
    text("label"),
    text("uuid"),
    texts("options", Key::None),
    boolean("discard").since(4),
    texts("openOptions", Key::Value).since(4),
    boolean("wipeVolume"),
    object("clevis", CLEVIS),
    object("cex", &[boolean("enabled")]).since(5),
]);

const CLEVIS: &[Field] = &[
    list("tang", &TANG, "url"),
    boolean("tpm2"),
    integer("threshold"),
    object("custom", &[text("pin"), text("config"), boolean("needsNetwork")]),
];

const TANG: Type = Type::Object(&[text("url"), text("thumbprint"), text("advertisement").since(4)]);

const FILESYSTEM: Type = Type::Object(&[
    text("device"),
    text("format"),
    text("path"),
    boolean("wipeFilesystem"),
    text("label"),
    text("uuid"),
    texts("options", Key::None),
    texts("mountOptions", Key::None).since(1),
    boolean("withMountUnit").butane().since(1),
]);

const FILE: Type = Type::Object(&[
    text("path"),
    boolean("overwrite"),
    object("user", OWNER),
    object("group", OWNER),
    integer("mode"),
    field("contents", CONTENTS),
    field("append", Type::List(&CONTENTS, Key::None)),
]);

const DIRECTORY: Type = Type::Object(&[
    text("path"),
    boolean("overwrite"),
    object("user", OWNER),
    object("group", OWNER),
    integer("mode"),
]);

const LINK: Type = Type::Object(&[
    text("path"),
    boolean("overwrite"),
    object("user", OWNER),
    object("group", OWNER),
    text("target"),
    boolean("hard"),
]);

const TREE: Type = Type::Object(&[
    text("local"),
    text("path"),
    object("user", OWNER).since(6),
    object("group", OWNER).since(6),
    integer("fileMode").since(6),
    integer("dirMode").since(6),
]);

const UNIT: Type = Type::Object(&[
    text("name"),
    boolean("enabled"),
    boolean("mask"),
    text("contents"),
    text("contentsLocal").butane().since(4),
    list("dropins", &DROPIN, "name"),
]);

const DROPIN: Type =
    Type::Object(&[text("name"), text("contents"), text("contentsLocal").butane().since(4)]);

const USER: Type = Type::Object(&[
    text("name"),
    text("passwordHash"),
    texts("sshAuthorizedKeys", Key::Value),
    texts("sshAuthorizedKeysLocal", Key::None).butane().since(4),
    integer("uid"),
    text("gecos"),
    text("homeDir"),
    boolean("noCreateHome"),
    text("primaryGroup"),
    texts("groups", Key::Value),
    boolean("noUserGroup"),
    boolean("noLogInit"),
    text("shell"),
    boolean("shouldExist").since(2),
    boolean("system"),
]);

const GROUP: Type = Type::Object(&[
    text("name"),
    integer("gid"),
    text("passwordHash"),
    boolean("shouldExist").since(2),
    boolean("system"),
]);
