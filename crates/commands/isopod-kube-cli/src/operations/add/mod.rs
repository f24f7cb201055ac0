//! `isopod cluster add`: makes servers of machines, over SSH.
//!
//! Each step first looks at what is there, so the command can be run again after any failure. Its
//! settings go into a drop-in file, and the user's own `server.yaml` stays as it is.

mod addresses;
pub(super) mod configuration;
mod encryption;
mod installation;
pub(super) mod shell;

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::times::Timestamp;
use isopod_client::api::ProxySettings;
use isopod_client::{Client, ClientError, Endpoint, PLAIN_PORT, ServiceManager, nobody_listens};
use isopod_command::{Operands, Parsed, text, typed};
use serde::Deserialize;
use serde_json::json;

use super::{block_on, say};
use crate::Action;
use addresses::{Choice, Network};
use configuration::Configuration;
use encryption::{Host, WireGuard};
use shell::{Shell, write_file};

const SETTINGS: &str = "/etc/isopod/server.yaml.d/50-cluster-add.yaml";
const ACME_CA_FILE: &str = "/etc/isopod/acme-ca.crt";
const CLOCK_SKEW_MAX_S: i64 = 30;
/// A part of the error with which a removed server ends.
const REMOVED: &str = "was removed from the cluster";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Prints the time, the node's default name, a checksum of the cluster's CA, and whether it has a store.
const SURVEY: &str = r#"date +%s
# A node keeps its name when the host name changes.
kept=$(sed -n 's/^ *"name": *"\([^"]*\)".*/\1/p' "$data/agent/identity.json" 2>/dev/null || :)
echo "${kept:-$(uname -n)}"
if [ -f "$data/server/pki/ca.crt" ]; then cksum <"$data/server/pki/ca.crt"
elif [ -d "$data/agent/cred" ]; then echo agent; else echo; fi
if [ -d "$data/server/store" ]; then echo store; else echo none; fi"#;

/// Starts the server, or with `restart=1` starts it again. Without a service manager it runs until
/// a reboot.
const START: &str = r#"answers() {
    # The kubeconfig also leads to the other servers, so this one must listen too. 0A is that state.
    grep -qsE ":$(printf %04X "$port") 0+:0000 0A" /proc/net/tcp /proc/net/tcp6 &&
        isopod cluster status --kubeconfig "$kubeconfig" >/dev/null 2>&1
}
if has_service_manager; then
    # On the container host OS the unit is enabled already, and runs if this file exists.
    mkdir -p /etc/isopod; [ -e /etc/isopod/server.yaml ] || : >/etc/isopod/server.yaml
    systemctl is-enabled --quiet isopod-server || systemctl enable --quiet isopod-server
    if systemctl is-active --quiet isopod-server || ! answers; then
        systemctl --no-block "$([ -n "$restart" ] && echo restart || echo start)" isopod-server
    elif [ -n "$restart" ]; then
        echo "warning: the server was started by hand, and gets its new settings at its next start" >&2
    fi
