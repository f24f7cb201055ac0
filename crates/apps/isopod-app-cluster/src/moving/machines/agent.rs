//! `isopod kube-project move-agent PROJECT SOCKET USER HOME CONNECTION`: the client's hands on a
//! machine, for what the engine's API does not offer. It runs as root.
//!
//! It sends the greeting, and then answers each [`Request`] with a `Result`. Each is a line of JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_app_source::Bundle;
use isopod_base::files;
use isopod_client::api::ProxySettings;
use isopod_client::api::apps::{self, Operation};
use isopod_client::{Client, Endpoint, Transport};
use isopod_command::Parsed;
use isopod_release::Archive;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::super::engine_proxy::{self, Authorities, ProxyFiles};
use super::access::{self, Account, Login};
use super::peer::{GREETING, LINE_MAX_BYTES, PREAMBLE_LINES_MAX, Peer, read_line, write_answer};
use super::record::{Files, Incoming, Move, Side};
use super::safeguards::Safeguards;

/// The project's name is the first line of the input, since a script for `ssh` must be constant.
const SCRIPT: &str = r#"read -r project; [ "$(id -u)" = 0 ] || sudo="sudo -n"
exec $sudo isopod kube-project move-agent -- "$project" "" "$(id -un)" "$HOME" "$SSH_CONNECTION""#;

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Answers with the engine's data root.
    Identify,
    /// Answers with the latest [`Move`].
    Status,
    /// The same, after making sure that an open move has a worker.
    Resume,
    /// Answers with the [`Entry`] of each path that exists.
    Look(BTreeSet<PathBuf>),
    /// Answers with the machine's [`Safeguards`].
    Safeguards,
    /// Answers with the addresses from which the machine may reach another.
    Addresses,

    // On the source.
    /// Answers with the public part of a new key.
    CreateKey,
    /// Answers with the first of the logins that leads to the target.
    Connect {
        logins: Vec<Login>,
        host_keys: Vec<String>,
    },
    /// Answers with the [`Tls`] of these hosts.
    ExportTls(BTreeSet<String>),
    /// Answers with an [`Archive`].
    ExportHistory,
    /// Answers with a [`Bundle`].
    ExportPushes,
    Submit(Box<Move>),
    Abandon,

    // On the target.
    /// Answers with an [`access::Admission`].
    Admit {
        public_key: String,
    },
    /// Stores the files of [`Tls::certificates`].
    ImportCertificates(BTreeMap<String, String>),
    ImportHistory(Box<Archive>),
    /// Answers with lines for the user.
    ImportPushes(Box<Bundle>),
    /// Answers with the cause for each that cannot be added.
    ImportSafeguards(Safeguards),
    Expect {
        side: Side,
        requested_at_s: i64,
        heartbeats: BTreeMap<String, Value>,
    },
    Revoke,
}

/// The facts about a path that decide whether it can be copied.
#[derive(Serialize, Deserialize)]
pub(super) struct Entry {
    /// The path without symbolic links.
    pub(super) resolved: PathBuf,
    pub(super) is_directory: bool,
    pub(super) is_file: bool,
    /// Whether it is a directory without entries.
    pub(super) is_empty: bool,
    pub(super) inode: u64,
}

/// A project's part of the proxy's data.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tls {
    /// The file of each host's certificate from a public CA.
    pub(super) certificates: BTreeMap<String, String>,
    /// The project's own choice of a CA.
    pub(super) authority: Option<ProxySettings>,
    /// The settings of each zone's provider.
    #[serde(default)]
    pub(super) dns_providers: BTreeMap<String, String>,
    /// The maintenance pages, by the names that the user gave.
    #[serde(default)]
    pub(super) maintenance: BTreeMap<String, String>,
}

/// The client's connection to an agent.
pub(in crate::moving) struct Agent {
    endpoint: Endpoint,
    project: String,
    stream: BufReader<Box<dyn Transport>>,
}

