//! `isopod site-server DATA_ROOT [--system]`, which an engine starts in the applications' run-time
//! directory. It ends with its standard input, and its workers go on.

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use axum::body::Body;
use isopod_app::{OPERATIONS_DIRECTORY, PUBLIC_SOCKET, SITE_SOCKET};
use isopod_base::files;
use isopod_daemon::log;
use isopod_http::server::{Http, serve_forever};
use isopod_trash::Trash;
use tokio::net::UnixListener;

use crate::operations::queue::Queue;
use crate::routes::{Door, Page};
use crate::{Machine, backups, checkpoints, uploads};

const CONNECTIONS_MAX: usize = 1024;
/// Each read has a thread.
const READS_MAX: usize = 32;
/// The cluster's futures are large in an unoptimised build.
pub(crate) const STACK_BYTES: usize = 8 << 20;
/// The trash must give way before a growing database meets a full disk.
const TIDY_INTERVAL: Duration = Duration::from_secs(10);
const UPLOADS_TIDY_INTERVAL: Duration = Duration::from_secs(3600);

/// Runs the server, which shows `page` at its domain. `arguments` begin with the part's name. Returns the
/// exit code.
pub fn main(arguments: Vec<OsString>, page: Option<Page>) -> i32 {
    // Standard error is the engine's, so these lines are in its log.
    log::to_stderr(log::inherited_level(), false).follow_requests();
    let Err(error) = run(&arguments, page) else { return 0 };
    tracing::error!("the site's server has failed: {error:#}");
    1
}

fn run(arguments: &[OsString], page: Option<Page>) -> Result<()> {
    let machine = match arguments {
        [_, flag] if flag == "--private" => Machine { is_private: true, ..Machine::default() },
        [_, data_root] => Machine { data_root: data_root.into(), ..Machine::default() },
        [_, data_root, flag] if flag == "--system" => {
            Machine { data_root: data_root.into(), is_system: true, is_private: false }
        }
        _ => bail!("expected DATA_ROOT [--system], or --private"),
    };
    // Each read has a thread, whose own arena would keep the memory of its largest answer.
    isopod_sys::allocator::share_arenas(1).ok();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().max_blocking_threads(READS_MAX).thread_stack_size(STACK_BYTES);

    let runtime = builder.build()?;
    let result = runtime.block_on(serve(machine, page));
    runtime.shutdown_background();
    result
}

async fn serve(machine: Machine, page: Option<Page>) -> Result<()> {
    let queue = Queue::open(OPERATIONS_DIRECTORY.into(), machine);
    let queue = Arc::new(queue.context("cannot read the operations")?);
    let (listener, public) = (listen(SITE_SOCKET)?, listen(PUBLIC_SOCKET)?);
    std::io::stdout().write_all(b"\n").context("cannot tell the engine")?;

    if !queue.machine.is_private {
        backups::resume(&queue);
    }
    for (stored, header) in queue.unfinished() {
        tokio::spawn(Arc::clone(&queue).attend(stored, header));
    }
    let door = Door::new(Arc::clone(&queue)).with_page(page);
    let serving = serve_forever(listener, CONNECTIONS_MAX, |stream| {
        let door = door.clone();
        Http::new().serve(stream, move |request| door.clone().answer(request.map(Body::new)))
    });
    let serving_visitors = serve_forever(public, CONNECTIONS_MAX, |stream| {
        let door = door.clone();
        Http::new()
            .serve(stream, move |request| door.clone().answer_visitor(request.map(Body::new)))
    });

    let upkeep = async {
        match queue.machine.is_private {
            true => std::future::pending().await,
            false => keep_up(Arc::clone(&queue)).await,
        }
    };
    let (mut input, mut sink) = (tokio::io::stdin(), tokio::io::sink());
    tokio::select! {
        never = serving => match never {},
        never = serving_visitors => match never {},
        failed = upkeep => failed,
        // A failure to read ends the input as well.
        _ = tokio::io::copy(&mut input, &mut sink) => Ok(()),
    }
}

fn listen(socket: &str) -> Result<UnixListener> {
    files::remove(socket.as_ref())?;
    UnixListener::bind(socket).context("cannot listen")
}

/// Does the work that an engine's data needs in time. It returns only if that cannot begin.
async fn keep_up(queue: Arc<Queue>) -> Result<()> {
    for tidy in [tidy_trash, tidy_uploads] {
        let data_root = queue.machine.data_root.clone();
        std::thread::Builder::new().spawn(move || tidy(&data_root))?;
    }

    // Its syncs must not hold up the streams of events.
    let shared = Arc::clone(&queue);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let collect = move || runtime.block_on(shared.collector.attend(&shared.machine.data_root));
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(collect)?;

    let registry = Arc::clone(&queue.registry);
    tokio::spawn(async move { registry.keep_copies().await });

    match checkpoints::attend(queue).await {}
}

/// Erases the entries of the trash in time. A lasting failure is logged once.
fn tidy_trash(data_root: &Path) {
    let mut has_failed = false;
    loop {
        let freed = checkpoints::give_way(data_root);
        let result = Trash::of(data_root).tidy().map_err(anyhow::Error::from).and(freed);
        if let Err(error) = &result
            && !has_failed
        {
            tracing::warn!("cannot erase old data: {error:#}");
        }
        has_failed = result.is_err();
        std::thread::sleep(TIDY_INTERVAL);
    }
}

fn tidy_uploads(data_root: &Path) {
    loop {
        if let Err(error) = uploads::expire(data_root) {
            tracing::warn!(%error, "cannot delete old uploads");
        }
        std::thread::sleep(UPLOADS_TIDY_INTERVAL);
    }
}
