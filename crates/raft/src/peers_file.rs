//! `peers.json`: an operator's list of the servers that are left after a quorum was lost.
use serde::Deserialize;

use crate::{Configuration, Server};

/// Name of the file in Raft's directory.
pub(crate) const NAME: &str = "peers.json";

/// Go reads keys in any case.
#[derive(Deserialize)]
struct Listed {
    #[serde(alias = "ID", alias = "Id")]
    id: String,
    #[serde(alias = "Address")]
    address: String,
    #[serde(default)]
    non_voter: bool,
}

/// Reads the file's content. The error says what is wrong with it.
pub(crate) fn parse(bytes: &[u8]) -> Result<Configuration, String> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    let listed: Vec<Listed> = serde_json::from_slice(bytes).map_err(|error| {
        format!(r#"{error}; it must be a list like [{{"id": "NODE-ID", "address": "IP:8300", "non_voter": false}}]"#)
    })?;
    let server = |Listed { id, address, non_voter }| Server { id, address, voter: !non_voter };
    let configuration = Configuration { servers: listed.into_iter().map(server).collect() };
    configuration.check().map(|()| configuration)
}
