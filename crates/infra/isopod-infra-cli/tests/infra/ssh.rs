//! Remote provisioners against OpenSSH's server, in network and mount namespaces of the test.
//!
//! Installing the server would open a port on the host, so `scripts/test` only unpacks its
//! packages, into the directory that `ISOPOD_SSHD_ROOT` names. An installed server serves too.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;

use isopod_testkit::{NetworkSandbox, ProcessGuard, eventually, is_root, peer, skip};

use crate::fixture::{Project, Tool, enter_private_network};

const SCENARIOS: &str = include_str!("../data/connections.txt");
const THREADS: usize = 4;

const MAKE_KEYS: &str = r#"
for name in host ca user jump other late signed decoy1 decoy2 decoy3 decoy4; do
    ssh-keygen -q -t ed25519 -N '' -C "key-of-$name" -f $name
done
ssh-keygen -q -t rsa -b 2048 -m PEM -N '' -f rsa
ssh-keygen -q -s ca -I user -n root signed.pub
ssh-keygen -q -s ca -I host -h -n 127.0.0.1 host.pub
cat user.pub rsa.pub >first.keys
"#;

/// Kills the process of the server that runs this script, as a reboot does.
const DISCONNECT: &str = r#"pid=$PPID
until grep -q sshd /proc/$pid/comm; do pid=$(sed -n 's/^PPid:\s*//p' /proc/$pid/status); done
kill -KILL $pid
"#;

/// The server gets its files, its privilege separation user, and root with the password `sesame`.
const START_SERVER: &str = r#"
[ -z "$1" ] || mount -t overlay -o "lowerdir=$1/usr:/usr" overlay /usr
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -m 755 /run/sshd
printf 'root:x:0:0::/run:/bin/sh\nsshd:*:65534:65534::/run/sshd:/bin/false\n' >/run/passwd
echo 'root:$6$isopod$QZXLKNs/Ab2RROKVwS5R7Wr682tMfKdVLZ3.IYjJn2Ap1jNuq33mq4HH8jO/tLF3zh2P65dddLgZ82SN3Jgd3/:::::::' >/run/shadow
mount --bind /run/passwd /etc/passwd
mount --bind /run/shadow /etc/shadow
# Since 9.8 the server locks out an address whose logins fail.
if /usr/sbin/sshd -T -f /dev/null -h "$PWD/host" | grep -q persourcepenalties; then
    echo 'PerSourcePenalties no' >>"$2.config"
fi
exec /usr/sbin/sshd -D -E "$2.log" -f "$2.config" -h "$PWD/host" -o StrictModes=no -o "PidFile=$PWD/$2.pid"
"#;

/// Two servers, an agent and a proxy.
struct Site {
    _processes: Vec<ProcessGuard>,
    keys: Project,
    _network: NetworkSandbox,
}

/// Returns the directory with the unpacked server, or the empty path for an installed one.
fn server_root() -> Option<PathBuf> {
    let unpacked = std::env::var_os("ISOPOD_SSHD_ROOT").map(PathBuf::from);
    let unpacked = unpacked.filter(|root| root.join("usr/sbin/sshd").exists());
    unpacked.or_else(|| peer("sshd").map(|_| PathBuf::new()))
}

