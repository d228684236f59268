//! Expands the unique prefix of a record's ID to the full ID, as Consul's commands do.
use anyhow::{Result, bail, ensure};
use proconsul_msgpack::GoStr;
use proconsul_structs::{List, Shared};

/// Characters of a whole id.
const ID_BYTES: usize = 36;

/// Finds the one record whose id begins with `start`. A whole id is taken without a look at the list.
pub(super) async fn complete<T>(
    noun: &str,
    start: &GoStr,
    list: impl AsyncFnOnce() -> Result<List<Shared<T>>>,
    id: fn(&T) -> &GoStr,
) -> Result<GoStr> {
    // A shell variable that is not set must not choose the only record.
    ensure!(!start.is_empty(), "The {noun} ID is empty");
    if start.len() == ID_BYTES {
        return Ok(start.clone());
    }
    let records = list().await?;
    let mut matching = records.iter().flatten().map(|record| id(record)).filter(|id| id.starts_with(start));
    match (matching.next(), matching.count()) {
        (Some(id), 0) => Ok(id.clone()),
        (Some(_), others) => bail!("Partial {noun} ID is not unique: {} begin with {start}", others + 1),
        (None, _) => bail!("No such {noun} ID with prefix: {start}"),
    }
}
