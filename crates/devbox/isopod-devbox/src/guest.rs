//! Logging in to a guest, and its configuration after boot.

use std::fmt::Write;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_ssh::{KeyPair, Session, Target, quote};
use isopod_vagrantfile::{text, texts};

use crate::probes::Probes;
use crate::project::Machine;
use crate::{host, network, qemu, ui};

/// By convention, the name and the password of a box's user.
const DEFAULT_USER: &str = "vagrant";
const INSECURE_KEY_FILE: &str = "insecure_private_key";
/// The comment of Vagrant's published keys in a box's `authorized_keys`.
const INSECURE_KEY_COMMENT: &str = "vagrant insecure public key";

/// Returns the file of the key that this user's new machines share. It is Vagrant's published key
/// if Vagrant has stored that for the user, and otherwise generated.
fn insecure_key_file() -> Result<PathBuf> {
    // Machines start in parallel, and must agree on one key.
    static CREATING: Mutex<()> = Mutex::new(());
    let _creating = CREATING.lock();
    let file = host::home()?.join(INSECURE_KEY_FILE);
    let vagrant_home = std::env::var_os("VAGRANT_HOME").map(PathBuf::from);
    let vagrant_home = vagrant_home.or_else(|| Some(std::env::home_dir()?.join(".vagrant.d")));
    if let Some(published) =
        vagrant_home.map(|home| home.join(INSECURE_KEY_FILE)).filter(|path| path.exists())
    {
        return Ok(published);
    }
    if !file.exists() {
        host::write(&file, &KeyPair::generate()?.private)?;
    }
    Ok(file)
}

/// Returns the shared key's line for `authorized_keys`.
pub(crate) fn insecure_public_key() -> Result<String> {
    Ok(KeyPair::parse(&std::fs::read_to_string(insecure_key_file()?)?)?.public)
}

pub(crate) struct Guest<'a> {
    pub(crate) machine: &'a Machine<'a>,
    pub(crate) session: Session,
}

impl Machine<'_> {
    /// Returns the private keys to try, best first.
    pub(crate) fn key_files(&self) -> Result<Vec<PathBuf>> {
        let insecure = insecure_key_file()?;
        let own = Some(self.directory.join("private_key")).filter(|path| path.exists());
        let named = texts(self.config.ssh("private_key_path"));
        Ok(own
            .into_iter()
            .chain(named.iter().map(|path| self.path(path)))
            .chain([insecure])
            .collect())
    }

    pub(crate) fn ssh_target(&self) -> Result<Target> {
        ensure!(self.state() == "running", "{} is not running: start it with `up`", self.name);
        let guest_port = self.config.ssh("guest_port").as_u64().unwrap_or(22);
        let port = if self.is_container() {
            let published = host::output(host::isopod()?.args([
                "port",
                &self.id().unwrap_or_default(),
                &guest_port.to_string(),
            ]))?;
            published.rsplit(':').next().and_then(|port| port.parse().ok())
        } else {
            qemu::recorded(&self.directory)?["ports"]
                .as_array()
                .and_then(|ports| ports.iter().find(|pair| pair[0] == guest_port)?[1].as_u64())
        };
        let user = text(self.config.ssh("username")).unwrap_or_else(|| DEFAULT_USER.to_owned());
        let mut target = Target::new(
            "127.0.0.1",
            port.context("no port is forwarded to the guest's SSH server")? as u16,
            &user,
        );
        for file in self.key_files()? {
            target.private_keys.push(
                std::fs::read_to_string(&file)
                    .with_context(|| format!("cannot read {}", file.display()))?,
            );
        }
        target.password = text(self.config.ssh("password"))
            .or_else(|| (user == DEFAULT_USER).then(|| DEFAULT_USER.to_owned()));
        Ok(target)
    }
}

