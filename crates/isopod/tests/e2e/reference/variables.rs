//! isopod's own environment variables. The sources give the names, and each needs a meaning here.

use std::collections::BTreeSet;

use super::super::documentation::{files, repository};
use super::{check_part, source, table};

const MEANINGS: [(&str, &str); 15] = [
    ("ISOBOX_BIN", "The `isobox` that [`assemble`](os/assemble.md) puts into `isopod/toolbox`"),
    ("ISOPOD_ACCELERATOR", "`kvm` or `tcg`, for [virtual machines](devbox.md#providers)"),
    ("ISOPOD_CNI_CONF_DIR", "The engine's folder of [CNI configurations](engine/cri.md#network)"),
    ("ISOPOD_DATA_ROOT", "The engine's [data root](../concepts/engine.md#files)"),
    ("ISOPOD_DEVBOX_KEY_URL", "A mirror of [Vagrant's published key](devbox.md#boxes)"),
    (
        "ISOPOD_DEVBOX_PLUGINS",
        "The plugins that [a Vagrantfile](devbox.md#vagrantfiles) finds installed",
    ),
    ("ISOPOD_EXEC_ROOT", "The engine's [folder of runtime state](../concepts/engine.md#files)"),
    ("ISOPOD_FORK", "Set by isopod in [a fork](../concepts/checkpoints.md#forks), to its name"),
    ("ISOPOD_HOST", "The [engine that commands use](../concepts/engine.md#choosing-an-engine)"),
    (
        "ISOPOD_INIT_BIN",
        "The `isopod-init` that [`assemble`](os/assemble.md) puts into `isopod/init`",
    ),
    (
        "ISOPOD_LOG_LEVEL_FILE",
        "The file of [`isopod log-level`](operations/troubleshooting.md#changing-the-level)",
    ),
    ("ISOPOD_PREVIEW", "Set by isopod in [a preview](apps/push.md#previews), to its branch"),
    ("ISOPOD_REMOTE_BUILD", "With `1`, [the server builds](apps/deploy.md#images) for `up --host`"),
    ("ISOPOD_REMOTE_FILES", "With `1`, `up --host` [copies no files](apps/deploy.md#files)"),
    (
        "ISOPOD_UEFI_FIRMWARE",
        "The UEFI firmware of virtual machines, in place of the installed one",
    ),
];

/// Variables that only the build, the tests or isopod's own processes set.
const INTERNAL: &str = "AUTOLOGIN COMMIT ENGINE_FLAGS FAIL_POINT GIT_PASSWORD GIT_USERNAME LIMITED_KEY \
    LIMITED_KEY_TERMS PARENT_LOG_LEVEL REMOTE_NAME SSH_SFTP STOP_POINT TEST_DIGEST TTY VERSION";

/// Returns the quoted names in the product's sources, Ruby's included.
fn names_in_sources() -> BTreeSet<String> {
    let crates = repository().join("crates");
    let rust = files(&crates, "rs").into_iter().filter(|path| {
        let path = path.strip_prefix(&crates).expect("below crates");
        let has = |folder: &str| path.components().any(|part| part.as_os_str() == folder);
        has("src") && !has("testkit") && !has("tests") && !has("tests.rs")
    });

    let mut names = BTreeSet::new();
    for path in rust.chain(files(&crates.join("devbox/isopod-vagrantfile/ruby"), "rb")) {
        let code = source(path);
        let is_name = |text: &&str| {
            let rest = text.strip_prefix("ISOPOD_").or_else(|| text.strip_prefix("ISOBOX_"));
            let is_word = text.chars().all(|c| c.is_ascii_uppercase() || c == '_');
            is_word && rest.is_some_and(|rest| !rest.is_empty())
        };
        names.extend(code.split(['"', '\'']).filter(is_name).map(str::to_owned));
    }
    names
}

/// Returns the variables that stand for flags of a server or agent, with those flags.
fn flag_variables() -> Vec<(String, String)> {
    let code = source("commands/isopod-kube-cli/src/config_file.rs");
    let (pairs, _) = code.split_once("const PREFIXES").expect("the prefixes follow the table");
    let pairs = pairs.lines().filter_map(|line| {
        let (flag, suffix) = line.trim().strip_prefix("(\"")?.split_once("\", \"")?;
        Some((format!("ISOPOD_{}", suffix.strip_suffix("\"),")?), flag.to_owned()))
    });
    pairs.collect()
}

#[test]
fn the_page_has_every_variable() {
    let for_flags = flag_variables();
    let mut names = names_in_sources();
    let is_internal =
        |name: &str| INTERNAL.split_whitespace().any(|own| name == format!("ISOPOD_{own}"));
    names.retain(|name| !is_internal(name) && for_flags.iter().all(|(own, _)| own != name));
    let described = BTreeSet::from(MEANINGS.map(|(name, _)| name.to_owned()));
    assert_eq!(names, described, "each variable belongs in MEANINGS or in INTERNAL");

    let own = MEANINGS.map(|(name, meaning)| [format!("`{name}`"), meaning.to_owned()]);
    let cluster = for_flags.iter().map(|(name, flag)| {
        [format!("`{name}`, `{}`", name.replace("ISOPOD", "K3S")), format!("`--{flag}`")]
    });
    let own = table(["variable", "meaning"], own);
    let cluster = table(["variable", "flag of `isopod server` and `isopod agent`"], cluster);
    check_part("variables.md", &format!("{own}\n{cluster}"));
}
