//! Commands about managed plugins.

use std::io::Write;
use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_client::{Payload, filters, image_path, query};
use isopod_docker_types::{Plugin, PluginPrivilege};

use crate::args::{Flag, Parsed, boolean, switch_on, text, typed};
use crate::commands::{Command, Names, Operands};
use crate::container::pack;
use crate::image::auth_header;
use crate::output::{Columns, Listing, Progress, ellipsis, format_flags, print_rows};
use crate::output::{sanitize, short_id, show_progress, stderr, stdout};
use crate::prompt::is_confirmed;
use crate::reference::{check, qualified, with_tag};
use crate::session::Session;
use crate::system::{Kind, inspect_all};
use crate::template::Value;

static PULL_FLAGS: &[Flag] = &[
    switch_on("disable-content-trust", ' ', "Ignored: content trust is not supported"),
    boolean("grant-all-permissions", ' ', "Grant the plugin's privileges without asking"),
];

static FORMAT: [Flag; 2] = format_flags();

/// All of them.
pub(crate) const COMMANDS: &[&Command] =
    &[&INSTALL, &UPGRADE, &CREATE, &LIST, &INSPECT, &SET, &ENABLE, &DISABLE, &REMOVE];

static INSTALL: Command = Command {
    names: &["plugin install"],
    usage: "[OPTIONS] PLUGIN [KEY=VALUE...]",
    summary: "Install a volume or log plugin from a registry, and enable it",
    examples: &[("plugin install --alias loki grafana/loki-docker-driver", "Install a log driver")],
    flags: &[
        &[
            text("alias", ' ', "Local name of the plugin"),
            boolean("disable", ' ', "Do not enable the plugin"),
        ],
        PULL_FLAGS,
    ],
    operands: Operands::AtLeast(1),
    run: |session, flags| Box::pin(install(session, flags)),
    ..Command::DEFAULT
};

static UPGRADE: Command = Command {
    names: &["plugin upgrade"],
    usage: "[OPTIONS] PLUGIN [REMOTE]",
    summary: "Upgrade a disabled plugin, and keep its settings and volumes",
    examples: &[("plugin upgrade loki", "Pull the plugin again")],
    flags: &[
        PULL_FLAGS,
        &[boolean("skip-remote-check", ' ', "Do not ask if REMOTE is not the plugin's reference")],
    ],
    operands: Operands::Between(1, 2),
    complete: Names::Plugins,
    run: |session, flags| Box::pin(upgrade(session, flags)),
    ..Command::DEFAULT
};

static CREATE: Command = Command {
    names: &["plugin create"],
    usage: "[OPTIONS] PLUGIN DIRECTORY",
    summary: "Create a plugin from a directory with config.json and rootfs",
    examples: &[("plugin create sshfs ./plugin", "Create a plugin")],
    flags: &[&[boolean("compress", ' ', "Ignored: the directory is sent uncompressed")]],
    operands: Operands::Exactly(2),
    run: |session, flags| Box::pin(create(session, flags)),
    ..Command::DEFAULT
};

static LIST: Command = Command {
    names: &["plugin ls", "plugin list"],
    summary: "List plugins",
    examples: &[("plugin ls --filter enabled=true", "List the plugins that run")],
    flags: &[
        &[
            typed("filter", 'f', "filter", "Filter, e.g. enabled=true or capability=logdriver"),
            boolean("no-trunc", ' ', "Do not truncate the output"),
            boolean("quiet", 'q', "Show only IDs"),
        ],
        &FORMAT,
    ],
    run: |session, flags| Box::pin(list(session, flags)),
    ..Command::DEFAULT
};

static INSPECT: Command = Command {
    names: &["plugin inspect"],
    usage: "[OPTIONS] PLUGIN [PLUGIN...]",
    summary: "Show detailed information about plugins",
    examples: &[("plugin inspect -f '{{.Settings.Env}}' loki", "Show the variables")],
    flags: &[&[
        text("format", 'f', "Output format: 'json' or a Go template"),
        text("output", 'o', "Output format: json"),
    ]],
    operands: Operands::AtLeast(1),
    complete: Names::Plugins,
    run: |session, flags| Box::pin(inspect_all(session, flags, &[Kind::Plugin])),
    ..Command::DEFAULT
};

static SET: Command = Command {
    names: &["plugin set"],
    usage: "PLUGIN KEY=VALUE [KEY=VALUE...]",
    summary: "Change the settings of a disabled plugin",
    examples: &[("plugin set sshfs DEBUG=1 state.source=/srv/sshfs", "Set a variable and a mount")],
    operands: Operands::AtLeast(2),
    complete: Names::Plugins,
    run: |session, flags| {
        Box::pin(async move {
            set(&session, &flags.operands[0], &flags.operands[1..]).await.map(|()| 0)
        })
    },
    ..Command::DEFAULT
};

