//! The `pg` backend. A workspace is a row of one PostgreSQL table, and its lock an advisory lock.
//!
//! The table and the keys of the locks are OpenTofu's, so that the two exclude each other.

mod connection;
mod options;
mod tls;

use std::sync::Mutex;
use std::time::Duration;

use isopod_base::{Digest, lock};
use isopod_http::{Retries, RetryPolicy, Setback};

use self::connection::Connection;
use self::connection::Parameter::{Bigint, Text};
pub use self::connection::QueryError;
use self::options::ConnectOptions;
pub use self::options::parse_connection_string;
use crate::settings::Settings;
use crate::{BackendError, LockInfo, Storage};

/// Advisory locks are shared by the whole database, so the rows of all tables take their IDs here.
const SEQUENCE: &str = "public.global_states_id_seq";
/// Each run holds the creation lock for a moment while it takes the lock of its own workspace.
const CREATION_LOCK_ATTEMPTS: u32 = 10;
const CREATION_LOCK_WAIT: Duration = Duration::from_millis(50);

struct Postgres {
    options: ConnectOptions,
    schema: String,
    /// The quoted name of the table, with its schema.
    table: String,
    creates_schema: bool,
    /// The statements that create the table and its index, unless they are skipped.
    definitions: Vec<String>,
    /// The key of the lock that stands for all workspaces without a row.
    creation_key: i64,
    session: Mutex<Session>,
}

#[derive(Default)]
struct Session {
    connection: Option<Connection>,
    is_prepared: bool,
    held: Option<Held>,
}

/// The lock of this run. It ends with the connection, and is then taken again.
struct Held {
    workspace: String,
    key: i64,
    /// The states that this run may have left: the last one confirmed, and writes without an answer.
    own_states: Vec<Option<Digest>>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let mut name = |argument: &str, default: &str| {
        let variable = format!("PG_{}", argument.to_uppercase());
        settings.text(argument, &[&variable]).unwrap_or_else(|| default.into())
    };
    let connection_string = name("conn_str", "");
    let schema = name("schema_name", "terraform_remote_state");
    let table_name = name("table_name", "states");
    let index = quote(&name("index_name", "states_by_name"));
    let table = format!("{}.{}", quote(&schema), quote(&table_name));

    let mut definitions = Vec::new();
    if !settings.flag("skip_table_creation", &["PG_SKIP_TABLE_CREATION"]) {
        definitions.push(format!("CREATE SEQUENCE IF NOT EXISTS {SEQUENCE} AS bigint"));
        definitions.push(format!(
            "CREATE TABLE IF NOT EXISTS {table} (id bigint NOT NULL DEFAULT nextval('{SEQUENCE}') \
             PRIMARY KEY, name text UNIQUE, data text)"
        ));
    }
    if !settings.flag("skip_index_creation", &["PG_SKIP_INDEX_CREATION"]) {
        definitions.push(format!("CREATE UNIQUE INDEX IF NOT EXISTS {index} ON {table} (name)"));
    }
    let creates_schema = !settings.flag("skip_schema_creation", &["PG_SKIP_SCHEMA_CREATION"]);
    settings.done();

    Ok(Box::new(Postgres {
        options: ConnectOptions::parse(&connection_string)?,
        creation_key: -i64::from(fnv1(format!("{schema}\0{table_name}").as_bytes())),
        schema,
        table,
        creates_schema,
        definitions,
        session: Mutex::default(),
    }))
}

fn quote(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

/// The 32-bit FNV-1 hash.
fn fnv1(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| hash.wrapping_mul(0x0100_0193) ^ u32::from(*byte))
}

fn digest(state: Option<&str>) -> Option<Digest> {
    state.map(|text| Digest::sha256(text.as_bytes()))
}

fn is_lost_connection(error: &BackendError) -> bool {
    match error {
        BackendError::Connect { cause, .. } => is_lost_connection(cause),
        error => matches!(error, BackendError::Query(QueryError::Connection(_))),
    }
}

