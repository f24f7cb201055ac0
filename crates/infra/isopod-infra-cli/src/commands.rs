//! The table of commands and their flags.

use isopod_command::{Command, Flag, Group, Operands, boolean, list, switch_on, text};

use crate::{
    Outcome, Session, console, init, registries, run, show, state, test, tools, workspace,
};

type Entry = Command<Session, Outcome>;

const OUTPUT: &[Flag] = &[
    boolean("no-color", ' ', "Print without colours"),
    boolean("compact-warnings", ' ', "Print only the summaries of warnings"),
    switch_on("consolidate-warnings", ' ', "Print only the first of equal warnings"),
    boolean("consolidate-errors", ' ', "Print only the first of equal errors"),
    text("deprecation", ' ', "Warn of deprecations in module:all, module:local or module:none")
        .named("MODULES")
        .check(check_deprecation),
    switch_on("input", ' ', "Ask for missing variables and for confirmation"),
    list("var", ' ', "Set a variable of the root module").named("NAME=VALUE"),
    list("var-file", ' ', "Read variables from a file").named("FILE"),
];
const JSON: &[Flag] = &[boolean("json", ' ', "Print JSON")];
const MESSAGES: &[Flag] = &[
    boolean("json", ' ', "Print JSON"),
    text("json-into", ' ', "Print text, and write JSON messages to this file").named("FILE"),
];
const LOCK: &[Flag] = &[
    switch_on("lock", ' ', "Lock the state"),
    text("lock-timeout", ' ', "Wait this long for the lock").named("DURATION"),
    boolean("ignore-remote-version", ' ', "No effect: it is for the cloud backend"),
];
const STATE_OUT: &[Flag] =
    &[text("state-out", ' ', "Write the state to this local file instead").named("FILE")];
const SHOW_SENSITIVE: &[Flag] = &[boolean("show-sensitive", ' ', "Print sensitive values too")];
const TEST_DIRECTORY: &[Flag] =
    &[text("test-directory", ' ', "Look for test files here too").default("tests")];
const PLATFORM: &[Flag] =
    &[list("platform", ' ', "Fetch the packages for this platform").named("OS_ARCH")];
const STATE: &[Flag] = &[
    text("state", ' ', "Use this local state file").named("FILE"),
    text("backup", ' ', "Keep the previous state in this file, or with - nowhere").named("FILE"),
];
const PARALLELISM: Flag =
    text("parallelism", ' ', "Run this many operations at once").named("N").default("10");
const PLANNING: &[Flag] = &[
    boolean("destroy", ' ', "Plan to destroy all objects"),
    boolean("refresh-only", ' ', "Plan only to update the state from the real objects"),
    switch_on("refresh", ' ', "Read each object before planning"),
    list("replace", ' ', "Replace this resource instance").named("ADDRESS"),
    list("target", ' ', "Plan only this module or resource and its dependencies").named("ADDRESS"),
    list("exclude", ' ', "Leave out this module or resource and its dependents").named("ADDRESS"),
    list("target-file", ' ', "Like -target, with one address on each line").named("FILE"),
    list("exclude-file", ' ', "Like -exclude, with one address on each line").named("FILE"),
    boolean("show-sensitive", ' ', "Print sensitive values too"),
    PARALLELISM,
    boolean("concise", ' ', "Do not print progress"),
];
const APPROVE: &[Flag] = &[boolean("auto-approve", ' ', "Do not ask for confirmation")];
const FORGET: &[Flag] = &[boolean(
    "suppress-forget-errors",
    ' ',
    "Exit with 0 although a destroy leaves objects with destroy = false",
)];
const DRY_RUN: &[Flag] = &[boolean("dry-run", ' ', "Only print what would be done")];
const INIT: &[Flag] = &[
    switch_on("backend", ' ', "Set up the backend"),
    switch_on("cloud", ' ', "Another name for -backend"),
    list("backend-config", ' ', "Set a backend argument, or read several from a file")
        .named("NAME=VALUE|FILE"),
    boolean("reconfigure", ' ', "Switch to a changed backend without copying the state"),
    boolean("migrate-state", ' ', "Copy the state to a changed backend"),
    boolean("force-copy", ' ', "Like -migrate-state, without asking"),
    text("from-module", ' ', "First copy this module into the empty directory").named("SOURCE"),
    switch_on("get", ' ', "Download modules"),
    boolean("upgrade", ' ', "Select the newest allowed providers and modules"),
    list("plugin-dir", ' ', "Install providers only from this directory").named("DIRECTORY"),
    text("lockfile", ' ', "With \"readonly\", fail instead of changing the lock file")
        .named("MODE"),
];
const FMT: &[Flag] = &[
    switch_on("list", ' ', "List the files whose formatting differs"),
    switch_on("write", ' ', "Rewrite the files"),
    boolean("diff", ' ', "Print the differences"),
    boolean("check", ' ', "Change nothing, and exit with 3 if formatting differs"),
    boolean("recursive", ' ', "Include subdirectories"),
];
const TEST: &[Flag] = &[
    list("filter", ' ', "Run only this test file").named("FILE"),
    boolean("verbose", ' ', "Print the plan or state of each run"),
];

