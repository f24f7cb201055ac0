//! Watching keys, and running a command for what happens to them.

mod events;

use std::io::Write;

use isopod_etcd_client::Client;
use isopod_etcd_client::proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use isopod_etcd_client::proto::mvccpb::Event;
use tokio::sync::{mpsc, watch};

use super::range;
use crate::ask;
use crate::context::Context;
use crate::failure::{ERROR, Failure, INTERRUPTED, INVALID_INPUT};
use crate::flags::Flags;
use crate::help::complain;
use crate::output::{Document, Output, line, object, print_fields, print_kv, write};
use crate::quote::{quote, words};
use crate::tree;

pub(super) use events::Events;

const WRONG_NUMBER: &str = "bad number of arguments";

/// A watch's keys and options, and the command to run for its events.
struct WatchOptions {
    request: WatchCreateRequest,
    command: Vec<String>,
}

impl WatchOptions {
    /// Reads `KEY [END] [-- COMMAND...]`; the key may come from a variable instead.
    fn parse(
        flags: &Flags,
        arguments: &[String],
        separator: Option<usize>,
    ) -> Result<Self, String> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let key = variable("ETCDCTL_WATCH_KEY");
        let end = variable("ETCDCTL_WATCH_RANGE_END");
        let (mut words, command) = match separator {
            Some(at) if at == arguments.len() => {
                return Err(format!("{WRONG_NUMBER} (found separator --, but no commands)"));
            }
            Some(at) => (arguments[..at].to_vec(), arguments[at..].to_vec()),
            None => (arguments.to_vec(), Vec::new()),
        };
        match (key, end) {
            (None, Some(end)) => {
                let text = "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END";
                return Err(format!("{text}={end:?}"));
            }
            (Some(_), _) if !words.is_empty() => {
                return Err(format!("{WRONG_NUMBER} (found conflicting environment key)"));
            }
            (key, end) => words.extend(key.into_iter().chain(end)),
        }
        let by_prefix = flags.is_on("prefix");
        let (key, end) = match words.as_slice() {
            [key] => (key, None),
            [_, _] if by_prefix => {
                return Err("`range_end` and `--prefix` are mutually exclusive".to_owned());
            }
            [key, end] => (key, Some(end.as_str())),
            _ => return Err(WRONG_NUMBER.to_owned()),
        };
        let (key, range_end) = range(key, end, by_prefix, false);
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision: flags.number("rev"),
            prev_kv: flags.is_on("prev-kv"),
            progress_notify: flags.is_on("progress-notify"),
            ..WatchCreateRequest::default()
        };
        Ok(Self { request, command })
    }
}

pub(crate) async fn watch(context: &Context) -> Result<(), Failure> {
    if context.flags.is_on("interactive") {
        return interactive(context).await;
    }
    let wanted = WatchOptions::parse(&context.flags, &context.arguments, context.separator);
    let wanted = wanted.map_err(Failure::arguments)?;
    let client = context.client().await?;
    let (_nobody, progress) = watch::channel(());
    follow(client, wanted, context.output, progress).await?;
    Err(Failure::new(INTERRUPTED, "watch is canceled by the server"))
}

/// Reads watches from standard input, a line each, and follows them all.
async fn interactive(context: &Context) -> Result<(), Failure> {
    let client = context.client().await?;
    let (ask_progress, progress) = watch::channel(());
    let (lines, mut read) = mpsc::channel(1);
    std::thread::spawn(move || while lines.blocking_send(ask::line()).is_ok() {});
    let (failed, mut failures) = mpsc::channel(1);
    loop {
        let line = tokio::select! {
            line = read.recv() => line.unwrap_or_else(|| Err(std::io::ErrorKind::UnexpectedEof.into())),
            failure = failures.recv() => return failure.map_or(Ok(()), Err),
        };
        let line =
            line.map_err(|_| Failure::new(INVALID_INPUT, "error reading watch request line: EOF"))?;
        let words = words(&line).map_err(|reason| Failure::new(INVALID_INPUT, reason))?;
        match words.split_first() {
            Some((word, words)) if word == "watch" => match parse_line(words) {
                Ok(wanted) => {
                    let following =
                        follow(client.clone(), wanted, context.output, progress.clone());
                    let failed = failed.clone();
                    tokio::spawn(async move {
                        if let Err(failure) = following.await {
                            // The command may have ended with another watch's failure.
                            failed.send(failure).await.ok();
                        }
                    });
                }
                Err(reason) => complain(&format!("Invalid command {line} ({reason})\n")),
            },
            Some((word, [])) if word == "progress" => {
                ask_progress.send_replace(());
            }
            _ => complain(&format!("Invalid command: {line} (watch and progress supported)\n")),
        }
    }
}

