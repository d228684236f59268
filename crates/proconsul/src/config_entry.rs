//! `proconsul config`: Consul's commands for config entries, over the server port or the HTTP API.
//!
//! Source: Consul 1.21.4, flags and output of `consul config`.
pub(crate) mod display; // entries as JSON

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use proconsul_msgpack::{GoStr, Value};
use proconsul_structs::{
    __private::entry_fields::{Effect, used_by},
    config_entry::{ConfigEntry, ConfigEntryKind, ConfigEntryOp, ConfigEntryQuery, ConfigEntryRequest},
    methods::config_entry as methods,
    proxy::MutualTlsMode,
    query::QueryOptions,
    raft::RaftIndex,
};
use serde_json::json;

use crate::{
    api::block_on,
    config::internal::parse_entry,
    input::hcl_file_or_stdin,
    number::whole,
    operator::{Output, Remote},
    print,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create or replace an entry.
    Write(Write),
    /// Print an entry as JSON.
    Read(Read),
    /// Print the names of the entries of one kind.
    List(List),
    /// Delete an entry.
    Delete(Delete),
}

#[derive(Debug, Args)]
pub(crate) struct Write {
    /// File with the entry in HCL or JSON; - is the standard input.
    file: PathBuf,
    #[command(flatten)]
    change: Change,
}

#[derive(Debug, Args)]
pub(crate) struct Read {
    /// Kind of the entry, such as service-defaults.
    #[arg(long, value_parser = kind)]
    kind: ConfigEntryKind,
    /// Name of the entry.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    name: String,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Kind of the entries, such as service-defaults.
    #[arg(long, value_parser = kind)]
    kind: ConfigEntryKind,
    /// Expression that entries must match; only for service-defaults.
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Kind of the entry.
    #[arg(long, value_parser = kind, required_unless_present = "filename")]
    kind: Option<ConfigEntryKind>,
    /// Name of the entry.
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), required_unless_present = "filename")]
    name: Option<String>,
    /// Take kind and name from this file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["kind", "name"])]
    filename: Option<PathBuf>,
    #[command(flatten)]
    change: Change,
}

/// Flags of a write or a deletion.
#[derive(Debug, Args)]
struct Change {
    /// Check-and-set: change the entry only if it is at --modify-index.
    #[arg(long)]
    cas: bool,
    /// With --cas: ModifyIndex that the entry must have; 0: it must not exist.
    #[arg(long, value_name = "INDEX", default_value = "0", value_parser = whole::<u64>)]
    modify_index: u64,
    #[command(flatten)]
    remote: Remote,
}

impl Change {
    fn request(&self, mut entry: ConfigEntry, plain: ConfigEntryOp, checked: ConfigEntryOp) -> ConfigEntryRequest {
        entry.set_raft_index(RaftIndex { create_index: 0, modify_index: self.modify_index });
        let op = if self.cas { checked } else { plain };
        ConfigEntryRequest { op, entry, datacenter: self.remote.datacenter(), write_request: self.remote.write() }
    }
}

fn kind(word: &str) -> Result<ConfigEntryKind> {
    let (kind, known) = (GoStr::from(word).into(), ConfigEntryKind::KNOWN);
    ensure!(
        known.contains(&kind),
        "the kinds are {}",
        known.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    );
    Ok(kind)
}

pub(crate) fn run(command: &Command, json: bool) -> Result<()> {
    let output = block_on(async {
        match command {
            Command::Write(arguments) => write(arguments).await,
            Command::Read(arguments) => read(arguments).await,
            Command::List(arguments) => list(arguments).await,
            Command::Delete(arguments) => delete(arguments).await,
        }
    })?;
    if json || !output.text.is_empty() {
        output.print(json);
    }
    Ok(())
}

async fn write(Write { file, change }: &Write) -> Result<Output> {
    let request = change.request(load(file)?, ConfigEntryOp::Upsert, ConfigEntryOp::UpsertCas);
    let title = title(&request.entry);
    let written = change.remote.call::<methods::Apply>(&request).await;
    ensure!(written.with_context(|| format!("writing config entry {title}"))?, "Config entry not updated: {title}");
    for field in used_by(&request.entry).iter().filter(|field| field.effect == Effect::StoredOnly) {
        eprintln!("WARNING: proconsul stores {} but does not apply it to any proxy.", field.path);
    }
    if weakens_mutual_tls(&request.entry) {
        eprintln!(
            "WARNING: services with MutualTLSMode=permissive accept plaintext, which no intention covers. List them: \
             proconsul config list -kind service-defaults -filter 'MutualTLSMode == permissive'"
        );
    }
    Ok(Output { text: format!("Config entry written: {title}"), json: json!(true) })
}

