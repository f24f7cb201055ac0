//! Commands about volumes.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_base::units::human_size;
use isopod_docker_types::{Volume, VolumeCreateRequest, VolumeListResponse};

use crate::args::{Flag, Parsed, boolean, list, text, typed};
use crate::commands::{Command, Names, Operands};
use crate::output::{Columns, Listing, format_flags, print_rows, stderr, stdout};
use crate::session::{Session, answered};
use crate::system::{Kind, inspect_all};
use crate::template::Value;
use isopod_client::api::optional;
use isopod_client::{Payload, filters, query, segment};

static CREATE_FLAGS: &[Flag] = &[text("driver", 'd', "Volume driver").default("local")];

static NEW_FLAGS: &[Flag] = &[
    list("label", ' ', "Label (KEY=VALUE)"),
    list("opt", 'o', "Driver option, such as type=tmpfs").named("map"),
];

static LIST_FLAGS: &[Flag] = &[
    typed("filter", 'f', "filter", "Filter, e.g. dangling=true or label=a"),
    boolean("quiet", 'q', "Show only names"),
];

static FORMAT: [Flag; 2] = format_flags();

static INSPECT_FLAGS: &[Flag] = &[
    text("format", 'f', "Output format: 'json' or a Go template"),
    text("output", 'o', "Output format: json"),
];

static REMOVE_FLAGS: &[Flag] = &[boolean("force", 'f', "Ignore volumes that do not exist")];

/// All of them.
pub(crate) const COMMANDS: &[&Command] =
    &[&CREATE, &CLONE, &SNAPSHOT, &LIST, &INSPECT, &REMOVE, &crate::prune::VOLUMES];

static CREATE: Command = Command {
    names: &["volume create"],
    usage: "[OPTIONS] [VOLUME]",
    summary: "Create a volume",
    examples: &[
        ("volume create data", "Create a volume"),
        ("volume create -o type=tmpfs -o device=tmpfs -o o=size=64m fast", "Create a tmpfs volume"),
        ("volume create -o size=10g bounded", "Create a volume with a size limit"),
    ],
    flags: &[CREATE_FLAGS, NEW_FLAGS],
    operands: Operands::AtMost(1),
    run: |session, flags| Box::pin(create(session, flags)),
    ..Command::DEFAULT
};

static CLONE: Command = Command {
    names: &["volume clone"],
    usage: "[OPTIONS] VOLUME NEW",
    summary: "Make a point-in-time copy of a volume, pausing containers that write to it",
    examples: &[("volume clone data trial", "Clone a volume")],
    flags: &[NEW_FLAGS],
    operands: Operands::Exactly(2),
    complete: Names::Volumes,
    run: |session, flags| Box::pin(copy(session, flags, false)),
    ..Command::DEFAULT
};

static SNAPSHOT: Command = Command {
    names: &["volume snapshot"],
    usage: "[OPTIONS] VOLUME NEW",
    summary: "Make a read-only clone of a volume",
    examples: &[("volume snapshot data monday", "Take a snapshot")],
    flags: &[NEW_FLAGS],
    operands: Operands::Exactly(2),
    complete: Names::Volumes,
    run: |session, flags| Box::pin(copy(session, flags, true)),
    ..Command::DEFAULT
};

static LIST: Command = Command {
    names: &["volume ls", "volume list"],
    summary: "List volumes",
    examples: &[("volume ls --filter dangling=true", "List unused volumes")],
    flags: &[LIST_FLAGS, &FORMAT],
    run: |session, flags| Box::pin(list_volumes(session, flags)),
    ..Command::DEFAULT
};

static INSPECT: Command = Command {
    names: &["volume inspect"],
    usage: "[OPTIONS] VOLUME [VOLUME...]",
    summary: "Show detailed information about volumes",
    examples: &[("volume inspect -f '{{.Mountpoint}}' data", "Show the mount point")],
    flags: &[INSPECT_FLAGS],
    operands: Operands::AtLeast(1),
    complete: Names::Volumes,
    run: |session, flags| Box::pin(inspect_all(session, flags, &[Kind::Volume])),
    ..Command::DEFAULT
};

static REMOVE: Command = Command {
    names: &["volume rm", "volume remove"],
    usage: "[OPTIONS] VOLUME [VOLUME...]",
    summary: "Remove volumes that no container uses",
    examples: &[("volume rm data", "Remove a volume")],
    flags: &[REMOVE_FLAGS],
    operands: Operands::AtLeast(1),
    complete: Names::Volumes,
    run: |session, flags| Box::pin(remove(session, flags)),
    ..Command::DEFAULT
};

