//! `proconsul snapshot decode`: a line `{"Data":…,"Type":…}` for the metadata, and one for each record.
//!
//! Source: Consul 1.21.4, output of its command. Consul reads some types, such as `KVS` and `Session`, as the requests of its log, and
//! so prints them empty. Here `Data` is always the stored record.
use std::{
    convert::Infallible,
    fs::File,
    io::{self, BufReader, BufWriter, Cursor, Read, Seek, Write},
    net::IpAddr,
    path::Path,
};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use proconsul_go_json::{Document, Style};
use proconsul_msgpack::{Shape, from_slice, internal::decoding_stored};
use proconsul_snapshot::{ArchiveError, Meta, read_archive};
use proconsul_state::snapshot::{AnyItem, Item, Records};
use proconsul_structs::{
    config_entry::{ConfigEntryRequest, ConfigEntryResponse},
    json::{Form, from_wire},
    raft::{MessageType, Payload},
};
use prost_reflect::DynamicMessage;
use serde_json::Value;

use super::{READ_BYTES, failure, inspect, meta_beside, read_state};
use crate::{
    api::Fields,
    decode::protobuf::{self, RESOURCE},
    print::go_json,
};

/// Largest archive that is taken from a pipe. It is held in memory, since an archive is read twice.
const PIPED_BYTES_MAX: u64 = 2 << 30;

pub(super) fn run(file: &Path) -> Result<()> {
    let mut printer = Printer { records: Records::new(), out: BufWriter::new(io::stdout().lock()) };
    let is_closed = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
    match decode(file, &mut printer) {
        Err(error) if error.downcast_ref().is_some_and(is_closed) => Ok(()),
        result => result.with_context(|| format!("failed to decode {}", file.display())),
    }
}

fn decode(file: &Path, printer: &mut Printer<impl Write>) -> Result<()> {
    let opened = File::open(file)?;
    if let Some(meta) = meta_beside(file)? {
        printer.header(&meta)?;
        read_state(opened, |piece| printer.take(piece))?;
    } else if opened.metadata()?.is_file() {
        decode_archive(BufReader::with_capacity(READ_BYTES, opened), printer)?;
    } else {
        let mut archive = Vec::new();
        opened.take(PIPED_BYTES_MAX + 1).read_to_end(&mut archive)?;
        ensure!(archive.len() as u64 <= PIPED_BYTES_MAX, "a pipe may carry {} GiB: use a file", PIPED_BYTES_MAX >> 30);
        decode_archive(Cursor::new(archive), printer)?;
    }
    printer.records.end()?;
    printer.out.flush().context(WRITING)
}

/// The checksums come last, so a first pass verifies them. Nothing of a damaged archive is printed.
fn decode_archive(mut archive: impl Read + Seek, printer: &mut Printer<impl Write>) -> Result<()> {
    printer.header(&read_archive(&mut archive, |_| Ok::<(), Infallible>(())).map_err(failure)?)?;
    archive.rewind()?;
    read_archive(archive, |piece| printer.take(piece)).map(drop).map_err(|error| match error {
        ArchiveError::State(error) => error,
        ArchiveError::Io(error) => error.into(),
        ArchiveError::Damaged(damage) => damage.into(),
    })
}

const WRITING: &str = "failed to write the output";

/// Prints the records of a state that comes in pieces.
struct Printer<W> {
    records: Records,
    out: W,
}

impl<W: Write> Printer<W> {
    fn header(&mut self, meta: &Meta) -> Result<()> {
        line(&mut self.out, "SnapshotHeader", go_json(&serde_json::to_value(meta)?, "").as_bytes())
    }

    fn take(&mut self, piece: &[u8]) -> Result<()> {
        self.records.push(piece);
        while let Some(item) = self.records.next_any()? {
            // A snapshot holds what was committed, so the limits for requests do not apply to it.
            let (name, data) = match item {
                AnyItem::Known(Item::Record { kind, value }) => {
                    (inspect::name(kind), decoding_stored(|| record(kind, value)))
                }
                AnyItem::Newer { name, value, .. } => (name, decoding_stored(|| untyped(value))),
                _ => continue,
            };
            line(&mut self.out, name, &data.with_context(|| format!("a record of type {name} is malformed"))?)?;
        }
        Ok(())
    }
}

fn line(out: &mut impl Write, name: &str, data: &[u8]) -> Result<()> {
    let parts: [&[u8]; 5] = [b"{\"Data\":", data, b",\"Type\":\"", name.as_bytes(), b"\"}\n"];
    parts.iter().try_for_each(|part| out.write_all(part)).context(WRITING)
}

fn record(kind: MessageType, value: &[u8]) -> Result<Bytes> {
    let Some(row) = kind.snapshot_payload().and_then(Payload::structure) else {
        return Ok(go_json(&protobuf::resource_json(&message(RESOURCE, value)?)?, "").into());
    };
    if let Shape::Proto(name) = (row.shape)() {
        return Ok(go_json(&protobuf::as_go_struct(&message(name, value)?), "").into());
    }
    let json = || Document::of_shape(row.shape, Bytes::copy_from_slice(value)).encode_now(Style::Compact);
    match kind {
        MessageType::ConfigEntry => config_entry(value),
        MessageType::ServiceVirtualIp | MessageType::FreeVirtualIp => with_ip_as_text(&json()?),
        _ => Ok(json()?),
    }
}

/// An entry is stored within a request whose other fields are empty.
fn config_entry(value: &[u8]) -> Result<Bytes> {
    let ConfigEntryRequest { entry, .. } = from_slice(value)?;
    let response = ConfigEntryResponse { entry: Some(entry), ..ConfigEntryResponse::default() };
    let entry = Document::typed(&response).field("Entry").encode_now(Style::Compact)?;
    Ok([&br#"{"Op":"","Datacenter":"","Entry":"#[..], &entry, br#","Token":""}"#].concat().into())
}

/// The field `IP` is stored as bytes, which Go prints as an address.
fn with_ip_as_text(json: &[u8]) -> Result<Bytes> {
    let mut record: Value = serde_json::from_slice(json)?;
    let bytes = record["IP"].decoded()?;
    let address = <[u8; 16]>::try_from(&bytes[..])
        .map(IpAddr::from)
        .or_else(|_| <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from));
    if let (Ok(address), Some(field)) = (address, record.get_mut("IP")) {
        *field = address.to_canonical().to_string().into();
    }
    Ok(go_json(&record, "").into())
}

/// Decodes a protobuf message that is stored in a raw value.
fn message(name: &str, value: &[u8]) -> Result<DynamicMessage> {
    let descriptor = protobuf::pool().get_message_by_name(name).ok_or_else(|| anyhow!("{name} is unknown"))?;
    Ok(DynamicMessage::decode(descriptor, from_slice::<Option<Bytes>>(value)?.unwrap_or_default())?)
}

fn untyped(value: &[u8]) -> Result<Bytes> {
    Ok(go_json(&from_wire(Shape::Any, Form::Wire, value)?, "").into())
}