fn parse_line(words: &[String]) -> Result<WatchOptions, String> {
    let command = tree::KV.commands.iter().find(|command| command.path == "watch");
    let mut flags = Flags::new(command.expect("this is one").flags());
    let parsed = flags.parse(words)?;
    WatchOptions::parse(&flags, &parsed.arguments, parsed.separator)
}

/// Shows what happens until the server ends the watch.
async fn follow(
    client: Client,
    wanted: WatchOptions,
    output: Output,
    mut progress: watch::Receiver<()>,
) -> Result<(), Failure> {
    let mut events = Events::new(client, wanted.request);
    loop {
        let answer = tokio::select! {
            answer = events.next() => answer?,
            Ok(()) = progress.changed() => {
                events.ask_progress().await;
                continue;
            }
        };
        if answer.canceled {
            complain(&format!("watch was canceled ({})\n", reason(&answer)));
            return Ok(());
        }
        if answer.created {
            continue;
        }
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        if answer.events.is_empty() {
            write(format!("progress notify: {revision}\n").as_bytes())?;
        }
        show(output, &answer)?;
        for event in answer.events.iter().filter(|_| !wanted.command.is_empty()) {
            run(&wanted.command, revision, event).await?;
        }
    }
}

/// The server's reason for ending a watch.
pub(super) fn reason(answer: &WatchResponse) -> &str {
    match answer.cancel_reason.as_str() {
        _ if answer.compact_revision != 0 => {
            "etcdserver: mvcc: required revision has been compacted"
        }
        "" => "etcdserver: mvcc: required revision is a future revision",
        reason => reason,
    }
}

fn show(output: Output, answer: &WatchResponse) -> Result<(), Failure> {
    output.document(
        || {
            let header = answer.header.unwrap_or_default();
            let events =
                answer.events.iter().map(|event| Document::new("Event", event).to_string());
            object([
                ("Header", Document::new("ResponseHeader", &header).to_string()),
                ("Events", format!("[{}]", events.collect::<Vec<_>>().join(","))),
                ("CompactRevision", answer.compact_revision.to_string()),
                ("Canceled", answer.canceled.to_string()),
                ("Created", answer.created.to_string()),
            ])
        },
        &answer.header,
        |text| {
            for event in &answer.events {
                line!(text, "{}", event.r#type().as_str_name());
                event.prev_kv.iter().chain(&event.kv).for_each(|kv| print_kv(text, output, kv));
            }
        },
        |text| {
            for event in &answer.events {
                line!(text, "\"Type\" : {}", event.r#type().as_str_name());
                event.prev_kv.iter().for_each(|kv| print_fields(text, "Prev", kv));
                event.kv.iter().for_each(|kv| print_fields(text, "", kv));
            }
        },
    )
}

/// Runs the command for an event, which it finds in its variables.
async fn run(command: &[String], revision: i64, event: &Event) -> Result<(), Failure> {
    let kv = event.kv.clone().unwrap_or_default();
    let status = tokio::process::Command::new(&command[0])
        .args(&command[1..])
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", quote(event.r#type().as_str_name().as_bytes()))
        .env("ETCD_WATCH_KEY", quote(&kv.key))
        .env("ETCD_WATCH_VALUE", quote(&kv.value))
        .status()
        .await;
    let reason = match status {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string().replace("exit status: ", "exit status "),
        Err(error) => error.to_string(),
    };
    complain(&format!("command {command:?} error ({reason})\n"));
    Err(Failure::silent(ERROR))
}
