//! `isopod site git`: deployments by the webhooks of GitHub, GitLab, Gitea and Forgejo.

use std::io::{IsTerminal, Read};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::{Change, Fetch, GitHost, GitLink, NewGitLink, Occasion, Request};
use isopod_app_commands::console::print_table;
use isopod_app_commands::{ensure_success, print_event};
use isopod_client::api::apps::{PullRequest, author};
use isopod_command::output::{print_json, wants_json};
use isopod_command::{Flag, Operands, Parsed, list, text, typed};
use isopod_site::note;

use crate::access::{OUTPUT_FLAGS, call};
use crate::server::{self, Site};
use crate::{Action, say};

const DEFAULT_PREVIEW_LIMIT: u16 = 20;
const TOKEN_BYTES_MAX: u64 = 4096;

const LINK_FLAGS: &[Flag] = &[
    text("branch", ' ', "Branch that production runs (default: the repository's default branch)"),
    list("file", 'f', "Compose file, from the top of the repository"),
    text("kind", ' ', "github, gitlab, gitea or forgejo, for a host of your own"),
    typed("preview-limit", ' ', "uint16", "Most previews at a time; 0 turns them off (default 20)"),
];
const DEPLOY_FLAGS: &[Flag] = &[
    list("accept", ' ', "Consent to a loss that the review has named"),
    text(
        "approve",
        ' ',
        "Full ID of the commit that you have read, for a pull request from a fork",
    ),
    typed(
        "pull",
        ' ',
        "int",
        "Deploy the preview of this pull request, or remove it if that is closed",
    ),
];

pub(crate) static LINK: Action = Action {
    names: &["git link"],
    usage: "[OPTIONS] APP URL",
    summary: "Deploy an application and its previews from a repository, and print the webhook's settings",
    details: "Standard input has a token of the Git host, which reads the repository and its pull requests, and sets the statuses of commits. Repeat the command to change the token or a flag.",
    examples: &[(
        "git link -H ssh://me@a shop https://github.com/team/shop <token.txt",
        "Deploy each push to the default branch",
    )],
    flags: &[server::FLAGS, LINK_FLAGS, OUTPUT_FLAGS],
    operands: Operands::Between(2, 2),
    run: |site, flags| link(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static DEPLOY: Action = Action {
    names: &["git deploy"],
    usage: "[OPTIONS] APP",
    summary: "Deploy the newest commit of the linked branch or of a pull request now",
    examples: &[
        ("git deploy -H ssh://me@a shop", "Make the first release, or see why one has failed"),
        ("git deploy -H ssh://me@a shop --pull 12 --approve COMMIT", "Let a stranger's code run"),
    ],
    flags: &[server::FLAGS, DEPLOY_FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| deploy(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static LIST: Action = Action {
    names: &["git ls", "git list"],
    usage: "[OPTIONS]",
    summary: "List the linked repositories",
    examples: &[("git ls -H ssh://me@a", "See which branch each application follows")],
    flags: &[server::FLAGS, OUTPUT_FLAGS],
    operands: Operands::None,
    run: |site, flags| print(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static UNLINK: Action = Action {
    names: &["git unlink"],
    usage: "[OPTIONS] APP",
    summary: "Forget an application's repository, its token and its webhook's secret",
    examples: &[("git unlink -H ssh://me@a shop", "Stop deploying pushes")],
    flags: &[server::FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| {
        call(&site, async |api| api.unlink(&flags.operands[0]).await)?;
        say(format!("Unlinked {}. It goes on running, as do its previews.", flags.operands[0]))
    },
    ..Action::DEFAULT
};

fn link(site: &Site, flags: &Parsed) -> Result<()> {
    let (name, url) = (&flags.operands[0], &flags.operands[1]);
    let is_json = wants_json(flags)?;
    let link = GitLink {
        host: host_of(flags.get("kind"), url)?,
        url: url.clone(),
        branch: flags.get("branch").map(str::to_owned),
        files: flags.list("file").iter().map(|it| it.trim_start_matches("./").to_owned()).collect(),
        preview_limit: flags
            .int("preview-limit")
            .map_or(Ok(DEFAULT_PREVIEW_LIMIT), u16::try_from)?,
    };

    let request = NewGitLink { link, token: read_token()? };
    let webhook = call(site, async |api| api.link(name, &request).await)?;
    if is_json {
        return Ok(print_json(&webhook)?);
    }
    note("Add a webhook to the repository, for pushes and for pull or merge requests:");
    say(format!("URL:     {}", webhook.url))?;
    say(format!("Secret:  {}", webhook.secret))?;
    note(format!("`isopod site git deploy {name}` deploys the branch now."));
    Ok(())
}

fn host_of(kind: Option<&str>, url: &str) -> Result<GitHost> {
    let domain = url.split('/').nth(2).unwrap_or_default();
    Ok(match (kind, domain) {
        (Some("github"), _) | (None, "github.com") => GitHost::GitHub,
        (Some("gitlab"), _) | (None, "gitlab.com") => GitHost::GitLab,
        (Some("gitea" | "forgejo"), _) | (None, "codeberg.org") => GitHost::Gitea,
        (Some(other), _) => {
            bail!("invalid --kind {other:?}: expected github, gitlab, gitea or forgejo")
        }
        (None, _) => {
            bail!("give the repository's https:// address, and for a host of your own --kind")
        }
    })
}

fn read_token() -> Result<String> {
    ensure!(!std::io::stdin().is_terminal(), "give the Git host's token on standard input");
    let mut bytes = Vec::new();
    std::io::stdin().take(TOKEN_BYTES_MAX).read_to_end(&mut bytes).context("read the token")?;
    Ok(isopod_base::text::decode(&bytes).context("read the token")?.trim().to_owned())
}

fn deploy(site: &Site, flags: &Parsed) -> Result<()> {
    let approved = flags.get("approve").map(str::to_owned);
    let number = flags.int("pull").map(u64::try_from).transpose().context("invalid --pull")?;
    ensure!(number.is_some() || approved.is_none(), "--approve needs --pull");
    let pull = number.map(|number| PullRequest { number, is_guest: approved.is_some() });
    let application = &flags.operands[0];
    let name = pull.map_or(application.clone(), |pull| pull.preview_name(application));

    let request = Request {
        accepted_losses: flags.list("accept").iter().cloned().collect(),
        author: author("").name,
        is_attached: true,
        ..Request::new(&name, Change::Fetch(Fetch { approved, occasion: Occasion::Command }))
    };
    // A closed terminal must not hide the verdict, which is the exit code.
    let on_event = |event: &_| drop(print_event(event, false));
    ensure_success(call(site, async |api| api.change(&request, on_event).await)?).map(drop)
}

fn print(site: &Site, flags: &Parsed) -> Result<()> {
    let links = call(site, async |api| api.git_links().await)?;
    if wants_json(flags)? {
        return Ok(print_json(&links)?);
    }
    let row = |(name, link): (String, GitLink)| {
        [name, link.url, link.branch.unwrap_or_default(), link.preview_limit.to_string()]
    };
    print_table("APPLICATION\tREPOSITORY\tBRANCH\tPREVIEW LIMIT", links.into_iter().map(row))
}
