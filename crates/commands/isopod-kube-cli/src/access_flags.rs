//! kube-apiserver's flags for authentication, aggregation, admission and the audit log.
//! `isopod server` takes the same ones through `--kube-apiserver-arg`, as k3s does.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Parsed, boolean, list, switch_on};
use isopod_kube_apiserver::{
    Audit, AuditPolicy, Config, FrontProxy, Hardening, OIDC_ALGORITHMS, Oidc, OidcProvider,
};

use crate::audit_log::{AuditLog, Rotation};
use crate::pki::{BUNDLE, Pki};
use crate::{admission_config, k3s};

const ANONYMOUS: &str = "anonymous-auth";
const EXTEND_TOKENS: &str = "service-account-extend-token-expiration";
const BOOTSTRAP_TOKENS: &str = "enable-bootstrap-token-auth";
const NOT_READY_TOLERATION: &str = "default-not-ready-toleration-seconds";
const UNREACHABLE_TOLERATION: &str = "default-unreachable-toleration-seconds";
const ISSUER: &str = "service-account-issuer";
pub(crate) const PROXY_NAME: &str = "system:auth-proxy";

pub(crate) const FLAGS: &[Flag] = &[
    list("admission-control-config-file", ' ', "Configuration of PodSecurity and EventRateLimit")
        .named("file"),
    switch_on(ANONYMOUS, ' ', "Answer requests without credentials that are public or authorized"),
    list("audit-log-maxage", ' ', "Days for which rotated audit logs are kept; 0 for no limit")
        .named("int"),
    list("audit-log-maxbackup", ' ', "Number of rotated audit logs to keep; 0 for all")
        .named("int"),
    list("audit-log-maxsize", ' ', "Size in MiB at which the audit log is rotated")
        .named("int")
        .default("100"),
    list("audit-log-path", ' ', "File of the audit log, or - for standard output").named("file"),
    list("audit-policy-file", ' ', "Policy that selects the audit log's events").named("file"),
    list(NOT_READY_TOLERATION, ' ', "Seconds for which a pod stays on a node that is not ready")
        .named("int")
        .default("300"),
    list(UNREACHABLE_TOLERATION, ' ', "Seconds for which a pod stays on an unreachable node")
        .named("int")
        .default("300"),
    list("disable-admission-plugins", ' ', "Default admission plugins to leave out"),
    list("enable-admission-plugins", ' ', "Admission plugins to run besides the default ones"),
    boolean(BOOTSTRAP_TOKENS, ' ', "Accept the bootstrap tokens in kube-system"),
    list("oidc-ca-file", ' ', "CAs of the OIDC provider (default: the system's)").named("file"),
    list("oidc-client-id", ' ', "Audience that ID tokens must have").named("string"),
    list("oidc-groups-claim", ' ', "Claim with the user's groups").named("string"),
    list("oidc-groups-prefix", ' ', "Text put before each group").named("string"),
    list("oidc-issuer-url", ' ', "HTTPS URL of the OIDC provider").named("url"),
    list("oidc-required-claim", ' ', "Claim that ID tokens must have, as KEY=VALUE"),
    list("oidc-signing-algs", ' ', "Accepted signature algorithms").default("RS256"),
    list("oidc-username-claim", ' ', "Claim with the user's name").named("string").default("sub"),
    list("oidc-username-prefix", ' ', "Text put before that name; - for none (default: ISSUER#)")
        .named("string"),
    list("kubelet-certificate-authority", ' ', "CA of kubelets' certificates").named("file"),
    list("kubelet-client-certificate", ' ', "Client certificate for kubelets").named("file"),
    list("kubelet-client-key", ' ', "Key of --kubelet-client-certificate").named("file"),
    list("proxy-client-cert-file", ' ', "Client certificate for extension API servers")
        .named("file"),
    list("proxy-client-key-file", ' ', "Key of --proxy-client-cert-file").named("file"),
    list(
        "requestheader-allowed-names",
        ' ',
        "Common names that a front proxy may have (default: any)",
    ),
    list("requestheader-client-ca-file", ' ', "CAs of front proxies").named("file"),
    list("requestheader-extra-headers-prefix", ' ', "Prefixes of the headers with a user's extra")
        .default("X-Remote-Extra-"),
    list("requestheader-group-headers", ' ', "Headers with a user's groups")
        .default("X-Remote-Group"),
    list("requestheader-username-headers", ' ', "Headers with a user's name")
        .default("X-Remote-User"),
    switch_on(EXTEND_TOKENS, ' ', "Let a pod's token outlast its stated expiry by up to a year"),
    list(ISSUER, ' ', "Issuer of service account tokens; those of further ones are accepted too")
        .named("string"),
    list(
        "service-account-max-token-expiration",
        ' ',
        "Longest lifetime of a service account token",
    )
    .named("duration"),
];

