//! Which part of the product a command line reaches.

use std::os::unix::process::CommandExt;
use std::process::Command;

/// Returns the `--help` of `isopod` under a name and with leading arguments.
fn help(name: &str, arguments: &[&str]) -> String {
    let output = Command::new(super::isopod())
        .arg0(name)
        .args(arguments)
        .arg("--help")
        .output()
        .expect("isopod runs");
    assert!(output.status.success(), "{name} {arguments:?}: {}", output.status);
    String::from_utf8(output.stdout).expect("help is text")
}

#[test]
fn the_name_decides_first() {
    let runtime = help("/usr/bin/isopod-runtime", &[]);
    assert!(runtime.starts_with("NAME:"), "{runtime}");
    assert_eq!(runtime, help("isopod", &["runtime"]));
    assert!(help("dockerd", &[]).contains("--data-root"));
    assert_eq!(help("dockerd", &[]), help("isopod", &["engine"]));
}

#[test]
fn the_overview_lists_dockers_commands() {
    let overview = help("isopod", &[]);
    for command in ["run", "exec", "images", "logs"] {
        assert!(overview.contains(command), "{command}: {overview}");
    }
}

#[test]
fn the_help_fits_a_terminal_except_under_the_name_docker() {
    let short = help("isopod", &[]);
    assert!(short.lines().count() <= 24 && short.lines().all(|line| line.len() <= 80), "{short}");
    assert!(short.contains("site, backup, restore"), "{short}");
    assert!(help("docker", &[]).contains("\n  unpause "));
}

const PARTS: [&str; 7] = ["engine", "registry", "runtime", "store", "kv", "kv-admin", "box"];

fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(super::isopod()).args(arguments).output().expect("isopod runs");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

#[test]
fn help_and_man_pages_cover_every_part() {
    let pages = tempfile::tempdir().expect("a directory");
    assert_eq!(run(&["man", pages.path().to_str().expect("text")]), (Some(0), String::new()));
    let page = |name: &str| std::fs::read_to_string(pages.path().join(name)).expect(name);
    let (_, overview) = run(&["--help", "--all"]);
    for part in PARTS {
        assert!(overview.contains(&format!("\n  {part} ")), "{part}: {overview}");
        assert_eq!(run(&["help", part]), run(&[part, "--help"]), "{part}");
        assert!(page(&format!("isopod-{part}.1")).starts_with(".TH ISOPOD"));
    }
    assert!(!overview.contains("supervisor"), "{overview}");
    assert!(page("isopod-store.1").contains("data\\-dir"));
    assert!(page("isopod-container-run.1").contains("entrypoint"));
}

#[test]
fn a_mistyped_command_gets_a_suggestion() {
    for (line, meant) in
        [("stroe", "store"), ("imgaes", "images"), ("volume crate", "volume create")]
    {
        let (code, text) = run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, Some(1));
        assert!(text.contains(&format!("Did you mean 'isopod {meant}'?")), "{text}");
    }
}

#[test]
fn completion_offers_commands_parts_and_flags() {
    for shell in ["zsh", "fish"] {
        let (_, script) = run(&["completion", shell]);
        for word in ["volume", "kv-admin", "sig-proxy"] {
            assert!(script.contains(word), "{shell}: {word}");
        }
    }
    assert_eq!(run(&["completion", "csh"]).0, Some(1));
    let (_, script) = run(&["completion", "bash"]);
    for (words, offered) in [
        ("resta", "restart"),
        ("stor", "store"),
        ("help regi", "registry"),
        ("volume in", "inspect"),
        ("run --entr", "--entrypoint"),
        ("container ls --no-t", "--no-trunc"),
    ] {
        let test = format!(
            "{script}\nCOMP_WORDS=(isopod {words}) COMP_CWORD=$((${{#COMP_WORDS[@]}}-1)); \
             _isopod_complete; echo \"${{COMPREPLY[@]}}\""
        );
        let output = Command::new("bash").args(["-c", &test]).output().expect("bash runs");
        assert!(output.stderr.is_empty(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), offered, "{words}");
    }
}

