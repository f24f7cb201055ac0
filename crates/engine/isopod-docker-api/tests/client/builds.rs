//! Builds: cases as data (`builds/*.case`), each built by the docker client's own old way, and by
//! BuildKit's protocol: by a client of 18.09 to 22, which speaks it itself, and by one with the
//! buildx plugin, which is installed as `docker-buildx` or named by `ISOPOD_TEST_BUILDX`.
//!
//! A case is a name, options, files of the context, and what is expected:
//! ```text
//! === name
//! only: isopod because …         (not run against dockerd)
//! classic: why not BuildKit      (only for the classic protocol)
//! args: --build-arg V=1          (for `docker build`; @ is the context's directory)
//! again: yes                     (built twice; expectations are of the second time)
//! --- path [mode]                (a file of the context; a link if it begins with `-> `)
//! content
//! >>> out | no-out | error       (lines that the build prints, or does not, or its message has)
//! >>> run COMMAND                (what a command in the image prints)
//! >>> inspect FORMAT             (what the image says)
//! ```

use crate::daemon::{Daemon, Outcome, fed, outcome};
use isopod_testkit::NetworkSandbox;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

const CASES: [(&str, &str); 6] = [
    ("files", include_str!("builds/files.case")),
    ("config", include_str!("builds/config.case")),
    ("stages", include_str!("builds/stages.case")),
    ("run", include_str!("builds/run.case")),
    ("buildkit", include_str!("builds/buildkit.case")),
    ("errors", include_str!("builds/errors.case")),
];

#[derive(Debug, Default)]
struct Case {
    name: String,
    only_isopod: bool,
    only_classic: bool,
    args: Vec<String>,
    again: bool,
    files: Vec<(String, u32, String)>,
    expectations: Vec<(String, String)>,
}

fn parse(text: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    let mut section: Option<String> = None;
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("=== ") {
            cases.push(Case { name: name.to_owned(), ..Case::default() });
            section = None;
            continue;
        }
        let Some(case) = cases.last_mut() else { continue };
        if let Some(head) = line.strip_prefix("--- ") {
            let is_mode = |text: &str| text.len() == 3 && text.bytes().all(|b| b.is_ascii_digit());
            let split = head.rsplit_once(' ').filter(|(_, mode)| is_mode(mode));
            let (path, mode) = split.unwrap_or((head, "644"));
            let mode = u32::from_str_radix(mode, 8).expect("a mode");
            case.files.push((path.to_owned(), mode, String::new()));
            section = Some("file".to_owned());
        } else if let Some(head) = line.strip_prefix(">>> ") {
            case.expectations.push((head.to_owned(), String::new()));
            section = Some("expect".to_owned());
        } else {
            let target = match section.as_deref() {
                Some("file") => case.files.last_mut().map(|file| &mut file.2),
                Some(_) => case.expectations.last_mut().map(|expected| &mut expected.1),
                None => {
                    option(case, line);
                    None
                }
            };
            if let Some(target) = target {
                target.push_str(line);
                target.push('\n');
            }
        }
    }
    cases
}

fn option(case: &mut Case, line: &str) {
    match line.split_once(": ") {
        Some(("only", _)) => case.only_isopod = true,
        Some(("classic", _)) => case.only_classic = true,
        Some(("args", args)) => case.args = args.split_whitespace().map(str::to_owned).collect(),
        Some(("again", _)) => case.again = true,
        _ => assert!(line.is_empty(), "{}: unknown option {line}", case.name),
    }
}

fn write_context(directory: &Path, case: &Case) {
    // Another client may have built the case before.
    let _ = fs::remove_dir_all(directory);
    fs::create_dir_all(directory).expect("writable");
    for (path, mode, content) in &case.files {
        let path = directory.join(path);
        fs::create_dir_all(path.parent().expect("below the context")).expect("writable");
        if let Some(target) = content.strip_prefix("-> ") {
            std::os::unix::fs::symlink(target.trim_end(), &path).expect("writable");
            continue;
        }
        fs::write(&path, content).expect("writable");
        fs::set_permissions(&path, fs::Permissions::from_mode(*mode)).expect("ours");
    }
}

/// The protocol that a client uses.
#[derive(Clone, Copy)]
enum Protocol<'a> {
    Old,
    /// Spoken by this client. What it prints is its own, and not compared.
    BuildKit(&'a str),
}