fn try_lock(connection: &Connection, key: i64) -> Result<bool, QueryError> {
    Ok(connection.value("SELECT pg_try_advisory_lock($1)", &[Bigint(key)])? == Some(true))
}

fn release(connection: &Connection, key: i64) -> Result<(), QueryError> {
    connection.query("SELECT pg_advisory_unlock($1)", &[Bigint(key)]).map(drop)
}

/// Describes the session that holds a lock, as far as the server shows it to this user.
fn holder(connection: &Connection, key: i64) -> Result<LockInfo, QueryError> {
    let statement = "SELECT pid::text, concat_ws('@', usename, host(client_addr)), \
        coalesce(backend_start::text, '') \
        FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE locktype = 'advisory' AND granted \
        AND datname = current_database() AND (classid::bigint << 32 | objid::bigint) = $1";
    let mut info = LockInfo { path: key.to_string(), ..LockInfo::default() };
    // The holder may have released the lock meanwhile.
    if let Some(row) = connection.query(statement, &[Bigint(key)])?.pop() {
        info.id = row.try_get(0)?;
        info.who = row.try_get(1)?;
        info.created = row.try_get(2)?;
    }
    Ok(info)
}

impl Postgres {
    /// Runs `step`, and again on a new connection if the old one is lost.
    fn run<T>(
        &self,
        session: &mut Session,
        step: impl Fn(&Connection) -> Result<T, QueryError>,
    ) -> Result<T, BackendError> {
        let mut retries = Retries::new(&RetryPolicy::USUAL);
        loop {
            let error = match self.run_once(session, &step) {
                Err(error) if is_lost_connection(&error) => error,
                // A server that has answered before is restarting.
                Err(error @ BackendError::Connect { .. }) if session.is_prepared => error,
                outcome => return outcome,
            };
            session.connection = None;
            let setback = if session.is_prepared { Setback::Failure } else { Setback::Unreached };
            std::thread::sleep(retries.next_wait(setback).ok_or(error)?);
        }
    }

    fn run_once<T>(
        &self,
        session: &mut Session,
        step: impl Fn(&Connection) -> Result<T, QueryError>,
    ) -> Result<T, BackendError> {
        if let Some(connection) = &session.connection {
            return Ok(step(connection)?);
        }

        let connection = Connection::open(&self.options)?;
        if !session.is_prepared {
            self.prepare(&connection)?;
            session.is_prepared = true;
        }
        if let Some(held) = &mut session.held {
            self.lock_again(&connection, held)?;
        }
        Ok(step(session.connection.insert(connection))?)
    }

    fn prepare(&self, connection: &Connection) -> Result<(), QueryError> {
        // `IF NOT EXISTS` alone would need the right to create schemas even if this one exists.
        let lookup = "SELECT 1 FROM information_schema.schemata WHERE schema_name = $1";
        if self.creates_schema && connection.query(lookup, &[Text(&self.schema)])?.is_empty() {
            connection
                .query(&format!("CREATE SCHEMA IF NOT EXISTS {}", quote(&self.schema)), &[])?;
        }
        self.definitions.iter().try_for_each(|sql| connection.query(sql, &[]).map(drop))
    }

    /// Takes a lost lock again, unless another run has used the state in between.
    fn lock_again(&self, connection: &Connection, held: &mut Held) -> Result<(), BackendError> {
        let Ok(key) = self.acquire(connection, &held.workspace)? else {
            return Err(BackendError::LockLost("another session holds it now"));
        };
        held.key = key;

        let state = digest(self.read(connection, &held.workspace)?.as_deref());
        if !held.own_states.is_empty() && !held.own_states.contains(&state) {
            return Err(BackendError::LockLost("another run has changed the state since"));
        }
        Ok(())
    }