impl Site {
    fn start() -> Option<Self> {
        let Some(root) = server_root().filter(|_| is_root()) else {
            skip("ssh", "needs root, and sshd or ISOPOD_SSHD_ROOT");
            return None;
        };
        let network = enter_private_network("ssh")?;
        let keys = Project::with("");
        let here = keys.path("").display().to_string();
        let command = |program: &str| {
            let mut command = Command::new(program);
            command.current_dir(&here).env("SSH_AUTH_SOCK", keys.path("agent"));
            command
        };
        assert!(command("sh").args(["-ec", MAKE_KEYS]).status().unwrap().success());
        keys.write("disconnect", DISCONNECT);

        let first = format!(
            "Port 2222\nListenAddress 127.0.0.1\nListenAddress 127.0.0.2\nMaxAuthTries 3\n\
             PermitRootLogin yes\nAuthorizedKeysFile {here}first.keys {here}late.keys\n\
             TrustedUserCAKeys {here}ca.pub\nHostCertificate {here}host-cert.pub\n"
        );
        let second = format!("ListenAddress 127.0.0.1:2223\nAuthorizedKeysFile {here}jump.pub\n");
        let mut processes = Vec::new();
        for (name, config) in [("first", first), ("second", second)] {
            keys.write(&format!("{name}.config"), config);
            let mut unshare = command("unshare");
            unshare.args(["--mount", "sh", "-ec", START_SERVER, "sh"]).arg(&root).arg(name);
            let mut server = ProcessGuard::spawn(unshare.env_remove("SSH_AUTH_SOCK")).unwrap();

            // It writes the file once it listens.
            eventually("sshd's start", || {
                let log = keys.read(&format!("{name}.log"));
                assert_eq!(server.child().try_wait().unwrap(), None, "sshd has ended: {log}");
                keys.path(&format!("{name}.pid")).exists()
            });
            processes.push(server);
        }

        let mut agent = command("ssh-agent");
        processes
            .push(ProcessGuard::spawn(agent.args(["-D", "-a"]).arg(keys.path("agent"))).unwrap());
        let names = ["-q", "decoy1", "decoy2", "decoy3", "decoy4", "user", "signed"];
        eventually("the agent's start", || {
            command("ssh-add").args(names).status().unwrap().success()
        });

        let proxy = TcpListener::bind("127.0.0.1:3128").unwrap();
        std::thread::spawn(move || {
            for client in proxy.incoming().flatten() {
                std::thread::spawn(move || tunnel(client));
            }
        });
        Some(Self { _processes: processes, keys, _network: network })
    }

    /// Returns a project with a scenario's configuration.
    fn project(&self, tool: &Tool, scenario: &str) -> Project {
        let mut connection = BTreeMap::from([
            ("host", "\"127.0.0.1\""),
            ("port", "2222"),
            ("private_key", "file(\"KEYS/user\")"),
            ("agent", "false"),
        ]);
        connection
            .extend(scenario.lines().filter_map(|it| it.strip_prefix("+ ")?.split_once(" = ")));
        let connection =
            Vec::from_iter(connection.iter().map(|(name, it)| format!("{name} = {it}")));

        let lines = scenario.lines().skip(1).filter(|line| !line.starts_with(['+', '>']));
        let mut body = Vec::from_iter(lines).join("\n");
        if body.trim().is_empty() {
            body = "provisioner \"remote-exec\" { inline = [\"echo in >OUT\"] }".into();
        }

        let project = Project::new(tool);
        let text = format!(
            "resource \"terraform_data\" \"a\" {{\nconnection {{\n{}\n}}\n{body}\n}}\n",
            connection.join("\n")
        );
        let text = text.replace("OUT", "HERE/out").replace("HERE", "${path.cwd}");
        project.write("main.tf", text.replace("KEYS/", &self.keys.path("").display().to_string()));
        project.write("tree/sub/leaf", "leaf\n");
        project
    }

    /// Runs a scenario, and describes how its results differ from the expected ones.
    fn run(&self, tool: &Tool, scenario: &str) -> Option<String> {
        let project = self.project(tool, scenario);
        let mut apply = project.command("apply -auto-approve -no-color");
        apply.env("SSH_AUTH_SOCK", self.keys.path("agent"));
        let output = Project::output(apply);

        let state = project.read("terraform.tfstate");
        let fate = match (output.code, state.contains("\"instances\""), state.contains("tainted")) {
            (0, true, false) => "applied",
            (1, true, true) => "tainted",
            (1, false, _) => "refused",
            _ => "inconsistent",
        };
        let actual = format!("{fate}\n{}", project.read("out"));
        let expected = scenario.lines().filter_map(|line| line.strip_prefix("> "));
        let expected: String = expected.flat_map(|line| [line, "\n"]).collect();

        let name = scenario.lines().next().unwrap();
        (actual != expected).then(|| format!("=== {name}\n{actual}{}\n", output.stderr))
    }
}