/// The values of [`FLAGS`], in the order in which they were given.
pub(crate) struct AccessFlags(Vec<(String, String)>);

impl AccessFlags {
    /// Reads the flags of `kube-apiserver`.
    pub(crate) fn from_flags(flags: &Parsed) -> Self {
        let given = FLAGS
            .iter()
            .map(|flag| flag.long)
            .filter(|name| *name != BOOTSTRAP_TOKENS && flags.given(name));
        let values = given.flat_map(|name| {
            flags.list(name).iter().map(move |value| (name.to_owned(), value.clone()))
        });
        Self(
            values
                .chain([(BOOTSTRAP_TOKENS.into(), flags.on(BOOTSTRAP_TOKENS).to_string())])
                .collect(),
        )
    }

    /// Returns the defaults of `isopod server`, followed by its `--kube-apiserver-arg`s. The front
    /// proxy has a CA of its own, since any certificate of that CA could name any user.
    pub(crate) fn for_server(flags: &Parsed, pki: &Pki) -> Result<Self> {
        let file = |name: &str| pki.path("front-proxy").join(name).display().to_string();
        let defaults = [
            (BOOTSTRAP_TOKENS, "true".into()),
            ("enable-admission-plugins", "NodeRestriction".into()),
            ("kubelet-certificate-authority", pki.path(BUNDLE).display().to_string()),
            ("kubelet-client-certificate", pki.path("kubelet-client.crt").display().to_string()),
            ("kubelet-client-key", pki.path("kubelet-client.key").display().to_string()),
            ("proxy-client-cert-file", file("client.crt")),
            ("proxy-client-key-file", file("client.key")),
            ("requestheader-client-ca-file", file("ca.crt")),
            ("requestheader-allowed-names", PROXY_NAME.into()),
        ];
        let mut values: Vec<_> = defaults.map(|(name, value)| (name.to_owned(), value)).into();
        values.extend(Self::from_arguments(flags)?.0);
        Ok(Self(values))
    }

    /// Reads the `--kube-apiserver-arg`s, without those that `k3s::check` deals with.
    pub(crate) fn from_arguments(flags: &Parsed) -> Result<Self> {
        let mut values = Vec::new();
        for argument in flags.list("kube-apiserver-arg") {
            let (name, value) = k3s::split_argument(argument);
            if FLAGS.iter().any(|flag| flag.long == name) {
                values.push((name.to_owned(), value.to_owned()));
            } else if k3s::Rule::find(k3s::API_SERVER, name).is_none() {
                let names = Vec::from_iter(FLAGS.iter().map(|flag| flag.long)).join(", ");
                bail!("--kube-apiserver-arg: {name} is not supported; use one of {names}");
            }
        }
        Ok(Self(values))
    }