fn check_deprecation(value: &str) -> Result<(), String> {
    match value {
        "module:all" | "module:local" | "module:none" => Ok(()),
        _ => Err("expected module:all, module:local or module:none".into()),
    }
}

const fn command(
    names: &'static [&'static str],
    usage: &'static str,
    summary: &'static str,
    operands: Operands,
    flags: &'static [&'static [Flag]],
    run: fn(Session, isopod_command::Parsed) -> Outcome,
) -> Entry {
    Command { names, usage, summary, operands, flags, run, ..Command::DEFAULT }
}

pub(crate) const GROUPS: &[Group] = &[
    Group { name: "state", summary: "Inspect and change the state" },
    Group { name: "workspace", summary: "Manage workspaces" },
    Group { name: "metadata", summary: "Describe the language" },
];

pub(crate) const EXAMPLES: &[(&str, &str)] = &[
    ("init", "Install providers and modules"),
    ("plan -out=change.plan", "Show the changes and save them"),
    ("apply change.plan", "Make the saved changes"),
    ("-chdir=staging destroy", "Destroy what another directory manages"),
];

pub(crate) static ALL: &[Entry] = &[
    Command {
        examples: &[
            ("init -backend-config=bucket=prod", "Complete a partial backend block"),
            ("init -upgrade", "Move to newer providers"),
        ],
        ..command(
            &["init"],
            "[OPTIONS]",
            "Install modules and providers, and set up the backend",
            Operands::None,
            &[INIT, TEST_DIRECTORY, LOCK, OUTPUT, MESSAGES],
            |s, _| init::init(s),
        )
    },
    command(
        &["validate"],
        "[OPTIONS]",
        "Check the configuration",
        Operands::None,
        &[OUTPUT, JSON, TEST_DIRECTORY, &[boolean("no-tests", ' ', "Do not check test files")]],
        |s, _| tools::validate(s),
    ),
    Command {
        examples: &[
            ("plan -var size=3 -out=change.plan", "Save a plan"),
            ("plan -detailed-exitcode", "Exit with 2 if there are changes"),
        ],
        ..command(
            &["plan"],
            "[OPTIONS]",
            "Show the changes that the configuration calls for",
            Operands::None,
            &[
                PLANNING,
                &[
                    text("out", ' ', "Save the plan to this file").named("FILE"),
                    text("generate-config-out", ' ', "Write blocks for imports to this new file")
                        .named("FILE"),
                    boolean(
                        "allow-deferral",
                        ' ',
                        "Let -out save a plan that leaves out deferred blocks",
                    ),
                    boolean("detailed-exitcode", ' ', "Exit with 2 if there are changes"),
                ],
                STATE,
                LOCK,
                OUTPUT,
                MESSAGES,
            ],
            |s, _| run::plan(s),
        )
    },
    Command {
        examples: &[
            ("apply -replace=aws_instance.web", "Replace one instance"),
            ("apply change.plan", "Apply a saved plan"),
        ],
        ..command(
            &["apply"],
            "[OPTIONS] [PLAN]",
            "Create, update and destroy objects to match the configuration",
            Operands::AtMost(1),
            &[APPROVE, FORGET, PLANNING, STATE, STATE_OUT, LOCK, OUTPUT, MESSAGES],
            |s, _| run::apply(s, false),
        )
    },
    command(
        &["destroy"],
        "[OPTIONS]",
        "Destroy all objects in the state",
        Operands::None,
        &[APPROVE, FORGET, PLANNING, STATE, STATE_OUT, LOCK, OUTPUT, MESSAGES],
        |s, _| run::apply(s, true),
    ),
    command(
        &["refresh"],
        "[OPTIONS]",
        "Update the state from the real objects",
        Operands::None,
        &[PLANNING, STATE, STATE_OUT, LOCK, OUTPUT, MESSAGES],
        |s, _| run::refresh(s),
    ),
    command(
        &["import"],
        "[OPTIONS] ADDRESS ID",
        "Bring an existing object into the state",
        Operands::Exactly(2),
        &[
            &[
                text("config", ' ', "Read the configuration from here").named("DIRECTORY"),
                PARALLELISM,
            ],
            STATE,
            STATE_OUT,
            LOCK,
            OUTPUT,
        ],
        |s, _| run::import(s),
    ),
    command(
        &["show"],
        "[OPTIONS] [FILE]",
        "Print the state or a saved plan",
        Operands::AtMost(1),
        &[
            JSON,
            OUTPUT,
            SHOW_SENSITIVE,
            &[
                boolean("state", ' ', "Print the current state, which is the default"),
                text("plan", ' ', "Print this saved plan").named("FILE"),
                boolean("config", ' ', "Print the configuration; needs -json"),
                text("module", ' ', "Print the module in this directory; needs -json")
                    .named("DIRECTORY"),
            ],
        ],
        |s, _| show::show(s),
    ),
    command(
        &["output"],
        "[OPTIONS] [NAME]",
        "Print output values",
        Operands::AtMost(1),
        &[
            JSON,
            &[boolean("raw", ' ', "Print a string without quotes")],
            SHOW_SENSITIVE,
            STATE,
            OUTPUT,
        ],
        |s, _| show::output(s),
    ),
    command(
        &["console"],
        "[OPTIONS]",
        "Evaluate expressions read from standard input",
        Operands::None,
        &[STATE, LOCK, OUTPUT],
        |s, _| console::console(s),
    ),
    command(
        &["fmt"],
        "[OPTIONS] [PATH...]",
        "Rewrite files in the canonical layout",
        Operands::AtLeast(0),
        &[FMT, OUTPUT],
        |s, _| tools::format(&s),
    ),
    command(
        &["get"],
        "[OPTIONS]",
        "Install modules",
        Operands::None,
        &[
            &[boolean("update", ' ', "Download installed modules again")],
            TEST_DIRECTORY,
            MESSAGES,
            OUTPUT,
        ],
        |s, _| init::get(s),
    ),
    Command {
        examples: &[("graph -type=plan -format=svg > plan.svg", "Draw the planned changes")],
        ..command(
            &["graph"],
            "[OPTIONS]",
            "Print the dependencies between resources",
            Operands::None,
            &[
                &[
                    text("type", ' ', "plan, plan-destroy, plan-refresh-only or apply")
                        .default("plan"),
                    text("plan", ' ', "Draw this saved plan").named("FILE"),
                    text("format", ' ', "dot, or svg for a picture of the changes").default("dot"),
                    boolean(
                        "draw-cycles",
                        ' ',
                        "No effect: a cycle is an error that names its members",
                    ),
                    text("module-depth", ' ', "No effect: all modules are drawn").named("N"),
                ],
                OUTPUT,
            ],
            |s, _| show::graph(s),
        )
    },
    command(
        &["providers"],
        "[OPTIONS]",
        "List the providers that each module needs",
        Operands::None,
        &[TEST_DIRECTORY, OUTPUT],
        |s, _| tools::providers(s),
    ),
    command(
        &["providers mirror"],
        "[OPTIONS] DIRECTORY",
        "Copy or download the providers into a mirror",
        Operands::Exactly(1),
        &[PLATFORM, OUTPUT],
        |s, _| registries::mirror(s),
    ),
    command(
        &["providers schema"],
        "-json",
        "Print the schemas of the providers",
        Operands::None,
        &[JSON, OUTPUT],
        |s, _| tools::schemas(s),
    ),
    command(
        &["metadata functions"],
        "-json",
        "List the built-in functions",
        Operands::None,
        &[JSON, OUTPUT],
        |s, _| tools::functions(&s),
    ),
    command(
        &["taint"],
        "[OPTIONS] ADDRESS",
        "Mark an instance for replacement",
        Operands::Exactly(1),
        &[
            &[boolean("allow-missing", ' ', "Succeed if there is no such instance")],
            STATE,
            STATE_OUT,
            LOCK,
            OUTPUT,
        ],
        |s, _| state::taint(s, true),
    ),
    command(
        &["untaint"],
        "[OPTIONS] ADDRESS",
        "Remove the mark that taint set",
        Operands::Exactly(1),
        &[
            &[boolean("allow-missing", ' ', "Succeed if there is no such instance")],
            STATE,
            STATE_OUT,
            LOCK,
            OUTPUT,
        ],
        |s, _| state::taint(s, false),
    ),
    command(
        &["test"],
        "[OPTIONS]",
        "Run the tests in *.tftest.hcl",
        Operands::None,
        &[TEST, TEST_DIRECTORY, MESSAGES, OUTPUT],
        |s, _| test::test(s),
    ),
    command(
        &["force-unlock"],
        "[OPTIONS] LOCK_ID",
        "Release the lock of a run that died",
        Operands::Exactly(1),
        &[&[boolean("force", ' ', "Do not ask for confirmation")], OUTPUT],
        |s, _| state::force_unlock(s),
    ),
    command(
        &["version"],
        "[OPTIONS]",
        "Print the version",
        Operands::None,
        &[JSON, OUTPUT],
        |s, _| tools::version(&s),
    ),
    command(
        &["state list", "state ls"],
        "[OPTIONS] [ADDRESS...]",
        "List resource instances",
        Operands::AtLeast(0),
        &[&[text("id", ' ', "List only instances with this id")], STATE, OUTPUT],
        |s, _| state::list(s),
    ),
    command(
        &["state show"],
        "[OPTIONS] ADDRESS",
        "Print one resource instance",
        Operands::Exactly(1),
        &[SHOW_SENSITIVE, STATE, OUTPUT],
        |s, _| state::show(s),
    ),
    command(
        &["state mv", "state move"],
        "[OPTIONS] SOURCE DESTINATION",
        "Give objects another address",
        Operands::Exactly(2),
        &[
            DRY_RUN,
            STATE,
            &[
                text("state-out", ' ', "Move the objects into this local state file").named("FILE"),
                text("backup-out", ' ', "Keep the previous state of -state-out in this file")
                    .named("FILE"),
            ],
            LOCK,
            OUTPUT,
        ],
        |s, _| state::rename(s),
    ),
    command(
        &["state rm", "state remove"],
        "[OPTIONS] ADDRESS...",
        "Forget objects without destroying them",
        Operands::AtLeast(1),
        &[DRY_RUN, STATE, LOCK, OUTPUT],
        |s, _| state::remove(s),
    ),
    command(&["state pull"], "", "Print the state file", Operands::None, &[OUTPUT], |s, _| {
        state::pull(s)
    }),
    command(
        &["state push"],
        "[OPTIONS] FILE",
        "Replace the state by a file",
        Operands::Exactly(1),
        &[&[boolean("force", ' ', "Accept another lineage or an older serial")], LOCK, OUTPUT],
        |s, _| state::push(s),
    ),
    command(
        &["state replace-provider"],
        "[OPTIONS] FROM TO",
        "Change the provider of stored objects",
        Operands::Exactly(2),
        &[APPROVE, STATE, LOCK, OUTPUT],
        |s, _| state::replace_provider(s),
    ),
    command(
        &["state history"],
        "[OPTIONS]",
        "List the earlier versions of the state",
        Operands::None,
        &[JSON, OUTPUT],
        |s, _| state::history(s),
    ),
    command(
        &["state diff"],
        "[OPTIONS] SERIAL [SERIAL]",
        "Compare a version of the state with the current or another one",
        Operands::Between(1, 2),
        &[OUTPUT],
        |s, _| state::diff(s),
    ),
    command(
        &["state restore"],
        "[OPTIONS] SERIAL",
        "Make an earlier version the current state",
        Operands::Exactly(1),
        &[APPROVE, LOCK, OUTPUT],
        |s, _| state::restore(s),
    ),
    command(&["workspace list"], "", "List the workspaces", Operands::None, &[OUTPUT], |s, _| {
        workspace::list(s)
    }),
    command(
        &["workspace show"],
        "",
        "Print the current workspace",
        Operands::None,
        &[OUTPUT],
        |s, _| {
            s.ui.line(&s.workspace);
            Ok(0)
        },
    ),
    command(
        &["workspace new"],
        "NAME",
        "Create a workspace and select it",
        Operands::Exactly(1),
        &[
            &[text("state", ' ', "Start from a copy of this state file").named("FILE")],
            LOCK,
            OUTPUT,
        ],
        |s, _| workspace::select(s, true),
    ),
    command(
        &["workspace select"],
        "[OPTIONS] NAME",
        "Select a workspace",
        Operands::Exactly(1),
        &[&[boolean("or-create", ' ', "Create the workspace if it does not exist")], OUTPUT],
        |s, _| workspace::select(s, false),
    ),
    command(
        &["workspace delete"],
        "[OPTIONS] NAME",
        "Delete a workspace",
        Operands::Exactly(1),
        &[&[boolean("force", ' ', "Delete it even if it tracks objects")], LOCK, OUTPUT],
        |s, _| workspace::delete(s),
    ),
    command(
        &["login"],
        "HOST",
        "Obtain and store a registry's token",
        Operands::AtMost(1),
        &[OUTPUT],
        |s, _| registries::login(&s),
    ),
    command(
        &["logout"],
        "HOST",
        "Remove a registry's stored token",
        Operands::AtMost(1),
        &[OUTPUT],
        |s, _| registries::logout(&s),
    ),
    command(
        &["providers lock"],
        "[OPTIONS] [PROVIDER...]",
        "Record the checksums of providers in the lock file",
        Operands::AtLeast(0),
        &[
            &[
                text("fs-mirror", ' ', "Use this directory instead of the registries")
                    .named("DIRECTORY"),
                text("net-mirror", ' ', "Use this mirror instead of the registries").named("URL"),
            ],
            PLATFORM,
            OUTPUT,
        ],
        |s, _| registries::lock(s),
    ),
];
