//! `fleetlock`, `discover` and `sshd`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_command::{Flag, Operands, Parsed, list, text};
use isopod_etcd_client::{Client, Options, TlsOptions};
use isopod_fleet::{LockServer, discover_by_dns, discover_by_token};
use tokio::net::TcpListener;

use crate::host::{ROOT_FLAGS, root_directory};
use crate::{Action, say};

const ENDPOINTS: &str = "http://127.0.0.1:2379";
const FLEETLOCK_ADDRESS: &str = "127.0.0.1:3333";

const STORE_FLAGS: &[Flag] = &[
    text("endpoints", ' ', "Store's URLs, separated by commas").default(ENDPOINTS),
    text("cacert", ' ', "CA of the store's certificate").named("FILE"),
    text("cert", ' ', "Client certificate").named("FILE"),
    text("key", ' ', "Client certificate's key").named("FILE"),
];

pub(crate) static FLEETLOCK: Action = Action {
    names: &["fleetlock"],
    summary: "Run a FleetLock server, which limits how many hosts reboot at once",
    flags: &[
        STORE_FLAGS,
        &[
            text("listen", 'l', "Address to listen on").default(FLEETLOCK_ADDRESS),
            list("group", 'g', "Reboot group and its slots (default: default=1)")
                .named("NAME=SLOTS"),
        ],
    ],
    run: |(), flags| block_on(fleetlock(&flags)),
    ..Action::DEFAULT
};

pub(crate) static DISCOVER: Action = Action {
    names: &["discover"],
    summary: "Find a cluster's members, and print ETCD_INITIAL_CLUSTER",
    flags: &[
        STORE_FLAGS,
        &[
            text("srv", ' ', "Domain whose SRV records list the members").named("DOMAIN"),
            text("token", ' ', "Discovery token in the store"),
            text("name", ' ', "This member's name"),
            text("peer-url", ' ', "This member's peer URL").named("URL"),
        ],
    ],
    run: |(), flags| block_on(discover(&flags)),
    ..Action::DEFAULT
};

pub(crate) static SSHD: Action = Action {
    names: &["sshd"],
    summary: "Run an SSH server with login by key or password",
    flags: &[
        ROOT_FLAGS,
        &[text("listen", 'l', "Address to listen on (default: as in sshd_config, or port 22)")],
    ],
    run: |(), flags| block_on(sshd(&flags)),
    ..Action::DEFAULT
};

pub(crate) static SSH_SESSION: Action = Action {
    names: &["ssh-session"],
    usage: "ROOT USER [COMMAND]",
    summary: "Start a user's shell (sshd runs this)",
    operands: Operands::Between(2, 3),
    operand_ends_flags: true,
    run: |(), Parsed { operands, .. }| {
        Ok(isopod_sshd::enter_session(
            Path::new(&operands[0]),
            &operands[1],
            operands.get(2).map(String::as_str),
        )?)
    },
    ..Action::DEFAULT
};

fn block_on(work: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

async fn listen(address: &str) -> Result<TcpListener> {
    let failed = || format!("cannot listen on {address}");
    let sockets = isopod_dns::lookup_with_port(address).with_context(failed)?;
    let listener = TcpListener::bind(&sockets[..]).await.with_context(failed)?;
    say(format_args!("Listening on {}", listener.local_addr()?))?;
    Ok(listener)
}

async fn connect(flags: &Parsed) -> Result<Client> {
    let file = |name| flags.given(name).then(|| PathBuf::from(flags.text(name)));
    let mut options = Options::new(flags.get("endpoints").unwrap_or(ENDPOINTS).split(','));
    ensure!(flags.given("cert") == flags.given("key"), "--cert and --key need each other");
    if flags.given("cacert") || flags.given("cert") {
        let identity = file("cert").zip(file("key"));
        options.tls =
            Some(TlsOptions { authorities: file("cacert"), identity, ..TlsOptions::default() });
    }
    Ok(Client::connect(options).await?)
}

async fn fleetlock(flags: &Parsed) -> Result<()> {
    let mut groups = BTreeMap::new();
    for group in flags.list("group") {
        let parsed = group
            .split_once('=')
            .and_then(|(name, slots)| Some((name.to_owned(), slots.parse().ok()?)));
        groups.extend([parsed.with_context(|| format!("--group {group} is not NAME=SLOTS"))?]);
    }
    if groups.is_empty() {
        groups.insert("default".into(), 1);
    }
    LockServer { store: connect(flags).await?, groups }
        .serve(listen(flags.get("listen").unwrap_or(FLEETLOCK_ADDRESS)).await?)
        .await;
    Ok(())
}

async fn discover(flags: &Parsed) -> Result<()> {
    let members = if flags.given("srv") {
        discover_by_dns(&flags.text("srv"))?
    } else {
        let [token, name, url] = ["token", "name", "peer-url"].map(|flag| flags.text(flag));
        ensure!(
            ![&token, &name, &url].iter().any(|value| value.is_empty()),
            "give --srv, or --token, --name and --peer-url"
        );
        discover_by_token(&connect(flags).await?, &token, &name, &url).await?
    };
    say(format_args!("ETCD_INITIAL_CLUSTER={}", members.join(",")))
}

async fn sshd(flags: &Parsed) -> Result<()> {
    let root = std::path::absolute(root_directory(flags))?;
    let own = std::env::current_exe()?.display().to_string();
    let helper = vec![own, "host".into(), "ssh-session".into(), root.display().to_string()];
    let config = isopod_sshd::Config::load(&root)?;

    let addresses: Vec<String> = match flags.given("listen") {
        true => vec![flags.text("listen")],
        false => config.listen_addresses().iter().map(ToString::to_string).collect(),
    };
    let mut listeners = Vec::new();
    for address in addresses {
        listeners.push(listen(&address).await?);
    }
    Ok(isopod_sshd::Server { root, helper }.serve_all(config, listeners).await?)
}