else
    pid=$(cat /run/isopod-server.pid 2>/dev/null || :)
    runs() { [ -n "$pid" ] && tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline" | grep -q 'isopod server'; }
    if [ -n "$restart" ] && runs; then
        kill "$pid"
        for _ in $(seq 60); do runs || break; sleep 1; done
    fi
    if ! runs && ! answers; then
        cd /; umask 022
        setsid isopod server >>/var/log/isopod-server.log 2>&1 &
        echo $! >/run/isopod-server.pid
        echo "warning: $(uname -n) has no systemd, so its server does not return after a reboot" >&2
    fi
fi"#;

const LOG: &str = "if has_service_manager; then journalctl -u isopod-server -n 8 -o cat; \
                   else tail -n 8 /var/log/isopod-server.log; fi";

pub(super) static COMMAND: Action = Action {
    names: &["add"],
    usage: "[OPTIONS] ssh://USER@HOST...",
    summary: "Join machines to a cluster as servers, and start the cluster if none runs",
    details: "It installs the first one's isopod where there is none, enables isopod-server.service, gives \
        every server the first one's certificate authority, and tests the network between all. \
        The accounts must be root, or may run sudo without a password. It can be run again.",
    examples: &[("add --host ssh://root@a ssh://root@b ssh://root@c", "Make a cluster of three")],
    flags: &[&[
        text("host", 'H', "The first server, as ssh://USER@HOST (default: this machine)"),
        typed("wait-timeout", ' ', "uint16", "Seconds to wait for each machine").default("180"),
    ]],
    operands: Operands::AtLeast(1),
    run: |(), flags| block_on(add(&flags)),
    ..Action::DEFAULT
};

/// A machine, as [`SURVEY`] has found it.
struct Machine {
    shell: Shell,
    name: String,
    /// The seconds by which its clock may be ahead of ours.
    clock_offset_s: RangeInclusive<i64>,
    /// The part that it has in a cluster, by its data directory.
    role: Option<Role>,
    /// Whether it has a member of the cluster's store, which may have been removed from the group.
    has_store: bool,
    configuration: Configuration,
}

#[derive(PartialEq, Eq)]
enum Role {
    Agent,
    Server { ca_checksum: String },
}

impl Role {
    /// Reads the third line of [`SURVEY`].
    fn parse(line: &str) -> Option<Self> {
        match line {
            "" => None,
            "agent" => Some(Self::Agent),
            checksum => Some(Self::Server { ca_checksum: checksum.to_owned() }),
        }
    }
}

/// The output of `isopod cluster status`.
#[derive(Default, Deserialize)]
struct Status {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    name: String,
    ready: bool,
    address: String,
    /// Empty unless isopod runs the node.
    #[serde(default)]
    role: String,
    #[serde(default)]
    version: String,
}

async fn add(flags: &Parsed) -> Result<()> {
    let timeout = Duration::from_secs(flags.int("wait-timeout").unwrap_or(180).unsigned_abs());
    let first = flags.get("host").map_or(Ok(Shell::Local), remote)?;
    let others = Result::<Vec<_>>::from_iter(flags.operands.iter().map(|url| remote(url)))?;

    let shells = Vec::from_iter([first].into_iter().chain(others));
    installation::install_where_missing(&shells).await?;
    let mut machines = Vec::new();
    for shell in shells {
        machines.push(survey(shell).await?);
    }
    check(&machines)?;

    let members = status(&machines[0]).await.nodes;
    let choices = choose_addresses(&machines, &members).await?;
    choose_backend(&machines, &choices).await?;

    let first = &start_first(&machines[0], &choices[0], &members, timeout).await?;
    let settings = shared_settings(first).await?;
    for (machine, address) in machines.iter().zip(&choices).skip(1) {
        join(first, machine, address, &settings, timeout).await?;
    }

    let doctor = first.configuration.cluster_command("doctor");
    let doctor = first.shell.run(&format!("{doctor} >&2")).await;
    doctor.context("the machines have joined, but their network has the faults above")?;
    let nodes = status(first).await.nodes;
    let count = nodes.len();
    say(&format!("The cluster has {count} nodes."))?;
    if let Some(warning) = mixed_versions(&nodes) {
        say(&warning)?;
    }
    let is_new_cluster = members.is_empty();
    if is_new_cluster {
        say("`isopod move --to cluster` brings a project there.")?;
    }
    if count == 2 {
        say("Two servers stop when either fails: add a third.")?;
    }
    Ok(())
}

/// Returns a warning if the nodes' versions differ, as when a machine had its own isopod.
fn mixed_versions(nodes: &[Node]) -> Option<String> {
    // A kubelet counts its versions differently, and no upgrade of isopod changes it.
    let nodes = Vec::from_iter(nodes.iter().filter(|node| !node.role.is_empty()));
    let first = nodes.first()?;
    if nodes.iter().all(|node| node.version == first.version) {
        return None;
    }
    let versions = Vec::from_iter(nodes.iter().map(|it| format!("{} has {}", it.name, it.version)));
    Some(format!(
        "Warning: the versions differ: {}. Run `isopod site upgrade` with the newest isopod.",
        versions.join(", ")
    ))
}

pub(super) fn remote(url: &str) -> Result<Shell> {
    ensure!(url.starts_with("ssh://"), "expected ssh://USER@HOST, not {url:?}");
    Ok(Shell::Remote(Endpoint::parse(url, PLAIN_PORT)?))
}

async fn survey(shell: Shell) -> Result<Machine> {
    let configuration = Configuration::read(&shell).await?;
    let before_s = Timestamp::now().seconds();
    let answer = shell.run(&configuration.with_paths(SURVEY)).await?;
    let after_s = Timestamp::now().seconds();

    let [time, default_name, role, store] = Vec::from_iter(answer.lines())[..] else {
        bail!("unexpected answer from {shell}");
    };
    let time_s: i64 = time.parse().with_context(|| format!("cannot read the clock of {shell}"))?;
    Ok(Machine {
        name: configuration.value("node-name").unwrap_or(default_name).to_ascii_lowercase(),
        clock_offset_s: time_s - after_s..=time_s - before_s,
        role: Role::parse(role),
        has_store: store == "store",
        configuration,
        shell,
    })
}

/// Looks for everything that would keep a machine from joining, before any server starts.
fn check(machines: &[Machine]) -> Result<()> {
    let first = &machines[0];
    for (index, Machine { shell, name, clock_offset_s, role, .. }) in machines.iter().enumerate() {
        if let Some(twin) = machines[..index].iter().find(|other| other.name == *name) {
            bail!(
                "{} and {shell} are both named {name}: set node-name in /etc/isopod/server.yaml on one",
                twin.shell
            );
        }
        ensure!(
            *role != Some(Role::Agent),
            "{shell} is an agent of a cluster, and cannot become a server here"
        );
        ensure!(
            role.is_none() || *role == first.role,
            "{shell} holds another cluster; `isopod uninstall --purge` there deletes that, with all its data"
        );

        // Only the gap between the two ranges is certain, since the rest may be the login's delay.
        let ahead_s = clock_offset_s.start() - first.clock_offset_s.end();
        let behind_s = first.clock_offset_s.start() - clock_offset_s.end();
        let skew_s = ahead_s.max(behind_s);
        ensure!(
            skew_s <= CLOCK_SKEW_MAX_S,
            "the clocks of {} and {shell} differ by {skew_s} s: synchronize them, for example with NTP",
            first.shell
        );
    }
    Ok(())
}

/// The address by which a machine joins.
struct Address {
    ip: Option<IpAddr>,
    /// That one, or else the login's.
    likely_ip: Option<IpAddr>,
    /// The commands that give it to the machine's server.
    script: String,
}

/// Returns each machine's address, or refuses a machine that the others cannot reach.
async fn choose_addresses(machines: &[Machine], members: &[Node]) -> Result<Vec<Address>> {
    let mut networks = Vec::new();
    for machine in machines {
        let answer = machine.shell.run(addresses::SURVEY).await?;
        networks.push(Network::parse(&answer, &machine.configuration));
    }
    if machines[0].shell == Shell::Local {
        networks[0].login = networks.get(1).and_then(|other| other.client);
    }

    // A member keeps its address, unless it is alone and has one that another machine has too.
    for (index, machine) in machines.iter().enumerate().filter(|(_, it)| it.role.is_some()) {
        let registered = registered_address(members, machine);
        let is_shared = |ip| networks.iter().filter(|network| network.has(ip)).count() > 1;
        let is_free = members.len() == 1 && registered.is_some_and(is_shared);

        let network = &mut networks[index];
        network.is_member = !is_free && (registered.is_some() || members.is_empty());
        if network.is_member && !network.is_configured {
            network.fixed = registered;
        }
    }

    let mut chosen = Vec::new();
    let choices = addresses::choose(&networks);
    for ((machine, network), choice) in machines.iter().zip(&networks).zip(choices) {
        let ip = match choice {
            Choice::Address(ip) => Some(ip),
            Choice::Unchanged => None,
            Choice::Impossible => bail!(
                "cannot tell by which address the other machines reach {}: set node-ip in \
                 /etc/isopod/server.yaml there",
                machine.shell
            ),
        };
        let script = match ip.and_then(|ip| network.setting(ip)) {
            _ if network.is_member && !network.is_configured => String::new(),
            Some(setting) => write_file(addresses::SETTINGS, &setting),
            None => format!("rm -f {}\n", addresses::SETTINGS),
        };
        chosen.push(Address { ip, likely_ip: ip.or(network.login), script });
    }
    Ok(chosen)
}

/// Gives a new cluster WireGuard if a machine joins by a public address, unless the user has chosen.
async fn choose_backend(machines: &[Machine], addresses: &[Address]) -> Result<()> {
    let first = &machines[0];
    let is_open = first.configuration.value("flannel-backend").is_none()
        && machines.iter().any(|machine| machine.role.is_none());
    let public =
        addresses.iter().filter_map(|it| it.likely_ip).find(|ip| isopod_kube_join::is_public(*ip));
    let Some(public) = public.filter(|_| is_open) else { return Ok(()) };

    let mut hosts = Vec::new();
    for Machine { shell, name, role, .. } in machines {
        let wireguard = WireGuard::parse(&shell.run(encryption::SURVEY).await?);
        hosts.push(Host { name, is_member: role.is_some(), wireguard });
    }
    if encryption::needs_setting(&hosts, public)? {
        first.shell.run(&write_file(encryption::SETTINGS, encryption::SETTING)).await?;
        say(&format!(
            "{public} is public, so {} encrypts pod traffic with WireGuard, on UDP 51820.",
            encryption::SETTINGS
        ))?;
    }
    Ok(())
}

fn registered_address(members: &[Node], machine: &Machine) -> Option<IpAddr> {
    members.iter().find(|node| node.name == machine.name)?.address.parse().ok()
}

/// Starts the first server, with the CA that its engine uses. Returns the machine as it is then.
async fn start_first(
    first: &Machine,
    address: &Address,
    members: &[Node],
    timeout: Duration,
) -> Result<Machine> {
    let mut script = String::new();
    if first.configuration.acme_settings().is_empty() {
        let endpoint = match &first.shell {
            Shell::Local => Endpoint::default_socket(),
            Shell::Remote(endpoint) => endpoint.clone(),
        };
        let answer = Client::new(endpoint, false, None).proxy().status().await;
        match answer {
            Ok(proxy) => script = acme_script(&proxy.settings),
            Err(error) => check_proxy_error(&first.shell, &error)?,
        }
    }

    let registered = registered_address(members, first);
    let new_ip = address.ip.filter(|ip| registered.is_some_and(|old| old != *ip));
    let is_changed = !script.is_empty() || new_ip.is_some();
    first.shell.run(&format!("{script}{}{}", address.script, start(first, is_changed))).await?;
    await_node(first, first, new_ip, timeout).await?;
    survey(first.shell.clone()).await
}

/// Decides whether the cluster may start although the engine has not reported its ACME settings.
fn check_proxy_error(shell: &Shell, error: &ClientError) -> Result<()> {
    let cause = isopod_base::chain(error);
    let problem = format!("cannot read the ACME settings of the engine on {shell}: {cause}");
    match error {
        // An engine that does not run, or that has no proxy, serves no domain.
        ClientError::Unreachable { reason, .. } if nobody_listens(reason) => Ok(()),
        ClientError::Api(_) if error.is_not_found() => Ok(()),
        ClientError::Api(_) => {
            bail!("{problem}; try again, or set acme-server in /etc/isopod/server.yaml there")
        }
        // Over SSH, an engine that does not run looks like any broken connection.
        _ => say(&format!("Warning: {problem}")),
    }
}

/// Returns the commands that give a server the ACME settings of an engine's proxy.
fn acme_script(proxy: &ProxySettings) -> String {
    let given = |value: &Option<String>| value.clone().filter(|text| !text.is_empty());
    if given(&proxy.acme_server).is_none() {
        return String::new();
    }

    let ca = given(&proxy.acme_ca);
    let settings = [
        ("acme-server", given(&proxy.acme_server)),
        ("acme-email", given(&proxy.acme_email)),
        ("acme-challenge", given(&proxy.acme_challenge)),
        ("acme-ca-file", ca.as_ref().map(|_| ACME_CA_FILE.to_owned())),
    ];
    let lines =
        settings.iter().filter_map(|(key, it)| Some(format!("{key}: {}\n", json!(it.as_ref()?))));
    let ca_file = ca.map(|pem| write_file(ACME_CA_FILE, &pem)).unwrap_or_default();
    ca_file + &write_file(SETTINGS, &String::from_iter(lines))
}

/// The settings that a joining server does not inherit.
struct Settings {
    yaml: String,
    /// The commands that write the files which it names.
    script: String,
}

async fn shared_settings(first: &Machine) -> Result<Settings> {
    let mut values = first.configuration.acme_settings();
    let mut script = String::new();
    if let Some(path) = first.configuration.path("acme-ca-file") {
        let path = isopod_diagnosis::quote(&path.to_string_lossy());
        script = write_file(ACME_CA_FILE, &first.shell.run(&format!("cat {path}")).await?);
        values.insert("acme-ca-file", ACME_CA_FILE);
    }

    let lines = values.iter().map(|(key, value)| format!("{key}: {}\n", json!(value)));
    Ok(Settings { yaml: String::from_iter(lines), script })
}

async fn join(
    first: &Machine,
    machine: &Machine,
    own_address: &Address,
    settings: &Settings,
    timeout: Duration,
) -> Result<()> {
    let nodes = status(first).await.nodes;
    let node = nodes.iter().find(|node| node.name == machine.name);
    ensure!(
        node.is_none() || machine.role.is_some(),
        "the cluster has another node named {0}. If that is gone, run `isopod cluster replace {0}`",
        machine.name
    );

    let Settings { yaml, script } = settings;
    if node.is_some_and(|node| node.ready) {
        machine.shell.run(&start(machine, false)).await?;
    } else {
        let own = nodes.iter().find(|node| node.name == first.name);
        let address = &own.context("the first server does not answer")?.address;
        let host = if address.contains(':') { format!("[{address}]") } else { address.clone() };
        let create = first.configuration.cluster_command("token create --role server --ttl 1h");
        let token = first.shell.run(&create).await?;

        let joining =
            format!("{yaml}server: \"https://{host}:6443\"\ntoken: {}\n", json!(token.trim()));
        let files = format!("{script}{}{}", own_address.script, write_file(SETTINGS, &joining));
        machine.shell.run(&(files + &start(machine, true))).await?;
    }
    await_node(first, machine, None, timeout).await?;

    // A member starts without a token.
    machine.shell.run(&write_file(SETTINGS, yaml)).await.map(drop)
}

fn start(machine: &Machine, restarts: bool) -> String {
    let restart = if restarts { "1" } else { "" };
    let port = machine.configuration.value("https-listen-port").unwrap_or("6443");
    let script = format!("restart={restart} port={}\n{START}", isopod_diagnosis::quote(port));
    with_service_manager_test(&machine.configuration.with_paths(&script))
}

/// Defines the function `has_service_manager` for a script.
fn with_service_manager_test(script: &str) -> String {
    format!("has_service_manager() {}\n{script}", ServiceManager::shell_test())
}

/// Returns no nodes while the server does not answer.
async fn status(first: &Machine) -> Status {
    let command = first.configuration.cluster_command("status -o json");
    let answer = first.shell.run(&format!("{command} 2>/dev/null || :")).await.unwrap_or_default();
    serde_json::from_str(&answer).unwrap_or_default()
}

/// Waits until a machine's node is ready, at `new_ip` if its address changes.
async fn await_node(
    first: &Machine,
    machine: &Machine,
    new_ip: Option<IpAddr>,
    timeout: Duration,
) -> Result<()> {
    let is_ready = |node: &Node| {
        node.name == machine.name
            && node.ready
            && new_ip.is_none_or(|ip| node.address.parse() == Ok(ip))
    };

    let began = Instant::now();
    while !status(first).await.nodes.iter().any(is_ready) {
        // Without its old store a machine joins anew, and its log may still have an earlier refusal.
        if machine.has_store {
            ensure!(
                !last_output(machine).await.contains(REMOVED),
                "{} has the data of a server that {REMOVED}. Copy what you need from it, delete it \
                 with `isopod uninstall --purge` there, and run this again",
                machine.shell
            );
        }
        if began.elapsed() > timeout {
            let log = last_output(machine).await;
            let lines =
                log.lines().map(|line| format!("\n  {}", isopod_command::output::sanitize(line)));
            bail!(
                "{} is not ready after {} s. The machines must reach each other on TCP 6443, 2380 and \
                 10250, and on UDP 8472, or 51820 with WireGuard. Its server's last output:{}",
                machine.shell,
                timeout.as_secs(),
                String::from_iter(lines)
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    say(&format!("{} is ready", machine.name))
}

/// Returns the end of a server's log. It only explains a failure, so it is empty if it cannot be read.
async fn last_output(machine: &Machine) -> String {
    machine.shell.run(&with_service_manager_test(LOG)).await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_could_not_join_is_refused_first() {
        let machine = |name: &str, role: &str, offset_s: i64| Machine {
            shell: Shell::Local,
            name: name.to_owned(),
            clock_offset_s: offset_s - 5..=offset_s,
            role: Role::parse(role),
            has_store: false,
            configuration: Configuration::default(),
        };

        for (other, expected) in [
            (machine("b", "", 30), ""),
            (machine("b", "1", 0), ""),
            (machine("a", "", 0), "both named a"),
            (machine("b", "2", 0), "another cluster"),
            (machine("b", "agent", 0), "is an agent"),
            (machine("b", "", -90), "differ by 85 s"),
        ] {
            let refusal = check(&[machine("a", "1", 0), other]).err().map(|it| it.to_string());
            assert_eq!(refusal.is_some(), !expected.is_empty(), "{refusal:?}");
            assert!(refusal.unwrap_or_default().contains(expected), "{expected}");
        }
    }

    #[test]
    fn different_versions_are_named() {
        let node = |name: &str, version: &str| Node {
            name: name.to_owned(),
            ready: true,
            address: String::new(),
            role: "server".to_owned(),
            version: version.to_owned(),
        };
        let kubelet = Node { role: String::new(), ..node("k", "v1.37.0") };
        assert_eq!(mixed_versions(&[node("a", "0.3.0"), node("b", "0.3.0"), kubelet]), None);
        let warning = mixed_versions(&[node("a", "0.3.1"), node("b", "0.3.0")]).unwrap();
        assert!(warning.contains("a has 0.3.1, b has 0.3.0"), "{warning}");
    }

    #[test]
    fn a_failed_proxy_is_not_taken_for_an_absent_one() {
        let refusal = |status| ClientError::Api(isopod_client::ApiError::from_body(status, b""));
        assert!(check_proxy_error(&Shell::Local, &refusal(404)).is_ok());
        assert!(check_proxy_error(&Shell::Local, &refusal(503)).is_err());
    }
}
