//! The receivers of alerts and pings.

use anyhow::Result;
use isopod_status::monitor::{Alert, Webhook};
use serde::{Deserialize, Serialize};

use crate::smtp::Mailer;

/// A receiver.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Channel {
    /// Its address, which is a secret.
    pub url: String,
    /// The messages that it gets.
    pub kind: Kind,
    /// The time that a change must last before it is sent.
    pub hold_s: u32,
}

/// The kinds of receivers.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// It gets a POST for each alert.
    Webhook {
        /// The form of the messages, unless the URL decides.
        format: Option<String>,
    },
    /// It gets an e-mail for each alert.
    Email {
        /// The sender's address.
        from: String,
        /// The recipients' addresses.
        to: Vec<String>,
    },
    /// It is requested every minute while the site has no problem.
    HealthPing,
    /// It is requested when every server has made a new good backup.
    BackupPing,
}

impl Channel {
    /// Checks the channel, and describes it without its secrets.
    pub fn describe(&self) -> Result<String> {
        let host = |format| Webhook::parse(&self.url, format).map(|webhook| webhook.authority());
        Ok(match &self.kind {
            Kind::Webhook { format } => format!("webhook at {}", host(format.as_deref())?),
            Kind::HealthPing => format!("health ping to {}", host(None)?),
            Kind::BackupPing => format!("backup ping to {}", host(None)?),
            Kind::Email { from, to } => {
                Mailer::new(&self.url, from, to)?;
                format!("e-mail to {}", to.join(", "))
            }
        })
    }

    pub(crate) fn takes_alerts(&self) -> bool {
        matches!(self.kind, Kind::Webhook { .. } | Kind::Email { .. })
    }

    /// Delivers an alert about a machine. A ping has no content.
    pub(crate) fn send(&self, alert: &Alert, host: &str) -> Result<()> {
        match &self.kind {
            Kind::Webhook { format } => {
                Webhook::parse(&self.url, format.as_deref())?.send(alert, host).map(drop)
            }
            Kind::Email { from, to } => {
                Mailer::new(&self.url, from, to)?.send(&alert.id(host), &alert.line(host))
            }
            Kind::HealthPing | Kind::BackupPing => self.ping(),
        }
    }

    pub(crate) fn ping(&self) -> Result<()> {
        Webhook::parse(&self.url, None)?.ping()
    }
}