impl Protocol<'_> {
    /// The value of `DOCKER_BUILDKIT`.
    fn switch(self) -> &'static str {
        if matches!(self, Self::BuildKit(_)) { "1" } else { "0" }
    }

    fn command(self, daemon: &Daemon, args: &[&str]) -> Command {
        let client = if let Self::BuildKit(client) = self { client } else { "docker" };
        let mut command = daemon.command_of(client, args);
        command.env("DOCKER_BUILDKIT", self.switch());
        command
    }
}

fn build(daemon: &Daemon, case: &Case, context: &Path, protocol: Protocol<'_>) -> Outcome {
    let mut args = vec!["build", "-t"];
    let tag = format!("case-{}", case.name);
    args.push(&tag);
    let own: Vec<String> =
        case.args.iter().map(|arg| arg.replace('@', context.to_str().expect("text"))).collect();
    args.extend(own.iter().map(String::as_str));
    args.push(context.to_str().expect("text"));
    outcome(protocol.command(daemon, &args).output().expect("docker runs"))
}

/// Returns one case's deviations from its expectations.
fn check(daemon: &Daemon, case: &Case, protocol: Protocol<'_>) -> Result<(), String> {
    let context = daemon.scratch().join(&case.name);
    write_context(&context, case);
    let mut outcome = build(daemon, case, &context, protocol);
    if case.again {
        outcome = build(daemon, case, &context, protocol);
    }
    let fails = case.expectations.iter().any(|(kind, _)| kind == "error");
    if (outcome.code == 0) == fails {
        return Err(format!("exit code {}: {}\n{}", outcome.code, outcome.stdout, outcome.stderr));
    }
    let tag = format!("case-{}", case.name);
    for (kind, expected) in &case.expectations {
        let (word, rest) = kind.split_once(' ').unwrap_or((kind, ""));
        let expected = expected.trim_end_matches('\n');
        if matches!(protocol, Protocol::BuildKit(_)) && matches!(word, "out" | "no-out" | "error") {
            continue;
        }
        let found = match word {
            "out" | "no-out" => outcome.stdout.clone(),
            "error" => outcome.stderr.clone(),
            "run" => {
                let args =
                    ["run", "--rm", "--network", "none", "--entrypoint", "sh", &tag, "-c", rest];
                let run = daemon.docker(&args);
                format!("{}{}", run.stdout, run.stderr)
            }
            "cmd" => {
                let run = daemon.docker(&["run", "--rm", "--network", "none", &tag]);
                format!("{}{}", run.stdout, run.stderr)
            }
            "inspect" => daemon.docker(&["image", "inspect", "-f", rest, &tag]).stdout,
            other => return Err(format!("unknown expectation {other}")),
        };
        let fits = match word {
            "out" | "error" => expected.lines().all(|line| found.contains(line)),
            "no-out" => !expected.lines().any(|line| found.contains(line)),
            _ => found.trim_end_matches('\n') == expected,
        };
        if !fits {
            return Err(format!("{kind}: expected:\n{expected}\nfound:\n{found}"));
        }
    }
    Ok(())
}

fn run_cases(group: &str) {
    let Some(daemon) = Daemon::start() else { return };
    run_by(&daemon, group, Protocol::Old);
}

fn run_by(daemon: &Daemon, group: &str, protocol: Protocol<'_>) {
    let (_, text) = CASES.iter().find(|(name, _)| *name == group).expect("a group");
    let cases = parse(text);
    assert!(!cases.is_empty());
    let mut failures = Vec::new();
    let is_left_out = |case: &Case| {
        (case.only_isopod && daemon.is_peer())
            || (case.only_classic && !matches!(protocol, Protocol::Old))
    };
    for case in cases.iter().filter(|case| !is_left_out(case)) {
        if let Err(reason) = check(daemon, case, protocol) {
            failures.push(format!("=== {}\n{reason}", case.name));
        }
    }
    assert!(failures.is_empty(), "{} of {}:\n{}", failures.len(), cases.len(), failures.join("\n"));
}

#[test]
fn cases_of_files() {
    run_cases("files");
}

#[test]
fn cases_of_configurations() {
    run_cases("config");
}

#[test]
fn cases_of_stages() {
    run_cases("stages");
}

#[test]
fn cases_of_commands() {
    run_cases("run");
}