/// Columns of volumes.
pub(crate) const VOLUME_COLUMNS: Columns = Columns {
    type_name: "*formatter.volumeContext",
    titles: &[
        ("Name", "VOLUME NAME"),
        ("Driver", "DRIVER"),
        ("Scope", "SCOPE"),
        ("Mountpoint", "MOUNTPOINT"),
        ("Labels", "LABELS"),
        ("Links", "LINKS"),
        ("Size", "SIZE"),
        ("Group", "GROUP"),
        ("Availability", "AVAILABILITY"),
        ("Status", "STATUS"),
    ],
    table: "{{.Driver}}\t{{.Name}}",
};

async fn create(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let driver = flags.get("driver").unwrap_or("local").to_owned();
    make(&session, &VolumeCreateRequest { driver, ..request(&flags) }).await
}

async fn copy(session: Rc<Session>, flags: Parsed, read_only: bool) -> Result<i32> {
    let mut body = request(&flags);
    // The engine would answer with the one that it has, and an old copy would pass for a new one.
    if optional(session.client.volumes().inspect(&body.name).await)?.is_some() {
        bail!("volume {} exists: choose another name, or remove it first", body.name);
    }
    body.driver_opts.insert("from".into(), flags.operands[0].clone());
    if read_only {
        body.driver_opts.insert("readonly".into(), "true".into());
    }
    make(&session, &body).await
}

/// For the volume that the last operand names.
fn request(flags: &Parsed) -> VolumeCreateRequest {
    let pairs = |name: &str| {
        flags
            .list(name)
            .iter()
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    };
    VolumeCreateRequest {
        driver_opts: pairs("opt"),
        labels: pairs("label"),
        name: flags.operands.last().cloned().unwrap_or_default(),
        ..VolumeCreateRequest::default()
    }
}

async fn make(session: &Session, body: &VolumeCreateRequest) -> Result<i32> {
    let volume: Volume = session.client.post("/volumes/create", body).await?;
    writeln!(stdout(), "{}", volume.name).context("write to standard output")?;
    Ok(0)
}

async fn list_volumes(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let listing = Listing::from_flags(&flags, VOLUME_COLUMNS.table)?;
    let path = format!("/volumes{}", query(&[("filters", &filters(flags.list("filter")))]));
    let mut answer: VolumeListResponse = session.client.get(&path).await?;
    for warning in &answer.warnings {
        writeln!(stderr(), "WARNING: {warning}").context("write to standard error")?;
    }
    answer.volumes.sort_by(|a, b| a.name.cmp(&b.name));
    if flags.on("quiet") && !flags.given("format") && !flags.given("output") {
        for volume in &answer.volumes {
            writeln!(stdout(), "{}", volume.name).context("write to standard output")?;
        }
        return Ok(0);
    }
    let rows: Vec<Value> = answer.volumes.iter().map(volume_row).collect();
    print_rows(&VOLUME_COLUMNS, &listing, &rows)?;
    Ok(0)
}

/// A volume as a row.
pub(crate) fn volume_row(volume: &Volume) -> Value {
    let labels: Vec<String> =
        volume.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let usage = volume.usage_data.as_ref();
    let known = |number: Option<i64>| number.and_then(|number| u64::try_from(number).ok());
    let size = known(usage.map(|usage| usage.size));
    let links = known(usage.map(|usage| usage.ref_count));
    let none = || "N/A".to_owned();
    let fields = [
        ("Availability", none()),
        ("Driver", volume.driver.clone()),
        ("Group", none()),
        ("Labels", labels.join(",")),
        ("Links", links.map_or_else(none, |links| links.to_string())),
        ("Mountpoint", volume.mountpoint.clone()),
        ("Name", volume.name.clone()),
        ("Scope", volume.scope.clone()),
        ("Size", size.map_or_else(none, human_size)),
        ("Status", none()),
    ];
    let mut row: Vec<(String, Value)> =
        fields.into_iter().map(|(name, text)| (name.to_owned(), Value::Text(text))).collect();
    let lookup = volume.labels.iter().map(|(key, value)| (key.clone(), Value::text(value)));
    row.push(("Label".to_owned(), Value::Lookup(lookup.collect())));
    Value::Map(row)
}

async fn remove(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let force = flags.on("force");
    let mut code = 0;
    for name in &flags.operands {
        let path = format!(
            "/volumes/{}{}",
            segment(name),
            query(&[("force", if force { "1" } else { "" })])
        );
        match session.client.call(Method::DELETE, &path, Payload::Empty).await {
            Err(error) if !(force && answered(&error, 404)) => {
                code = 1;
                writeln!(stderr(), "{}", isopod_base::chain(&error))
                    .context("write to standard error")?;
            }
            _ => writeln!(stdout(), "{name}").context("write to standard output")?,
        }
    }
    Ok(code)
}
