//! The columns that `kubectl get` shows.

mod cells;
mod cluster_kinds;
mod default_class;
mod kinds;
mod pod;
mod summaries;

use serde_json::Value;

use crate::Resource;
pub use default_class::mark_default_storage_class;

/// A column of a Table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Column {
    /// The header: `Name`.
    pub name: &'static str,
    /// The OpenAPI type of its cells: `string`, `integer`, `boolean`, `date`.
    pub cell_type: &'static str,
    /// The OpenAPI format: `name` for a column that Kubernetes declares as a name, else empty.
    pub format: &'static str,
    /// 0, or 1 for a column that only `-o wide` shows.
    pub priority: i32,
}

impl Resource {
    /// Returns the columns of its Table. A kind without columns of its own shows name and age.
    pub fn columns(&self) -> Vec<Column> {
        let column = |(header, _): &kinds::Definition| {
            let name = header.trim_matches(['#', '?', '@', '+']);
            // Kubernetes also declares a VolumeAttachment's attacher as a name, and leaves the
            // format out for a StorageVersionMigration.
            let is_name =
                matches!(name, "Name" | "Attacher") && self.kind != "StorageVersionMigration";
            Column {
                name,
                cell_type: match header.chars().last() {
                    Some('#') => "integer",
                    Some('?') => "boolean",
                    Some('@') => "date",
                    _ => "string",
                },
                format: if is_name { "name" } else { "" },
                priority: i32::from(header.starts_with('+')),
            }
        };
        kinds::definitions(self).iter().map(column).collect()
    }

    /// Returns an object's row, with one cell for each of [`Self::columns`].
    pub fn cells(&self, object: &Value, now_seconds: i64) -> Vec<Value> {
        // The definitions read the stored version's fields.
        let mut object = std::borrow::Cow::Borrowed(object);
        if self.api_version != self.storage().api_version {
            self.to_storage(object.to_mut());
        }
        kinds::definitions(self).iter().map(|(_, cell)| cell.render(&object, now_seconds)).collect()
    }
}

/// A unit of time: its seconds and its letter.
type Unit = (i64, char);

/// Returns the time since a timestamp as kubectl shows it: `45s`, `3m20s`, `5d`.
pub fn age(timestamp: &Value, now_seconds: i64) -> String {
    let then = timestamp.as_str().and_then(isopod_kube_schema::parse_time);
    then.map_or("<unknown>".to_owned(), |(then, _)| duration(now_seconds - then))
}

fn duration(seconds: i64) -> String {
    const MINUTE: i64 = 60;
    const HOUR: i64 = 60 * MINUTE;
    const DAY: i64 = 24 * HOUR;
    const YEAR: i64 = 365 * DAY;
    // Below each limit: the unit, and the smaller unit that is shown too.
    const STEPS: [(i64, Unit, Option<Unit>); 9] = [
        (2 * MINUTE, (1, 's'), None),
        (10 * MINUTE, (MINUTE, 'm'), Some((1, 's'))),
        (3 * HOUR, (MINUTE, 'm'), None),
        (8 * HOUR, (HOUR, 'h'), Some((MINUTE, 'm'))),
        (2 * DAY, (HOUR, 'h'), None),
        (8 * DAY, (DAY, 'd'), Some((HOUR, 'h'))),
        (2 * YEAR, (DAY, 'd'), None),
        (8 * YEAR, (YEAR, 'y'), Some((DAY, 'd'))),
        (i64::MAX, (YEAR, 'y'), None),
    ];
    // As in kubectl, a time one second ahead is put down to clock skew, and counts as now.
    let seconds = match seconds {
        ..-1 => return "<invalid>".to_owned(),
        seconds => seconds.max(0),
    };
    let (_, (unit, letter), smaller) =
        STEPS[STEPS.partition_point(|(limit, ..)| *limit <= seconds)];
    let whole = format!("{}{letter}", seconds / unit);
    let Some((small_unit, small_letter)) = smaller else { return whole };
    match seconds % unit / small_unit {
        0 => whole,
        rest => format!("{whole}{rest}{small_letter}"),
    }
}
