//! The Security Token Service: assumed roles, and the account of a key.

use std::collections::BTreeMap;

use isopod_base::times::Timestamp;
use isopod_http::encode;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::Failure;
use crate::arguments::{Arguments, read_text};
use crate::profile::Section;
use crate::service::Services;
use crate::{Call, Credentials};

/// A role, and the limits of the session that assumes it.
#[derive(Clone, Default)]
pub(crate) struct Role {
    pub arn: String,
    session_name: Option<String>,
    duration_seconds: Option<u64>,
    external_id: Option<String>,
    policy: Option<String>,
    policy_arns: Vec<String>,
    tags: BTreeMap<String, String>,
    transitive_tag_keys: Vec<String>,
}

/// An OpenID Connect token. A file is read at each use, because its issuer rotates it.
pub(crate) enum WebToken {
    Text(String),
    File(String),
}

type Form = Vec<(String, String)>;

/// The document around each action's result.
#[derive(Deserialize)]
struct Response<T> {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    #[serde(alias = "GetCallerIdentityResult")]
    result: T,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Session {
    credentials: Credentials,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CallerIdentity {
    account: String,
}

impl Role {
    pub(crate) fn new(arn: String, session_name: Option<String>) -> Self {
        Self { arn, session_name, ..Self::default() }
    }

    /// Reads `assume_role`, or the older arguments such as `role_arn` beside it.
    pub(crate) fn from_arguments(settings: &mut impl Arguments) -> Result<Option<Self>, Failure> {
        let nested = settings.nested("assume_role", |role| {
            Ok(Self {
                arn: role.required("role_arn", &[])?,
                session_name: role.text("session_name", &[]),
                external_id: role.text("external_id", &[]),
                tags: role.map("tags"),
                transitive_tag_keys: role.list("transitive_tag_keys"),
                ..Self::session_limits(role)?
            })
        })?;
        let old = Self {
            arn: settings.text("role_arn", &[]).unwrap_or_default(),
            session_name: settings.text("session_name", &[]),
            duration_seconds: settings.number("assume_role_duration_seconds", &[])?.map(Into::into),
            external_id: settings.text("external_id", &[]),
            policy: settings.text("assume_role_policy", &[]),
            policy_arns: settings.list("assume_role_policy_arns"),
            tags: settings.map("assume_role_tags"),
            transitive_tag_keys: settings.list("assume_role_transitive_tag_keys"),
        };

        match nested {
            _ if old.arn.is_empty() => Ok(nested),
            Some(_) => Err("role_arn and assume_role cannot be used together".into()),
            None => Ok(Some(old)),
        }
    }

    /// Reads the attributes of `assume_role_with_web_identity`.
    pub(crate) fn with_web_identity(
        role: &mut impl Arguments,
    ) -> Result<(Self, WebToken), Failure> {
        let text = role.text("web_identity_token", &["AWS_WEB_IDENTITY_TOKEN"]);
        let file = role.text("web_identity_token_file", &["AWS_WEB_IDENTITY_TOKEN_FILE"]);
        let token = text
            .map(WebToken::Text)
            .or(file.map(WebToken::File))
            .ok_or("one of web_identity_token and web_identity_token_file is required")?;
        let role = Self {
            arn: role.required("role_arn", &["AWS_ROLE_ARN"])?,
            session_name: role.text("session_name", &["AWS_ROLE_SESSION_NAME"]),
            ..Self::session_limits(role)?
        };
        Ok((role, token))
    }

    fn session_limits(role: &mut impl Arguments) -> Result<Self, Failure> {
        let duration =
            role.text("duration", &[]).map(|text| isopod_base::units::parse_duration(&text));
        Ok(Self {
            duration_seconds: duration.transpose()?.map(|duration| duration.as_secs()),
            policy: role.text("policy", &[]),
            policy_arns: role.list("policy_arns"),
            ..Self::default()
        })
    }

    /// Reads the role of a profile. An error completes a sentence about the profile.
    pub(crate) fn from_profile(profile: &Section) -> Result<Option<Self>, Failure> {
        let Some(arn) = profile.get("role_arn") else { return Ok(None) };
        if profile.contains_key("mfa_serial") {
            return Err(
                "needs an MFA code; get the role's credentials with a credential_process".into()
            );
        }
        let duration = profile.get("duration_seconds").map(|text| text.parse()).transpose();
        Ok(Some(Self {
            duration_seconds: duration
                .map_err(|_| "has a duration_seconds that is not a number")?,
            external_id: profile.get("external_id").cloned(),
            ..Self::new(arn.clone(), profile.get("role_session_name").cloned())
        }))
    }

    pub(crate) fn assume(
        &self,
        services: &Services,
        caller: &Credentials,
    ) -> Result<Credentials, Failure> {
        call(services, "AssumeRole", self.form(), Some(caller)).map(Session::into_credentials)
    }

    pub(crate) fn assume_with_token(
        &self,
        services: &Services,
        token: &WebToken,
    ) -> Result<Credentials, Failure> {
        let token = match token {
            WebToken::Text(text) => text.clone(),
            WebToken::File(path) => read_text(path)?,
        };
        let mut form = self.form();
        form.push(("WebIdentityToken".into(), token.trim().into()));
        call(services, "AssumeRoleWithWebIdentity", form, None).map(Session::into_credentials)
    }

    fn form(&self) -> Form {
        let default_name = || format!("isopod-{}", Timestamp::now().seconds());
        let single = [
            ("RoleArn", Some(self.arn.clone())),
            ("RoleSessionName", Some(self.session_name.clone().unwrap_or_else(default_name))),
            ("DurationSeconds", self.duration_seconds.map(|seconds| seconds.to_string())),
            ("ExternalId", self.external_id.clone()),
            ("Policy", self.policy.as_ref().map(|policy| policy.trim().into())),
        ];
        let mut form: Form =
            single.into_iter().filter_map(|(name, value)| Some((name.into(), value?))).collect();

        for (number, arn) in (1..).zip(&self.policy_arns) {
            form.push((format!("PolicyArns.member.{number}.arn"), arn.clone()));
        }
        for (number, (key, value)) in (1..).zip(&self.tags) {
            form.push((format!("Tags.member.{number}.Key"), key.clone()));
            form.push((format!("Tags.member.{number}.Value"), value.clone()));
        }
        for (number, key) in (1..).zip(&self.transitive_tag_keys) {
            form.push((format!("TransitiveTagKeys.member.{number}"), key.clone()));
        }
        form
    }
}

/// Returns the ID of the account that credentials belong to.
pub(crate) fn account(services: &Services, credentials: &Credentials) -> Result<String, Failure> {
    let caller: CallerIdentity =
        call(services, "GetCallerIdentity", Form::new(), Some(credentials))?;
    Ok(caller.account.trim().to_owned())
}

fn call<T: DeserializeOwned>(
    services: &Services,
    action: &str,
    form: Form,
    caller: Option<&Credentials>,
) -> Result<T, Failure> {
    const CONTENT_TYPE: &str = "application/x-www-form-urlencoded";
    let fields: String =
        form.iter().map(|(name, value)| format!("&{name}={}", encode(value))).collect();
    let body = format!("Action={action}&Version=2011-06-15{fields}").into_bytes();
    let url = format!("{}/", services.endpoint("sts", &services.sts_region));

    let answer = match caller {
        Some(credentials) => {
            let headers = [("content-type", CONTENT_TYPE.into())];
            let call =
                Call { service: "sts", method: "POST", url: &url, headers: &headers, body: &body };
            services.send_signed(call, &services.sts_region, credentials)?
        }
        None => services.http.send(
            "POST",
            &url,
            &[("content-type".into(), CONTENT_TYPE.into())],
            &body,
        )?,
    };
    Ok(answer.xml::<Response<T>>()?.result)
}

impl Session {
    /// Returns the credentials without the white space that may surround an element's text.
    fn into_credentials(self) -> Credentials {
        let trim = |text: String| text.trim().to_owned();
        Credentials {
            access_key_id: trim(self.credentials.access_key_id),
            secret_access_key: trim(self.credentials.secret_access_key),
            session_token: self.credentials.session_token.map(trim),
            expiration: self.credentials.expiration.map(trim),
        }
    }
}