impl Agent {
    pub(in crate::moving) async fn connect(endpoint: &Endpoint, project: &str) -> Result<Self> {
        let stream = match endpoint {
            Endpoint::Unix(socket) => start_here(socket, project)?,
            Endpoint::Tcp(_) => {
                let mut stream = endpoint.run_over_ssh(SCRIPT).context("cannot run ssh")?;
                // A failed login shows as a missing greeting, and `ssh` has said why.
                stream.write_all(format!("{project}\n").as_bytes()).await.ok();
                stream
            }
        };
        let mut agent = Self {
            endpoint: endpoint.clone(),
            project: project.to_owned(),
            stream: BufReader::new(stream),
        };

        for _ in 0..PREAMBLE_LINES_MAX {
            let Ok(line) = agent.line().await else { break };
            if line.ends_with(GREETING.as_bytes()) {
                return Ok(agent);
            }
        }
        bail!(
            "{endpoint} does not answer: it needs this version of isopod, and an account that is \
             root or may run `sudo -n isopod`"
        )
    }

    /// Replaces the history that the machine's engine has of the project.
    pub(in crate::moving) async fn import_history(&mut self, archive: Archive) -> Result<()> {
        self.call(&Request::ImportHistory(archive.into())).await
    }

    pub(super) async fn reconnect(&mut self) -> Result<()> {
        *self = Self::connect(&self.endpoint, &self.project).await?;
        Ok(())
    }

    pub(super) async fn call<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T> {
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        // If that fails, the answer is missing.
        self.stream.write_all(&line).await.ok();

        let answer: Result<T, String> = serde_json::from_slice(&self.line().await?)?;
        answer.map_err(|cause| anyhow!("on {}: {cause}", self.endpoint))
    }

    async fn line(&mut self) -> Result<Vec<u8>> {
        let mut line = Vec::new();
        (&mut self.stream).take(LINE_MAX_BYTES).read_until(b'\n', &mut line).await.ok();
        ensure!(line.ends_with(b"\n"), "the connection to {} was lost", self.endpoint);
        Ok(line)
    }
}

/// Starts an agent on this machine. It ends with its input.
fn start_here(socket: &Path, project: &str) -> Result<Box<dyn Transport>> {
    ensure!(rustix::process::geteuid().is_root(), "only root can read and copy all volumes");
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("isopod").args(["kube-project", "move-agent", "--", project]);
    command.arg(socket).args(["", "", ""]);
    command.stdin(OwnedFd::from(theirs.try_clone()?)).stdout(OwnedFd::from(theirs)).spawn()?;

    ours.set_nonblocking(true)?;
    Ok(Box::new(tokio::net::UnixStream::from_std(ours)?))
}

/// Returns this machine's engine, which is started if need be, and its data root.
pub(super) async fn own_engine(socket: Option<&str>) -> Result<(Client, PathBuf)> {
    let endpoint = socket.map_or_else(Endpoint::default_socket, |it| Endpoint::Unix(it.into()));
    let engine = Client::new(endpoint, true, None);
    let data_root = engine.info().await?.docker_root_dir.into();
    Ok((engine, data_root))
}

struct Machine {
    engine: Client,
    data_root: PathBuf,
    files: Files,
    project: String,
    account: Account,
}

pub(crate) async fn serve(flags: &Parsed) -> Result<()> {
    let [project, socket, user, home, connection] = &flags.operands[..] else {
        bail!("expected PROJECT SOCKET USER HOME CONNECTION");
    };
    let (engine, data_root) = own_engine(Some(socket.as_str()).filter(|it| !it.is_empty())).await?;
    let machine = Machine {
        engine,
        files: Files::new(&data_root, project)?,
        data_root,
        project: project.clone(),
        account: Account { user: user.clone(), home: home.into(), connection: connection.clone() },
    };

    let (mut input, mut output) = (std::io::stdin().lock(), std::io::stdout().lock());
    output.write_all(GREETING.as_bytes())?;
    while let Some(line) = read_line(&mut input)? {
        write_answer(&mut output, machine.answer(serde_json::from_slice(&line)?).await)?;
    }
    Ok(())
}

