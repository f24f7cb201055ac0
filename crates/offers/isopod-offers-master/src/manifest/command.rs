//! The command line, the working directory and the environment of a container.

use isopod_kube_types::Meta;
use isopod_kube_types::core::{EnvVar, EnvVarSource, SecretKeySelector};

use super::pod::{literal, literal_variable, set_variable};
use super::{Draft, Process, SANDBOX, Translation, shutdown_ms};
use crate::error::{Checked, FieldError};
use crate::messages::{CommandInfo, Environment, SecretReference, Variable, VariableType};

/// isopod's engine starts a container of such a pod there, unless its image names a directory.
const DEFAULT_DIRECTORY_ANNOTATION: &str = "isopod.io/default-working-directory";

/// Returns the program and its arguments as Mesos' own containerizer runs them.
pub(super) fn words(value: &str, shell: Option<bool>, arguments: &[String]) -> Vec<String> {
    if shell != Some(false) {
        // As in Mesos, the arguments of a shell command mean nothing.
        return vec!["/bin/sh".into(), "-c".into(), literal(value)];
    }
    let arguments = arguments.iter().skip(1).map(String::as_str);
    [value].into_iter().chain(arguments).map(literal).collect()
}

impl<'a> Translation<'a> {
    pub(super) fn add_command(
        &mut self,
        command: &CommandInfo,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let CommandInfo {
            value,
            shell,
            arguments,
            user,
            environment: Environment { variables },
            uris: _, // The fetcher takes these, once the container is complete.
        } = command;
        self.set_user(user.as_deref(), draft)?;
        variables.iter().try_for_each(|variable| self.add_variable(variable, draft))?;
        self.set_working_directory(value.is_some(), draft);

        let container = &mut draft.container;
        let keeps_entrypoint = value.is_none() || (draft.is_docker && *shell == Some(false));
        match value {
            None if !draft.has_image => {
                return Err(FieldError::new("value", "this field is required without an image"));
            }
            Some(value) if !keeps_entrypoint => {
                container.command = words(value, *shell, arguments);
                // Mesos passes the parameters after its own `--entrypoint /bin/sh`, so they win.
                if let Some(entrypoint) = draft.entrypoint {
                    container.command[0] = literal(entrypoint);
                }
                let first = arguments.first().filter(|_| *shell == Some(false));
                if first.is_some_and(|first| !value.ends_with(first.as_str())) {
                    self.ignore("command.arguments[0]", "a container cannot set argv[0]");
                }
            }
            _ => {
                container.command.extend(draft.entrypoint.map(literal));
                container.args = value.iter().chain(arguments).map(|word| literal(word)).collect();
            }
        }
        Ok(())
    }

    /// Mesos' containerizer starts a command in its image's WorkingDir, or else in the sandbox.
    /// Docker's starts it wherever Docker would.
    fn set_working_directory(&mut self, has_command: bool, draft: &mut Draft<'a>) {
        if draft.is_docker || !draft.container.working_dir.is_empty() {
            return;
        }
        if draft.has_image && self.site.node.features.honours_annotations {
            self.annotate(DEFAULT_DIRECTORY_ANNOTATION, SANDBOX);
        } else if has_command {
            // On another runtime, only the image's own command gets the image's directory.
            draft.container.working_dir = SANDBOX.into();
        }
    }

    fn add_variable(&mut self, variable: &Variable, draft: &mut Draft<'a>) -> Checked<()> {
        let Variable { name, value, r#type, secret } = variable;
        let variable = match r#type {
            VariableType::Value => literal_variable(name, value),
            VariableType::Secret => {
                let SecretReference { name: secret, key } =
                    self.site.secret("environment", secret)?;
                let key = key.clone().unwrap_or_default();
                let selector =
                    SecretKeySelector { name: secret.clone(), key, ..Default::default() };
                let source =
                    EnvVarSource { secret_key_ref: Some(selector.into()), ..Default::default() };
                EnvVar { name: name.clone(), value_from: Some(source.into()), ..EnvVar::default() }
            }
        };
        set_variable(&mut draft.container, variable);
        Ok(())
    }

    /// Sets the variables that Mesos gives a task or an executor.
    pub(super) fn add_provided_variables(
        &mut self,
        process: &Process<'a>,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let site = self.site;
        let agent = site.node.name();
        let executor = site.executor.map_or(process.id, |executor| &executor.executor_id.value);
        let mut set =
            |name, value: &str| set_variable(&mut draft.container, literal_variable(name, value));
        set("MESOS_SANDBOX", SANDBOX);
        set("MESOS_DIRECTORY", SANDBOX);
        set("MESOS_FRAMEWORK_ID", &site.framework.info.id.value);
        set("MESOS_EXECUTOR_ID", executor);
        set("MESOS_AGENT_ID", agent);
        set("MESOS_SLAVE_ID", agent);
        set("MESOS_ALLOCATION_ROLE", site.role);

        let endpoint = site.node.runtime.as_ref().and_then(|runtime| runtime.endpoint.as_deref());
        if let Some(endpoint) = endpoint {
            set("MESOS_AGENT_ENDPOINT", endpoint);
        }
        if !process.is_executor {
            return Ok(());
        }
        if endpoint.is_none() {
            let problem = format!("the node {agent} does not serve the executor API");
            return Err(FieldError::new("type", problem));
        }

        let grace = format!("{}secs", shutdown_ms(site.executor) as f64 / 1e3);
        set("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", &grace);
        // Pods survive a restart of the node agent, so every executor should reconnect.
        set("MESOS_CHECKPOINT", "1");
        set("MESOS_RECOVERY_TIMEOUT", "15mins");
        set("MESOS_SUBSCRIPTION_BACKOFF_MAX", "2secs");
        Ok(())
    }
}
