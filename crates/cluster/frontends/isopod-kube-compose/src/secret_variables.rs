//! Moves passwords out of a pod's spec, which every node and Kubernetes' role `view` can read.

use isopod_compose::is_secret_variable;
use isopod_kube_types::core::{EnvVar, EnvVarSource, SecretKeySelector};
use isopod_kube_workload::{Object, Store};

use crate::Converter;

impl Converter<'_> {
    /// Makes the containers of these objects read their secret variables from a Secret.
    pub(crate) fn store_secret_variables(&mut self, objects: &mut [Object]) {
        for template in objects.iter_mut().filter_map(Object::template_mut) {
            let pod = &mut template.spec;
            let containers = pod.init_containers.iter_mut().chain(&mut pod.containers);
            let all = containers.flat_map(|container| &mut container.env);
            let mut secrets = Vec::from_iter(all.filter(|variable| is_secret(variable)));
            if secrets.is_empty() {
                continue;
            }

            // A variable's name need not be a valid key. Kubernetes expands no `$` in a Secret's value.
            let entries =
                Vec::from_iter(secrets.iter_mut().enumerate().map(|(index, variable)| {
                    (
                        format!("variable-{index}"),
                        std::mem::take(&mut variable.value).replace("$$", "$"),
                    )
                }));
            let data = Vec::from_iter(entries.iter().map(|(key, it)| (&**key, it.as_bytes())));
            let (Store::Secret(name) | Store::ConfigMap(name)) = self.store(Store::Secret, &data);

            for (variable, (key, _)) in secrets.into_iter().zip(entries) {
                let selector = SecretKeySelector { name: name.clone(), key, ..Default::default() };
                let source =
                    EnvVarSource { secret_key_ref: Some(selector.into()), ..Default::default() };
                variable.value_from = Some(source.into());
            }
        }
    }
}

/// `POSTGRES_PASSWORD_FILE` holds only a path.
fn is_secret(EnvVar { name, value, .. }: &EnvVar) -> bool {
    !value.is_empty() && !name.ends_with("_FILE") && is_secret_variable(name, value)
}
