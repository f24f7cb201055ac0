//! `config`: the commands that show and change kubeconfig files.

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_command::{Flag, Operands, Parsed, boolean, text};
use isopod_kube_client::{Key, Object, Resource};
use serde_json::{Value, json};

use crate::kubeconfig::{FILE_MEMBERS, KINDS, Kubeconfig, find};
use crate::printer::Printer;
use crate::session::Target;
use crate::{Action, get, notice, say};

const FILE: &[Flag] = &[text("kubeconfig", ' ', "Path of the kubeconfig")];
const EMBED: &[Flag] = &[boolean("embed-certs", ' ', "Store the files' contents, not their paths")];
const CONTEXT: &[Flag] = &[
    text("cluster", ' ', "Cluster of the context"),
    text("namespace", 'n', "Namespace of the context"),
    text("user", ' ', "User of the context"),
];
const CLUSTER: &[Flag] = &[
    text("certificate-authority", ' ', "File of the CA's certificate"),
    boolean("insecure-skip-tls-verify", ' ', "Accept any certificate of the server"),
    text("proxy-url", ' ', "URL of a proxy, which only Kubernetes' kubectl can use"),
    text("server", ' ', "URL of the server"),
    text("tls-server-name", ' ', "Name to verify in place of the URL's host"),
];
const USER: &[Flag] = &[
    text("client-certificate", ' ', "File of the certificate"),
    text("client-key", ' ', "File of the private key"),
    text("password", ' ', "Password for basic authentication"),
    text("token", ' ', "Bearer token"),
    text("username", ' ', "Name for basic authentication"),
];

pub(crate) static COMMANDS: &[&Action] = &[
    &Action {
        names: &["config view"],
        summary: "Print the merged kubeconfig",
        flags: &[
            FILE,
            &[
                text("context", ' ', "With --minify, the context to keep"),
                boolean("flatten", ' ', "Embed the files that it names; implies --raw"),
                boolean("minify", ' ', "Keep only what the current context uses"),
                text(
                    "output",
                    'o',
                    "Format: yaml, json, jsonpath=TEMPLATE or go-template=TEMPLATE",
                ),
                boolean("raw", ' ', "Show keys, tokens and certificates"),
            ],
        ],
        run: |(), flags| view(&flags),
        ..Action::DEFAULT
    },
    &Action {
        names: &["config current-context"],
        summary: "Print the name of the current context",
        flags: &[FILE],
        run: |(), flags| {
            say(Kubeconfig::read(&flags)?
                .current_context()
                .context("current-context is not set")?)
        },
        ..Action::DEFAULT
    },
    &Action {
        names: &["config get-contexts"],
        usage: "[NAME...]",
        summary: "List contexts",
        flags: &[
            FILE,
            &[
                boolean("no-headers", ' ', "Leave out the table's header"),
                text("output", 'o', "Format: name"),
            ],
        ],
        operands: Operands::AtLeast(0),
        run: |(), flags| get_contexts(&flags),
        ..Action::DEFAULT
    },
    &Action {
        names: &["config get-clusters"],
        summary: "List the names of clusters",
        flags: &[FILE],
        run: |(), flags| get_names(&flags, "clusters"),
        ..Action::DEFAULT
    },
    &Action {
        names: &["config get-users"],
        summary: "List the names of users",
        flags: &[FILE],
        run: |(), flags| get_names(&flags, "users"),
        ..Action::DEFAULT
    },
    &Action {
        names: &["config use-context", "config use"],
        summary: "Set the current context",
        run: |(), flags| use_context(&flags),
        ..NAMED
    },
    &Action {
        names: &["config set-context"],
        usage: "NAME|--current",
        summary: "Create or change a context",
        flags: &[FILE, CONTEXT, &[boolean("current", ' ', "Change the current context")]],
        operands: Operands::AtMost(1),
        run: |(), flags| set_context(&flags),
        ..NAMED
    },
    &Action {
        names: &["config set-cluster"],
        summary: "Create or change a cluster",
        flags: &[FILE, CLUSTER, EMBED],
        run: |(), flags| {
            set(&flags, "cluster", &flags.operands[0], CLUSTER)?;
            say(format!("Cluster {:?} set.", flags.operands[0]))
        },
        ..NAMED
    },
    &Action {
        names: &["config set-credentials"],
        summary: "Create or change a user",
        flags: &[FILE, USER, EMBED],
        run: |(), flags| {
            set(&flags, "user", &flags.operands[0], USER)?;
            say(format!("User {:?} set.", flags.operands[0]))
        },
        ..NAMED
    },
    &Action {
        names: &["config rename-context"],
        usage: "NAME NEW-NAME",
        summary: "Rename a context",
        operands: Operands::Exactly(2),
        run: |(), flags| rename_context(&flags),
        ..NAMED
    },
    &Action {
        names: &["config delete-context"],
        summary: "Delete a context",
        run: |(), flags| delete(&flags, "context"),
        ..NAMED
    },
    &Action {
        names: &["config delete-cluster"],
        summary: "Delete a cluster",
        run: |(), flags| delete(&flags, "cluster"),
        ..NAMED
    },
    &Action {
        names: &["config delete-user"],
        summary: "Delete a user",
        run: |(), flags| delete(&flags, "user"),
        ..NAMED
    },
    &Action {
        names: &["config unset"],
        usage: "current-context|LIST.NAME[.MEMBER]",
        summary: "Remove an entry or one of its settings",
        run: |(), flags| unset(&flags),
        ..NAMED
    },
];

