//! The settings of k3s that isopod has nothing to switch for.
//!
//! One that has no meaning here, or asks for what isopod does anyway, is accepted with a note in
//! the log. One that would weaken security or change the cluster if it were ignored is refused.

mod arguments;
mod flags;

use anyhow::{Result, bail};
pub(crate) use arguments::{API_SERVER, CONTROLLER_MANAGER, KUBELET, split_argument};
pub(crate) use flags::{NODE_FLAGS, SERVER_FLAGS};
use isopod_command::Parsed;

/// The values of a setting that may go without effect.
#[derive(Clone, Copy)]
enum Accepts {
    Any,
    None,
    /// These values, without regard to case.
    Only(&'static [&'static str]),
    When(fn(&str) -> bool),
}

/// The treatment of one flag.
#[derive(Clone, Copy)]
pub(crate) struct Rule {
    name: &'static str,
    accepts: Accepts,
    /// What isopod does, which explains both the note and the refusal.
    reason: &'static str,
}

impl Rule {
    const fn new(name: &'static str, accepts: Accepts, reason: &'static str) -> Self {
        Self { name, accepts, reason }
    }

    /// Returns the rule for a flag of a component.
    pub(crate) fn find(rules: &[Self], name: &str) -> Option<Self> {
        rules.iter().find(|rule| rule.name == name).copied()
    }

    /// Returns the note for a value, or refuses it. `shown` leaves out values, which may be secret.
    fn judge(self, shown: &str, value: &str) -> Result<String> {
        let is_accepted = match self.accepts {
            Accepts::Any => true,
            Accepts::None => value.is_empty() || value == "false",
            Accepts::Only(values) => values.iter().any(|own| own.eq_ignore_ascii_case(value)),
            Accepts::When(accepts) => accepts(value),
        };
        if !is_accepted {
            bail!("{shown} cannot be honoured, and ignoring it is not safe: {}", self.reason);
        }
        Ok(format!("{shown} has no effect: {}", self.reason))
    }
}

/// Refuses the flags that cannot be honoured, and logs a note for each that has no effect.
pub(crate) fn check(flags: &Parsed) -> Result<()> {
    review(flags)?.iter().for_each(|note| tracing::warn!("{note}"));
    Ok(())
}

fn review(flags: &Parsed) -> Result<Vec<String>> {
    let mut notes = Vec::from_iter(crate::operations::s3_flags::review(flags)?);
    for rule in flags::rules() {
        for value in flags.list(rule.name) {
            notes.push(rule.judge(&format!("--{}", rule.name), value)?);
        }
    }

    for component in arguments::COMPONENTS {
        for argument in flags.list(component.flag) {
            let (name, value) = split_argument(argument);
            let shown = format!("--{} {name}", component.flag);
            match Rule::find(component.rules, name) {
                Some(rule) => notes.push(rule.judge(&shown, value)?),
                None if component.has_own_flags => {}
                None => bail!("{shown} is not supported; leave it out"),
            }
        }
    }
    Ok(notes)
}

#[cfg(test)]
mod tests {
    use isopod_command::{Dialect, Syntax};

    use super::*;

    fn verdict(line: &str) -> String {
        let words = Vec::from_iter(line.split(' ').map(String::from));
        let flags =
            isopod_command::parse(Syntax::new(Dialect::Pflag), crate::server::FLAGS, &words, true);
        let Ok(flags) = flags else { return "unknown".into() };
        match review(&flags) {
            Ok(notes) if notes.is_empty() => "honoured".into(),
            Ok(_) => "noted".into(),
            Err(error) => {
                assert!(!error.to_string().contains("hunter2"), "{error}");
                "refused".into()
            }
        }
    }

    #[test]
    fn a_flag_is_noted_unless_it_guards_something() {
        const SUITES: &str = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,\
            TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\
            TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256";
        for (line, expected) in [
            ("--pause-image pause:3", "noted"),
            ("--disable-cloud-controller", "noted"),
            ("-v 2", "noted"),
            ("--selinux", "refused"),
            ("--selinux=false", "noted"),
            ("--rootless", "refused"),
            ("--etcd-s3 --etcd-s3-bucket b", "honoured"),
            ("--etcd-s3 --etcd-s3-secret-key hunter2", "refused"),
            ("--etcd-s3 --etcd-s3-bucket b --etcd-s3-retention all", "refused"),
            ("--etcd-s3 --etcd-s3-bucket b --etcd-s3-config-secret s", "noted"),
            ("--etcd-s3-timeout soon", "noted"),
            ("--cluster-reset", "refused"),
            ("--default-runtime gvisor", "refused"),
            ("--default-runtime runc", "noted"),
            ("--vpn-auth name=tailscale,joinKey=hunter2", "refused"),
            ("--node-external-ip 203.0.113.7", "honoured"),
            ("--kubelet-arg max-pods=20", "honoured"),
            ("--kubelet-arg read-only-port=0", "noted"),
            ("--kubelet-arg=--anonymous-auth=false", "noted"),
            (&format!("--kubelet-arg tls-cipher-suites={SUITES}"), "noted"),
            ("--kubelet-arg tls-cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "refused"),
            ("--kube-apiserver-arg tls-min-version=VersionTLS12", "noted"),
            ("--kube-apiserver-arg tls-min-version=VersionTLS13", "refused"),
            ("--kube-apiserver-arg authorization-mode=Node,RBAC", "noted"),
            ("--kube-apiserver-arg authorization-mode=Node,Webhook", "refused"),
            ("--kube-apiserver-arg anonymous-auth=false", "honoured"),
            ("--kube-controller-manager-arg bind-address=0.0.0.0", "honoured"),
            ("--kube-controller-manager-arg node-cidr-mask-size=22", "honoured"),
            ("--kube-controller-manager-arg node-cidr-mask-size-ipv4=31", "unknown"),
            ("--kube-apiserver-arg feature-gates=SidecarContainers=true,NodeSwap=false", "noted"),
            ("--kube-apiserver-arg feature-gates=ImageVolume=false", "noted"),
            ("--kube-apiserver-arg feature-gates=MutatingAdmissionPolicy=false", "noted"),
            ("--kubelet-arg feature-gates=ClusterTrustBundle=false", "noted"),
            ("--kube-apiserver-arg feature-gates=MutatingAdmissionPolicy=true", "noted"),
            ("--kube-apiserver-arg feature-gates=SidecarContainers=false", "refused"),
            ("--kubelet-arg feature-gates=SidecarContainers=true,ImageVolume=true", "noted"),
            ("--kubelet-arg feature-gates=SidecarContainers=true,NodeSwap=true", "refused"),
            ("--kube-scheduler-arg profiling=false", "noted"),
            ("--kube-scheduler-arg config=/etc/scheduler.yaml", "unknown"),
            ("--kube-proxy-arg nodeport-addresses=10.0.0.0/8", "refused"),
        ] {
            assert_eq!(verdict(line), expected, "{line}");
        }
    }

    #[test]
    fn no_flag_is_declared_twice() {
        for tables in [crate::server::FLAGS, crate::agent::ALL_FLAGS] {
            let mut names = std::collections::BTreeSet::new();
            for flag in tables.iter().copied().flatten() {
                assert!(names.insert(flag.long.to_owned()), "--{}", flag.long);
                assert!(flag.short.is_none_or(|it| names.insert(format!("-{it}"))), "{flag:?}");
            }
        }
    }
}