/// `isopod build` follows BuildKit where the classic builder fails, and both name the layer limit.
#[test]
fn own_client_follows_buildkit() {
    let Some(daemon) = Daemon::start() else { return };
    let program = isopod_testkit::isopod();
    let build = |text: &str| {
        fs::write(daemon.scratch().join("Dockerfile"), text).expect("writable");
        let mut command = daemon.command_of(program.to_str().expect("text"), &["build", "-q"]);
        outcome(command.arg(daemon.scratch()).output().expect("isopod runs"))
    };
    let built = build("FROM bb\nCOPY extra-*.pem /certs/\nRUN test ! -e /certs\n");
    assert_eq!(built.code, 0, "{}", built.stderr);
    let copies: String = (0..1000).map(|n| format!("COPY Dockerfile /{n}\n")).collect();
    let refused = build(&format!("FROM bb\n{copies}")).stderr;
    assert!(
        refused.contains("Dockerfile:501: max depth exceeded") && refused.contains("500 layers"),
        "{refused}"
    );
}

#[test]
fn cases_of_buildkits_language() {
    let Some(daemon) = Daemon::start() else { return };
    // dockerd's classic builder has the old language.
    if !daemon.is_peer() {
        run_by(&daemon, "buildkit", Protocol::Old);
    }
}

#[test]
fn cases_of_errors() {
    run_cases("errors");
}

/// The docker clients here that speak BuildKit's protocol.
fn buildkit_clients(daemon: &Daemon) -> Vec<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut clients: Vec<String> = std::env::split_paths(&path)
        .filter_map(|directory| {
            directory.join("docker").canonicalize().ok()?.to_str().map(str::to_owned)
        })
        .filter(|client| speaks_buildkit(client))
        .collect();
    clients.sort();
    clients.dedup();
    if daemon.add_buildx() {
        clients.push("docker".to_owned());
    }
    if clients.is_empty() {
        crate::daemon::skip("neither docker-buildx nor docker 18.09 to 22 is installed");
    }
    clients
}

/// Whether a client needs no plugin for that.
fn speaks_buildkit(client: &str) -> bool {
    isopod_testkit::peer_version(client).is_some_and(|[major, _]| (18..23).contains(&major))
}

#[test]
fn cases_by_buildkit() {
    let Some(daemon) = Daemon::start() else { return };
    for client in buildkit_clients(&daemon) {
        for (group, _) in CASES {
            run_by(&daemon, group, Protocol::BuildKit(&client));
        }
    }
}

#[test]
fn results_go_to_the_client() {
    let Some(daemon) = Daemon::start() else { return };
    let context = daemon.scratch().join("context");
    fs::create_dir(&context).expect("writable");
    let text = "FROM bb AS made
RUN mkdir -p /out/a && echo x > /out/a/f && chmod 751 /out/a/f && ln /out/a/f /out/g
RUN ln -s a/f /out/l && mkdir /out/empty && seq 200000 > /out/large
FROM scratch
COPY --from=made /out /
";
    fs::write(context.join("Dockerfile"), text).expect("writable");
    let context = context.to_str().expect("text");
    let images = daemon.ok(&["images", "-aq"]);
    for (number, client) in buildkit_clients(&daemon).iter().enumerate() {
        let result = daemon.scratch().join(format!("out-{number}"));
        let archive = daemon.scratch().join(format!("out-{number}.tar"));
        for output in [
            result.to_str().expect("text").to_owned(),
            format!("type=tar,dest={}", archive.display()),
        ] {
            let args = ["build", "-o", &output, context];
            let built = Protocol::BuildKit(client).command(&daemon, &args).output();
            let built = outcome(built.expect("docker runs"));
            assert_eq!(built.code, 0, "{client}: {}", built.stderr);
        }
        let unpacked = daemon.scratch().join(format!("unpacked-{number}"));
        fs::create_dir(&unpacked).expect("writable");
        let tar = Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&unpacked).status();
        assert!(tar.expect("tar runs").success());
        for directory in [result, unpacked] {
            let read = |path: &str| fs::read_to_string(directory.join(path)).expect(path);
            assert_eq!((read("a/f"), read("l")), ("x\n".into(), "x\n".into()));
            assert_eq!(read("large").lines().count(), 200_000);
            let file = fs::metadata(directory.join("g")).expect("it is there");
            assert_eq!((file.permissions().mode() & 0o7777, file.nlink()), (0o751, 2));
            assert!(directory.join("empty").is_dir());
        }
    }
    assert_eq!(daemon.ok(&["images", "-aq"]), images, "images that nobody asked for");
}

