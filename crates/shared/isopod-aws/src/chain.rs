//! Chooses the source of credentials, in the order of the AWS SDK for Go.

use std::process::{Command, Stdio};

use crate::Credentials;
use crate::Failure;
use crate::arguments::{Arguments, variable};
use crate::metadata::{Container, Instance};
use crate::profile::{Section, SharedConfig};
use crate::service::Services;
use crate::sso::Sso;
use crate::sts::{Role, WebToken};

/// The most `source_profile` links that are followed, which also ends a cycle.
const MAX_PROFILE_DEPTH: usize = 16;

pub(crate) enum Source {
    Static(Credentials),
    Process(String),
    Sso(Sso),
    Container(Container),
    Instance(Instance),
    WebIdentity(Role, WebToken),
    AssumeRole(Role, Box<Source>),
}

struct Resolver<'a> {
    shared: &'a SharedConfig,
    instance: Instance,
}

impl Source {
    pub(crate) fn select(
        settings: &mut impl Arguments,
        shared: &SharedConfig,
    ) -> Result<Self, Failure> {
        let resolver = Resolver { shared, instance: Instance::new(settings, shared) };
        let id = settings.text("access_key", &[]);
        let secret = settings.text("secret_key", &[]);
        let token = settings.text("token", &[]);
        let web_identity =
            settings.nested("assume_role_with_web_identity", Role::with_web_identity)?;
        let role = Role::from_arguments(settings)?;

        let base = if let Some((role, token)) = web_identity {
            Self::WebIdentity(role, token)
        } else if id.is_some() || secret.is_some() {
            keys_or_environment(id, secret, token)
                .ok_or("access_key and secret_key must be set together")?
        } else if let Some(profile) = &shared.explicit_profile {
            resolver.profile(profile, 0)?
        } else if let Some(keys) = keys_or_environment(None, None, token) {
            keys
        } else if let Some(path) = variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
            let arn =
                variable("AWS_ROLE_ARN").ok_or("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")?;
            Self::WebIdentity(
                Role::new(arn, variable("AWS_ROLE_SESSION_NAME")),
                WebToken::File(path),
            )
        } else {
            resolver.profile(&shared.profile, 0)?
        };

        Ok(match role {
            Some(role) => Self::AssumeRole(role, base.into()),
            None => base,
        })
    }

    pub(crate) fn fetch(&self, services: &Services) -> Result<Credentials, Failure> {
        let (origin, fetched) = match self {
            Self::Static(credentials) => return Ok(credentials.clone()),
            Self::Instance(instance) => return instance.fetch().map_err(|why| none_found(&why)),
            Self::Process(command) => ("credential_process", run_process(command)),
            Self::Sso(sso) => ("SSO", sso.fetch(services)),
            Self::Container(container) => ("the container's endpoint", container.fetch()),
            Self::WebIdentity(role, token) => (&*role.arn, role.assume_with_token(services, token)),
            Self::AssumeRole(role, base) => {
                (&*role.arn, role.assume(services, &base.fetch(services)?))
            }
        };
        fetched.map_err(|why| format!("cannot get AWS credentials from {origin}: {why}").into())
    }
}

fn none_found(why: &Failure) -> Failure {
    format!(
        "no AWS credentials were found in access_key and secret_key, the AWS_* variables, the \
         shared files or the instance metadata ({why})"
    )
    .into()
}

/// Completes the given parts of a key pair from the environment.
fn keys_or_environment(
    id: Option<String>,
    secret: Option<String>,
    token: Option<String>,
) -> Option<Source> {
    // Go's SDK also reads the names of the first AWS tools.
    let environment_id = variable("AWS_ACCESS_KEY_ID").or_else(|| variable("AWS_ACCESS_KEY"));
    let environment_secret =
        variable("AWS_SECRET_ACCESS_KEY").or_else(|| variable("AWS_SECRET_KEY"));

    // A session token is valid only with the key that it was issued for.
    let environment_token =
        variable("AWS_SESSION_TOKEN").filter(|_| id.is_none() || id == environment_id);
    Some(Source::Static(Credentials {
        access_key_id: id.or(environment_id)?,
        secret_access_key: secret.or(environment_secret)?,
        session_token: token.or(environment_token),
        expiration: None,
    }))
}