static ENABLE: Command = Command {
    names: &["plugin enable"],
    usage: "[OPTIONS] PLUGIN",
    summary: "Start a plugin, now and at every boot",
    examples: &[("plugin enable loki", "Enable a plugin")],
    flags: &[&[typed("timeout", ' ', "int", "Seconds to wait for each response").default("30")]],
    operands: Operands::Exactly(1),
    complete: Names::Plugins,
    run: |session, flags| {
        Box::pin(async move {
            let timeout = flags.get("timeout").unwrap_or("30");
            if timeout.starts_with('-') {
                bail!("negative timeout {timeout} is invalid");
            }
            let action = format!("/enable{}", query(&[("timeout", timeout)]));
            for_each(&session, &flags, Method::POST, &action).await
        })
    },
    ..Command::DEFAULT
};

static DISABLE: Command = Command {
    names: &["plugin disable"],
    usage: "[OPTIONS] PLUGIN",
    summary: "Stop a plugin",
    examples: &[("plugin disable loki", "Disable a plugin")],
    flags: &[&[boolean("force", 'f', "Disable a plugin that is in use")]],
    operands: Operands::Exactly(1),
    complete: Names::Plugins,
    run: |session, flags| {
        Box::pin(async move {
            let action = format!("/disable{}", force(&flags));
            for_each(&session, &flags, Method::POST, &action).await
        })
    },
    ..Command::DEFAULT
};

static REMOVE: Command = Command {
    names: &["plugin rm", "plugin remove"],
    usage: "[OPTIONS] PLUGIN [PLUGIN...]",
    summary: "Remove plugins, with the data that they keep in their own files",
    examples: &[("plugin rm loki", "Remove a disabled plugin")],
    flags: &[&[boolean("force", 'f', "Remove a plugin that is enabled or in use")]],
    operands: Operands::AtLeast(1),
    complete: Names::Plugins,
    run: |session, flags| {
        Box::pin(async move { for_each(&session, &flags, Method::DELETE, &force(&flags)).await })
    },
    ..Command::DEFAULT
};

const COLUMNS: Columns = Columns {
    type_name: "*formatter.pluginContext",
    titles: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Description", "DESCRIPTION"),
        ("Enabled", "ENABLED"),
        ("PluginReference", "IMAGE"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.Description}}\t{{.Enabled}}",
};

async fn install(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let given = &flags.operands[0];
    check(given)?;
    let remote = with_tag(given);
    let path =
        format!("/plugins/pull{}", query(&[("remote", &remote), ("name", &flags.text("alias"))]));
    let name = pull(&session, &flags, &remote, &path).await?;

    // As with docker, a plugin that cannot be set up is not left half installed.
    if let Err(error) = set_up(&session, &flags, &name).await {
        let removed =
            session.client.call(Method::DELETE, &path_of(&name, ""), Payload::Empty).await;
        return Err(match removed {
            Ok(()) => error,
            Err(_) => error.context(format!("plugin {name} stays installed")),
        });
    }
    say(format_args!("Installed plugin {given}"))
}

async fn set_up(session: &Session, flags: &Parsed, name: &str) -> Result<()> {
    set(session, name, &flags.operands[1..]).await?;
    if !flags.on("disable") {
        let path = path_of(name, "/enable?timeout=0");
        session.client.call(Method::POST, &path, Payload::Empty).await?;
    }
    Ok(())
}

async fn upgrade(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let plugin: Plugin = session.client.get(&path_of(&flags.operands[0], "/json")).await?;
    let Plugin { name, plugin_reference: before, .. } = &plugin;
    if plugin.enabled {
        bail!("the plugin must be disabled before upgrading");
    }

    let remote = flags.operands.get(1).unwrap_or(before);
    check(remote)?;
    let remote = with_tag(remote);
    say(format_args!("Upgrading plugin {name} from {before} to {remote}"))?;
    let is_other = qualified(&remote) != qualified(before);
    let question = "Plugin images do not match, are you sure?";
    if is_other && !flags.on("skip-remote-check") && !is_confirmed(question)? {
        bail!("plugin upgrade has been cancelled");
    }

    let path = path_of(name, &format!("/upgrade{}", query(&[("remote", &remote)])));
    pull(&session, &flags, &remote, &path).await?;
    say(format_args!("Upgraded plugin {name} to {remote}"))
}