#[test]
fn contexts_come_from_standard_input() {
    let Some(daemon) = Daemon::start() else { return };
    let directory = daemon.scratch().join("context");
    fs::create_dir(&directory).expect("writable");
    fs::write(directory.join("Dockerfile"), "FROM bb\nCOPY f /\n").expect("writable");
    fs::write(directory.join("f"), "content").expect("writable");
    let packed = Command::new("tar").arg("-C").arg(&directory).args(["-c", "."]).output();
    let packed = packed.expect("tar runs").stdout;
    for client in buildkit_clients(&daemon) {
        for (input, file, content) in [
            (packed.as_slice(), "/f", "content"),
            (b"FROM bb\nRUN echo alone > /g\n", "/g", "alone\n"),
        ] {
            let command = Protocol::BuildKit(&client).command(&daemon, &["build", "-t", "in", "-"]);
            let built = fed(command, input);
            assert_eq!(built.code, 0, "{client}: {}", built.stderr);
            let run = daemon.docker(&["run", "--rm", "--network", "none", "in", "cat", file]);
            assert_eq!(run.stdout, content, "{client}");
        }
    }
}

/// A repository with two branches, served on the loopback of a network.
struct Repository {
    server: std::process::Child,
}

impl Repository {
    fn serve(network: &NetworkSandbox, directory: &Path) -> Self {
        let script = "set -e
git init -q -b main app.git && cd app.git
git config user.name test && git config user.email test@example.com
mkdir sub && echo whole > file && ln -s / sub/out
printf 'FROM bb\\nCOPY . /here\\n' > Dockerfile && cp Dockerfile sub && echo part > sub/file
git add . && git commit -qm one && git checkout -qb other && echo other > file && git commit -qam two
git checkout -q main";
        fs::create_dir(directory).expect("writable");
        let made = Command::new("sh").args(["-c", script]).current_dir(directory).output();
        let made = outcome(made.expect("sh runs"));
        assert_eq!(made.code, 0, "{}", made.stderr);
        // `git daemon` would leave it behind when it is killed.
        let programs = Command::new("git").arg("--exec-path").output().expect("git runs").stdout;
        let programs = String::from_utf8(programs).expect("a path");
        let mut server = network.command(Path::new(programs.trim()).join("git-daemon"));
        let base = format!("--base-path={}", directory.display());
        server.args(["--export-all", "--listen=127.0.0.1", &base]);
        Self { server: server.spawn().expect("git runs") }
    }
}

