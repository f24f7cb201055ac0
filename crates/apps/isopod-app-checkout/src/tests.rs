//! The files that leave a checkout, and those that never do.

use std::path::Path;
use std::process::Command;

use isopod_app_api::upload::{Entry, Manifest};
use isopod_compose_files::{ProjectLookup, Shell};

use crate::{Lineage, Loaded, Parcel, Provenance, Unfetched};

/// Runs a script in a new repository `shop`, and returns the directory above that.
fn checkout(script: &str) -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    let prelude = "set -e; git init -q shop; cd shop; commit() { git add -A; git -c user.name=a -c user.email=a@a commit -qm one; }";
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("{prelude}\n{script}")).current_dir(&home);
    assert!(shell.status().unwrap().success());
    home
}

fn lookup(directory: &Path) -> ProjectLookup {
    let variables = [("TAG", "1"), ("IN_ENV_FILE", "2"), ("CLOUD_KEY", "3")];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    ProjectLookup {
        shell: Some(Shell { directory: directory.to_owned(), variables, root: None }),
        ..Default::default()
    }
}

fn pack(directory: &Path) -> anyhow::Result<Parcel> {
    Parcel::of(&Loaded::new(&lookup(directory), &[])?)
}

fn manifest(parcel: &Parcel) -> Manifest {
    serde_json::from_slice(&parcel.content(&parcel.source).unwrap()).unwrap()
}

fn names(parcel: &Parcel) -> String {
    Vec::from_iter(manifest(parcel).into_keys()).join(" ")
}

#[test]
fn only_the_inputs_of_the_services_are_sent() {
    let home = checkout(
        r#"mkdir -p web/node_modules/a web/empty site data notes
        touch web/Dockerfile web/node_modules/a/x web/node_modules/kept site/page site/.env data/rows notes/plan key labels .env
        printf 'node_modules\n!node_modules/kept\nDockerfile\n' >web/.dockerignore
        printf '.env\nweb.env\n' >.gitignore
        echo 'A=$IN_ENV_FILE' >web.env
        cat >compose.yaml <<'END'
services:
  web:
    build: web
    image: web:$TAG
    env_file: [web.env, {path: gone.env, required: false}]
    secrets: [key]
    label_file: labels
    volumes: [./site:/site:ro, ./data:/data, ./data/rows:/rows:ro, /etc/hostname:/name:ro]
secrets: {key: {file: key}}
END
        commit"#,
    );
    let parcel = pack(&home.path().join("shop")).unwrap();

    assert_eq!(
        names(&parcel),
        "shop/.env shop/compose.yaml shop/key shop/labels shop/site/page shop/web.env shop/web/.dockerignore \
         shop/web/Dockerfile shop/web/empty shop/web/node_modules/kept"
    );
    assert_eq!(Vec::from_iter(parcel.choice.variables.keys()), ["IN_ENV_FILE", "TAG"]);
    assert_eq!(Vec::from_iter(&parcel.origin.untracked), ["shop/.env", "shop/web.env"]);
    assert_eq!(parcel.origin.ignored, parcel.origin.untracked);
    assert_eq!(Vec::from_iter(&parcel.origin.tracked_mounts), ["shop/data"]);
}

#[test]
fn a_checkout_with_the_settings_of_windows_has_the_same_manifest() {
    let home = checkout(
        r#"printf 'services: {web: {build: .}}\n' >compose.yaml
        printf 'FROM scratch\n' >Dockerfile; printf '.git\n' >.dockerignore
        printf '#!/bin/sh\necho\n' >start; chmod +x start; ln -s start link
        printf '#!/bin/sh\n' >sourced; printf 'a\r\nb\r\n' >dos.txt; printf 'a\n' >run.bat
        echo '*.bat text eol=crlf' >.gitattributes
        commit; rm run.bat; git checkout -q run.bat; mkdir ../windows
        git clone -q -c core.autocrlf=true -c core.symlinks=false . ../windows/shop
        cd ../windows/shop; git config core.filemode false; chmod -x start; chmod +x Dockerfile
        grep -q "$(printf '\r')" start"#,
    );
    let linux = pack(&home.path().join("shop")).unwrap();
    let windows = pack(&home.path().join("windows/shop")).unwrap();

    assert_eq!(manifest(&windows), manifest(&linux));
    let Entry::Executable(digest) = &manifest(&windows)["shop/start"] else {
        panic!("no execute bit")
    };
    assert_eq!(windows.content(digest).unwrap(), b"#!/bin/sh\necho\n");
}

#[test]
fn a_project_may_reach_into_its_repository_and_no_further() {
    let home = checkout(
        r#"mkdir deploy lib; touch lib/Dockerfile ../private-key
        echo 'services: {web: {build: ../lib}}' >deploy/compose.yaml
        echo 'services: {web: {image: a, env_file: ../private-key}}' >compose.yaml"#,
    );
    let parcel = pack(&home.path().join("shop/deploy")).unwrap();
    assert_eq!(names(&parcel), "shop/deploy/compose.yaml shop/lib/Dockerfile");
    assert_eq!(parcel.choice.working_directory, "shop/deploy");

    let refusal = pack(&home.path().join("shop")).err().unwrap().to_string();
    assert!(refusal.contains("private-key lies outside"), "{refusal}");
}