/// Serves one `CONNECT`. The user `me` reaches the first server, under a name that only this knows.
fn tunnel(mut client: TcpStream) -> std::io::Result<()> {
    let mut reader = BufReader::new(client.try_clone()?);
    let lines = (&mut reader).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();

    let has = |start: &str| head.iter().any(|line| line.starts_with(start));
    if !has("CONNECT behind-proxy.test:2222 ") || !has("Proxy-Authorization: Basic bWU6c2VjcmV0") {
        return client.write_all(b"HTTP/1.1 407 No\r\ncontent-length: 0\r\n\r\n");
    }
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;

    // OpenTofu drops what arrives together with the answer, so the client must speak first.
    reader.fill_buf()?;
    let mut server = TcpStream::connect("127.0.0.1:2222")?;
    let mut upstream = server.try_clone()?;
    std::thread::spawn(move || {
        std::io::copy(&mut reader, &mut upstream).ok();
        upstream.shutdown(Shutdown::Both)
    });
    std::io::copy(&mut server, &mut client).map(drop)
}

pub(crate) fn scenarios(tool: &Tool) {
    let Some(site) = Site::start() else { return };
    let scenarios: Vec<&str> = SCENARIOS.split("\n=== ").skip(1).collect();

    let report: String = std::thread::scope(|scope| {
        let run = |first| {
            let share = scenarios.iter().skip(first).step_by(THREADS);
            share.filter_map(|scenario| site.run(tool, scenario)).collect::<String>()
        };
        let threads = Vec::from_iter((0..THREADS).map(|first| scope.spawn(move || run(first))));
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    assert!(report.is_empty(), "{report}");
}

#[test]
fn remote_provisioners_give_the_results_of_opentofu() {
    scenarios(&Tool::Isopod);
}

#[test]
fn errors_name_their_cause() {
    let Some(site) = Site::start() else { return };
    for (scenario, expected) in [
        (
            "provisioner \"remote-exec\" { inline = [\"echo why\", \"exit 3\"] }",
            "exit status 3. Output: why",
        ),
        ("+ host_key = file(\"KEYS/other.pub\")\n+ timeout = \"0s\"", "host key mismatch"),
        (
            "+ bastion_host = \"127.0.0.2\"\n+ bastion_host_key = file(\"KEYS/other.pub\")\n+ timeout = \"0s\"",
            "host key mismatch for 127.0.0.2",
        ),
    ] {
        site.project(&Tool::Isopod, &format!("\n{scenario}"))
            .fails("apply -auto-approve", expected);
    }
}

#[test]
fn a_connection_that_cannot_work_fails_before_its_object_is_created() {
    let configuration = |count: u8, arguments: &str| {
        format!(
            "variable \"kind\" {{ default = \"winrm\" }}\n\
             resource \"terraform_data\" \"a\" {{\ncount = {count}\n\
             provisioner \"remote-exec\" {{\ninline = [\"true\"]\n\
             connection {{\nhost = self.id\n{arguments}\n}}\n}}\n}}\n"
        )
    };
    for (arguments, expected) in [
        ("type = \"winrm\"", "type = \"winrm\""),
        ("target_platform = \"windows\"", "target_platform"),
        ("proxy_host = \"p\"\nproxy_port = 1\nproxy_scheme = \"socks5\"", "proxy_scheme"),
        ("proxy_host = \"p\"", "needs a proxy_port"),
        ("port = 70000", "not a port number"),
        ("private_key = \"~/.ssh/id_rsa\"", "invalid private key"),
        ("host_key = \"text\"", "invalid host key"),
    ] {
        let project = Project::with(&configuration(1, arguments));
        project.fails("validate", expected);
        project.fails("apply -auto-approve", expected);
        assert!(!project.read("terraform.tfstate").contains("instances"), "{arguments}");

        // A connection that is never opened stops nothing.
        Project::with(&configuration(0, arguments)).ok("apply -auto-approve");
    }

    // Only the plan knows a variable.
    let project = Project::with(&configuration(1, "type = var.kind"));
    project.ok("validate");
    project.fails("plan", "type = \"winrm\"");
    project.ok("plan -var kind=ssh");

    assert!(Project::with(&configuration(1, "timeout = 30")).ok("plan").contains("5 minutes"));
}