    /// Returns the settings that are stricter than the defaults.
    pub(crate) fn hardening(&self) -> Result<Hardening> {
        let mut hardening = Hardening {
            refuses_anonymous: self.switch(ANONYMOUS)? == Some(false),
            keeps_token_expiration: self.switch(EXTEND_TOKENS)? == Some(false),
            ..Hardening::default()
        };

        let name = "service-account-max-token-expiration";
        let longest = self.get(name).map(isopod_base::units::parse_duration).transpose();
        hardening.max_token_lifetime =
            longest.context(format!("--{name}"))?.filter(|it| !it.is_zero());
        ensure!(
            hardening.max_token_lifetime.is_none_or(|it| (3600..=1 << 32).contains(&it.as_secs())),
            "--{name} must be between 1 hour and 2^32 seconds"
        );

        hardening.not_ready_toleration_s = self.seconds(NOT_READY_TOLERATION)?;
        hardening.unreachable_toleration_s = self.seconds(UNREACHABLE_TOLERATION)?;
        ensure!(self.all(ISSUER).all(|name| !name.is_empty()), "--{ISSUER} must not be empty");
        hardening.other_issuers = self.all(ISSUER).skip(1).map(String::from).collect();

        if let Some(file) = self.get("admission-control-config-file") {
            admission_config::apply(file.as_ref(), &mut hardening)
                .with_context(|| format!("--admission-control-config-file {file}"))?;
        }
        let limits_events =
            self.list("enable-admission-plugins", "").iter().any(|it| it == "EventRateLimit");
        if limits_events && hardening.event_limits.is_empty() {
            bail!("EventRateLimit needs limits; give them in --admission-control-config-file");
        }
        Ok(hardening)
    }

    fn seconds(&self, name: &str) -> Result<Option<i64>> {
        let seconds = self.get(name).map(str::parse::<u32>).transpose();
        Ok(seconds
            .with_context(|| format!("--{name}: expected a number of seconds"))?
            .map(i64::from))
    }

    /// Reads a boolean as Go does. A misspelt one must not leave a guard off.
    fn switch(&self, name: &str) -> Result<Option<bool>> {
        match self.all(name).last() {
            None => Ok(None),
            Some("1" | "t" | "T" | "true" | "True" | "TRUE") => Ok(Some(true)),
            Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Ok(Some(false)),
            Some(other) => bail!("--{name}: {other:?} is neither true nor false"),
        }
    }

    /// Reads the named files, and opens the audit log.
    pub(crate) fn apply(&self, config: &mut Config) -> Result<()> {
        if let Some(issuer) = self.all(ISSUER).next() {
            issuer.clone_into(&mut config.service_account_issuer);
        }
        config.accepts_bootstrap_tokens = self.switch(BOOTSTRAP_TOKENS)? == Some(true);
        config.enabled_admission_plugins = self.list("enable-admission-plugins", "");
        config.disabled_admission_plugins = self.list("disable-admission-plugins", "");
        let files = self.pair("proxy-client-cert-file", "proxy-client-key-file")?;
        config.proxy_client =
            files.map(|(certificate, key)| (PathBuf::from(certificate), PathBuf::from(key)));
        let files = self.pair("kubelet-client-certificate", "kubelet-client-key")?;
        config.kubelet_client = files.map(|(certificate, key)| (certificate.into(), key.into()));
        config.kubelet_ca = self.certificates("kubelet-certificate-authority")?;
        config.front_proxy =
            self.certificates("requestheader-client-ca-file")?.map(|ca| FrontProxy {
                ca,
                allowed_names: self.list("requestheader-allowed-names", ""),
                username_headers: self.list("requestheader-username-headers", "X-Remote-User"),
                group_headers: self.list("requestheader-group-headers", "X-Remote-Group"),
                extra_prefixes: self.list("requestheader-extra-headers-prefix", "X-Remote-Extra-"),
            });
        (config.oidc, config.audit) = (self.oidc()?, self.audit()?);
        Ok(())
    }

