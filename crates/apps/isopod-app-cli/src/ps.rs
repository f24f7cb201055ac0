//! `compose ps`, and the table that `up` ends with.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_commands::flags::{CLUSTER, PROJECT};
use isopod_compose::labels;
use isopod_compose_executor::{Labeled, all_containers};
use isopod_docker_cli::args::{Flag, Parsed, boolean, list, reparse, spell, switch_on, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::container::container_row;
use isopod_docker_cli::output::{Columns, Listing, align, format_flags, print_rows, stdout};
use isopod_docker_cli::session::Session;
use isopod_docker_types::{ContainerSummary, Port};
use isopod_template::Value;

use super::cluster::{self, Location};

static FLAGS: &[Flag] = &[
    boolean("all", 'a', "Show stopped and one-off containers too"),
    boolean("quiet", 'q', "Print IDs only"),
    boolean("services", ' ', "Print service names only"),
    typed("filter", ' ', "filter", "Filter the list: status=STATE"),
    list("status", ' ', "Filter by state, such as running or exited (repeatable)"),
    boolean("no-trunc", ' ', "Do not truncate output"),
    switch_on("orphans", ' ', "Include containers of services that are not in the compose file"),
];

static COLUMNS: Columns = Columns {
    type_name: "*formatter.ContainerContext",
    titles: &[
        ("Command", "COMMAND"),
        ("CreatedAt", "CREATED AT"),
        ("ExitCode", "EXIT CODE"),
        ("Health", "HEALTH"),
        ("ID", "CONTAINER ID"),
        ("Image", "IMAGE"),
        ("Labels", "LABELS"),
        ("Mounts", "MOUNTS"),
        ("Name", "NAME"),
        ("Names", "NAMES"),
        ("Networks", "NETWORKS"),
        ("Ports", "PORTS"),
        ("Project", "PROJECT"),
        ("RunningFor", "CREATED"),
        ("Service", "SERVICE"),
        ("State", "STATE"),
        ("Status", "STATUS"),
    ],
    // The default table is `rows`.
    table: "",
};

pub(super) static PS: Command = Command {
    names: &["compose ps"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "List the containers of a project",
    examples: &[("compose ps", "List services, states and addresses")],
    flags: &[FLAGS, &format_flags(), PROJECT, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

/// The part of the client's `config.json` that concerns this command.
#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct UserConfig {
    ps_format: String,
}

/// Adds the user's `psFormat` to flags that choose no format.
fn with_default_format(session: &Session, flags: Parsed) -> Result<Parsed> {
    if flags.given("format") || flags.given("output") {
        return Ok(flags);
    }
    let UserConfig { ps_format } = session.read_config()?;
    if ps_format.is_empty() {
        return Ok(flags);
    }

    let mut words = spell(&flags, PS.flags);
    words.push(format!("--format={ps_format}"));
    reparse(PS.flags, &words, flags.operands.clone())
}

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let flags = with_default_format(&session, flags)?;
    let listing = Listing::from_flags(&flags, COLUMNS.table)?;
    let (project, services, found) =
        match cluster::locate(&session, &flags, &flags.operands).await? {
            Location::Engine(project, services) => {
                let found = all_containers(&session.client, &project.name).await?;
                (project, services, found)
            }
            Location::Cluster(found) => (found.project, found.services, found.listing.containers),
        };
    let mut states: Vec<&str> = flags.list("status").iter().map(String::as_str).collect();
    for filter in flags.list("filter") {
        match filter.split_once('=') {
            Some(("status", state)) => states.push(state),
            _ => bail!("invalid filter {filter:?}: expected status=STATE"),
        }
    }
    let all = flags.on("all") || !states.is_empty();
    let mut listed = select(found, &services, all);
    listed.retain(|container| states.is_empty() || states.contains(&container.state.as_str()));
    if flags.off("orphans") {
        listed.retain(|container| project.services.contains_key(container.service()));
    }
    let text = match &listing {
        _ if flags.on("quiet") => {
            listed.iter().map(|container| format!("{}\n", container.id)).collect()
        }
        _ if flags.on("services") => {
            let mut services: Vec<&str> = listed.iter().map(Labeled::service).collect();
            services.dedup();
            services.iter().map(|name| format!("{name}\n")).collect()
        }
        Listing::Table(template) if template.is_empty() => rows(&session, &listed, Ports::Mappings),
        _ => {
            let documents: Vec<Value> = listed
                .iter()
                .map(|container| {
                    document(container, !flags.on("no-trunc") && !matches!(listing, Listing::Json))
                })
                .collect();
            return print_rows(&COLUMNS, &listing, &documents).map(|()| 0);
        }
    };
    stdout().write_all(text.as_bytes()).context("write to standard output")?;
    Ok(0)
}

/// Returns the fields of `ps`, with those that docker compose adds.
fn document(container: &ContainerSummary, truncate: bool) -> Value {
    // `Up 2 minutes (healthy)`, `Exited (3) 1 second ago`
    let inner = container.status.split_once('(').and_then(|(_, rest)| rest.split_once(')'));
    let inner = inner.map_or("", |(inner, _)| inner);
    let health =
        if container.state == "running" { inner.trim_start_matches("health: ") } else { "" };
    let map = |fields: Vec<(&str, Value)>| {
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect::<Vec<_>>()
    };
    let mut ports = Vec::from_iter(&container.ports);
    ports.sort_by_key(|port| (&port.ip, port.private_port, port.public_port, &port.kind));
    let publishers = ports.into_iter().map(|port| {
        Value::Map(map(vec![
            ("URL", Value::text(&port.ip)),
            ("TargetPort", Value::Int(port.private_port.into())),
            ("PublishedPort", Value::Int(port.public_port.into())),
            ("Protocol", Value::text(&port.kind)),
        ]))
    });
    let mut fields = map(vec![
        ("Name", Value::text(container.name())),
        ("Project", Value::text(container.label(labels::PROJECT))),
        ("Service", Value::text(container.service())),
        ("Command", Value::text(&container.command)),
        ("Created", Value::Int(container.created)),
        ("Health", Value::text(health)),
        ("ExitCode", Value::Int(inner.parse().unwrap_or(0))),
        ("Publishers", Value::List(publishers.collect())),
    ]);
    if let Value::Map(mut common) = container_row(container, truncate) {
        // Sizes are not requested from the engine.
        common.retain(|(name, _)| name != "Size" && fields.iter().all(|(own, _)| own != name));
        fields.append(&mut common);
    }
    Value::Map(fields)
}

fn select(
    mut found: Vec<ContainerSummary>,
    services: &[String],
    all: bool,
) -> Vec<ContainerSummary> {
    found.retain(|container| {
        services.is_empty() || services.iter().any(|name| name == container.service())
    });
    found.retain(|container| {
        all || !(container.is_one_off() || matches!(container.state.as_str(), "exited" | "created"))
    });
    found
}

/// Services that run, and where they answer.
pub(super) async fn table(session: &Session, project: &str, services: &[String]) -> Result<String> {
    let found = all_containers(&session.client, project).await?;
    Ok(rows(session, &select(found, services, false), Ports::UrlsOnly))
}

/// The columns in which a table shows ports.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ports {
    UrlsOnly,
    /// A further column has docker compose's `0.0.0.0:8080->80/tcp`.
    Mappings,
}

fn rows(session: &Session, containers: &[ContainerSummary], ports: Ports) -> String {
    let machine = session.client.endpoint.ssh_host().unwrap_or("localhost");
    let mut text = "SERVICE\tCONTAINER\tSTATUS\tURL".to_owned();
    text += if ports == Ports::Mappings { "\tPORTS\n" } else { "\n" };

    for container in containers {
        let mut urls: Vec<String> = container
            .ports
            .iter()
            .filter(|port| port.public_port != 0)
            .map(|port| url(port, machine))
            .collect();
        urls.sort();
        urls.dedup();
        text += &format!(
            "{}\t{}\t{}\t{}",
            container.service(),
            container.name(),
            container.status,
            urls.join(" ")
        );
        if ports == Ports::Mappings
            && let Value::Map(fields) = container_row(container, false)
            && let Some((_, Value::Text(mappings))) =
                fields.iter().find(|(name, _)| name == "Ports")
        {
            text += &format!("\t{mappings}");
        }
        text.push('\n');
    }
    align(&text)
}

/// The usual ports of FTP, SSH, SMTP, DNS, IMAP, MQTT, MySQL, PostgreSQL, AMQP, Redis and MongoDB.
/// Any other is taken for a web server's.
const OTHER_PROTOCOLS: [u16; 14] =
    [21, 22, 25, 465, 587, 53, 143, 993, 1883, 3306, 5432, 5672, 6379, 27017];

/// Returns the address of a published port of a machine.
fn url(port: &Port, machine: &str) -> String {
    let address = match port.ip.as_str() {
        "" | "0.0.0.0" | "::" => machine,
        address => address,
    };
    let host = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
    let scheme = match (port.kind.as_str(), port.private_port) {
        ("tcp", 443 | 8443) => "https",
        ("tcp", number) if !OTHER_PROTOCOLS.contains(&number) => "http",
        (kind, _) => kind,
    };
    format!("{scheme}://{host}:{}", port.public_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_gets_the_scheme_that_it_probably_speaks() {
        for (kind, private_port, scheme) in
            [("tcp", 3000, "http"), ("tcp", 443, "https"), ("tcp", 22, "tcp"), ("udp", 80, "udp")]
        {
            let port = Port { kind: kind.into(), private_port, public_port: 1, ..Port::default() };
            assert_eq!(url(&port, "a"), format!("{scheme}://a:1"));
        }
    }
}
