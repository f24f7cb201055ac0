//! The daemon's outside: command line, configuration, sockets, signals, one instance a data
//! directory. What it does lies in [`isopod_engine`], how it is asked in the rest of this crate.

mod directives;
mod error;
mod file;
mod flags;
mod host;
mod instance;
mod live;
mod networks;
mod orphans;
pub(crate) mod settings;
mod tls;

use crate::api::Api;
use crate::delegate::Delegate;
use crate::extension::{Extension, FrontEnd};
use crate::listen::{ListenError, Listener, Owner};
use error::DaemonError;
use flags::{Command, Given};
use instance::{Instance, PidFile};
use isopod_daemon::{log, notify, signals};
use isopod_engine::Engine;
use settings::{Host, Settings};
use std::ffi::OsString;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender};

/// Threads that serve requests; what blocks runs elsewhere.
const WORKERS: usize = 4;

/// Arenas of the allocator.
const ARENAS: u8 = 2;

/// The largest freed piece that a thread keeps: most allocations are smaller.
const THREAD_CACHE_BYTES: u16 = 128;

/// The grace period for blocking work at shutdown.
const LAST_WORK: Duration = Duration::from_secs(1);

/// The services that the binary adds to the engine.
#[derive(Debug, Clone, Copy, Default)]
pub struct Additions {
    /// Services that clients start by a request.
    pub extensions: &'static [Extension],
    /// Further front ends.
    pub front_ends: &'static [FrontEnd],
    /// A process that serves a part of the API.
    pub delegate: Option<Delegate>,
}

/// `isopod engine …`, also under the name `dockerd`. Returns the exit code.
///
/// `args[0]` is the name of the part. Re-executes the program, then starts threads: to be called
/// once, first thing in `main`.
pub fn engine_main(args: Vec<OsString>, additions: Additions) -> i32 {
    // Tuning the allocator only saves memory, so the engine starts without it too.
    isopod_sys::allocator::limit_thread_caches(THREAD_CACHE_BYTES).ok();
    let (given, settings) = match flags::parse(args).and_then(|command| match command {
        Command::Print(text) => Ok(Err(text)),
        Command::Run(given) => Ok(Ok((given.clone(), Settings::load(given)?))),
    }) {
        Ok(Ok(both)) => both,
        Ok(Err(text)) => {
            // Here and below, a closed stream leaves nowhere to report its failure.
            let _ = std::io::stdout().write_all(text.as_bytes());
            return 0;
        }
        Err(error) => return fail(&error),
    };
    if settings.validate_only {
        let _ = writeln!(std::io::stderr(), "configuration OK");
        return 0;
    }
    if let Err(error) = isopod_runtime::host::kernel::check() {
        return fail(&DaemonError::Kernel(error));
    }
    host::reset_inherited_settings();
    if settings.engine.rootless
        && let Err(error) = isopod_engine::rootless::enter(&settings.engine.exec_root)
    {
        return fail(&DaemonError::Rootless(error));
    }
    let log_level = if settings.json_logs {
        log::start(settings.log_level, log::Format::Json, &[log::Output::Stderr])
            .expect("only a log file can fail to open")
    } else {
        log::to_stderr(settings.log_level, !settings.raw_logs)
    };
    log_level.follow_requests();

    match run(settings, additions, Reload { given, log_level }) {
        Ok(()) => 0,
        Err(error) => fail(&error),
    }
}

fn fail(error: &DaemonError) -> i32 {
    let _ = writeln!(std::io::stderr(), "isopod: {}", isopod_base::chain(error));
    error.exit_code()
}

/// The inputs for reloading the configuration.
struct Reload {
    given: Given,
    log_level: log::Level,
}

impl Reload {
    /// Takes over what may change while the engine runs. A mistake changes nothing.
    fn carry_out(&self, engine: &Engine) {
        let outcome = Settings::load(self.given.clone()).and_then(|settings| {
            engine.settings.reload(settings.engine.live).map_err(DaemonError::Open)?;
            engine.settings.set_shm_size(settings.engine.shm_size_bytes);
            self.log_level.set(settings.log_level);
            Ok(())
        });
        match outcome {
            Ok(()) => tracing::info!("SIGHUP: the configuration was reloaded"),
            Err(error) => {
                let error = isopod_base::chain(&error);
                tracing::error!(%error, "SIGHUP: the configuration stays as it was");
            }
        }
    }
}