const NAMED: Action =
    Action { usage: "NAME", flags: &[FILE], operands: Operands::Exactly(1), ..Action::DEFAULT };

fn view(flags: &Parsed) -> Result<()> {
    let mut document = Kubeconfig::read(flags)?.merged(flags.on("flatten"));
    if flags.on("minify") {
        minify(&mut document, flags.get("context"))?;
    }
    for kind in KINDS {
        for entry in document[format!("{kind}s")].as_array_mut().into_iter().flatten() {
            if flags.on("flatten") {
                embed_files(&mut entry[kind], |_| true)?;
            } else if !flags.on("raw") {
                redact(&mut entry[kind]);
            }
        }
    }

    let printer = Printer::from_flags(flags)?.unwrap_or(Printer::Document("yaml".into(), false));
    let resource = Resource::fixed("v1", "Config", "configs", false);
    printer.print(vec![(Target { resource, key: Key::new("", "") }, document)], true)
}

fn minify(document: &mut Value, context: Option<&str>) -> Result<()> {
    let name = context.unwrap_or(document["current-context"].text()).to_owned();
    ensure!(!name.is_empty(), "current-context must exist in order to minify");
    let context = find(document, "context", &name).cloned();
    let context = context.with_context(|| format!("cannot locate context {name}"))?;

    for kind in KINDS {
        let kept = if kind == "context" { &name } else { context[kind].text() };
        if let Some(entries) = document[format!("{kind}s")].as_array_mut() {
            entries.retain(|entry| entry["name"] == kept);
        }
    }
    document["current-context"] = name.into();
    Ok(())
}

fn redact(settings: &mut Value) {
    for (name, value) in settings.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "token" | "password" => *value = "REDACTED".into(),
            name if name.ends_with("-data") => *value = "DATA+OMITTED".into(),
            _ => {}
        }
    }
}

/// Replaces the paths of the chosen members by the files' contents.
fn embed_files(settings: &mut Value, is_chosen: impl Fn(&str) -> bool) -> Result<()> {
    let Some(settings) = settings.as_object_mut() else { return Ok(()) };
    for member in FILE_MEMBERS.into_iter().filter(|member| is_chosen(member)) {
        if let Some(Value::String(path)) = settings.remove(member).filter(|path| path != "") {
            let bytes = std::fs::read(&path).with_context(|| format!("cannot read {path}"))?;
            settings.insert(format!("{member}-data"), STANDARD.encode(bytes).into());
        }
    }
    Ok(())
}

