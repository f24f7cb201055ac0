//! Work that must not end halfway, such as a restore or a deployment.

use std::io::Write;
use std::sync::Arc;

use http::StatusCode;
use isopod_command::output::{sanitize, stderr};
use tokio::sync::RwLock;

use crate::reply::Failure;

/// The running jobs. Each holds a read lock, and the shutdown waits for the write lock.
#[derive(Clone, Default)]
pub(crate) struct Jobs(Arc<RwLock<()>>);

impl Jobs {
    /// Runs work to its end, even if the browser goes away.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        // The lock admits no reader while a writer waits.
        let lock = Arc::clone(&self.0);
        let Ok(running) = Arc::clone(&lock).try_read_owned() else {
            return Err(Failure::new(StatusCode::SERVICE_UNAVAILABLE, "the dashboard is stopping"));
        };

        let job = tokio::spawn(async move {
            let result = work.await;
            // The process may end before the page gets the answer.
            let is_stopping = lock.try_read().is_err();
            if let Some(failure) = result.as_ref().err().filter(|_| is_stopping) {
                for line in failure.message.lines() {
                    // A closed terminal must not keep the dashboard from stopping.
                    writeln!(stderr(), "{}", sanitize(line)).ok();
                }
            }
            drop(running);
            result
        });
        job.await.map_err(|error| Failure::unavailable(&error))?
    }

    /// Waits for the running jobs, and refuses new ones meanwhile.
    pub(crate) async fn finish(&self) {
        if self.0.try_write().is_err() {
            let notice = "Waiting for a running command. Ctrl-C again leaves it in the background.";
            // The wait goes on even if the terminal is closed.
            writeln!(stderr(), "{notice}").ok();
        }
        drop(self.0.write().await);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn the_shutdown_waits_for_a_job_whose_browser_has_gone() {
        let jobs = Jobs::default();
        let (release, released) = tokio::sync::oneshot::channel::<()>();
        let mut request =
            Box::pin(jobs.run(async move { released.await.map_err(Failure::bad_request) }));
        assert!(request.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(request);

        let mut shutdown = pin!(jobs.finish());
        assert!(shutdown.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(jobs.run(async { Ok(()) }).await.is_err());

        release.send(()).expect("the job still runs");
        shutdown.await;
    }
}