#[test]
fn a_stored_variable_lets_a_project_load_and_is_not_sent() {
    let home =
        checkout("echo 'services: {web: {image: a, ports: [\"${PORT:?}:80\"]}}' >compose.yaml");
    let lookup = lookup(&home.path().join("shop"));
    assert!(Loaded::new(&lookup, &[]).is_err());

    let parcel = Parcel::of(&Loaded::new(&lookup, &["PORT".to_owned()]).unwrap()).unwrap();
    assert!(parcel.choice.variables.is_empty());
}

#[test]
fn a_file_that_changes_meanwhile_is_not_sent_under_its_old_digest() {
    let home = checkout("echo 'services: {web: {image: a}}' >compose.yaml");
    let parcel = pack(&home.path().join("shop")).unwrap();
    std::fs::write(home.path().join("shop/compose.yaml"), "").unwrap();

    let entry = &manifest(&parcel)["shop/compose.yaml"];
    let refusal = parcel.content(entry.blob().unwrap()).unwrap_err().to_string();
    assert!(refusal.contains("has changed while it was sent"), "{refusal}");
}

#[test]
fn a_link_does_not_lead_out_of_the_repository() {
    for service in ["env_file: link/key", "volumes: [./link:/l:ro]", "build: link"] {
        let home = checkout(&format!(
            "mkdir ../keys; touch ../keys/key; ln -s ../keys link
            echo 'services: {{web: {{image: a, {service}}}}}' >compose.yaml"
        ));
        let refusal = pack(&home.path().join("shop")).err().unwrap().to_string();
        assert!(refusal.contains("/keys") && refusal.contains("lies outside"), "{refusal}");
    }
}

#[test]
fn a_project_that_leaves_its_files_to_the_server_is_refused() {
    let home = checkout(
        "echo 'services: {web: {image: a}}' >compose.yaml; echo ISOPOD_REMOTE_FILES=1 >.env",
    );
    let refusal = pack(&home.path().join("shop")).err().unwrap().to_string();
    assert!(refusal.contains("ISOPOD_REMOTE_FILES is set"), "{refusal}");
}

#[test]
fn a_repository_that_git_refuses_is_no_folder_without_one() {
    let project = "echo 'services: {web: {image: demo}}' >compose.yaml";
    let commit_of = |script: &str| {
        let home = checkout(&format!("{project}; {script}"));
        pack(&home.path().join("shop")).map(|parcel| parcel.origin.commit.is_some())
    };

    assert!(commit_of("commit").unwrap());
    for without_commit in ["true", "rm -r .git", "rm -r .git; echo 'gitdir: /gone' >.git"] {
        assert!(!commit_of(without_commit).unwrap(), "{without_commit}");
    }
    for damage in ["echo '[' >>.git/config", "echo torn >.git/index"] {
        let error = commit_of(&format!("commit; {damage}")).unwrap_err();
        assert!(format!("{error:#}").contains("Git cannot read the repository"), "{error:#}");
    }
}

#[test]
fn a_pointer_or_an_empty_submodule_is_refused_where_the_project_uses_it() {
    let files = r#"mkdir -p web/theme site notes && touch web/Dockerfile
        echo 'version https://git-lfs.github.com/spec/v1' | tee web/logo site/film >notes/plan
        printf '[submodule "a"]\n\tpath = web/theme\n' >.gitmodules
        ln -s site public
        commit; git update-index --add --cacheinfo 160000,$(git rev-parse HEAD),web/theme"#;
    for (service, ignored, expected) in [
        ("build: web", "", "web/logo is a Git LFS pointer"),
        ("build: web", "logo", "web/theme is a submodule"),
        ("build: web", "logo\ntheme", ""),
        ("build: web", "logo\ntheme/*", ""),
        ("build: web/theme/docs", "", "web/theme is a submodule"),
        ("image: a, volumes: ['./site:/site']", "", "site/film is a Git LFS pointer"),
        ("image: a, volumes: ['./public:/site:ro']", "", "site/film is a Git LFS pointer"),
        ("image: a, configs: [plan]", "", "notes/plan is a Git LFS pointer"),
        ("image: a, volumes: ['/:/host:ro']", "", ""),
    ] {
        let compose =
            format!("services: {{web: {{{service}}}}}\nconfigs: {{plan: {{file: notes/plan}}}}");
        let home = checkout(files);
        let top = home.path().join("shop");
        std::fs::write(top.join("compose.yaml"), compose).unwrap();
        std::fs::write(top.join("web/.dockerignore"), ignored).unwrap();
        let project = Loaded::new(&lookup(&top), &[]).unwrap().project;

        let sent = Unfetched::in_files(&top, &top).unwrap().into();
        for provenance in [Provenance::Checkout, Provenance::Sent(None, Lineage::default(), sent)] {
            let refusal = provenance.check_fetched(&project, true).err();
            let text = refusal.map(|error| error.to_string()).unwrap_or_default();
            assert!(text.starts_with(expected), "{service}: {text}");
            assert_eq!(text.is_empty(), expected.is_empty(), "{service}: {text}");
        }
    }
}
