//! `/isopod/variables/NAME`: the variables that are stored for an application.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use isopod_app::{Logins, VARIABLES_FILE, VERSION, VariableChanges, Variables};
use isopod_base::{files, lock, stored};

use crate::apps::{application_directory, internal};
use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};

const FILE_BYTES_MAX: usize = 4 << 20;

/// Held from the reading of a file until it is written again.
static WRITING: Mutex<()> = Mutex::new(());

/// `GET /isopod/variables/{name}`
pub(crate) async fn inspect(call: Call) -> ApiResult<Reply> {
    let path = path(&call)?;
    let found = tokio::task::spawn_blocking(move || read(&path)).await;
    let found = found.map_err(io::Error::other).flatten();
    Reply::ok(&found.map_err(|error| internal("read the variables", &error))?)
}

/// `POST /isopod/variables/{name}`: answers with the changes that undo these.
pub(crate) async fn update(mut call: Call) -> ApiResult<Reply> {
    let path = path(&call)?;
    // The parser's error is dropped, because it may quote a secret value.
    let changes: VariableChanges = serde_json::from_slice(&call.bytes().await?)
        .map_err(|_| ApiError::bad_request("the request is no list of changes to variables"))?;
    Reply::ok(&change(path, |variables| variables.change(changes)).await?)
}

/// `POST /isopod/logins/{name}`: adds or replaces registry logins.
pub(crate) async fn store_logins(mut call: Call) -> ApiResult<Reply> {
    let path = path(&call)?;
    // The parser's error may quote a password.
    let logins: Logins = serde_json::from_slice(&call.bytes().await?)
        .map_err(|_| ApiError::bad_request("the request is no list of logins"))?;
    Reply::ok(&change(path, |variables| variables.logins.extend(logins)).await?)
}

async fn change<T: Send + 'static>(
    path: PathBuf,
    edit: impl FnOnce(&mut Variables) -> T + Send + 'static,
) -> ApiResult<T> {
    let work = move || {
        let _writing = lock(&WRITING);
        let mut variables = read(&path)?;
        let result = edit(&mut variables);
        write(&path, &Variables { version: VERSION, ..variables }).map(|()| result)
    };
    let result = tokio::task::spawn_blocking(work).await.map_err(io::Error::other).flatten();
    result.map_err(|error| internal("store the variables", &error))
}

fn path(call: &Call) -> ApiResult<PathBuf> {
    Ok(application_directory(&call.api.engine, &call.name)?.join(VARIABLES_FILE))
}

pub(crate) fn read(path: &Path) -> io::Result<Variables> {
    Ok(stored::read(path, VERSION)?.unwrap_or_default())
}

fn write(path: &Path, variables: &Variables) -> io::Result<()> {
    let bytes = serde_json::to_vec(variables)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("together they are larger than 4 MiB"));
    }

    let directory = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // New directories must be durable too: this syncs the application's, `apps` and the data root.
    let synced = directory.ancestors().take(3).try_for_each(files::sync_directory);
    synced.and_then(|()| files::replace(path, &bytes, 0o600)).map_err(|error| error.source)
}
