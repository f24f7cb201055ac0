//! Takes a journaled release to its end, for the command that began it or for the next one.

use isopod_app::Application;
use isopod_transaction::history;
use tracing::Instrument;

use crate::conclude::{conclude, without_checks};
use crate::site::{Event, Runtime, StepResult};
use crate::variables::settle_variables;

/// Runs the open transaction, if there is one. The result is a failure unless that commits.
///
/// # Errors
/// The site was lost. The transaction then stays open.
pub async fn finish<R: Runtime>(
    site: &mut R,
    application: &mut Application,
) -> Result<StepResult, R::Error> {
    if application.transaction.is_none() {
        // The previous command may have died between the end of its release and storing the variables.
        return settle_variables(site, application).await.map(Ok);
    }
    let span = tracing::info_span!("release", release = last_number(application));
    Box::pin(run(site, application)).instrument(span).await
}

/// Finishes what a command that has died left undone. The failure of its release is only a warning.
///
/// # Errors
/// The site was lost.
pub async fn recover<R: Runtime>(
    site: &mut R,
    application: &mut Application,
) -> Result<(), R::Error> {
    if application.transaction.is_some() {
        let number = last_number(application);
        tracing::info!(release = number, "continuing an interrupted release");
        site.report(Event::Note(&format!("Release {number}  Continuing after an interruption")));
    }
    if let Err(cause) = finish(site, application).await? {
        site.report(Event::Warning(&cause));
    }
    Ok(())
}

async fn run<R: Runtime>(
    site: &mut R,
    application: &mut Application,
) -> Result<StepResult, R::Error> {
    if let Err(cause) = site.restore_data(application).await? {
        return Ok(Err(cause));
    }
    let is_verified = site.is_verified();
    let Some(conclusion) = conclude(site, application, is_verified).await? else {
        return Ok(Ok(()));
    };
    site.clean_up(application, &conclusion).await;

    let verdict = &conclusion.verdict;
    match conclusion.message() {
        Ok(line) => {
            tracing::info!(?verdict, "the release is committed");
            site.report(Event::Committed(&line));
            Ok(Ok(()))
        }
        Err(text) => {
            let cause = application.release(conclusion.number).map(|it| without_checks(&it.cause));
            tracing::warn!(?verdict, cause, "the release has failed");
            Ok(Err(text))
        }
    }
}

fn last_number(application: &Application) -> u64 {
    history::next_number(application) - 1
}
