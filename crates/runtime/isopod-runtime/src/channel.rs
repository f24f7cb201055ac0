//! The typed channel between the runtime and the process that it sets up.
//!
//! It is a pair of `SOCK_SEQPACKET` sockets, with one message in each packet. The child sends
//! [`ToParent`] messages, and the parent answers some of them with a single byte.
//!
//! Closing an end is a message too. A child whose end closes has died, or has executed its program
//! if it sent [`ToParent::Executing`] first. A child exits when the parent's end closes.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType,
};
use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorKind, Result};

/// The size of the largest message.
const MESSAGE_BYTES_MAX: usize = 32 * 1024;
/// The most descriptors in one message: enough for one in each cgroup v1 hierarchy.
const FDS_MAX: usize = 16;
/// The length at which an error text is truncated. JSON escapes can make it six times longer.
const ERROR_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 8;

/// A message from the child to the parent.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ToParent {
    /// Asks the parent to write the ID maps of the child's new user namespace. Answered.
    Map,
    /// The intermediate process has cloned the final one.
    Final {
        /// The final process's PID, in the parent's PID namespace.
        pid: i32,
    },
    /// Asks the parent to run the `prestart` and `createRuntime` hooks. Answered.
    RuntimeHooks,
    /// Asks the parent to set the child's rlimits. Answered.
    Limits,
    /// Carries the PTY master.
    Terminal,
    /// The setup is complete. Answered once the parent has stored the state.
    Ready,
    /// The seccomp filter is loaded. Answered once the parent has fetched its notify descriptor.
    Listener {
        /// The descriptor's number in the child.
        fd: i32,
    },
    /// The child is about to call `execve(2)`. Only an error or end-of-file may follow.
    Executing,
    /// The setup has failed, and the child exits.
    Failed {
        /// The whole chain of causes.
        text: String,
        /// The category of the failure.
        kind: FailureKind,
    },
}

/// The wire form of [`ErrorKind`].
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum FailureKind {
    CommandNotFound,
    CommandNotExecutable,
    Unsupported,
    Hook,
    Invalid,
    System,
}

impl From<FailureKind> for ErrorKind {
    fn from(kind: FailureKind) -> Self {
        match kind {
            FailureKind::CommandNotFound => Self::CommandNotFound,
            FailureKind::CommandNotExecutable => Self::CommandNotExecutable,
            FailureKind::Unsupported => Self::Unsupported,
            FailureKind::Hook => Self::Hook,
            FailureKind::Invalid => Self::Invalid,
            FailureKind::System => Self::System,
        }
    }
}

impl ToParent {
    /// Builds the message for an error and its causes.
    pub(crate) fn failed(error: &Error) -> Self {
        let mut text = isopod_base::chain(error).to_string();
        if text.len() > ERROR_BYTES_MAX {
            let cut =
                (0..=ERROR_BYTES_MAX).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
            text.truncate(cut);
        }

        let kind = match error.kind() {
            ErrorKind::CommandNotFound => FailureKind::CommandNotFound,
            ErrorKind::CommandNotExecutable => FailureKind::CommandNotExecutable,
            ErrorKind::Unsupported => FailureKind::Unsupported,
            ErrorKind::Hook => FailureKind::Hook,
            ErrorKind::Invalid => FailureKind::Invalid,
            _ => FailureKind::System,
        };

        Self::Failed { text, kind }
    }
}

/// One end of the channel.
#[derive(Debug)]
pub(crate) struct Channel(OwnedFd);

impl Channel {
    /// Creates both ends, with close-on-exec set.
    pub(crate) fn pair() -> Result<(Self, Self)> {
        let (parent, child) = rustix::net::socketpair(
            AddressFamily::UNIX,
            SocketType::SEQPACKET,
            SocketFlags::CLOEXEC,
            None,
        )
        .map_err(Error::system("make a channel to the container's process"))?;
        Ok((Self(parent), Self(child)))
    }

    /// Wraps a connected socket.
    pub(crate) fn over(socket: OwnedFd) -> Self {
        Self(socket)
    }

    /// Sends a message to the parent, with a descriptor if there is one.
    pub(crate) fn send_message(
        &self,
        message: &ToParent,
        fd: Option<BorrowedFd<'_>>,
    ) -> Result<()> {
        let bytes = serde_json::to_vec(message).expect("plain data");
        let fds: Vec<BorrowedFd<'_>> = fd.into_iter().collect();
        send_all(self.0.as_fd(), &bytes, &fds).map_err(Error::system("write to the runtime"))
    }

    /// Receives the child's next message, or `None` once its end is closed.
    pub(crate) fn receive_message(&self) -> Result<Option<(ToParent, Option<OwnedFd>)>> {
        let mut bytes = vec![0; MESSAGE_BYTES_MAX];
        let (length, mut fds) = receive(self.0.as_fd(), &mut bytes)
            .map_err(Error::system("read from the container's process"))?;
        if length == 0 {
            return Ok(None);
        }

        let fd = fds.pop();
        let message = serde_json::from_slice(&bytes[..length]).map_err(|error| {
            Error::system("read from the container's process")(io::Error::from(error))
        })?;
        Ok(Some((message, fd)))
    }

    /// Lets the child proceed.
    ///
    /// The answer is one byte, so that a child under a seccomp filter needs only `read(2)`.
    pub(crate) fn proceed(&self) -> Result<()> {
        send(self.0.as_fd(), b"g", None).map_err(Error::system("write to the container's process"))
    }

