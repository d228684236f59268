//! The file `auto-config.json`: the reply of `auto_config` with the latest certificate and its key, in protobuf's JSON, as Consul writes it.
use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proconsul_config::internal::Source;
use proconsul_convert::Mirror;
use proconsul_os::{Saver, Saving, set_aside};
use proconsul_proto::{FDS, pbautoconf::AutoConfigResponse};
use proconsul_server::internal::write_durably;
use proconsul_structs::{auto_config, protobuf::ProtoMessage};
use prost_reflect::{DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions};

use super::enrollment::{Credentials, Failure};

/// The file. Reloads take its content from memory, so they do not depend on the disk.
pub(super) struct AutoConfigFile {
    path: PathBuf,
    source: Source,
    saver: Saver,
}

impl AutoConfigFile {
    pub(super) fn new(path: &Path, source: &Source) -> Self {
        Self { path: path.to_owned(), source: source.clone(), saver: Saver::new("auto-config.json") }
    }

    /// Reads the file; `None`: there is none, or it was damaged and is set aside.
    pub(super) fn read(&self) -> io::Result<Option<Credentials>> {
        let text = match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| named(&self.path, &error))?,
        };
        // The parser's own error may quote a secret. Without the configuration, the agent would run without ACLs and a gossip key.
        let credentials = decode(&text).ok().filter(|credentials| credentials.config.is_some());
        match credentials {
            Some(_) => self.source.set_received(text),
            None => {
                set_aside(&self.path, &"it is no reply of auto_config; asking the servers again with the intro token")
            }
        }
        Ok(credentials)
    }

    /// Replaces the file in the background, readable by its owner only. It fails only if the credentials cannot be encoded.
    pub(super) fn write(&self, credentials: &Credentials) -> io::Result<Saving> {
        let text = encode(credentials).map_err(|error| named(&self.path, &error))?;
        self.source.set_received(text.clone());
        let path = self.path.clone();
        Ok(self.saver.save(move || write_durably(&path, &text)))
    }
}

fn decode(text: &[u8]) -> Result<Credentials, Failure> {
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let json: serde_json::Value = serde_json::from_slice(text)?;
    let message = DynamicMessage::deserialize_with_options(descriptor()?, json, &options)?;
    Ok(message.transcode_to::<AutoConfigResponse>()?.try_into()?)
}

fn encode(credentials: &Credentials) -> Result<Vec<u8>, Failure> {
    let reply = AutoConfigResponse {
        config: credentials.config.clone(),
        ca_roots: Some(credentials.roots.to_proto()?),
        certificate: credentials.leaf.as_ref().map(|leaf| leaf.to_proto()).transpose()?,
        extra_ca_certificates: credentials.cas.clone(),
    };
    let mut message = DynamicMessage::new(descriptor()?);
    message.transcode_from(&reply)?;
    // A switch that is off must be in the file, as it overrides a default that is on.
    let options = SerializeOptions::new().skip_default_fields(false);
    Ok(serde_json::to_vec_pretty(&message.serialize_with_options(serde_json::value::Serializer, &options)?)?)
}

/// The descriptors are decoded at each use, which is rare, so that they take no memory in between.
fn descriptor() -> Result<MessageDescriptor, Failure> {
    let name = auto_config::AutoConfigResponse::FULL_NAME;
    DescriptorPool::decode(FDS)?.get_message_by_name(name).ok_or_else(|| format!("{name} has no descriptor").into())
}

fn named(file: &Path, cause: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {cause}", file.display()))
}
