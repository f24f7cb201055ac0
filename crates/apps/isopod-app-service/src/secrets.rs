//! Keeps stored values out of the cause of a failure, which quotes containers and health checks. The
//! cause reaches the record, CI's log and the alerts.

use isopod_app::{Application, conceal_values};

use crate::conclude::without_checks;
use crate::site::Store;
use crate::variables::{effective_variables, variables_of};

/// A shorter value, such as `1` or `true`, is in the message's own words by chance.
const SECRET_BYTES_MIN: usize = 6;

/// Conceals the present values, and those of all kept releases.
pub(crate) async fn conceal<S: Store>(
    store: &S,
    application: &Application,
    cause: String,
) -> String {
    if cause.is_empty() {
        return cause;
    }
    let read = async {
        let kept = application.releases.iter().filter(|release| release.is_kept);
        let mut all = variables_of(store, kept.collect()).await?;
        all.push(effective_variables(store).await?);
        Ok::<_, S::Error>(all)
    };
    // A release must end even if its variables cannot be read. It then quotes nothing.
    let Ok(all) = read.await else { return without_checks(&cause).to_owned() };

    all.into_iter().fold(cause, |text, mut values| {
        values.retain(|_, it| it.is_password || it.value.len() >= SECRET_BYTES_MIN);
        conceal_values(&text, &values)
    })
}
