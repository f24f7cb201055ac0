//! The losses that a release causes beside the site's other applications.

use isopod_app::{Application, Commit, Loss, LossClass, Release};

use super::{Present, Proposal};

/// Finds the names that a build would take from another application's images. That one's next release
/// would run this one's code.
pub(super) fn taken_images<'a>(
    application: &'a Application,
    present: &'a Present,
    proposal: &'a Proposal,
) -> impl Iterator<Item = Loss> + 'a {
    let is_on_server = proposal.is_sent || application.is_guarded();
    proposal.claimed_images.iter().filter_map(move |(name, id)| {
        let (other, _) = others(application, present).find(|(other, release)| {
            let mut images = release.services.values().map(|it| it.image.as_str());
            (is_on_server || other.is_guarded())
                && images.any(|image| stands_for(image, name, id.as_deref()))
        })?;
        let text = format!(
            "{} uses the image {name} too, and would get this build: give it another name, or remove \
             `image` from the services that have `build`",
            other.name
        );
        Some(Loss::new(LossClass::Share, name, text))
    })
}

/// Finds the application that a first release repeats, because a checkout's folder has another name.
pub(super) fn second_application(
    application: &Application,
    present: &Present,
    proposal: &Proposal,
) -> Option<Loss> {
    if !proposal.is_named_by_folder || !application.releases.is_empty() {
        return None;
    }
    let (first, _) = others(application, present).find(|(other, release)| {
        let domains = &other.inventory.domains;
        let is_other_site = !domains.is_empty()
            && !proposal.domains.is_empty()
            && domains.is_disjoint(&proposal.domains);
        // Production may follow its staging, which is `NAME-ENVIRONMENT`.
        let is_environment = other.name.starts_with(&format!("{}-", application.name));
        other.is_guarded()
            && !is_other_site
            && !is_environment
            && is_same_project(release, proposal)
    })?;

    let (name, first) = (&application.name, &first.name);
    let text = format!(
        "this looks like the project of {first}, but its folder makes it a second application, {name}, \
         without that one's data: put `name: {first}` into the compose file, or `name: {name}` if you \
         want both"
    );
    Some(Loss::new(LossClass::OtherProject, name, text))
}

/// Returns the other applications with their last releases, without previews and forks of `application`.
fn others<'a>(
    application: &'a Application,
    present: &'a Present,
) -> impl Iterator<Item = (&'a Application, &'a Release)> {
    let family = |name: &'a str| isopod_app::parent_of(name).unwrap_or(name);
    let others =
        present.neighbours.iter().filter(move |it| family(&it.name) != family(&application.name));
    others.filter_map(|it| Some((it, it.current_release().or(it.releases.last())?)))
}

fn is_same_project(release: &Release, proposal: &Proposal) -> bool {
    let root = |commit: &Option<Commit>| {
        commit.as_ref().map(|it| it.root.clone()).filter(|it| !it.is_empty())
    };
    let mut services = release.services.keys();
    let is_related = match (root(&release.commit), root(&proposal.commit)) {
        (Some(old), Some(new)) => old == new && services.any(|it| proposal.services.contains(it)),
        // Without a history, one service of the same name says too little.
        _ => proposal.services.len() > 1 && services.eq(&proposal.services),
    };

    // One repository may hold several projects, each with its `db`.
    let has_image =
        |image: &String| release.services.values().any(|it| split(&it.image).0 == split(image).0);
    is_related && proposal.pulled_images.iter().all(has_image)
}

/// Reports whether a release's `image` came from `name`, which has the image `id` now. A cluster's
/// release has a built image under the tag `id-DIGITS`.
fn stands_for(image: &str, name: &str, id: Option<&str>) -> bool {
    let ((repository, tag), wanted) = (split(image), split(name));
    let is_pinned = tag.strip_prefix("id-").zip(id).is_some_and(|(digits, id)| id.contains(digits));
    repository == wanted.0 && (tag == wanted.1 || is_pinned)
}