impl<'a> Guest<'a> {
    /// Logs in, waiting for up to `boot_timeout`.
    pub(crate) fn connect(machine: &'a Machine<'a>) -> Result<Self> {
        let (target, started) = (machine.ssh_target()?, Instant::now());
        let limit =
            Duration::from_secs(machine.config.vm.get("boot_timeout").as_u64().unwrap_or(300));
        let is_booted = machine.directory.join("configured").exists();
        let mut probes = Probes::new(target.port);
        let mut has_link = false;
        let mut last = "no SSH server answers".to_owned();
        while started.elapsed() < limit
            && (machine.is_container() || qemu::is_alive(&machine.directory))
        {
            if !is_booted && !has_link && qemu::has_link(&machine.directory) {
                has_link = true;
                probes.hurry();
            }
            if is_booted || probes.answered(started.elapsed()) {
                match Session::connect(&target) {
                    Ok(session) => return Ok(Self { machine, session }),
                    Err(error) if error.is_transient() => last = error.to_string(),
                    Err(error) => return Err(error.into()),
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        bail!(
            "cannot log in after {} s: {last}\n{}",
            started.elapsed().as_secs(),
            qemu::diagnose(&machine.directory)
        )
    }

    /// Runs a command line, prints its output, and returns its status.
    pub(crate) fn run(&self, command: &str, as_root: bool) -> Result<u32> {
        let inner = quote(command);
        let command = if as_root {
            format!(
                "if [ \"$(id -u)\" = 0 ]; then sh -c {inner}; else sudo -E -H sh -c {inner}; fi"
            )
        } else {
            format!("sh -c {inner}")
        };
        let mut pending = Vec::new();
        let print =
            |line: &[u8]| ui::detail(&self.machine.name, String::from_utf8_lossy(line).trim_end());
        let status = self.session.run(&command, &mut std::io::empty(), &mut |_, bytes| {
            pending.extend(bytes);
            while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
                print(pending.drain(..=end).as_slice());
            }
        });
        if !pending.is_empty() {
            print(&pending);
        }
        Ok(status?)
    }

    pub(crate) fn succeed(&self, command: &str, as_root: bool) -> Result<()> {
        let status = self.run(command, as_root)?;
        ensure!(status == 0, "a command in the guest exited with status {status}");
        Ok(())
    }

    /// Replaces the shared keys by one of this machine's own. With `insert_key = false` it adds the
    /// shared key, since the login may have used the password.
    pub(crate) fn insert_key(&self) -> Result<()> {
        let (config, file) = (&self.machine.config, self.machine.directory.join("private_key"));
        let done = file.with_file_name("key_inserted");
        if done.exists() || !config.ssh("private_key_path").is_null() {
            return Ok(());
        }
        let (insecure, script) =
            (insecure_public_key()?, "umask 077; mkdir -p ~/.ssh; cd ~/.ssh || exit");
        let old = quote(insecure.split(' ').nth(1).unwrap_or(&insecure));
        if config.ssh("insert_key") == false {
            let line = quote(&insecure);
            return self.succeed(
                &format!(
                    "{script}; grep -qsF {old} authorized_keys || echo {line} >>authorized_keys"
                ),
                false,
            );
        }
        // The key is durable here before the guest relies on it.
        let key = std::fs::read_to_string(&file)
            .map_or_else(|_| KeyPair::generate(), |private| KeyPair::parse(&private))?;
        host::write(&file, &key.private)?;
        let [published, new] = [INSECURE_KEY_COMMENT, &key.public].map(quote);
        self.succeed(&format!("{script}; {{ grep -svF -e {old} -e {published} authorized_keys; echo {new}; }} >new && mv new authorized_keys && sync"), false)?;
        host::write(&done, "")
    }

    /// Sets the host name, private addresses and the other machines' names, and mounts folders.
    pub(crate) fn configure(&self) -> Result<()> {
        let machine = self.machine;
        let mut script = "set -e; PATH=$PATH:/sbin:/usr/sbin\n".to_owned();
        for it in network::interfaces(machine)?.iter().filter(|it| it.is_configured) {
            writeln!(
                script,
                "nic=$(grep -l {} /sys/class/net/*/address); nic=${{nic%/*}}; nic=${{nic##*/}}",
                it.mac
            )?;
            writeln!(
                script,
                "! command -v nmcli >/dev/null || nmcli device set $nic managed no || :"
            )?;
            writeln!(
                script,
                "ip link set $nic up; ip addr replace {}/{} dev $nic",
                it.address, it.prefix
            )?;
        }
        let mut hosts = Vec::new();
        for other in machine.project.select(&[])? {
            let own = (other.name == machine.name && other.config.vm.text("hostname").is_some())
                .then(|| [127, 0, 1, 1].into());
            if let Some(address) = network::interfaces(&other)?.first().map(|it| it.address).or(own)
            {
                let hostname =
                    other.config.vm.text("hostname").unwrap_or_else(|| other.name.clone());
                let aliases = other
                    .config
                    .plugins
                    .get("hostmanager")
                    .map(|it| texts(it.get("aliases")).join(" "))
                    .unwrap_or_default();
                hosts.push(quote(&format!(
                    "{address} {hostname} {} {aliases} # devbox",
                    other.name
                )));
            }
        }
        if !hosts.is_empty() && machine.config.vm.get("allow_hosts_modification") != false {
            writeln!(
                script,
                "touch /etc/hosts; sed -i '/ # devbox$/d' /etc/hosts; printf '%s\\n' {} >>/etc/hosts",
                hosts.join(" ")
            )?;
        }
        if let Some(name) = machine.config.vm.text("hostname") {
            writeln!(
                script,
                "echo {0} >/etc/hostname; hostname {0}",
                quote(name.split('.').next().unwrap_or(&name))
            )?;
        }
        self.succeed(&(script + &crate::folders::mount_script(machine)), true)
            .context("cannot configure the guest")?;
        crate::folders::rsync(machine)
    }
}
