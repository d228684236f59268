//! `peers.json`: an operator's list of the servers that are left after a quorum was lost.
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::{Configuration, Position, Server};

/// Name of the file in Raft's directory.
pub(crate) const NAME: &str = "peers.json";

#[derive(Deserialize)]
struct PeersFileEntry {
    id: String,
    address: String,
    #[serde(default)]
    non_voter: bool,
}

/// Reads the file's content as Go does: keys in any letter case, `null` as a missing value, and nothing after the list. The error
/// says what is wrong with the content.
pub(crate) fn parse(bytes: &[u8]) -> Result<Configuration, String> {
    let (text, _, has_invalid_bytes) = encoding_rs::UTF_8.decode(bytes);
    if has_invalid_bytes || text.contains('\0') {
        return Err("it is neither UTF-8, nor UTF-16 with a byte-order mark; save it as UTF-8".to_owned());
    }
    let read = |object: Map<String, Value>| {
        let given = object.into_iter().filter(|(_, value)| !value.is_null());
        serde_json::from_value::<PeersFileEntry>(given.map(|(key, value)| (key.to_lowercase(), value)).collect())
    };
    let objects = Vec::<Map<String, Value>>::deserialize(&mut serde_json::Deserializer::from_str(&text));
    let listed: Vec<_> = objects.and_then(|objects| objects.into_iter().map(read).collect()).map_err(|error| {
        format!(r#"{error}; it must be a list like [{{"id": "NODE-ID", "address": "IP:8300", "non_voter": false}}]"#)
    })?;
    let server = |PeersFileEntry { id, address, non_voter }| Server { id, address, voter: !non_voter };
    let configuration = Configuration { servers: listed.into_iter().map(server).collect() };
    configuration.check().map(|()| configuration)
}

/// Checks that the server `id`, whose log ends at `last`, can recover with these servers.
pub(crate) fn check(peers: &Configuration, id: &str, last: Position) -> Result<(), String> {
    if last.index == 0 {
        return Err("this server has no data to recover; remove the file".to_owned());
    }
    peers.server(id).map(drop).ok_or_else(|| format!("it does not list this server, {id}"))
}
