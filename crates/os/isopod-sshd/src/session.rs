//! One channel's process, on pipes or on a pseudo-terminal.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;

use russh::server::Msg;
use russh::{Channel, ChannelMsg, ChannelReadHalf, ChannelWriteHalf};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::process::Command;

/// The terminal that a client has requested.
pub(crate) struct Terminal {
    pub(crate) name: String,
    pub(crate) columns: u32,
    pub(crate) rows: u32,
}

/// Runs a command on a channel, reports its exit status, and closes the channel.
pub(crate) async fn run(channel: Channel<Msg>, command: Command, terminal: Option<Terminal>) {
    let (requests, replies) = channel.split();
    let status = supervise(requests, &replies, command, terminal).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "a session failed");
        255
    });

    // These fail only if the client has gone.
    replies.exit_status(status).await.ok();
    replies.eof().await.ok();
    replies.close().await.ok();
}

async fn supervise(
    mut requests: ChannelReadHalf,
    replies: &ChannelWriteHalf<Msg>,
    mut command: Command,
    terminal: Option<Terminal>,
) -> io::Result<u32> {
    let (input, output, errors) = connect(&mut command, terminal.as_ref())?;
    let mut child = command.spawn()?;
    // The command holds the child's ends, which would keep the streams from ending.
    drop(command);
    let forward_input = async {
        let mut input = Some(input);
        while let Some(message) = requests.wait().await {
            match (message, &mut input) {
                (ChannelMsg::Data { data }, Some(input)) => drop(input.write_all(&data).await),
                (ChannelMsg::Eof, _) if terminal.is_none() => input = None,
                (ChannelMsg::WindowChange { col_width, row_height, .. }, Some(input)) => {
                    // A session without a terminal has no size.
                    tcsetwinsize(input, size(col_width, row_height)).ok();
                }
                (ChannelMsg::Close, _) => break,
                _ => {}
            }
        }
    };
    let forward = |stream: Option<Receiver>, extension| async move {
        if let Some(mut stream) = stream {
            // A terminal reports its end as an error.
            tokio::io::copy(&mut stream, &mut Box::pin(replies.make_writer_ext(extension)))
                .await
                .ok();
        }
    };
    let finish = async {
        tokio::join!(child.wait(), forward(Some(output), None), forward(errors, Some(1))).0
    };
    let status = tokio::select! {
        status = finish => status?,
        // The client has gone. Closing the streams hangs up the terminal.
        () = forward_input => return Ok(255),
    };
    Ok(status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(255) as u32)
}

/// Gives the command its standard streams, and returns the other ends.
fn connect(
    command: &mut Command,
    terminal: Option<&Terminal>,
) -> io::Result<(Sender, Receiver, Option<Receiver>)> {
    let Some(terminal) = terminal else {
        let input = io::pipe()?;
        let output = io::pipe()?;
        let errors = io::pipe()?;
        command.stdin(input.0).stdout(output.1).stderr(errors.1);
        let receive = |pipe: io::PipeReader| Receiver::from_owned_fd(pipe.into());
        return Ok((
            Sender::from_owned_fd(input.1.into())?,
            receive(output.0)?,
            Some(receive(errors.0)?),
        ));
    };
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master: OwnedFd = openpt(flags)?;
    unlockpt(&master)?;
    tcsetwinsize(&master, size(terminal.columns, terminal.rows))?;
    let peer = ioctl_tiocgptpeer(&master, flags)?;
    command
        .env("TERM", &terminal.name)
        .stdin(peer.try_clone()?)
        .stdout(peer.try_clone()?)
        .stderr(peer);
    rustix::io::ioctl_fionbio(&master, true)?;
    Ok((
        Sender::from_owned_fd_unchecked(master.try_clone()?)?,
        Receiver::from_owned_fd_unchecked(master)?,
        None,
    ))
}

fn size(columns: u32, rows: u32) -> Winsize {
    Winsize { ws_row: rows as u16, ws_col: columns as u16, ws_xpixel: 0, ws_ypixel: 0 }
}
