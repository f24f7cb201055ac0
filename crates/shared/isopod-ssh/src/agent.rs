//! The local SSH agent: the order of its keys, and its forwarding.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use russh::Channel;
use russh::client::{ChannelOpenHandle, Msg};
use russh::keys::agent::AgentIdentity;
use russh::keys::{Certificate, PublicKey};
use tokio::net::UnixStream;

use crate::{Error, Session, keys};

/// Moves to the front the key that `name` means: the one in that file or in `NAME.pub`, or with that
/// comment, and then those whose comment ends so. A server allows only a few attempts.
pub(crate) fn prefer(identities: &mut [AgentIdentity], name: &str) {
    let read = |path: String| {
        let text = std::fs::read_to_string(path).ok()?;
        let private = keys::decode(&text).ok().map(|key| key.public_key().clone());
        let certificate = Certificate::from_openssh(text.trim()).ok();
        let certified = certificate.map(|it| PublicKey::from(it.public_key().clone()));
        private.or(certified).or_else(|| PublicKey::from_openssh(text.trim()).ok())
    };
    let named = read(name.to_owned()).or_else(|| read(format!("{name}.pub")));

    identities.sort_by_key(|identity| {
        let key = identity.public_key();
        let is_named = named.as_ref().is_some_and(|named| named.key_data() == key.key_data());
        (!is_named && identity.comment() != name, !identity.comment().ends_with(name))
    });
}

/// The agent's socket. A server reaches no agent until it is set.
#[derive(Clone, Default)]
pub(crate) struct Forwarding(Arc<OnceLock<PathBuf>>);

impl Forwarding {
    /// Connects a channel that the server has opened to the agent. Dropping `reply` refuses it.
    pub(crate) async fn serve(&self, channel: Channel<Msg>, reply: ChannelOpenHandle) {
        let Some(socket) = self.0.get() else { return };
        let Ok(mut agent) = UnixStream::connect(socket).await else { return };

        reply.accept().await;
        tokio::spawn(async move {
            // An error ends the forwarding like a close, which both sides see.
            tokio::io::copy_bidirectional(&mut channel.into_stream(), &mut agent).await.ok();
        });
    }
}

impl Session {
    /// Lets later commands use the agent that listens at `socket`, as `ssh -A` does.
    pub fn forward_agent(&self, socket: PathBuf) {
        self.forwarding.0.get_or_init(|| socket);
    }

    /// Opens the channel for a command.
    pub(crate) async fn open_channel(&self) -> Result<Channel<Msg>, Error> {
        let channel = self.connection.channel_open_session().await?;
        if self.forwarding.0.get().is_some() {
            channel.agent_forward(false).await?;
        }
        Ok(channel)
    }
}