#[test]
fn the_binary_is_one_static_file() {
    let bytes = std::fs::read(super::isopod()).expect("reads");
    assert_eq!(&bytes[..4], b"\x7fELF");

    // The layout of a little-endian ELF64 file, from elf(5).
    const E_PHOFF_OFFSET: usize = 32;
    const E_PHNUM_OFFSET: usize = 56;
    const PROGRAM_HEADER_BYTES: usize = 56;
    const PT_INTERP: usize = 3;
    let number = |at: usize, len: usize| {
        bytes[at..at + len].iter().rev().fold(0usize, |sum, byte| sum << 8 | usize::from(*byte))
    };

    let start = number(E_PHOFF_OFFSET, 8);
    for index in 0..number(E_PHNUM_OFFSET, 2) {
        let p_type = number(start + index * PROGRAM_HEADER_BYTES, 4);
        assert_ne!(p_type, PT_INTERP, "the binary needs a dynamic linker");
    }
}

/// Returns the output of `isopod` under a name, without an engine.
fn said_as(name: &str, line: &str) -> String {
    let mut command = Command::new(super::isopod());
    command.arg0(name).args(["--host", "unix:///nonexistent"]).args(line.split(' '));
    String::from_utf8_lossy(&command.output().expect("isopod runs").stdout).trim_end().to_owned()
}

#[test]
fn no_part_drops_a_global_host_in_silence() {
    // The leading flag keeps the line from being forwarded as a whole.
    for line in ["site show", "backup list", "kubectl version --client", "kv version"] {
        let mut command = Command::new(super::isopod());
        command.args(["--debug", "--host", "tcp://127.0.0.1:1"]).args(line.split(' '));
        let errors = String::from_utf8(command.output().expect("isopod runs").stderr).unwrap();
        assert!(errors.contains("tcp://127.0.0.1:1"), "{line}: {errors}");
    }
}

#[test]
fn every_part_reports_the_same_version_and_commit() {
    let line = said_as("isopod", "--version");
    let rest = line.strip_prefix("isopod version ").expect(&line);
    let (version, commit) = rest.split_once(", commit ").expect(&line);

    // A copy of the sources without their commit has only the release.
    let time = version.strip_prefix(env!("CARGO_PKG_VERSION")).expect(&line);
    let lengths = if commit == "unknown" { [0, 7] } else { ["+YYYYMMDDhhmmss".len(), 12] };
    assert_eq!([time.len(), commit.len()], lengths, "{line}");

    assert_eq!(said_as("isopod", "version -f {{.Client.Version}}"), version);
    assert_eq!(said_as("isopod", "compose version --short"), version);
    assert_eq!(run(&["engine", "--version"]).1, format!("isopod engine version {rest}\n"));
    assert!(run(&["runtime", "--version"]).1.contains(&format!(" {version}\ncommit: {commit}\n")));
}

#[test]
fn installers_find_the_versions_of_docker_and_compose() {
    for (line, start) in [
        ("--version", "Docker version 29."),
        ("version -f {{.Client.Version}}", "29."),
        ("compose version", "Docker Compose version v5."),
        ("compose version --short", "5."),
        ("compose version --format json", r#"{"version":"v5."#),
    ] {
        let said = said_as("/usr/local/bin/docker", line);
        assert!(said.starts_with(start), "{line}: {said}");
    }
}

#[test]
fn a_failed_supervisor_leaves_nothing_in_the_callers_folder() {
    let folder = tempfile::tempdir().expect("a directory");
    let mut supervisor = Command::new(super::isopod());
    supervisor.args(["supervisor", "start", "missing"]).current_dir(&folder);

    assert_eq!(supervisor.output().expect("isopod runs").status.code(), Some(1));
    assert_eq!(folder.path().read_dir().expect("a listing").count(), 0);
}
