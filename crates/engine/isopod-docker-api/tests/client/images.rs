//! Images.

use crate::daemon::Daemon;

#[test]
fn names_and_lists() {
    let Some(daemon) = Daemon::start() else { return };
    daemon.ok(&["tag", "bb", "registry.example:5000/a/b:v1"]);
    let list = daemon.ok(&["images", "--format", "{{.Repository}}:{{.Tag}}"]);
    let mut names: Vec<&str> = list.lines().collect();
    names.sort_unstable();
    assert_eq!(names, ["bb:latest", "registry.example:5000/a/b:v1"]);
    let id = daemon.ok(&["inspect", "-f", "{{.Id}}", "bb"]);
    assert!(id.starts_with("sha256:") && id.len() == 71, "{id}");
    assert_eq!(daemon.ok(&["images", "-q", "--no-trunc", "bb"]), id);
    assert_eq!(daemon.ok(&["images", "-q", "-f", "reference=nothing*"]), "");
    assert_eq!(
        daemon.ok(&["rmi", "registry.example:5000/a/b:v1"]),
        "Untagged: registry.example:5000/a/b:v1"
    );
    let (_, message) = daemon.fails(&["rmi", "ghost"]);
    assert!(message.contains("No such image: ghost"), "{message}");
    let (_, message) = daemon.fails(&["tag", "ghost", "x"]);
    assert!(message.contains("No such image: ghost"), "{message}");
}

#[test]
fn what_an_image_says() {
    let Some(daemon) = Daemon::start() else { return };
    let format = "{{.Os}} {{json .Config.Cmd}} {{json .Config.Env}} {{.RootFS.Type}} {{len .RootFS.Layers}} {{json .RepoTags}}";
    assert_eq!(
        daemon.ok(&["image", "inspect", "-f", format, "bb"]),
        "linux [\"sh\"] [\"PATH=/bin\"] layers 1 [\"bb:latest\"]"
    );
    let history = daemon.ok(&["history", "--format", "{{.Comment}}|{{.Size}}", "bb"]);
    assert!(history.starts_with("Imported from -|"), "{history}");
}

#[test]
fn in_use() {
    let Some(daemon) = Daemon::start() else { return };
    daemon.ok(&["create", "--name", "box", "bb"]);
    let (_, message) = daemon.fails(&["rmi", "bb"]);
    assert!(
        message.contains("conflict: unable to remove repository reference \"bb\" (must force)"),
        "{message}"
    );
    daemon.ok(&["rm", "box"]);
    let removed = daemon.ok(&["rmi", "bb"]);
    assert!(removed.starts_with("Untagged: bb:latest\nDeleted: sha256:"), "{removed}");
    assert_eq!(daemon.ok(&["images", "-q"]), "");
}

#[test]
fn save_and_load() {
    let Some(daemon) = Daemon::start() else { return };
    let archive = daemon.scratch().join("bb.tar");
    let archive = archive.to_str().expect("text");
    let id = daemon.ok(&["inspect", "-f", "{{.Id}}", "bb"]);
    daemon.ok(&["save", "-o", archive, "bb"]);
    daemon.ok(&["rmi", "bb"]);
    assert_eq!(daemon.ok(&["load", "-qi", archive]), "Loaded image: bb:latest");
    assert_eq!(daemon.ok(&["inspect", "-f", "{{.Id}}", "bb"]), id);
    assert_eq!(daemon.ok(&["run", "--rm", "bb", "echo", "again"]), "again");
    let outcome = daemon.docker_with(&["load"], b"this is no archive");
    assert_ne!(outcome.code, 0, "{outcome:?}");
}

#[test]
fn a_load_keeps_parents_and_tag_times() {
    let Some(daemon) = Daemon::start() else { return };
    let inspect = |format: &str| daemon.ok(&["inspect", "-f", format, "child"]);
    daemon.ok(&["run", "--name", "box", "bb", "touch", "/new"]);
    daemon.ok(&["commit", "box", "child"]);
    let tagged = inspect("{{.Metadata.LastTagTime}}");
    let archive = daemon.scratch().join("both.tar");
    let archive = archive.to_str().expect("text");
    daemon.ok(&["save", "-o", archive, "child", "bb"]);

    daemon.ok(&["load", "-qi", archive]);
    assert_eq!(inspect("{{.Metadata.LastTagTime}}"), tagged);

    daemon.ok(&["rmi", "child"]);
    daemon.ok(&["load", "-qi", archive]);
    assert_eq!(inspect("{{.Parent}}"), daemon.ok(&["inspect", "-f", "{{.Id}}", "bb"]));
}

#[test]
fn a_load_names_the_image_that_loses_its_tag() {
    let Some(daemon) = Daemon::start() else { return };
    let archive = daemon.scratch().join("bb.tar");
    let archive = archive.to_str().expect("text");
    daemon.ok(&["save", "-o", archive, "bb"]);
    daemon.ok(&["create", "--name", "box", "bb"]);
    let replaced = daemon.ok(&["commit", "box", "bb"]);

    let output = daemon.ok(&["load", "-qi", archive]);
    assert!(output.contains(&format!("renaming the old one with ID {replaced}")), "{output}");
}

#[test]
fn an_ancestor_by_digest_is_of_its_repository() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    let pinned = daemon.ok(&["inspect", "-f", "{{index .RepoDigests 0}}", "bb"]);
    let id = daemon.ok(&["create", "bb"]);

    let list =
        |name: &str| daemon.ok(&["ps", "-aq", "--no-trunc", "-f", &format!("ancestor={name}")]);
    assert_eq!(list(&pinned), id);
    assert_eq!(list(&pinned.replace("bb@", "other@")), "");
}

#[test]
fn commit() {
    let Some(daemon) = Daemon::start() else { return };
    daemon.ok(&["run", "--name", "box", "bb", "sh", "-c", "echo new > /new"]);
    let id = daemon.ok(&[
        "commit",
        "-m",
        "why",
        "-a",
        "who",
        "-c",
        "ENV A=1",
        "-c",
        "CMD [\"cat\", \"/new\"]",
        "box",
        "made:1",
    ]);
    assert!(id.starts_with("sha256:"), "{id}");
    assert_eq!(daemon.ok(&["run", "--rm", "made:1"]), "new");
    let format = "{{.Author}} {{.Comment}} {{json .Config.Env}} {{len .RootFS.Layers}}";
    assert_eq!(
        daemon.ok(&["inspect", "-f", format, "made:1"]),
        "who why [\"PATH=/bin\",\"A=1\"] 2"
    );
}

#[test]
fn a_missing_image_is_pulled_and_that_fails() {
    let Some(daemon) = Daemon::start() else { return };
    let (code, message) = daemon.fails(&["run", "--rm", "127.0.0.1:1/nothing", "true"]);
    assert_eq!(code, 125, "{message}");
    assert!(
        message.starts_with("Unable to find image '127.0.0.1:1/nothing:latest' locally"),
        "{message}"
    );
    let (code, message) = daemon.fails(&["run", "--rm", "--pull", "never", "nothing", "true"]);
    assert_eq!(code, 125);
    assert!(message.contains("No such image: nothing:latest"), "{message}");
}
