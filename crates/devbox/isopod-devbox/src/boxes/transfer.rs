//! Resumable downloads, with a user's TLS settings and credentials.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_http::blocking::Client;
use isopod_http::{Options, Request, Url};
use isopod_vagrantfile::{text, texts};

use crate::project::Machine;
use crate::{host, ui};

pub(super) const DEFAULT_SERVER: &str = "https://vagrantcloud.com";

/// The settings for downloading boxes and catalogs.
#[derive(Clone)]
pub(crate) struct Transfer {
    /// The server that resolves `USER/BOX`.
    pub(crate) server: String,
    pub(crate) is_insecure: bool,
    pub(crate) authority_files: Vec<PathBuf>,
    /// A PEM file with a certificate and its key.
    pub(crate) client_certificate: Option<PathBuf>,
    headers: Vec<(String, String)>,
    /// The only server that gets the bearer token, and the token.
    token: Option<(Url, String)>,
}

impl Transfer {
    pub(crate) fn from_environment() -> Self {
        Self::new(&|name| std::env::var(name).ok())
    }

    fn new(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let variable = |name| variable(name).filter(|value| !value.is_empty());
        let server = variable("VAGRANT_SERVER_URL").unwrap_or_else(|| DEFAULT_SERVER.to_owned());

        let stored =
            || fs::read_to_string(host::vagrant_home()?.join("data/vagrant_login_token")).ok();
        let token =
            variable("VAGRANT_CLOUD_TOKEN").or_else(stored).or_else(|| variable("ATLAS_TOKEN"));
        let token = token.map(|token| token.trim().to_owned());
        ui::hide(token.clone());

        Self {
            token: Url::parse(&server).ok().zip(token),
            server,
            is_insecure: false,
            authority_files: Vec::from_iter(variable("CURL_CA_BUNDLE").map(PathBuf::from)),
            client_certificate: None,
            headers: Vec::new(),
        }
    }

    /// Reads a machine's `box_server_url` and `box_download_*`, and the Vagrantfile's `ENV`.
    pub(crate) fn for_machine(machine: &Machine<'_>) -> Result<Self> {
        let environment = machine.project.file.environment()?;
        let mut transfer =
            Self::new(&|name| Some(environment.iter().find(|pair| pair.0 == name)?.1.clone()));

        let vm = &machine.config.vm;
        let path = |name| vm.text(name).map(|path| machine.path(&path));
        transfer.server = vm.text("box_server_url").unwrap_or(transfer.server);
        transfer.is_insecure = vm.get("box_download_insecure") == true;
        transfer.client_certificate = path("box_download_client_cert");
        transfer.trust(path("box_download_ca_cert"), path("box_download_ca_path"));

        // These are curl's options.
        for (name, value) in vm.get("box_download_options").as_object().into_iter().flatten() {
            match name.as_str() {
                "header" => {
                    for line in texts(value) {
                        let (name, value) =
                            line.split_once(':').context("a download header lacks its colon")?;
                        transfer.headers.push((name.to_owned(), value.trim().to_owned()));
                    }
                }
                "user" => {
                    let login = text(value).unwrap_or_default();
                    let (user, password) = login.split_once(':').unwrap_or((&login, ""));
                    let header = isopod_http::basic_authorization(user, password);
                    transfer.headers.push(("authorization".to_owned(), header));
                }
                "insecure" => transfer.is_insecure = value == true,
                "pinnedpubkey" | "crlfile" | "cert-status" => {
                    anyhow::bail!("the download option {name} is not supported")
                }
                _ => ui::warn(&format!(
                    "==> {}: The download option {name} has no effect here.",
                    machine.name
                )),
            }
        }
        Ok(transfer)
    }

    /// Trusts the CAs in a file and in a directory, besides the system's.
    pub(crate) fn trust(&mut self, file: Option<PathBuf>, directory: Option<PathBuf>) {
        let is_pem = |path: &PathBuf| {
            fs::read_to_string(path).is_ok_and(|content| content.contains("BEGIN CERTIFICATE"))
        };
        self.authority_files.extend(file);
        self.authority_files.extend(
            directory.iter().flat_map(|directory| host::children(directory)).filter(is_pem),
        );
    }

    fn request(&self, address: &str) -> Result<Request> {
        let mut request = Request::get(address)?.insecure(self.is_insecure);
        request = request.header("accept", "application/json, */*")?;

        let (url, login) = Url::parse_with_login(address)?;
        if let Some((server, token)) = &self.token
            && server.same_origin(&url)
            && login.is_none()
            && !self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("authorization"))
        {
            request = request.header("authorization", &format!("Bearer {token}"))?;
        }
        for (name, value) in &self.headers {
            request = request.header(name, value)?;
        }
        Ok(request)
    }

    /// Returns a local file, and whether it was downloaded. An interrupted download is resumed.
    pub(super) fn fetch(&self, address: &str) -> Result<(PathBuf, bool)> {
        if !address.starts_with("http://") && !address.starts_with("https://") {
            return Ok((address.trim_start_matches("file://").into(), false));
        }
        let directory = host::home()?.join("tmp");
        fs::create_dir_all(&directory)?;
        let path = directory.join(host::short_hash(address));
        self.download(address, &path)?;
        Ok((path, true))
    }

    fn download(&self, address: &str, path: &Path) -> Result<()> {
        let mut file = File::options().create(true).append(true).open(path)?;
        file.lock()?;
        let mut done = file.metadata()?.len();
        let mut request = self.request(address)?;
        if done > 0 {
            request = request.header("range", &format!("bytes={done}-"))?;
        }

        ui::say(
            "box",
            &format!("Downloading {}", Url::parse_with_login(address)?.0.without_query()),
        );
        let mut options = Options::from_environment();
        options.authority_files.clone_from(&self.authority_files);
        options.client_certificate =
            self.client_certificate.clone().map(|file| (file.clone(), file));
        let response = Client::new(&options)?.send(request)?;
        if response.status() != 206 {
            file.set_len(0)?;
            done = 0;
        }

        let mut response = response.error_for_status()?;
        let total = response.content_length().map(|rest| rest + done);
        while let count @ 1.. = io::copy(&mut response.by_ref().take(4 << 20), &mut file)
            .context("the download stopped: repeat the command to resume it")?
        {
            done += count;
            if let Some(total) = total.filter(|_| io::stderr().is_terminal()) {
                let bar = "=".repeat((done * 40 / total.max(done)) as usize);
                let end = if done == total { "\n" } else { "" };
                write!(io::stderr(), "\r[{bar:40}] {} of {} MiB{end}", done >> 20, total >> 20)?;
            }
        }
        Ok(())
    }
}
