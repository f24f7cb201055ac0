//! `promote`: releases the images of one environment in another.
//!
//! It is an `up` that builds nothing. The files are the checkout's, and the variables the target's.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_app::{Commit, Outcome, Release};
use isopod_app_api::{Change, Image, ImageList, Promotion, Scope};
use isopod_app_checkout::promoted_image;
use isopod_app_client::{Client, Error};
use isopod_command::output::{sanitize, short_id, stderr};
use isopod_command::{Flag, Operands, text, typed};
use isopod_compose::Project;

use crate::flags::{
    ACCEPT, BACKUP, CLUSTER_UP, CLUSTER_WITH_SHORT_FORMS, DRY_RUN, ORPHANS,
    PROJECT_WITH_SHORT_FORMS, scope,
};
use crate::project::Selection;
use crate::upload::{self, Shipment};
use crate::{Backend, Description, Site, environments};

static FLAGS: &[Flag] = &[
    text("from", ' ', "Environment whose images are released"),
    text("to", ' ', "Environment that gets them; the same as --environment"),
    typed("wait-timeout", ' ', "int", "Maximum seconds to wait for the services"),
];

/// `promote`
pub const PROMOTE: Description = Description {
    names: &["promote"],
    usage: "--from ENVIRONMENT --to ENVIRONMENT [OPTIONS]",
    summary: "Release the images of one environment in another, without a build",
    details: "The source's release must be good, and the checkout at its commit. The target keeps its own \
              files, variables and data. Its release is reviewed and checked like that of `up`.",
    examples: &[
        ("promote --from staging --to production", "Release what staging runs"),
        ("promote --from staging --to production --dry-run", "Print the plan"),
    ],
    flags: &[
        FLAGS,
        upload::FLAGS,
        ORPHANS,
        PROJECT_WITH_SHORT_FORMS,
        DRY_RUN,
        BACKUP,
        ACCEPT,
        CLUSTER_WITH_SHORT_FORMS,
        CLUSTER_UP,
    ],
    operands: Operands::None,
    ..Description::DEFAULT
};

/// Runs `promote`. `api` is that of the target's `site`, and `connect` returns that of another server.
pub async fn run<'a>(
    site: &Site<'_, impl Backend>,
    api: &Client<'a>,
    selection: Selection,
    connect: impl FnOnce(&str) -> Result<Client<'a>>,
) -> Result<i32> {
    let Some((from, to)) = site.flags.get("from").zip(site.flags.get("to")) else {
        bail!("name both environments, as in `isopod promote --from staging --to production`");
    };
    ensure!(from != to, "--from and --to name the same environment");
    let source = environments::find(from)?;
    let is_apart = !source.shares_site_with(&environments::find(to)?);
    let other = is_apart.then(|| connect(&source.servers[0])).transpose()?;

    let application = source.application()?;
    let listed = other.as_ref().unwrap_or(api).images(&application, &Scope::default()).await;
    let ImageList { release, images } = listed.with_context(|| format!("cannot read {from}"))?;
    let release =
        release.with_context(|| format!("{application} does not run: deploy {from} first"))?;

    let mut shipment = Shipment::read(site, selection).await?;
    let commit = &mut shipment.terms.origin.commit;
    check(&release, commit.as_ref()).with_context(|| format!("cannot promote {from}"))?;
    if let Some((own, built)) = commit.as_mut().zip(release.commit) {
        own.is_modified |= built.is_modified;
    }
    writeln!(stderr(), "Promoting release {} of {from} to {to}", release.number)?;

    let promotion = Promotion { application, release: release.number, images };
    if let Some(other) = &other {
        send_images(other, &promotion, &shipment.project, site, api).await?;
    }
    shipment.terms.promotion = Some(promotion);
    let terms = shipment.send(site, api).await?;
    site.change(site.request(Change::Up(terms.into()))).await.map(|_| 0)
}

/// Fails unless a release has worked, and was made from the commit whose files the target will get.
fn check(release: &Release, checkout: Option<&Commit>) -> Result<()> {
    let Release { number, outcome, late_failure, commit, .. } = release;
    ensure!(*outcome == Outcome::Good, "its release {number} is {outcome}, and not good");
    ensure!(late_failure.is_empty(), "its release {number} has failed {}", sanitize(late_failure));

    match (commit, checkout) {
        (Some(built), Some(own)) if built.id == own.id => Ok(()),
        (None, None) => Ok(()),
        (Some(built), _) => {
            let id = sanitize(&built.id);
            bail!(
                "it runs the commit {id:.7}, and this checkout does not: run `git checkout {id:.7}`, or deploy it again"
            )
        }
        (None, Some(_)) => {
            bail!("its release {number} has no commit: deploy it from this checkout")
        }
    }
}

/// Sends the target's server the images that its services take, without the layers that they have.
async fn send_images(
    source: &Client<'_>,
    promotion: &Promotion,
    project: &Project,
    site: &Site<'_, impl Backend>,
    api: &Client<'_>,
) -> Result<()> {
    let present = api.images(&site.name, &scope(site.flags)?).await?.images;
    let mut lacking = BTreeSet::new();
    for service in project.services.values() {
        lacking.extend(promoted_image(promotion, project, service)?);
    }
    lacking.retain(|id| present.values().all(|image| image.id != *id));

    for image in promotion.images.values().filter(|image| lacking.remove(image.id.as_str())) {
        let shared = present.values().map(|other| shared_layers(image, other)).max().unwrap_or(0);
        let Image { name, id, layers, build: _ } = image;
        let (name, count) = (sanitize(name), layers.len());
        writeln!(
            stderr(),
            "Image {name} {}  Sending {} of {count} layers",
            short_id(id),
            count - shared
        )?;

        let send =
            |omitted| source.send_image(&promotion.application, id, omitted, (api, &site.name));
        let sent = match send(shared).await {
            // The server may have those layers with another compression, which does not count.
            Err(Error::Refused(_)) if shared > 0 => send(0).await,
            sent => sent,
        };
        sent.with_context(|| format!("cannot send {name}"))?;
    }
    Ok(())
}

fn shared_layers(image: &Image, other: &Image) -> usize {
    image.layers.iter().zip(&other.layers).take_while(|(ours, theirs)| ours == theirs).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_good_release_of_the_checkouts_commit_is_promoted() {
        let commit =
            |id: &str| (!id.is_empty()).then(|| Commit { id: id.into(), ..Commit::default() });
        for (outcome, late_failure, built, own, expected) in [
            (Outcome::Good, "", "a", "a", ""),
            (Outcome::Good, "", "", "", ""),
            (Outcome::Unchecked, "", "a", "a", "is unchecked"),
            (Outcome::Failed, "", "a", "a", "is failed"),
            (Outcome::Good, "within 15 s", "a", "a", "has failed within 15 s"),
            (Outcome::Good, "", "a", "b", "git checkout a"),
            (Outcome::Good, "", "a", "", "git checkout a"),
            (Outcome::Good, "", "", "b", "has no commit"),
        ] {
            let late_failure = late_failure.to_owned();
            let release =
                Release { outcome, late_failure, commit: commit(built), ..Release::default() };
            let refusal = check(&release, commit(own).as_ref()).err().map(|it| it.to_string());
            assert_eq!(refusal.is_none(), expected.is_empty(), "{refusal:?}");
            assert!(refusal.as_deref().unwrap_or_default().contains(expected), "{refusal:?}");
        }
    }
}
