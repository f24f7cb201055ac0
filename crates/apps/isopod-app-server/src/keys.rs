//! The limited SSH keys in the accounts that reach an engine.

use anyhow::Result;
use isopod_app_api::{Code, Key};
use isopod_app_source::{Account, AuthorizedKeys, LimitedKey};
use isopod_base::times::Timestamp;
use isopod_people::People;

use crate::problem_of;

/// Lists the keys, each with the applications that it may deploy now.
pub(crate) fn list(people: &People, is_system: bool, now: Timestamp) -> Result<Vec<Key>> {
    let uses = people.key_uses()?;
    let mut all = Vec::new();
    for account in accounts(is_system)? {
        for LimitedKey { key, applications } in AuthorizedKeys::read(&account)?.limited() {
            let terms = key.terms();
            let applications = match people.key_applications(&terms, applications, now) {
                Err(error) if problem_of(&error).code == Code::Unauthorized => Vec::new(),
                allowed => allowed?,
            };
            let time = |seconds: i64| Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000);
            all.push(Key {
                comment: key.comment().to_owned(),
                account: account.name.clone(),
                applications,
                expires: terms.expires_s.map(|it| time(it).rfc3339()),
                last_used: uses.get(&terms.fingerprint).cloned(),
                person: terms.person,
                fingerprint: terms.fingerprint,
            });
        }
    }
    Ok(all)
}

/// Deletes the lines of a removed person's keys, and returns the problems. Such a key is refused even if
/// its line stays, and a cluster passes the deletion on to its other servers.
pub(crate) fn withdraw(person: &str, is_system: bool) -> Vec<String> {
    let own = |keys: &AuthorizedKeys| {
        let mut own = keys.limited();
        own.retain(|it| it.key.terms().person.as_deref() == Some(person));
        own
    };
    let withdraw = |account: &Account| -> Result<()> {
        // Root would follow another account's links to a file of that account's choice.
        let may_edit = || !is_system || account.is_administrator();
        if own(&AuthorizedKeys::read(account)?).is_empty() || !may_edit() {
            return Ok(());
        }
        AuthorizedKeys::edit(account, |keys| {
            own(keys).iter().try_for_each(|it| keys.set(&it.key, &[]))
        })
    };

    let failures = match accounts(is_system) {
        Ok(all) => Vec::from_iter(all.iter().filter_map(|account| withdraw(account).err())),
        Err(error) => vec![error],
    };
    failures.iter().map(|error| format!("a key's line stays, and is refused: {error:#}")).collect()
}

fn accounts(is_system: bool) -> Result<Vec<Account>> {
    if is_system { Account::all() } else { Ok(vec![Account::own()?]) }
}
