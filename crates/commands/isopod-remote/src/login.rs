//! `isopod site login` and `logout`: a token that a person approves in a browser.
//!
//! As in RFC 8252, the browser hands a code to a port on this machine. So a link that a stranger has sent
//! gives that stranger nothing, and the code is useless to another account that does not have the verifier.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Command as Process, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use http::uri::Authority;
use isopod_app_api::sign_in::{FinishSignIn, Proof};
use isopod_app_api::{Code, Problem};
use isopod_app_client::{Client, Error};
use isopod_base::{Digest, stored};
use isopod_command::Operands;
use isopod_command::output::{stderr, stdout};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::commands::Command;
use crate::https::{self, SCHEME};

const VERSION: u32 = 1;
const PATIENCE: Duration = Duration::from_secs(600);
/// Browsers open spare connections, on which they send nothing.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_BYTES_MAX: u64 = 64 << 10;
const NAME_CHARACTERS_MAX: usize = 40;

pub(crate) static LOGIN: Command = Command {
    names: &["site login"],
    usage: "URL",
    summary: "Sign in to a site through the browser",
    details: "The token has your role, and is valid for 90 days, or 7 with an account at the site's provider. It is kept in .config/isopod/logins.json in your home directory.",
    examples: &[("site login https://isopod.example.com", "Then add --host with that URL")],
    operands: Operands::Exactly(1),
    run: |_, flags| Box::pin(async move { login(&site_of(&flags.operands[0])?).await }),
    ..Command::DEFAULT
};

pub(crate) static LOGOUT: Command = Command {
    names: &["site logout"],
    usage: "URL",
    summary: "End this machine's token for a site",
    examples: &[("site logout https://isopod.example.com", "Before you give the laptop away")],
    operands: Operands::Exactly(1),
    run: |_, flags| Box::pin(async move { logout(&site_of(&flags.operands[0])?).await }),
    ..Command::DEFAULT
};

/// The stored tokens, by the authority of their site.
#[derive(Default, Serialize, Deserialize)]
struct Logins {
    tokens: BTreeMap<String, String>,
}

/// Reports whether a command line is one of these, which no server runs.
pub(crate) fn is_own(words: &[String]) -> bool {
    matches!(words, [site, verb, ..] if site == "site" && (verb == "login" || verb == "logout"))
}

/// Returns the token that `site login` has stored for a site.
pub(crate) fn stored_token(site: &Authority) -> Result<Option<String>> {
    Ok(read()?.tokens.remove(site.as_str()))
}

fn site_of(url: &str) -> Result<Authority> {
    https::authority(url.strip_prefix(SCHEME).unwrap_or(url))
}

async fn login(site: &Authority) -> Result<i32> {
    let earlier = stored_token(site)?;
    let stranger = https::connect(site, String::new())?;
    match stranger.info().await {
        Ok(_) | Err(Error::Refused(Problem { code: Code::Unauthorized, .. })) => {}
        Err(error) => return Err(anyhow!(error).context(format!("cannot reach {SCHEME}{site}"))),
    }

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("cannot listen")?;
    let verifier = isopod_base::id::full();
    let challenge = Digest::sha256(verifier.as_bytes());
    let port = listener.local_addr()?.port();
    let link = format!("{SCHEME}{site}/#/authorize/{port}/{}/{}", challenge.hex(), own_name());
    writeln!(stderr(), "Approve this client in a browser on this machine:\n{link}")?;
    open_browser(&link);

    let token = timeout(PATIENCE, receive(&listener, &stranger, &verifier)).await;
    let token = token.context("nobody has approved this client in ten minutes")??;
    store(site, Some(token.clone()))?;
    if let Some(earlier) = earlier {
        // It has usually expired or been removed, and otherwise its owner can remove it on the page.
        https::connect(site, earlier)?.sign_out().await.ok();
    }

    let person = https::connect(site, token)?.info().await?.person.unwrap_or_default();
    writeln!(stdout(), "Signed in to {SCHEME}{site} as {person}")?;
    Ok(0)
}

async fn logout(site: &Authority) -> Result<i32> {
    let token = stored_token(site)?.with_context(|| format!("you are not signed in to {site}"))?;
    match https::connect(site, token)?.sign_out().await {
        Ok(()) | Err(Error::Refused(Problem { code: Code::Unauthorized, .. })) => {}
        Err(error) => return Err(anyhow!(error).context("the token still works")),
    }
    store(site, None)?;
    writeln!(stdout(), "Signed out of {SCHEME}{site}")?;
    Ok(0)
}

/// Waits for a code that the site takes, and returns the token. Any program can send a wrong one.
async fn receive(listener: &TcpListener, site: &Client<'_>, verifier: &str) -> Result<String> {
    loop {
        let (mut browser, _) = listener.accept().await?;
        let Ok(Some(ceremony)) = timeout(REQUEST_TIMEOUT, read_code(&mut browser)).await else {
            continue;
        };
        let proof = Proof::Client { verifier: verifier.to_owned() };
        let result = site.sign_in(&FinishSignIn { ceremony, proof }).await;

        let text = match result {
            Ok(_) => "isopod is signed in. You can close this tab.",
            Err(_) => "isopod is not signed in. Its terminal has the cause.",
        };
        let head = "HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\nconnection: close";
        let answer = format!("{head}\r\ncontent-length: {}\r\n\r\n{text}", text.len());
        // A tab that was closed changes nothing.
        browser.write_all(answer.as_bytes()).await.ok();

        match result {
            Err(Error::Refused(Problem { code: Code::Unauthorized, message, .. })) => {
                writeln!(stderr(), "A code was refused: {message}")?;
            }
            result => return Ok(result?.secret),
        }
    }
}

/// Reads a request's head, and returns the code in its target.
async fn read_code(browser: &mut TcpStream) -> Option<String> {
    let mut lines = BufReader::new(browser.take(REQUEST_BYTES_MAX)).lines();
    let first = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}
    Some(first.strip_prefix("GET /?code=")?.split(' ').next()?.to_owned())
}

/// The link is on the screen, so a failure needs no message.
fn open_browser(link: &str) {
    let usual = match std::env::consts::OS {
        "macos" => "open",
        "windows" => "explorer",
        _ => "xdg-open",
    };
    let program = std::env::var_os("BROWSER").unwrap_or_else(|| usual.into());
    let mut browser = Process::new(program);
    browser.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok();
}

/// Returns this machine's name in the form that a token's name may have.
fn own_name() -> String {
    let is_allowed = |it: &char| it.is_ascii_alphanumeric() || *it == '-';
    let name = crate::server::machine_name();
    let name = String::from_iter(name.chars().take_while(is_allowed).take(NAME_CHARACTERS_MAX));
    if name.starts_with(char::is_alphanumeric) { name } else { "client".to_owned() }
}

fn directory() -> Result<PathBuf> {
    Ok(std::env::home_dir().context("this account has no home directory")?.join(".config/isopod"))
}

fn read() -> Result<Logins> {
    Ok(stored::read(&directory()?.join("logins.json"), VERSION)?.unwrap_or_default())
}

fn store(site: &Authority, token: Option<String>) -> Result<()> {
    let mut logins = read()?;
    logins.tokens.remove(site.as_str());
    logins.tokens.extend(token.map(|token| (site.to_string(), token)));

    let directory = directory()?;
    std::fs::create_dir_all(&directory)
        .with_context(|| format!("create {}", directory.display()))?;
    Ok(stored::write(&directory.join("logins.json"), &logins, VERSION)?)
}
