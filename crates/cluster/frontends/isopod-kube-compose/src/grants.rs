//! A service's secrets and configs.

use std::path::Path;

use isopod_kube_workload::{
    DATA_KEY, File, Mount, MountSource, STORE_LIMIT_BYTES, Store, digest, object_name,
};

use crate::fields::{NO_LABELS, NO_SETTING};
use crate::spec::{FileSource, Grant};
use crate::{Converter, Result};

const STORE_DIGEST_DIGITS: usize = 10;

#[derive(Clone, Copy)]
pub(crate) enum GrantKind {
    Secret,
    Config,
}

impl Converter<'_> {
    /// Returns a read-only mount for each secret or config that the service is granted.
    pub(crate) fn grants(&mut self, kind: GrantKind, grants: &[Grant]) -> Result<Vec<Mount>> {
        let (section, definitions, directory) = match kind {
            GrantKind::Secret => ("secrets", &self.all.secrets, "/run/secrets"),
            GrantKind::Config => ("configs", &self.all.configs, "/"),
        };

        let mut mounts = Vec::new();
        for (index, Grant { source, target, uid, gid, mode }) in grants.iter().enumerate() {
            // The loader has refused any reference to an undefined secret or config.
            let Some(definition) = definitions.get(source) else { continue };
            let field = format!("{section}[{index}]");

            let file = File {
                mode: self.number(&field, "mode", mode, 8)?.unwrap_or(0o444),
                uid: self.number(&field, "uid", uid, 10)?.unwrap_or(0),
                gid: self.number(&field, "gid", gid, 10)?.unwrap_or(0),
                ..File::default()
            };
            if file.mode > 0o777 {
                self.omit(&format!("{field}.mode"), "only the bits up to 0777 are set");
            }

            mounts.push(Mount {
                source: MountSource::File(self.store_of(kind, &field, definition)?, file),
                target: Path::new(directory)
                    .join(target.as_ref().unwrap_or(source))
                    .display()
                    .to_string(),
                read_only: true,
            });
        }
        Ok(mounts)
    }

    /// Parses a grant's `mode`, `uid` or `gid`. Returns `None` if it is not set.
    fn number(&self, field: &str, name: &str, digits: &str, radix: u32) -> Result<Option<u32>> {
        if digits.is_empty() {
            return Ok(None);
        }
        let refuse = |_| self.refusal(field, &format!("its {name} {digits:?} is not a number"));
        u32::from_str_radix(digits.trim_start_matches("0o"), radix).map(Some).map_err(refuse)
    }

    /// Returns the object that holds a secret or config.
    fn store_of(&mut self, kind: GrantKind, field: &str, definition: &FileSource) -> Result<Store> {
        let FileSource {
            content,
            driver,
            driver_opts,
            environment,
            external,
            file,
            labels,
            name,
            template_driver,
        } = definition;
        // `check_runnable` has refused these, unless the object is external.
        self.ignore(&[driver, driver_opts, template_driver], NO_SETTING);
        self.ignore(&[labels], NO_LABELS);

        let (store, kind_name): (fn(String) -> Store, _) = match kind {
            GrantKind::Secret => (Store::Secret, "Secret"),
            GrantKind::Config => (Store::ConfigMap, "ConfigMap"),
        };
        if *external {
            return Ok(store(self.external(kind_name, name)));
        }

        let refuse = |reason: String| self.refusal(field, &reason);
        let content = if !file.is_empty() {
            self.target
                .files
                .read_file(Path::new(file))
                .map_err(|error| refuse(format!("{file} cannot be copied: {error}")))?
        } else if !environment.is_empty() {
            let value = self.project.environment.get(environment).cloned();
            value.ok_or_else(|| refuse(format!("the variable {environment:?} is not set")))?.into()
        } else {
            content.clone().into()
        };
        if content.len() > STORE_LIMIT_BYTES {
            return Err(self.refusal(field, "it has more than 1 MiB"));
        }
        Ok(self.store(store, &[(DATA_KEY, &content)]))
    }

    /// Adds a Secret or ConfigMap. Its name has the content's digest, so a change replaces the pods.
    /// `kind` is `Store::Secret` or `Store::ConfigMap`.
    pub(crate) fn store(&mut self, kind: fn(String) -> Store, data: &[(&str, &[u8])]) -> Store {
        let namespace = &self.target.namespace;
        let content = kind(String::new()).object(namespace, data).encode().to_string();
        let digest = digest(content.as_bytes(), STORE_DIGEST_DIGITS);

        let store = kind(format!("{}-{digest}", object_name(&self.service.name)));
        let object = store.object(namespace, data);
        if !self.stores.contains(&object) {
            self.stores.push(object);
        }
        store
    }
}