async fn read(Read { kind, name, remote }: &Read) -> Result<Output> {
    let request = ConfigEntryQuery { name: name.as_str().into(), ..query(remote, kind, "") };
    let reply =
        remote.call::<methods::Get>(&request).await.with_context(|| format!("reading config entry {kind}/{name}"))?;
    let json =
        display::entry(&reply.entry.with_context(|| format!("Config entry not found for \"{kind}\" / {name:?}"))?)?;
    Ok(Output { text: print::go_json(&json, "    "), json })
}

async fn list(List { kind, filter, remote }: &List) -> Result<Output> {
    let reply = remote.call::<methods::List>(&query(remote, kind, filter.as_deref().unwrap_or_default())).await;
    let entries =
        reply.with_context(|| format!("listing config entries for kind \"{kind}\""))?.entries.unwrap_or_default();
    let names: Vec<_> = entries.iter().map(|entry| print::printable(&entry.name().to_str_lossy())).collect();
    Ok(Output { text: names.join("\n"), json: entries.iter().map(display::entry).collect::<Result<_>>()? })
}

async fn delete(Delete { kind, name, filename, change }: &Delete) -> Result<Output> {
    ensure!(change.cas || change.modify_index == 0, "Cannot specify -modify-index without -cas");
    ensure!(!change.cas || change.modify_index > 0, "Must specify a -modify-index greater than 0 with -cas");
    let entry = match filename.as_deref().map(load).transpose()? {
        Some(whole) => bare(&whole.kind(), whole.name().clone()),
        None => bare(&kind.clone().unwrap_or_default(), name.clone().unwrap_or_default().into()),
    }?;
    let title = title(&entry);
    let reply = change
        .remote
        .call::<methods::Delete>(&change.request(entry, ConfigEntryOp::Delete, ConfigEntryOp::DeleteCas))
        .await;
    ensure!(
        reply.with_context(|| format!("deleting config entry {title}"))?.deleted,
        "Config entry not deleted: {title}"
    );
    Ok(Output { text: format!("Config entry deleted: {title}"), json: json!(true) })
}

fn query(remote: &Remote, kind: &ConfigEntryKind, filter: &str) -> ConfigEntryQuery {
    let query_options = QueryOptions { filter: filter.into(), ..remote.query().query_options };
    ConfigEntryQuery { kind: kind.clone(), name: GoStr::EMPTY, datacenter: remote.datacenter(), query_options }
}

fn load(file: &Path) -> Result<ConfigEntry> {
    parse_entry(&hcl_file_or_stdin(file)?)
        .map_err(|fault| anyhow!("Failed to decode config entry input: {}", fault.trim_end()))
}

/// Entry with nothing but its name. Its deletion needs no permissions on the services that the stored entry refers to.
fn bare(kind: &ConfigEntryKind, name: GoStr) -> Result<ConfigEntry> {
    let mut fields = vec![("Kind".into(), Value::Str(kind.into()))];
    if *kind != ConfigEntryKind::Mesh {
        fields.push(("Name".into(), Value::Str(name)));
    }
    proconsul_entries::from_document(&Value::Map(fields)).map_err(|fault| anyhow!("{fault}"))
}

fn title(entry: &ConfigEntry) -> String {
    match entry {
        ConfigEntry::ProxyDefaults(unnamed) if unnamed.name.is_empty() => "proxy-defaults/global".to_owned(),
        _ => format!("{}/{}", entry.kind(), entry.name()),
    }
}

fn weakens_mutual_tls(entry: &ConfigEntry) -> bool {
    match entry {
        ConfigEntry::ServiceDefaults(entry) => entry.mutual_tls_mode == MutualTlsMode::Permissive,
        ConfigEntry::ProxyDefaults(entry) => entry.mutual_tls_mode == MutualTlsMode::Permissive,
        ConfigEntry::Mesh(entry) => entry.allow_enabling_permissive_mutual_tls,
        _ => false,
    }
}