fn profile_keys(profile: &Section) -> Option<Source> {
    Some(Source::Static(Credentials {
        access_key_id: profile.get("aws_access_key_id")?.clone(),
        secret_access_key: profile.get("aws_secret_access_key")?.clone(),
        session_token: profile.get("aws_session_token").cloned(),
        expiration: None,
    }))
}

impl Resolver<'_> {
    fn profile(&self, name: &str, depth: usize) -> Result<Source, Failure> {
        let invalid =
            |problem: &str| Failure::from(format!("the AWS profile \"{name}\" {problem}"));
        let Some(profile) = self.shared.section("profile", name) else {
            // A mistyped profile must not fall through to the machine's own role.
            let implied = name == "default" && depth == 0 && self.shared.explicit_profile.is_none();
            return if implied {
                self.ambient()
            } else {
                Err(invalid("is not in the shared files"))
            };
        };
        if depth == MAX_PROFILE_DEPTH {
            return Err(invalid("is part of a cycle of source_profile settings"));
        }

        // Half of a key pair must not fall through to another identity either.
        if profile.contains_key("aws_access_key_id")
            != profile.contains_key("aws_secret_access_key")
        {
            return Err(invalid("has only one of aws_access_key_id and aws_secret_access_key"));
        }

        // As the source of another profile, one that has keys provides them and not its role.
        if let Some(keys) = profile_keys(profile).filter(|_| depth > 0) {
            return Ok(keys);
        }
        let role = Role::from_profile(profile).map_err(|why| invalid(&why.to_string()))?;
        let needs_role = ["source_profile", "credential_source", "web_identity_token_file"];
        if let Some(setting) =
            needs_role.iter().find(|name| role.is_none() && profile.contains_key(**name))
        {
            return Err(invalid(&format!("has {setting} but no role_arn")));
        }

        let base = if let Some(source) = profile.get("source_profile") {
            self.profile(source, depth + 1)?
        } else if let Some(keys) = profile_keys(profile) {
            keys
        } else if let Some(source) = profile.get("credential_source") {
            let found = match source.as_str() {
                "Environment" => keys_or_environment(None, None, None),
                "EcsContainer" => Container::from_environment()?.map(Source::Container),
                "Ec2InstanceMetadata" => Some(Source::Instance(self.instance.clone())),
                _ => None,
            };
            found.ok_or_else(|| {
                invalid(&format!("has credential_source {source}, which is not available"))
            })?
        } else if let Some((path, role)) = profile.get("web_identity_token_file").zip(role.as_ref())
        {
            return Ok(Source::WebIdentity(role.clone(), WebToken::File(path.clone())));
        } else if profile.keys().any(|name| name.starts_with("sso_")) {
            Source::Sso(Sso::new(profile, self.shared).map_err(|why| invalid(&why.to_string()))?)
        } else if let Some(command) = profile.get("credential_process") {
            Source::Process(command.clone())
        } else {
            self.ambient()?
        };

        Ok(match role {
            Some(role) => Source::AssumeRole(role, base.into()),
            None => base,
        })
    }

    /// Returns the role of the container, or else of the machine.
    fn ambient(&self) -> Result<Source, Failure> {
        let container = Container::from_environment()?.map(Source::Container);
        Ok(container.unwrap_or_else(|| Source::Instance(self.instance.clone())))
    }
}

/// Runs a `credential_process`. It keeps the terminal, where it may ask for a second factor.
fn run_process(command: &str) -> Result<Credentials, Failure> {
    let output = Command::new("sh")
        .args(["-c", command])
        .stdin(Stdio::inherit())
        .stderr(Stdio::inherit())
        .output()?;
    if !output.status.success() {
        return Err(format!("the command ended with {}", output.status).into());
    }

    // The output is secret, so errors do not quote it.
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let is_known_version = document["Version"] == 1;
    let credentials = serde_json::from_value(document).ok().filter(|_| is_known_version);
    Ok(credentials
        .ok_or("its output is not JSON with Version 1, AccessKeyId and SecretAccessKey")?)
}