    /// Lets the child proceed, and passes it up to [`FDS_MAX`] descriptors.
    ///
    /// A dead child is no error here, because its last message may still be waiting to be read.
    pub(crate) fn send_fds(&self, fds: &[BorrowedFd<'_>]) -> Result<()> {
        match send_all(self.0.as_fd(), b"g", fds) {
            Err(error) if is_gone(&error) => Ok(()),
            other => other.map_err(Error::system("write to the container's process")),
        }
    }

    /// Waits for [`Channel::send_fds`]. Returns `None` if the parent has exited.
    pub(crate) fn receive_fds(&self) -> Result<Option<Vec<OwnedFd>>> {
        let (length, fds) =
            receive(self.0.as_fd(), &mut [0]).map_err(Error::system("read from the runtime"))?;
        Ok((length == 1).then_some(fds))
    }

    /// Waits for [`Channel::proceed`]. Returns `false` if the parent has exited.
    pub(crate) fn wait_to_proceed(&self) -> Result<bool> {
        let mut byte = [0];
        match rustix::io::retry_on_intr(|| rustix::io::read(&self.0, &mut byte)) {
            Ok(count) => Ok(count == 1),
            Err(rustix::io::Errno::CONNRESET) => Ok(false),
            Err(error) => Err(Error::system("read from the runtime")(error)),
        }
    }

    /// Sends a message with `write(2)`, because a seccomp filter may forbid `sendmsg(2)`.
    pub(crate) fn write_message(&self, message: &ToParent) -> Result<()> {
        let bytes = serde_json::to_vec(message).expect("plain data");
        rustix::io::retry_on_intr(|| rustix::io::write(&self.0, &bytes))
            .map(|_| ())
            .map_err(Error::system("write to the runtime"))
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Sends one packet, with a descriptor if there is one.
pub(crate) fn send(
    socket: BorrowedFd<'_>,
    bytes: &[u8],
    fd: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    let fds: Vec<BorrowedFd<'_>> = fd.into_iter().collect();
    send_all(socket, bytes, &fds)
}

fn send_all(socket: BorrowedFd<'_>, bytes: &[u8], fds: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FDS_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !fds.is_empty() && !control.push(SendAncillaryMessage::ScmRights(fds)) {
        return Err(io::Error::from(io::ErrorKind::InvalidInput));
    }

    rustix::io::retry_on_intr(|| {
        rustix::net::sendmsg(socket, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)
    })?;
    Ok(())
}

fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

/// Receives one packet and its descriptors. A length of zero means that the peer has closed.
fn receive(socket: BorrowedFd<'_>, bytes: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FDS_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);

    let mut receive_once = || {
        rustix::io::retry_on_intr(|| {
            rustix::net::recvmsg(
                socket,
                &mut [IoSliceMut::new(bytes)],
                &mut control,
                RecvFlags::CMSG_CLOEXEC,
            )
        })
    };

    let received = match receive_once() {
        // If the peer closed with unread data in its queue, the kernel reports `ECONNRESET` once,
        // before it delivers what the peer had sent.
        Err(rustix::io::Errno::CONNRESET) => match receive_once() {
            Err(rustix::io::Errno::CONNRESET) => return Ok((0, Vec::new())),
            other => other?,
        },
        other => other?,
    };

    let mut passed_fds = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(fds) = message {
            passed_fds.extend(fds);
        }
    }
    Ok((received.bytes, passed_fds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_and_descriptors_arrive_and_the_end_is_noticed() {
        let (parent, child) = Channel::pair().expect("pair");
        let file = std::fs::File::open("/dev/null").expect("opens");
        child.send_message(&ToParent::Terminal, Some(file.as_fd())).expect("sends");
        let (message, fd) = parent.receive_message().expect("receives").expect("a message");
        assert!(matches!(message, ToParent::Terminal) && fd.is_some());
        parent.proceed().expect("sends");
        assert!(child.wait_to_proceed().expect("receives"));
        drop(child);
        assert!(parent.receive_message().expect("receives").is_none());
    }

    #[test]
    fn the_last_words_of_a_child_are_heard_although_it_did_not_listen() {
        let (parent, child) = Channel::pair().expect("pair");
        parent.proceed().expect("sends");
        child.send_message(&ToParent::Ready, None).expect("sends");
        drop(child);
        assert!(matches!(
            parent.receive_message().expect("receives"),
            Some((ToParent::Ready, None))
        ));
        assert!(parent.receive_message().expect("receives").is_none());
        parent.send_fds(&[]).expect("nobody is there to take it");
    }

    #[test]
    fn many_descriptors_are_given_at_once() {
        let (parent, child) = Channel::pair().expect("pair");
        let file = std::fs::File::open("/dev/null").expect("opens");
        parent.send_fds(&[file.as_fd(); FDS_MAX]).expect("sends");
        assert_eq!(child.receive_fds().expect("receives").map(|fds| fds.len()), Some(FDS_MAX));
        assert!(parent.send_fds(&[file.as_fd(); 2 * FDS_MAX]).is_err());
        drop(parent);
        assert!(child.receive_fds().expect("receives").is_none());
    }

    #[test]
    fn a_long_error_is_cut() {
        let (parent, child) = Channel::pair().expect("pair");
        let error = Error::config("x", "\u{1}".repeat(MESSAGE_BYTES_MAX));
        child.send_message(&ToParent::failed(&error), None).expect("sends");
        assert!(parent.receive_message().expect("receives").is_some());
    }
}
