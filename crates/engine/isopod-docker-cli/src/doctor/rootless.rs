//! Checks of what rootless mode needs: user namespaces, subordinate ids and a network helper.

use std::path::Path;

use isopod_runtime::host::subordinate;

use super::Finding;

const IDS: &str = "subordinate ids";

pub(super) fn check(is_root: bool) -> Vec<Finding> {
    if is_root {
        return vec![Finding::ok(IDS, "not needed for root; run doctor as each rootless user")];
    }
    vec![user_namespaces(), subordinate_ids(), network_helper()]
}

fn user_namespaces() -> Finding {
    const CHECK: &str = "user namespaces";
    if let Some(remedy) = subordinate::restriction_remedy() {
        let message = "a kernel setting restricts them to root";
        return Finding::error(CHECK, message, format!("as root, run `{remedy}`"));
    }
    match ["newuidmap", "newgidmap"].into_iter().find(|name| !is_on_path(name)) {
        Some(name) => Finding::error(
            CHECK,
            format!("{name} is not installed"),
            "install the uidmap package (shadow-utils on Fedora)",
        ),
        None => Finding::ok(CHECK, "allowed, and newuidmap is installed"),
    }
}

fn subordinate_ids() -> Finding {
    let (uids, gids) = match subordinate::mappings() {
        Ok(mappings) => mappings,
        Err(missing) => {
            let advice = format!("as root, run `{}`", missing.remedy());
            return Finding::error(IDS, missing.to_string(), advice);
        }
    };
    // The first mapping is the user's own id.
    let [uids, gids] =
        [uids, gids].map(|ranges| ranges[1..].iter().map(|one| u64::from(one.size)).sum::<u64>());
    let message = format!("{uids} uids and {gids} gids");
    if uids.min(gids) >= 65_535 {
        return Finding::ok(IDS, message);
    }
    let advice = "give the user 65536 ids in /etc/subuid and /etc/subgid";
    Finding::warning(IDS, format!("{message}: images that use higher ids fail"), advice)
}

fn network_helper() -> Finding {
    const CHECK: &str = "rootless network";
    match ["slirp4netns", "pasta"].into_iter().find(|name| is_on_path(name)) {
        Some(name) => Finding::ok(CHECK, format!("{name} is installed")),
        None => Finding::warning(
            CHECK,
            "without slirp4netns or pasta, containers on bridges cannot reach the outside",
            "install the slirp4netns or passt package",
        ),
    }
}

fn is_on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| Path::new(&directory).join(program).is_file())
}
