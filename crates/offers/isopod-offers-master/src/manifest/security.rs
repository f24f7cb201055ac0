//! The user of a container, and the privileges that follow from it.

use isopod_kube_types::core::{SeccompProfileType, SupplementalGroupsPolicy};

use super::pod::seccomp;
use super::{Draft, Translation};
use crate::caller::{Account, NOBODY, Rights};
use crate::error::{Checked, FieldError};

/// With `.CONTAINER`: the user of that container, by its name in the image. The agent reads it.
const USER_ANNOTATION: &str = "isopod.io/user";

impl<'a> Translation<'a> {
    /// Sets the container's user. `own` is that of its command.
    pub(super) fn set_user(&mut self, own: Option<&str>, draft: &mut Draft<'a>) -> Checked<()> {
        let site = self.site;
        let own = draft.user.or(own);
        let ids = match &site.rights {
            Rights::Account(account) => Some(self.confine(account, own)?),
            Rights::Full | Rights::Container => self.resolve(own, draft)?,
        };
        let Some((uid, gid)) = ids else { return Ok(()) };
        let security = &mut draft.security;
        security.run_as_user = Some(uid.into());
        security.run_as_group = Some(gid.into());
        if uid == 0 || security.privileged == Some(true) {
            return Ok(());
        }

        // Without these, a set-user-ID program of the image would make the task root. They also
        // let it pass the Pod Security level `restricted`.
        security.run_as_non_root = Some(true);
        security.allow_privilege_escalation = Some(false);
        security.capabilities.get_or_insert_default().drop = vec!["ALL".into()];
        security.seccomp_profile.get_or_insert(seccomp(SeccompProfileType::RuntimeDefault));
        Ok(())
    }

    /// Returns the IDs for a task of an ordinary local user, which are that user's own.
    fn confine(&mut self, account: &Account, own: Option<&str>) -> Checked<(u32, u32)> {
        let uid = account.uid;
        // The image's /etc/group must not add groups to the account.
        self.security.supplemental_groups_policy = Some(SupplementalGroupsPolicy::Strict);

        let name = own.unwrap_or(&self.site.framework.info.user);
        let (user, group) = name.split_once(':').map_or((name, None), |it| (it.0, Some(it.1)));
        let gid = group.map_or(Some(account.gid), |group| group.parse().ok());
        let gid = gid.filter(|gid| account.is_in_group(*gid));
        // The master cannot tell whose a name is, and most frameworks send that of their own user.
        let is_other = user == "root" || user.parse().is_ok_and(|own: u32| own != uid);
        match gid.filter(|_| !is_other) {
            Some(gid) => Ok((uid, gid)),
            None if own.is_some() => Err(FieldError::new(
                "user",
                format!(
                    "the connecting user has the ID {uid}, and cannot run a task as {name:?}; \
                     authenticate, or add that user to --offers-trust-user"
                ),
            )),
            None => {
                let reason = format!("the task runs as the connecting user, {uid}");
                self.ignore("framework_info.user", &reason);
                Ok((uid, account.gid))
            }
        }
    }

    /// Returns the user and group IDs, or `None` if the image decides.
    fn resolve(&mut self, own: Option<&str>, draft: &Draft<'a>) -> Checked<Option<(u32, u32)>> {
        let name = own.unwrap_or(&self.site.framework.info.user);
        let (user, group) = name.split_once(':').unwrap_or((name, name));
        if let (Ok(uid), Ok(gid)) = (user.parse(), group.parse()) {
            return Ok(Some((uid, gid)));
        }
        match name {
            "nobody" => Ok(Some((NOBODY, NOBODY))),
            _ if own.is_none() && draft.has_image => Ok(None),
            "root" => Ok(Some((0, 0))),
            // The host's accounts mean nothing in a pod.
            _ if !draft.has_image => Ok(Some((NOBODY, NOBODY))),
            _ if self.site.node.features.honours_annotations => {
                self.annotate(&format!("{USER_ANNOTATION}.{}", draft.container.name), name);
                Ok(None)
            }
            _ => {
                let problem = format!("with an image, give {name:?} as a number, or as UID:GID");
                Err(FieldError::new("user", problem))
            }
        }
    }
}