impl Drop for Repository {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

#[test]
fn repositories_are_contexts_and_sources() {
    if isopod_testkit::peer("git").is_none() || !isopod_testkit::is_root() {
        return crate::daemon::skip("needs root and git");
    }
    let network = NetworkSandbox::new().expect("a network namespace");
    let Some(daemon) = Daemon::start_in(&network) else { return };
    let _repository = Repository::serve(&network, &daemon.path("repositories"));
    let url = "git://127.0.0.1/app.git";
    isopod_testkit::eventually("the git server listens", || {
        let listed = network.command("git").args(["ls-remote", url]).output();
        listed.expect("git runs").status.success()
    });
    let context = daemon.scratch().join("context");
    fs::create_dir(&context).expect("writable");
    let text = format!("FROM bb\nADD --keep-git-dir {url}#main:sub {url}#other /here/\n");
    fs::write(context.join("Dockerfile"), text).expect("writable");
    let found = |what: &str| {
        let run = ["run", "--rm", "--network", "none", "from-git", "sh", "-c", what];
        daemon.docker(&run).stdout
    };
    for client in buildkit_clients(&daemon).iter().filter(|client| *client != "docker") {
        let build = |context: &str| {
            let args = ["build", "-t", "from-git", context];
            let built = Protocol::BuildKit(client).command(&daemon, &args).output();
            outcome(built.expect("docker runs"))
        };
        for (fragment, content) in [("", "whole\n"), ("#other", "other\n"), ("#:sub", "part\n")] {
            let built = build(&format!("{url}{fragment}"));
            assert_eq!(built.code, 0, "{fragment}: {}", built.stderr);
            assert_eq!(found("cat /here/file; ls -d /here/.git 2> /dev/null"), content);
        }
        for (fragment, said) in [("#none", "none"), ("#:sub/out", "no directory"), ("#:x", "\"x\"")]
        {
            let built = build(&format!("{url}{fragment}"));
            assert!(built.code != 0 && built.stderr.contains(said), "{}", built.stderr);
        }
        let built = build(context.to_str().expect("text"));
        assert_eq!(built.code, 0, "{}", built.stderr);
        assert_eq!(found("cat /here/file; ls -d /here/.git"), "other\n/here/.git\n");
    }
    daemon.await_empty("data/build/scratch");
}

#[test]
fn steps_have_the_clients_agent() {
    let Some(daemon) = Daemon::start() else { return };
    let context = daemon.scratch().join("context");
    fs::create_dir(&context).expect("writable");
    let text = "FROM bb
RUN --mount=type=ssh test -S \"$SSH_AUTH_SOCK\"
RUN --mount=type=ssh,uid=7,gid=8,mode=0660 test $(stat -c %u:%g:%a $SSH_AUTH_SOCK) = 7:8:660
RUN --mount=type=ssh,id=other test -z \"$SSH_AUTH_SOCK\"
";
    fs::write(context.join("Dockerfile"), text).expect("writable");
    let socket = daemon.scratch().join("agent");
    let _agent = std::os::unix::net::UnixListener::bind(&socket).expect("a socket");
    for client in buildkit_clients(&daemon) {
        let agent = format!("default={}", socket.display());
        let args = ["build", "--no-cache", "--ssh", &agent, context.to_str().expect("text")];
        let built = Protocol::BuildKit(&client).command(&daemon, &args).output();
        let built = outcome(built.expect("docker runs"));
        assert_eq!(built.code, 0, "{client}: {}", built.stderr);
    }
    daemon.await_empty("data/build/scratch");
}

/// Whether a process with this argument runs.
fn runs(argument: &str) -> bool {
    let processes = fs::read_dir("/proc").expect("proc").flatten();
    processes.into_iter().any(|process| {
        let line = fs::read(process.path().join("cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).any(|word| word == argument.as_bytes())
    })
}

#[test]
fn a_killed_engine_leaves_nothing_of_a_build() {
    let Some(mut daemon) = Daemon::start() else { return };
    if daemon.is_peer() {
        return crate::daemon::skip("dockerd leaves the container of the step");
    }
    // An argument that nothing else on this machine has.
    let argument = format!("9{}", std::process::id());
    let context = daemon.scratch().join("context");
    fs::create_dir(&context).expect("writable");
    fs::write(context.join("Dockerfile"), format!("FROM bb\nRUN [\"sleep\", \"{argument}\"]\n"))
        .expect("writable");
    let mut command = daemon.command(&["build", context.to_str().expect("text")]);
    let mut client = command.env("DOCKER_BUILDKIT", "0").spawn().expect("docker runs");
    isopod_testkit::eventually("the step runs", || runs(&argument));
    daemon.kill();
    isopod_testkit::eventually("the step's process is gone", || !runs(&argument));
    client.wait().expect("our child");
    daemon.restart();
    for directory in ["run/containers", "run/runtime", "data/containers", "data/build/scratch"] {
        daemon.await_empty(directory);
    }
}

fn ends_with_its_client(daemon: &Daemon, protocol: Protocol<'_>) {
    // An argument that nothing else on this machine has.
    let argument = format!("8{}{}", protocol.switch(), std::process::id());
    let context = daemon.scratch().join("context");
    fs::create_dir_all(&context).expect("writable");
    fs::write(context.join("Dockerfile"), format!("FROM bb\nRUN [\"sleep\", \"{argument}\"]\n"))
        .expect("writable");
    let mut command = protocol.command(daemon, &["build", context.to_str().expect("text")]);
    let mut client = command.spawn().expect("docker runs");
    isopod_testkit::eventually("the step runs", || runs(&argument));
    // `timeout` passes the signal on to the client.
    let killed = std::process::Command::new("kill").arg(client.id().to_string()).status();
    assert!(killed.expect("kill runs").success());
    client.wait().expect("our child");
    isopod_testkit::eventually("the step's process is gone", || !runs(&argument));
}

#[test]
fn a_build_ends_with_its_client() {
    let Some(daemon) = Daemon::start() else { return };
    ends_with_its_client(&daemon, Protocol::Old);
}

#[test]
fn a_build_by_buildkit_ends_with_its_client() {
    let Some(daemon) = Daemon::start() else { return };
    for client in buildkit_clients(&daemon) {
        ends_with_its_client(&daemon, Protocol::BuildKit(&client));
    }
}

#[test]
fn case_names_are_unique() {
    let mut names = std::collections::BTreeSet::new();
    let mut count = 0;
    for case in CASES.iter().flat_map(|(_, text)| parse(text)) {
        count += 1;
        assert!(names.insert(case.name.clone()), "{}", case.name);
    }
    assert!(count >= 60, "{count}");
}