/// Asks for consent to the privileges of `remote`, and sends that to `path`. Returns the local name.
async fn pull(session: &Session, flags: &Parsed, remote: &str, path: &str) -> Result<String> {
    let headers = [("X-Registry-Auth", auth_header(session, &qualified(remote).0).await?)];
    let ask = format!("/plugins/privileges{}", query(&[("remote", remote)]));
    let answer = session.client.fetch(Method::GET, &ask, &headers, Payload::Empty).await?;
    let privileges: Option<Vec<PluginPrivilege>> = serde_json::from_slice(&answer)?;
    let privileges = privileges.unwrap_or_default();

    if !privileges.is_empty() && !flags.on("grant-all-permissions") {
        say(format_args!("Plugin {remote:?} is requesting the following privileges:"))?;
        for PluginPrivilege { name, value, .. } in &privileges {
            // A path with control characters must not hide the lines above it.
            say(format_args!(" - {name}: [{}]", value.join(" ").escape_debug()))?;
        }
        if !is_confirmed("Do you grant the above permissions?")? {
            bail!("permission denied while installing plugin {remote}");
        }
    }

    let granted = Payload::json(&privileges)?;
    let response = session.client.stream(Method::POST, path, &headers, granted).await?;
    let name = response.headers().get("Docker-Plugin-Name");
    let name = name.context("the engine has not named the plugin")?.to_str()?.to_owned();
    show_progress(response.into_body(), Some(Progress::new(stdout())), |_| {}).await?;
    Ok(name)
}

async fn create(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let name = &flags.operands[0];
    check(name)?;
    let directory = Path::new(&flags.operands[1]);
    let config = directory.join("config.json");
    config.metadata().with_context(|| format!("open {}", config.display()))?;

    let (archive, _) = pack(directory.canonicalize()?, ".".to_owned())?;
    let path = format!("/plugins/create{}", query(&[("name", name)]));
    session.client.call(Method::POST, &path, archive).await?;
    say(name)
}

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let listing = Listing::from_flags(&flags, COLUMNS.table)?;
    let path = format!("/plugins{}", query(&[("filters", &filters(flags.list("filter")))]));
    let mut plugins: Vec<Plugin> = session.client.get(&path).await?;
    plugins.sort_by(|a, b| a.name.cmp(&b.name));

    let is_whole = flags.on("no-trunc");
    if flags.on("quiet") && !flags.given("format") && !flags.given("output") {
        for plugin in &plugins {
            say(shown_id(plugin, is_whole))?;
        }
        return Ok(0);
    }
    let rows = Vec::from_iter(plugins.iter().map(|plugin| row(plugin, is_whole)));
    print_rows(&COLUMNS, &listing, &rows)?;
    Ok(0)
}

fn row(plugin: &Plugin, is_whole: bool) -> Value {
    let description = sanitize(plugin.config["Description"].as_str().unwrap_or_default());
    let description = if is_whole { description.to_string() } else { ellipsis(&description, 45) };
    let fields = [
        ("Description", Value::Text(description)),
        ("Enabled", Value::Bool(plugin.enabled)),
        ("ID", Value::Text(shown_id(plugin, is_whole))),
        ("Name", Value::text(&plugin.name)),
        ("PluginReference", Value::text(&plugin.plugin_reference)),
    ];
    Value::Map(fields.map(|(name, value)| (name.to_owned(), value)).into())
}

fn shown_id(plugin: &Plugin, is_whole: bool) -> String {
    if is_whole { plugin.id.clone() } else { short_id(&plugin.id).to_string() }
}

async fn set(session: &Session, name: &str, assignments: &[String]) -> Result<()> {
    let payload = Payload::json(&assignments)?;
    Ok(session.client.call(Method::POST, &path_of(name, "/set"), payload).await?)
}

/// Sends a request for each operand, and prints those for which it has succeeded.
async fn for_each(session: &Session, flags: &Parsed, method: Method, action: &str) -> Result<i32> {
    let mut code = 0;
    for name in &flags.operands {
        match session.client.call(method.clone(), &path_of(name, action), Payload::Empty).await {
            Ok(()) => _ = say(name)?,
            Err(error) => {
                code = 1;
                writeln!(stderr(), "{}", isopod_base::chain(&error))
                    .context("write to standard error")?;
            }
        }
    }
    Ok(code)
}

fn path_of(name: &str, action: &str) -> String {
    format!("/plugins/{}{action}", image_path(name))
}

fn force(flags: &Parsed) -> String {
    query(&[("force", if flags.on("force") { "1" } else { "" })])
}

/// Prints a line, and returns the exit code of success.
fn say(line: impl std::fmt::Display) -> Result<i32> {
    writeln!(stdout(), "{line}").context("write to standard output")?;
    Ok(0)
}
