//! The keys of the YAML files, which are their commands' flags. `isopod-docker-api` generates the
//! table of `daemon.json`.

use super::{Flag, check_part, flags, source, table};

fn section(file: &str, keys: impl Iterator<Item = Flag>) -> String {
    let rows = keys.map(|Flag { name, kind, description }| {
        let kind = if kind.is_empty() { "bool".to_owned() } else { kind };
        [format!("`{name}`"), kind, description.replace('*', "\\*")]
    });
    format!("## {file}\n\n{}\n", table(["key", "type", "meaning"], rows))
}

#[test]
fn the_page_has_every_key() {
    // k3s's other flags are on the page of differences.
    let has_effect = |flag: &Flag| {
        let idle = ["Accepted for k3s's sake", "k3s's flag, which is refused"];
        flag.name != "config" && !idle.iter().any(|start| flag.description.starts_with(start))
    };
    let backup = source("operations/isopod-backup/src/settings.rs");
    let (_, fields) = backup.split_once("deny_unknown_fields").expect("the file's struct");
    let (fields, _) = fields.split_once("\n}").expect("its end");
    let is_field = |flag: &Flag| fields.contains(&format!(" {}: ", flag.name.replace('-', "_")));

    let sections = [
        section("backup.yaml", flags("backup create").into_iter().filter(is_field)),
        section("server.yaml", flags("server").into_iter().filter(has_effect)),
        section("agent.yaml", flags("agent").into_iter().filter(has_effect)),
    ];
    check_part("settings.md", &sections.concat());
}