fn get_contexts(flags: &Parsed) -> Result<()> {
    let document = Kubeconfig::read(flags)?.merged(false);
    for name in &flags.operands {
        find(&document, "context", name).with_context(|| format!("context {name} not found"))?;
    }
    let is_named = |entry: &&Value| {
        flags.operands.is_empty() || flags.operands.iter().any(|name| entry["name"] == **name)
    };
    let mut entries = document["contexts"].items().iter().filter(is_named);
    match flags.get("output") {
        Some("name") => return entries.try_for_each(|entry| say(entry["name"].text())),
        Some(other) => bail!("--output {other} is not available in kubectl config get-contexts"),
        None => {}
    }

    let mut lines = vec!["CURRENT\tNAME\tCLUSTER\tAUTHINFO\tNAMESPACE".to_owned()];
    for entry in entries {
        let mark = if entry["name"] == document["current-context"] { "*" } else { " " };
        let settings = ["cluster", "user", "namespace"].map(|name| entry["context"][name].text());
        lines.push(format!("{mark}\t{}\t{}", entry["name"].text(), settings.join("\t")));
    }
    say(get::table(&lines[usize::from(flags.on("no-headers"))..]))
}

fn get_names(flags: &Parsed, list: &str) -> Result<()> {
    let document = Kubeconfig::read(flags)?.merged(false);
    say("NAME")?;
    document[list].items().iter().try_for_each(|entry| say(entry["name"].text()))
}

fn use_context(flags: &Parsed) -> Result<()> {
    let name = &flags.operands[0];
    let mut kubeconfig = Kubeconfig::read(flags)?;
    let exists = kubeconfig.file_with("context", name).is_some();
    ensure!(exists, "no context exists with the name: {name:?}");

    let file = kubeconfig.default_file();
    file.document["current-context"] = name.as_str().into();
    file.save()?;
    say(format!("Switched to context {name:?}."))
}

fn set_context(flags: &Parsed) -> Result<()> {
    let kubeconfig = Kubeconfig::read(flags)?;
    let name = match (flags.operands.first(), flags.on("current")) {
        (Some(name), false) => name,
        (None, true) => kubeconfig.current_context().context("no current context is set")?,
        _ => bail!("you must specify either a context name or --current"),
    };
    let existed = set(flags, "context", name, CONTEXT)?;
    say(format!("Context {name:?} {}.", if existed { "modified" } else { "created" }))
}

/// Stores those of `members` that were given as flags. Returns whether the entry existed.
fn set(flags: &Parsed, kind: &str, name: &str, members: &[Flag]) -> Result<bool> {
    ensure!(!name.is_empty(), "you must specify a non-empty {kind} name");
    let mut kubeconfig = Kubeconfig::read(flags)?;
    let file = kubeconfig.file_for(kind, name);
    let before = find(&file.document, kind, name).cloned();

    let mut settings = before.as_ref().and_then(Value::as_object).cloned().unwrap_or_default();
    for member in members.iter().map(|flag| flag.long) {
        let Some(given) = flags.get(member) else { continue };
        let is_switch = member == "insecure-skip-tls-verify";
        settings.remove(member);
        if given.is_empty() || is_switch && !flags.on(member) {
            continue;
        }
        for rival in rivals(member) {
            settings.remove(*rival);
        }
        let value = match member {
            _ if is_switch => true.into(),
            _ if FILE_MEMBERS.contains(&member) => {
                std::path::absolute(given)?.to_string_lossy().into()
            }
            _ => given.into(),
        };
        settings.insert(member.to_owned(), value);
    }
    // kubectl writes these even if they are empty.
    for member in ["server", "cluster", "user"] {
        if members.iter().any(|flag| flag.long == member) {
            settings.entry(member).or_insert("".into());
        }
    }
    let mut settings = Value::from(settings);
    embed_files(&mut settings, |member| flags.on("embed-certs") && flags.given(member))?;

    file.edit_entries(kind, |entries| match entries.iter_mut().find(|it| it["name"] == name) {
        Some(entry) => entry[kind] = settings,
        None => entries.push(json!({"name": name, kind: settings})),
    });
    file.save()?;
    Ok(before.is_some())
}

