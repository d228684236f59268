//! Description of a snapshot: hashicorp/raft's `meta.json`, with `ConfigurationTerm` and `MetaCRC` added.
use std::{io, path::Path};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use super::StorageError;
use crate::{Configuration, Position, Server};

/// hashicorp/raft's snapshot version.
const VERSION: u32 = 1;

/// Description of a finished snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// Last entry that the state includes.
    pub last: Position,
    /// The cluster's configuration as of the snapshot's last entry.
    pub configuration: Configuration,
    /// Entry that held the configuration.
    pub configuration_at: Position,
    /// Length of the state in bytes.
    pub size: u64,
    /// Name of the snapshot's directory.
    pub id: String,
    /// CRC-64 of the state.
    pub(super) checksum: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Json {
    version: u32,
    #[serde(rename = "ID")]
    id: String,
    index: u64,
    term: u64,
    configuration: JsonConfiguration,
    configuration_index: u64,
    #[serde(default)]
    configuration_term: u64,
    size: u64,
    #[serde(rename = "CRC")]
    crc: String,
    /// CRC-32 of this whole struct (a snapshot's `meta.json`) as compact JSON, computed with this field set to 0.
    #[serde(rename = "MetaCRC", default)]
    meta_crc: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct JsonConfiguration {
    servers: Vec<JsonServer>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct JsonServer {
    suffrage: u8,
    #[serde(rename = "ID")]
    id: String,
    address: String,
}

impl SnapshotMeta {
    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let meta_crc = crc32fast::hash(&self.encode_consuls()?);
        Ok(serde_json::to_vec(&Json { meta_crc, ..self.json() })?)
    }

    /// Encodes `meta.json` for Consul. It has no `MetaCRC`, which is how Consul's snapshots are told apart from this
    /// crate's.
    pub(super) fn encode_consuls(&self) -> io::Result<Vec<u8>> {
        Ok(serde_json::to_vec(&self.json())?)
    }

    pub(super) fn is_consuls(bytes: &[u8]) -> bool {
        serde_json::from_slice::<Json>(bytes).is_ok_and(|json| json.meta_crc == 0)
    }

    fn json(&self) -> Json {
        let server = |Server { id, address, voter }| JsonServer { suffrage: u8::from(!voter), id, address };
        Json {
            version: VERSION,
            id: self.id.clone(),
            index: self.last.index,
            term: self.last.term,
            configuration: JsonConfiguration {
                servers: self.configuration.servers.iter().cloned().map(server).collect(),
            },
            configuration_index: self.configuration_at.index,
            configuration_term: self.configuration_at.term,
            size: self.size,
            crc: STANDARD.encode(self.checksum.to_be_bytes()),
            meta_crc: 0,
        }
    }

    pub(super) fn decode(bytes: &[u8], path: &Path) -> Result<Self, StorageError> {
        let damaged = |error: serde_json::Error| StorageError::damaged(path, error.to_string());
        let mut json: Json = serde_json::from_slice(bytes).map_err(damaged)?;
        if std::mem::take(&mut json.meta_crc) != crc32fast::hash(&serde_json::to_vec(&json).map_err(damaged)?) {
            return Err(StorageError::damaged(path, "its checksum does not match"));
        }
        Self::of(json, path)
    }

    /// Decodes a snapshot's `meta.json` that Consul wrote. Consul stores the index but not the term of the log entry that set the cluster's
    /// configuration, so the snapshot's own term is used for it.
    pub(super) fn decode_consuls(bytes: &[u8], path: &Path) -> Result<Self, StorageError> {
        let json: Json =
            serde_json::from_slice(bytes).map_err(|error| StorageError::damaged(path, error.to_string()))?;
        Self::of(Json { configuration_term: json.term, ..json }, path)
    }

    fn of(json: Json, path: &Path) -> Result<Self, StorageError> {
        if json.version != VERSION {
            return Err(StorageError::Format { path: path.to_owned(), format: json.version });
        }
        let checksum = STANDARD.decode(&json.crc).ok().and_then(|bytes| bytes.try_into().ok());
        let server = |JsonServer { suffrage, id, address }| Server { id, address, voter: suffrage == 0 };
        Ok(Self {
            last: Position { term: json.term, index: json.index },
            configuration: Configuration { servers: json.configuration.servers.into_iter().map(server).collect() },
            configuration_at: Position { term: json.configuration_term, index: json.configuration_index },
            size: json.size,
            id: json.id,
            checksum: u64::from_be_bytes(checksum.ok_or_else(|| StorageError::damaged(path, "its CRC is no CRC-64"))?),
        })
    }
}