    fn oidc(&self) -> Result<Option<Oidc>> {
        let Some((issuer, client_id)) = self.pair("oidc-issuer-url", "oidc-client-id")? else {
            return Ok(None);
        };
        ensure!(
            issuer.starts_with("https://"),
            "--oidc-issuer-url: {issuer:?} is not an https URL"
        );
        let algorithms = self.list("oidc-signing-algs", "RS256");
        if let Some(name) = algorithms.iter().find(|name| !OIDC_ALGORITHMS.contains(&name.as_str()))
        {
            bail!(
                "--oidc-signing-algs: {name} is not supported; use {}",
                OIDC_ALGORITHMS.join(", ")
            );
        }
        let username_claim = self.get("oidc-username-claim").unwrap_or("sub");
        let username_prefix = match self.get("oidc-username-prefix") {
            None if username_claim != "email" => format!("{issuer}#"),
            None | Some("-") => String::new(),
            Some(prefix) => prefix.into(),
        };
        let required_claims = self.all("oidc-required-claim").map(|claim| {
            let (key, value) =
                claim.split_once('=').context("--oidc-required-claim: expected KEY=VALUE")?;
            Ok((key.to_owned(), value.to_owned()))
        });
        let provider = OidcProvider {
            issuer: issuer.into(),
            client_id: client_id.into(),
            algorithms,
            username_claim: username_claim.into(),
            username_prefix,
            groups_claim: self.get("oidc-groups-claim").unwrap_or_default().into(),
            groups_prefix: self.get("oidc-groups-prefix").unwrap_or_default().into(),
            required_claims: required_claims.collect::<Result<_>>()?,
        };
        Ok(Some(Oidc { provider, ca: self.certificates("oidc-ca-file")?.unwrap_or_default() }))
    }

    fn audit(&self) -> Result<Option<Audit>> {
        let Some((log, policy_file)) = self.pair("audit-log-path", "audit-policy-file")? else {
            return Ok(None);
        };
        let read_policy = || {
            let policy = isopod_yaml::from_str(&isopod_base::text::read(policy_file)?)?;
            anyhow::Ok(AuditPolicy::parse(policy)?)
        };
        let policy =
            read_policy().with_context(|| format!("cannot read the audit policy {policy_file}"))?;
        let number = |name: &str| {
            let parsed = self.get(name).unwrap_or("0").parse::<u32>();
            parsed.map(u64::from).with_context(|| format!("--{name}: expected a whole number"))
        };
        let rotation = Rotation {
            size_bytes: Some(number("audit-log-maxsize")?).filter(|size| *size > 0).unwrap_or(100)
                << 20,
            backups: number("audit-log-maxbackup")?,
            age_days: number("audit-log-maxage")?,
        };
        let sink = AuditLog::open(log.as_ref(), rotation)
            .with_context(|| format!("cannot open the audit log {log}"))?;
        Ok(Some(Audit { policy, sink: Arc::new(sink) }))
    }

    fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.all(name).last().filter(|value| !value.is_empty())
    }

    fn list(&self, name: &str, default: &str) -> Vec<String> {
        let lists = self.all(name).chain(self.get(name).is_none().then_some(default));
        lists
            .flat_map(|list| list.split(','))
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .map(String::from)
            .collect()
    }

    fn pair(&self, first: &str, second: &str) -> Result<Option<(&str, &str)>> {
        ensure!(
            self.get(first).is_some() == self.get(second).is_some(),
            "--{first} and --{second} must be given together"
        );
        Ok(self.get(first).zip(self.get(second)))
    }

    fn certificates(&self, name: &str) -> Result<Option<String>> {
        let Some(path) = self.get(name) else { return Ok(None) };
        let pem = isopod_base::text::read(path)
            .with_context(|| format!("--{name}: cannot read {path}"))?;
        ensure!(
            pem.contains("-----BEGIN CERTIFICATE-----"),
            "--{name}: {path} has no certificate in PEM format"
        );
        Ok(Some(pem))
    }
}