/// Returns the settings that cannot stand beside a new one.
fn rivals(member: &str) -> &'static [&'static str] {
    match member {
        "certificate-authority" => &["certificate-authority-data", "insecure-skip-tls-verify"],
        "insecure-skip-tls-verify" => &["certificate-authority", "certificate-authority-data"],
        "client-certificate" => &["client-certificate-data"],
        "client-key" => &["client-key-data"],
        "token" => &["username", "password"],
        "username" | "password" => &["token"],
        _ => &[],
    }
}

fn rename_context(flags: &Parsed) -> Result<()> {
    let (old, new) = (flags.operands[0].as_str(), flags.operands[1].as_str());
    let mut kubeconfig = Kubeconfig::read(flags)?;
    let is_current = kubeconfig.current_context() == Some(old);
    let is_taken = kubeconfig.file_with("context", new).is_some();
    ensure!(!is_taken, "cannot rename the context {old:?}, the context {new:?} already exists");

    let file = kubeconfig.file_with("context", old);
    let file =
        file.with_context(|| format!("cannot rename the context {old:?}, it does not exist"))?;
    file.edit_entries("context", |entries| {
        entries.iter_mut().filter(|it| it["name"] == old).for_each(|it| it["name"] = new.into());
    });
    file.save()?;

    if is_current {
        let file = kubeconfig.default_file();
        file.document["current-context"] = new.into();
        file.save()?;
    }
    say(format!("Context {old:?} renamed to {new:?}."))
}

fn delete(flags: &Parsed, kind: &str) -> Result<()> {
    let name = flags.operands[0].as_str();
    let mut kubeconfig = Kubeconfig::read(flags)?;
    let is_current = kind == "context" && kubeconfig.current_context() == Some(name);

    let file = kubeconfig.file_with(kind, name);
    let file = file.with_context(|| format!("cannot delete {kind} {name}, it does not exist"))?;
    file.edit_entries(kind, |entries| entries.retain(|entry| entry["name"] != name));
    file.save()?;

    if is_current {
        notice(
            "warning: this removed your active context, use \"kubectl config use-context\" to select a different one",
        );
    }
    say(format!("deleted {kind} {name} from {}", file.path().display()))
}

fn unset(flags: &Parsed) -> Result<()> {
    let property = flags.operands[0].as_str();
    let mut kubeconfig = Kubeconfig::read(flags)?;
    if property == "current-context" {
        let file = kubeconfig.default_file();
        file.document[property] = "".into();
        file.save()?;
        return say(format!("Property {property:?} unset."));
    }

    let invalid = || format!("there is no property {property:?}; expected LIST.NAME[.MEMBER]");
    let (kind, rest) = property.split_once("s.").with_context(invalid)?;
    // A name may have dots too.
    let (name, member) = match kubeconfig.file_with(kind, rest) {
        Some(_) => (rest, ""),
        None => {
            rest.rsplit_once('.').filter(|(_, member)| !member.is_empty()).with_context(invalid)?
        }
    };
    let file = kubeconfig.file_with(kind, name).with_context(invalid)?;
    file.edit_entries(kind, |entries| {
        entries.retain(|entry| entry["name"] != name || !member.is_empty());
        for entry in entries.iter_mut().filter(|entry| entry["name"] == name) {
            entry[kind].as_object_mut().map(|settings| settings.remove(member));
        }
    });
    file.save()?;
    say(format!("Property {property:?} unset."))
}