/// Returns an image's repository in its short form, and its tag. One with only a digest has none.
fn split(image: &str) -> (&str, &str) {
    let (name, default) = image.split_once('@').map_or((image, "latest"), |(name, _)| (name, ""));
    let name = name.trim_start_matches("docker.io/").trim_start_matches("library/");
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((name, default))
}

#[cfg(test)]
mod tests {
    use isopod_app::ServiceSummary;

    use super::*;

    type Edit = fn(&mut Application, &mut Proposal);

    /// Reviews the first release of `store` beside `shop`, after an edit of that and of the proposal.
    fn losses(edit: Edit) -> String {
        let services = [("db", "postgres:17"), ("web", "shop")].map(|(name, image)| {
            (name.to_owned(), ServiceSummary { image: image.into(), ..Default::default() })
        });
        let commit = Some(Commit { root: "first".into(), ..Commit::default() });
        let release =
            Release { commit: commit.clone(), services: services.into(), ..Release::default() };
        let mut shop =
            Application { releases: vec![release], was_sent: true, ..Application::new("shop") };
        let mut proposal = Proposal {
            is_sent: true,
            services: ["db".into(), "web".into()].into(),
            pulled_images: ["postgres:18".into()].into(),
            commit,
            ..Proposal::default()
        };
        edit(&mut shop, &mut proposal);

        let present = Present { neighbours: vec![shop], ..Present::default() };
        let losses = crate::review::release(&Application::new("store"), &present, &proposal);
        Vec::from_iter(losses.into_iter().map(|it| it.id)).join(" ")
    }

    #[test]
    fn a_build_takes_no_name_from_another_application() {
        for (used, built, is_taken) in [
            ("shop", "shop:latest", true),
            ("docker.io/library/redis:7@sha256:ab", "redis:7", true),
            ("r.test:5000/shop:id-0123", "r.test:5000/shop", true),
            ("shop:id-9999", "shop:staging", false),
            ("shop@sha256:ab", "shop", false),
            ("shop:1", "shop:2", false),
            ("shop-web", "store-web", false),
        ] {
            assert_eq!(stands_for(used, built, Some("sha256:012345")), is_taken, "{used}");
        }

        assert_eq!(
            losses(|_, new| new.claimed_images = [("shop".into(), None)].into()),
            "share:shop"
        );
        let between_developers: Edit = |shop, new| {
            (shop.was_sent, new.is_sent) = (false, false);
            new.claimed_images.insert("shop".into(), None);
        };
        assert_eq!(losses(between_developers), "");
    }

    #[test]
    fn only_a_folder_that_repeats_a_project_is_asked_about() {
        const ASKED: &str = "other-project:store";
        let cases: [(Edit, &str); 8] = [
            (|shop, new| (shop.name, new.is_named_by_folder) = ("store-staging".into(), true), ""),
            (|_, _| {}, ""),
            (|_, new| new.is_named_by_folder = true, ASKED),
            (|_, new| (new.is_named_by_folder, new.commit) = (true, None), ASKED),
            (
                |_, new| {
                    new.is_named_by_folder = true;
                    new.pulled_images.insert("gitea".into());
                },
                "",
            ),
            (
                |_, new| {
                    new.is_named_by_folder = true;
                    new.commit.as_mut().unwrap().root = "other".into();
                },
                "",
            ),
            // Two projects of one repository.
            (|_, new| (new.is_named_by_folder, new.services) = (true, ["bot".into()].into()), ""),
            (
                |shop, new| {
                    shop.inventory.domains.insert("shop.test".into());
                    (new.is_named_by_folder, new.domains) = (true, ["store.test".into()].into());
                },
                "",
            ),
        ];
        for (index, (edit, expected)) in cases.into_iter().enumerate() {
            assert_eq!(losses(edit), expected, "case {index}");
        }
    }
}