fn run(settings: Settings, additions: Additions, reload: Reload) -> Result<(), DaemonError> {
    // Memory that is freed goes back to the system, whichever thread had it. The engine asks for
    // little at a time, so that threads hardly ever wait for each other. It works untuned too.
    isopod_sys::allocator::share_arenas(ARENAS).ok();
    isopod_sys::allocator::map_allocations_from(1 << 20).ok();
    let workers = std::thread::available_parallelism().map_or(1, usize::from).min(WORKERS);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .enable_all()
        .build()
        .map_err(DaemonError::Runtime)?;
    let result = runtime.block_on(daemon(settings, additions, reload));
    // Blocking work that is still under way is cut short, which the engine must survive anyway.
    runtime.shutdown_timeout(LAST_WORK);
    result
}

async fn daemon(
    settings: Settings,
    additions: Additions,
    reload: Reload,
) -> Result<(), DaemonError> {
    isopod_engine::check_data_root(&settings.engine.data_root).map_err(DaemonError::Open)?;
    // The lock comes first: only its holder may touch the data, the sockets and the pid file.
    let _instance = Instance::lock(&settings.engine.data_root)?;
    let (hangups, hung_up) = tokio::sync::mpsc::channel(1);
    let stop = stop_signals(hangups)?;
    let _pid_file = PidFile::write(&settings.pid_file)?;
    // Clients may connect from here on; they are answered once the engine is open.
    let listeners = bind(&settings).await?;
    let names: Vec<String> = listeners.iter().map(Listener::to_string).collect();
    tracing::info!(
        data_root = %settings.engine.data_root.display(),
        exec_root = %settings.engine.exec_root.display(),
        version = env!("CARGO_PKG_VERSION"),
        "starting up"
    );
    host::log_warnings();
    if settings.has_unused_tls {
        tracing::warn!("tlsverify has no effect: add --host tcp://ADDRESS:2376 to open a port");
    }
    let engine = Engine::open(settings.engine, settings.open_options).await;
    let engine = engine.map_err(DaemonError::Open)?;
    for start in additions.front_ends {
        start(engine.clone()).await;
    }
    for name in &names {
        tracing::info!("API listen on {name}");
    }
    tokio::spawn(reload_on(hung_up, engine.clone(), reload));
    tokio::spawn(orphans::reap_forever());
    notify::send("READY=1");
    let mut api = Api::new(engine.clone(), additions.extensions, additions.delegate);
    api.prefers_classic_builds = settings.prefers_classic_builds;
    crate::server::run(api, listeners, stop).await;
    notify::send("STOPPING=1");
    if host::is_shutting_down(engine.config().rootless).await {
        tracing::info!("the host is shutting down: stopping containers");
        engine.tasks.stop_containers_for_shutdown().await;
    } else {
        tracing::info!("containers keep running");
        engine.hold_dns_queries().await;
    }
    engine.shutdown().await;
    tracing::info!("stopped");
    Ok(())
}

/// Binds the configured addresses. A socket passed by systemd is always served, and takes the
/// place of a configured one with the same path: the unit needs no `--host` that would conflict
/// with `hosts` in the configuration file.
async fn bind(settings: &Settings) -> Result<Vec<Listener>, DaemonError> {
    let required = settings.hosts.iter().any(|host| matches!(host, Host::Activated));
    let mut listeners = match Listener::activated() {
        Err(ListenError::NoneActivated) if !required => Vec::new(),
        activated => activated?,
    };
    let owner = Owner { user: None, group: settings.group };
    for host in &settings.hosts {
        match host {
            Host::Unix(path) if listeners.iter().any(|passed| passed.is_bound_to(path)) => {
                crate::listen::share_private_socket(path, owner)?;
            }
            Host::Unix(path) => listeners.push(Listener::bind(path, owner)?),
            Host::Tcp { address, tls } => {
                listeners.push(Listener::bind_tls(*address, tls.clone()).await?);
            }
            Host::Activated => {}
        }
    }
    Ok(listeners)
}

/// Reloads the configuration each time that somebody asks for it.
async fn reload_on(mut asked: Receiver<()>, engine: Arc<Engine>, reload: Reload) {
    while asked.recv().await.is_some() {
        reload.carry_out(&engine);
    }
}

/// Ready at the first SIGTERM or SIGINT; a second one ends the process at once. SIGHUP is passed
/// on, SIGQUIT does nothing.
fn stop_signals(hangups: Sender<()>) -> Result<impl Future<Output = ()> + Send, DaemonError> {
    signals::forward_hangups(hangups).map_err(DaemonError::Runtime)?;
    signals::ignore_quit().map_err(DaemonError::Runtime)?;
    let stop = signals::stop().map_err(DaemonError::Runtime)?;
    Ok(async move {
        stop.await;
        tracing::info!("stopping");
    })
}
