//! Takes the releases that earlier versions of isopod have stored into the record.

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Author, Origin, Outcome, Release};
use isopod_kube_types::core::Secret;
use isopod_transaction::history;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::super::document;
use super::super::model::summarize;
use super::{History, Services};

/// The type of a Secret with one release of the whole project.
pub(super) const TYPE: &str = "isopod.io/project-release";
const DATA_KEY: &str = "release";

#[derive(Default, Deserialize)]
pub(super) struct EarlierRelease {
    pub(super) number: u64,
    /// In nanoseconds since 1970, by the client's clock.
    pub(super) deployed_at_ns: u64,
    pub(super) author: String,
    pub(super) rollback_to: Option<u64>,
    /// It stayed `Pending` if its client was interrupted.
    pub(super) outcome: Outcome,
    pub(super) cause: String,
    pub(super) services: Services,
}

pub(super) fn decode<T: DeserializeOwned>(secrets: &[Secret]) -> Result<Vec<T>> {
    secrets.iter().map(|secret| document::decode_entry(secret, DATA_KEY)).collect()
}

/// Appends the releases that are newer than the record. An earlier client may deploy at any time.
pub(super) fn adopt(history: &mut History, mut releases: Vec<EarlierRelease>) {
    let last = history.application.releases.last();
    let recorded_until = last.and_then(|release| Timestamp::parse(&release.author.time).ok());
    releases.retain(|it| recorded_until.is_none_or(|time| time_of(it).seconds() > time.seconds()));
    if releases.is_empty() || history.application.transaction.is_some() {
        return;
    }

    releases.sort_by_key(|release| release.number);
    for earlier in releases {
        let time = time_of(&earlier).rfc3339();
        let EarlierRelease { number, author, rollback_to, outcome, cause, services, .. } = earlier;
        let application = &mut history.application;
        let number = number.max(history::next_number(application));

        let is_good = outcome == Outcome::Good;
        application.releases.push(Release {
            number,
            author: Author { name: author, command: "up".to_owned(), time },
            origin: rollback_to.map_or(Origin::Up, Origin::Rollback),
            outcome: if is_good { Outcome::Good } else { Outcome::Failed },
            cause: if outcome == Outcome::Pending { "it was interrupted".into() } else { cause },
            services: summarize(&services),
            is_kept: true,
            ..Release::default()
        });
        // Its client has returned from a failed release, if there was a good one.
        if outcome != Outcome::Failed || !application.releases.iter().any(history::is_usable) {
            application.current = Some(number);
        }
        history.set_model(number, services);
    }
}

fn time_of(release: &EarlierRelease) -> Timestamp {
    Timestamp::from_nanos(release.deployed_at_ns.into())
}

#[cfg(test)]
mod tests {
    use isopod_kube_client::Query;

    use super::*;

    /// Each is a number, a time in seconds and an outcome.
    fn adopt_all(history: &mut History, releases: &[(u64, u64, &str)]) -> String {
        let parse = |(number, seconds, outcome): &(u64, u64, &str)| {
            let stored = serde_json::json!({"version": 1, "number": number, "author": "me",
                "deployed_at_ns": seconds * 1_000_000_000 + 5, "rollback_to": null,
                "outcome": outcome, "cause": "", "services": {}});
            serde_json::from_value(stored).unwrap()
        };
        adopt(history, releases.iter().map(parse).collect());

        let all = history.application.releases.iter();
        let entries = Vec::from_iter(all.map(|it| format!("{} {}", it.number, it.outcome)));
        format!("{}; back to {:?}", entries.join(", "), history.fallback())
    }

    #[test]
    fn releases_keep_their_numbers_and_are_adopted_once() {
        let mut history = History::new(&Query::default());
        let stored = [(7, 30, "pending"), (4, 10, "good"), (6, 20, "failed")];
        let expected = "4 good, 6 failed, 7 failed; back to Some(4)";
        assert_eq!(adopt_all(&mut history, &stored), expected);
        assert_eq!(adopt_all(&mut history, &stored), expected);

        let later = adopt_all(&mut history, &[(1, 40, "good")]);
        assert_eq!(later, "4 good, 6 failed, 7 failed, 8 good; back to Some(8)");
    }
}