    /// Returns the key of the lock that was taken, or else that of the one in the way.
    fn acquire(
        &self,
        connection: &Connection,
        workspace: &str,
    ) -> Result<Result<i64, i64>, QueryError> {
        // The run that adds a row holds only the creation lock, so that one is always needed.
        let mut attempts = 1;
        while !try_lock(connection, self.creation_key)? {
            if attempts == CREATION_LOCK_ATTEMPTS {
                return Ok(Err(self.creation_key));
            }
            attempts += 1;
            std::thread::sleep(CREATION_LOCK_WAIT);
        }

        let lookup = format!("SELECT id::bigint FROM {} WHERE name = $1", self.table);
        let id = connection.value(&lookup, &[Text(workspace)])?;
        let Some(key) = id else { return Ok(Ok(self.creation_key)) };

        let is_taken = try_lock(connection, key)?;
        release(connection, self.creation_key)?;
        Ok(if is_taken { Ok(key) } else { Err(key) })
    }

    fn read(&self, connection: &Connection, name: &str) -> Result<Option<String>, QueryError> {
        let statement = format!("SELECT data FROM {} WHERE name = $1", self.table);
        connection.value(&statement, &[Text(name)])
    }
}

impl Session {
    fn own_states(&mut self, workspace: &str) -> Option<&mut Vec<Option<Digest>>> {
        let held = self.held.as_mut().filter(|held| held.workspace == workspace)?;
        Some(&mut held.own_states)
    }
}

impl Storage for Postgres {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        let mut session = lock(&self.session);
        let state = self.run(&mut session, |connection| self.read(connection, workspace))?;
        if let Some(own) = session.own_states(workspace) {
            *own = vec![digest(state.as_deref())];
        }
        Ok(state.filter(|text| !text.is_empty()).map(String::into_bytes))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let text = std::str::from_utf8(bytes)?;
        let statement = format!(
            "INSERT INTO {} (name, data) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET data = $2",
            self.table
        );

        let written = digest(Some(text));
        let mut session = lock(&self.session);
        if let Some(own) = session.own_states(workspace) {
            own.push(written.clone());
        }
        self.run(&mut session, |connection| {
            connection.query(&statement, &[Text(workspace), Text(text)])
        })?;
        if let Some(own) = session.own_states(workspace) {
            *own = vec![written];
        }
        Ok(())
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        let statement = format!("DELETE FROM {} WHERE name = $1", self.table);
        let delete = |connection: &Connection| connection.query(&statement, &[Text(workspace)]);
        self.run(&mut lock(&self.session), delete).map(drop)
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let statement = format!("SELECT name FROM {} WHERE name IS NOT NULL", self.table);
        self.run(&mut lock(&self.session), |connection| {
            let rows = connection.query(&statement, &[])?;
            rows.iter().map(|row| Ok(row.try_get(0)?)).collect()
        })
    }

    fn lock(&self, workspace: &str, _: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let mut session = lock(&self.session);
        match self.run(&mut session, |connection| self.acquire(connection, workspace))? {
            Ok(key) => {
                session.held = Some(Held { workspace: workspace.into(), key, own_states: vec![] });
                Ok(None)
            }
            Err(key) => self.run(&mut session, |connection| holder(connection, key)).map(Some),
        }
    }

    fn unlock(&self, _: &str, _: &LockInfo) -> Result<(), BackendError> {
        let mut session = lock(&self.session);
        let held = session.held.take().ok_or(BackendError::Lock(
            "a lock of the pg backend ends with the session that holds it, whose process ID is the \
             lock's ID. If its run has died, end that session with SELECT pg_terminate_backend(ID)",
        ))?;
        // Closing the connection releases the lock too, but only some time later.
        if let Some(connection) = &session.connection
            && release(connection, held.key).is_err()
        {
            session.connection = None;
        }
        Ok(())
    }

    fn location(&self, workspace: &str) -> Option<String> {
        let ConnectOptions { host, port, database, .. } = &self.options;
        Some(format!("pg {host}:{port} {database} {} {workspace}", self.table))
    }
}