impl Machine {
    async fn answer(&self, request: Request) -> Result<Value> {
        let Self { files, project, account, .. } = self;
        let is_passive = matches!(
            request,
            Request::Identify | Request::Status | Request::Resume | Request::Abandon
        );
        ensure!(
            is_passive || files.open_move()?.is_none(),
            "{project} is being moved; `isopod move --status` waits for the outcome"
        );

        Ok(match request {
            Request::Identify => json!(self.data_root),
            Request::Status => json!(files.latest_move()?),
            Request::Resume => {
                if files.open_move()?.is_some() {
                    self.start_worker().await?;
                }
                json!(files.latest_move()?)
            }
            Request::Look(paths) => json!(look(paths)?),
            Request::Safeguards => json!(Safeguards::of_this_machine()?),
            Request::Addresses => json!(access::outer_addresses()),
            Request::ImportSafeguards(safeguards) => json!(safeguards.add_here()?),
            Request::CreateKey => json!(access::create_key(files)?),
            Request::Connect { logins, host_keys } => json!(self.connect(logins, &host_keys)?),
            Request::ExportTls(hosts) => json!(self.export_tls(hosts)?),
            Request::ExportHistory => json!(Archive::read(&self.data_root, project)?),
            Request::ImportHistory(archive) => json!(archive.write(&self.data_root, project)?),
            Request::ExportPushes => json!(Bundle::export(project)?),
            Request::ImportPushes(bundle) => json!(bundle.import(project, &account.user)?),
            Request::Submit(record) => {
                files.save_move(&record)?;
                json!(self.start_worker().await?)
            }
            Request::Abandon => json!(files::replace(&files.abandoned(), b"", 0o600)?),
            Request::Admit { public_key } => {
                files.create()?;
                json!(account.admit(project, &public_key)?)
            }
            Request::ImportCertificates(certificates) => json!(self.import(&certificates)?),
            Request::Expect { side, requested_at_s, heartbeats } => {
                let authorized_keys = account.authorized_keys();
                let incoming = Incoming { side, requested_at_s, authorized_keys, heartbeats };
                json!(files.save_incoming(&incoming)?)
            }
            Request::Revoke => json!(access::revoke(&account.authorized_keys(), project)?),
        })
    }

    /// The worker goes on when nobody reads its answer.
    async fn start_worker(&self) -> Result<()> {
        let request = apps::request("move", Operation::Recover);
        Ok(self.engine.apps().start(&self.project, &request).await.map(drop)?)
    }

    fn connect(&self, logins: Vec<Login>, host_keys: &[String]) -> Result<Login> {
        access::pin(&self.files, host_keys)?;
        let mut failures = String::new();
        for login in logins {
            match Peer::connect(&login, &self.files) {
                Ok(_) => return Ok(login),
                Err(error) => failures += &format!("; at {}, {error:#}", login.address),
            }
        }
        bail!(
            "this machine must reach the target's sshd, and that must read ~/.ssh/authorized_keys{failures}"
        )
    }

    fn export_tls(&self, hosts: BTreeSet<String>) -> Result<Tls> {
        let files = ProxyFiles::new(&self.data_root);
        let Authorities { mut projects, dns_providers } = files.authorities()?;
        let mut tls = Tls {
            certificates: BTreeMap::new(),
            authority: projects.remove(&self.project),
            dns_providers,
            maintenance: files.maintenance()?,
        };
        tls.dns_providers
            .retain(|zone, _| hosts.iter().any(|host| engine_proxy::is_in_zone(host, zone)));
        tls.maintenance.retain(|name, _| {
            hosts.contains(name) || name.split('/').next() == Some(&self.project)
        });

        for host in engine_proxy::with_wildcards(&hosts) {
            if let Some(issued) = files.certificate(&host)?.filter(engine_proxy::is_public) {
                tls.certificates.insert(host, engine_proxy::encode(&issued)?);
            }
        }
        Ok(tls)
    }

    fn import(&self, certificates: &BTreeMap<String, String>) -> Result<()> {
        let files = ProxyFiles::new(&self.data_root);
        certificates.iter().try_for_each(|(host, text)| files.save_certificate(host, text))
    }
}

fn look(paths: BTreeSet<PathBuf>) -> Result<BTreeMap<PathBuf, Entry>> {
    let mut entries = BTreeMap::new();
    for path in paths {
        let metadata = match path.metadata() {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            found => found.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let entry = Entry {
            resolved: path.canonicalize()?,
            is_directory: metadata.is_dir(),
            is_file: metadata.is_file(),
            is_empty: metadata.is_dir() && path.read_dir()?.next().is_none(),
            inode: metadata.ino(),
        };
        entries.insert(path, entry);
    }
    Ok(entries)
}
