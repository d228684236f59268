//! The file `auto-config.json`: the reply of `auto_config` with the latest certificate and its key, in protobuf's JSON, as Consul writes it.
use std::{fs, io, path::Path};

use proconsul_convert::Mirror;
use proconsul_proto::{FDS, pbautoconf::AutoConfigResponse};
use proconsul_server::client::write_durably;
use proconsul_structs::{auto_config, protobuf::ProtoMessage};
use prost_reflect::{DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions};

use super::enrollment::{Credentials, Failure};

/// Reads the file; `None`: there is none.
pub(super) fn read(file: &Path) -> io::Result<Option<Credentials>> {
    match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(named(file, &error)),
        // The parser's own error may quote a secret.
        Ok(text) => decode(&text).map(Some).map_err(|_| {
            named(file, &"it is damaged: remove it, and the agent asks the servers again with its intro token")
        }),
    }
}

/// Replaces the file, readable by its owner only.
pub(super) fn write(file: &Path, credentials: &Credentials) -> io::Result<()> {
    let text = encode(credentials).map_err(|error| named(file, &error))?;
    write_durably(file, &text).map_err(|error| named(file, &error))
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
