//! The shell code of the generated Dockerfiles, run on files that the tests make.

use std::process::Command;

use crate::{Directory, Files};

const MANIFEST: (&str, &str) = (
    "package.json",
    r#"{"scripts": {"start": "node ."}, "dependencies": {"mongoose": "8", "redis": "4"}}"#,
);

/// Runs `init`, and returns the part of the Dockerfile between two texts.
fn generate(files: Files<'_>, start: &str, end: &str) -> (Directory, String) {
    let directory = Directory::with(files);
    directory.init("--write").expect("a project");
    let dockerfile = directory.read("Dockerfile");
    let script = dockerfile.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    (directory, script.expect(&dockerfile).0.to_owned())
}

/// Returns the output of a script, if it succeeds.
fn run(directory: &Directory, script: &str) -> Option<String> {
    let output = Command::new("sh").args(["-c", script]).current_dir(&directory.path).output();
    let output = output.expect("a shell");
    output.status.success().then(|| String::from_utf8(output.stdout).expect("UTF-8"))
}

#[test]
fn the_relay_serves_only_a_program_with_one_port() {
    let files = [MANIFEST, ("index.js", "app.listen(8820, 'localhost')")];
    let (directory, script) = generate(&files, "\" /relay.sh\n", "\nEND\n");
    let script = script.replace("/proc/net/", "").replace("/tmp/", "").replace("socat", "echo");
    let target = |ipv4: &str, ipv6: &str| {
        directory.write("tcp", ipv4);
        directory.write("tcp6", ipv6);
        run(&directory, &script).unwrap_or_default()
    };

    // The relay, the engine's DNS, and a connection that the program has made
    let others =
        "0: 00000000:1F40 0:0 0A\n1: 0B00007F:9000 0:0 0A\n2: 020012AC:A000 030012AC:1538 01\n";
    let alone = &format!("{others}3: 0100007F:2274 0:0 0A\n");
    assert_eq!(target("", ""), "");
    assert_eq!(target(alone, ""), "- TCP:127.0.0.1:8820\n");
    let ipv6 = "0: 00000000000000000000000001000000:2274 0:0 0A\n";
    assert_eq!(target(others, ipv6), "- TCP:[::1]:8820\n");
    assert_eq!(target(alone, "0: 00000000000000000000000000000000:1B59 0:0 0A\n"), "");
    // A program that shuts down closes its public port first.
    assert_eq!(target(alone, ""), "");
}

#[test]
fn packages_that_were_frozen_on_windows_are_dropped() {
    let text = "flask==3.0.0\r\npywin32==306\r\nredis==5.0.0\r\n";
    let files = [("requirements.txt", text), ("app.py", "app = Flask()")];
    let (directory, script) = generate(&files, "UTF-16.\nRUN ", "\n");
    let utf16 = Vec::from_iter(format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes));
    std::fs::write(directory.path.join("requirements.txt"), utf16).unwrap();

    run(&directory, &script).expect("success");
    assert_eq!(directory.read("requirements.txt"), "flask==3.0.0\r\nredis==5.0.0\r\n");
}
