//! Keeps stored values out of the texts that quote containers, hooks and health checks. Those reach
//! the record, CI's log and the alerts.

use isopod_app::{Application, StoredVariables, conceal_values};

use crate::conclude::without_checks;
use crate::site::Store;
use crate::variables::{effective_variables, variables_of};

/// A shorter value, such as `1` or `true`, is in the message's own words by chance.
const SECRET_BYTES_MIN: usize = 6;

/// An application's present values, and those of all its kept releases.
#[derive(Default)]
pub struct Secrets(Vec<StoredVariables>);

impl Secrets {
    /// Reads them.
    ///
    /// # Errors
    /// The site was lost.
    pub async fn read<S: Store>(store: &S, application: &Application) -> Result<Self, S::Error> {
        let kept = application.releases.iter().filter(|release| release.is_kept);
        let mut all = variables_of(store, kept.collect()).await?;
        all.push(effective_variables(store).await?);
        Ok(Self::of(all))
    }

    /// Returns the secrets among some sets of variables.
    #[must_use]
    pub fn of(mut all: Vec<StoredVariables>) -> Self {
        for values in &mut all {
            values.retain(|_, it| it.is_password || it.value.len() >= SECRET_BYTES_MIN);
        }
        Self(all)
    }

    /// Returns a text with `<stored NAME>` in place of each.
    #[must_use]
    pub fn conceal(&self, text: String) -> String {
        self.0.iter().fold(text, |text, values| conceal_values(&text, values))
    }
}

/// Conceals the secrets in the cause of a failure.
pub(crate) async fn conceal<S: Store>(
    store: &S,
    application: &Application,
    cause: String,
) -> String {
    if cause.is_empty() {
        return cause;
    }
    match Secrets::read(store, application).await {
        Ok(secrets) => secrets.conceal(cause),
        // A release must end even if its variables cannot be read. It then quotes nothing.
        Err(_) => without_checks(&cause).to_owned(),
    }
}
