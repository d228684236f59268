//! `proconsul kv`.
use std::{ffi::OsString, os::unix::ffi::OsStrExt};

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::{
    QUERYING,
    go_flags::{joined, key, unsigned},
    output::line,
};
use crate::{
    api::{Client, Fields, QueryFlags, Request},
    input::inline_or_file_bytes,
    print,
};

/// Largest value or export that is read from a file or the standard input.
const INPUT_BYTES_MAX: u64 = 2 << 30;

const MISSING_KEY: &str = "Error! Missing KEY argument";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Print the value of a key, or the keys below a prefix.
    Get(Get),
    /// Write a value, or acquire or release the lock on a key.
    Put(Put),
    /// Delete a key, or all keys below a prefix.
    Delete(Delete),
    /// Print the keys below a prefix as the JSON that `kv import` reads.
    Export(Export),
    /// Write the keys of an export.
    Import(Import),
}

#[derive(Debug, Args)]
pub(crate) struct Get {
    /// Print values in base64.
    #[arg(long)]
    base64: bool,
    /// Print indexes, flags and the session, too.
    #[arg(long)]
    detailed: bool,
    /// List the names of the keys below the prefix, up to the separator.
    #[arg(long)]
    keys: bool,
    /// Print all keys below the prefix, each as KEY:VALUE.
    #[arg(long)]
    recurse: bool,
    /// With --keys: text after which names are cut off.
    #[arg(long, value_name = "TEXT", default_value = "/")]
    separator: String,
    #[command(flatten)]
    http: QueryFlags,
    /// Key, or prefix.
    #[arg(value_name = "KEY")]
    arguments: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Put {
    /// Lock the key for --session.
    #[arg(long)]
    acquire: bool,
    /// Decode the value from base64.
    #[arg(long)]
    base64: bool,
    /// Check-and-set: write only if the key is at --modify-index.
    #[arg(long)]
    cas: bool,
    /// Number that is stored with the key, for its clients to interpret.
    #[arg(long, value_name = "N", default_value = "0", value_parser = unsigned)]
    flags: u64,
    /// With --cas: ModifyIndex that the key must have; 0: it must not exist.
    #[arg(long, value_name = "INDEX", default_value = "0", value_parser = unsigned)]
    modify_index: u64,
    /// Unlock the key, which --session holds.
    #[arg(long)]
    release: bool,
    /// Session for --acquire and --release.
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    session: String,
    #[command(flatten)]
    http: QueryFlags,
    /// The key, then its value: a text, @FILE, or - for the standard input. Default: an empty value.
    #[arg(value_name = "KEY VALUE")]
    arguments: Vec<OsString>,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Check-and-set: delete the key only if it is at --modify-index.
    #[arg(long)]
    cas: bool,
    /// With --cas: ModifyIndex that the key must have.
    #[arg(long, value_name = "INDEX", default_value = "0", value_parser = unsigned)]
    modify_index: u64,
    /// Delete all keys below the prefix. Without a prefix, that is the whole KV store.
    #[arg(long)]
    recurse: bool,
    #[command(flatten)]
    http: QueryFlags,
    /// Key, or prefix.
    #[arg(value_name = "KEY")]
    arguments: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Export {
    #[command(flatten)]
    http: QueryFlags,
    /// Prefix of the keys. Default: all keys.
    #[arg(value_name = "PREFIX")]
    arguments: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Folder to put the keys in.
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    http: QueryFlags,
    /// JSON of `kv export`, @FILE, or - for the standard input.
    #[arg(value_name = "DATA")]
    arguments: Vec<String>,
}

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    match command {
        Command::Get(flags) => get(flags, json).await,
        Command::Put(flags) => put(flags).await,
        Command::Delete(flags) => delete(flags).await,
        Command::Export(flags) => export(flags).await,
        Command::Import(flags) => import(flags).await,
    }
}

/// Returns the path of a key in the HTTP API.
pub(super) fn path(key: &str) -> String {
    format!("/v1/kv/{}", key.strip_prefix('/').unwrap_or(key))
}

/// Sends a write or a deletion, and returns whether its condition held.
pub(super) async fn is_applied(client: &Client, request: Request) -> Result<bool> {
    Ok(client.json(request).await? == true)
}

/// Returns the request that writes a key.
pub(super) fn write(key: &str, flags: u64, value: Vec<u8>) -> Result<Request> {
    ensure!(!key.starts_with('/'), "Invalid key. Key must not begin with a '/': {key}");
    let request = Request::put(path(key)).header("Content-Type", "application/octet-stream").bytes(value);
    Ok(if flags == 0 { request } else { request.with("flags", flags) })
}

async fn get(flags: &Get, json: bool) -> Result<()> {
    let key = key(&flags.arguments)?;
    let is_list = flags.recurse || flags.keys;
    ensure!(is_list || !key.is_empty(), MISSING_KEY);
    let is_names = flags.keys && !flags.recurse;
    let request = Request::get(path(key)).switch("stale", flags.http.stale).switch("recurse", flags.recurse);
    let request = if is_names { request.switch("keys", true).with("separator", &flags.separator) } else { request };
    let (found, _) = flags.http.client()?.optional(request).await.context(QUERYING)?;
    ensure!(is_list || !found.items().is_empty(), "Error! No key exists at: {key}");
    if json {
        return line(if is_list { Value::from(found.items()).to_string() } else { found[0].to_string() });
    }
    for (at, item) in found.items().iter().enumerate() {
        if flags.detailed && !is_names && at > 0 {
            line("")?;
        }
        line(if is_names { item.text().into() } else { shown(item, flags)? })?;
    }
    Ok(())
}

/// Returns the text of a pair. Its value is printed as it is stored, for scripts to read.
fn shown(pair: &Value, flags: &Get) -> Result<Vec<u8>> {
    let key = pair["Key"].text();
    let value = if flags.base64 { pair["Value"].text().into() } else { pair["Value"].decoded()? };
    let head = match flags {
        Get { detailed: true, .. } => match (flags.keys, value.is_empty()) {
            (true, _) => details(pair),
            (false, true) => details(pair) + "Value",
            (false, false) => details(pair) + "Value            ",
        },
        Get { keys: true, .. } => key.to_owned(),
        Get { recurse: true, .. } => format!("{key}:"),
        _ => String::new(),
    };
    Ok([head.as_bytes(), if flags.keys { &[] } else { &value }].concat())
}

fn details(pair: &Value) -> String {
    let row = |name: &&str| {
        let value = match (*name, &pair[*name]) {
            (_, Value::Number(number)) => number.to_string(),
            ("Session", session) if session.text().is_empty() => "-".to_owned(),
            (_, value) => Some(value.text()).filter(|text| !text.is_empty())?.to_owned(),
        };
        Some(format!("{name:17}{value}\n"))
    };
    let names = ["CreateIndex", "Flags", "Key", "LockIndex", "ModifyIndex", "Session", "Partition", "Namespace"];
    names.iter().filter_map(row).collect()
}

async fn put(flags: &Put) -> Result<()> {
    let (key, mut value) = match &flags.arguments[..] {
        [] => bail!(MISSING_KEY),
        [key] => (key, Vec::new()),
        [key, data] => (key, inline_or_file_bytes(data.as_bytes(), INPUT_BYTES_MAX).map_err(exclaimed)?),
        more => bail!("Error! Too many arguments (expected 1 or 2, got {})", more.len()),
    };
    let key = key.to_str().context("Error! The key is not UTF-8")?;
    if flags.base64 {
        value.retain(|byte| !b"\r\n".contains(byte));
        value = STANDARD.decode(&value).context("Error! Cannot base 64 decode data")?;
    }
    let session = &flags.session;
    ensure!(
        !(flags.acquire || flags.release) || !session.is_empty(),
        "Error! Missing -session (required with -acquire and -release)"
    );
    let (client, failure) = (flags.http.client()?, "Error! Failed writing data");
    let request = write(key, flags.flags, value).context(failure)?;
    if flags.cas {
        let failure = format!("Error! Did not write to {key}");
        let is_written = is_applied(&client, request.with("cas", flags.modify_index)).await.context(failure.clone())?;
        ensure!(is_written || flags.modify_index > 0, "{failure}: CAS performed with index=0 and key already exists.");
        ensure!(is_written, "{failure}: CAS failed");
    } else if flags.acquire || flags.release {
        let (verb, done) = if flags.acquire { ("acquire", "acquired") } else { ("release", "released") };
        ensure!(is_applied(&client, request.with(verb, session)).await.context(failure)?, "Error! Did not {verb} lock");
        return line(format!("Success! Lock {done} on: {key}"));
    } else {
        client.json(request).await.context(failure)?;
    }
    line(format!("Success! Data written to: {key}"))
}

fn exclaimed(error: anyhow::Error) -> anyhow::Error {
    anyhow::anyhow!("Error! {error:#}")
}

async fn delete(Delete { cas, modify_index, recurse, http, arguments }: &Delete) -> Result<()> {
    let key = key(arguments)?;
    ensure!(*recurse || !key.is_empty(), MISSING_KEY);
    ensure!(
        !cas || *modify_index > 0,
        "Cannot delete a key that does not exist. Provide a -modify-index greater than 0."
    );
    ensure!(*cas || *modify_index == 0, "Cannot specify -modify-index without -cas!");
    ensure!(!(*recurse && *cas), "Cannot specify both -cas and -recurse!");
    let (client, request) = (http.client()?, Request::delete(path(key)));
    if *recurse {
        let deleted = client.json(request.switch("recurse", true)).await;
        deleted.with_context(|| format!("Error! Did not delete prefix {key}"))?;
        return line(format!("Success! Deleted keys with prefix: {key}"));
    }
    if *cas {
        let failure = format!("Error! Did not delete key {key}");
        let is_deleted = is_applied(&client, request.with("cas", modify_index)).await.context(failure.clone())?;
        ensure!(is_deleted, "{failure}: CAS failed");
    } else {
        client.json(request).await.with_context(|| format!("Error deleting key {key}"))?;
    }
    line(format!("Success! Deleted key: {key}"))
}

async fn export(Export { http, arguments }: &Export) -> Result<()> {
    let request = Request::get(path(key(arguments)?)).switch("recurse", true).switch("stale", http.stale);
    let (pairs, _) = http.client()?.optional(request).await.context(QUERYING)?;
    let entry = |pair: &Value| {
        let mut entry = json!({"key": pair["Key"], "flags": pair["Flags"], "value": pair["Value"].text()});
        for name in ["Namespace", "Partition"].into_iter().filter(|name| !pair[name].text().is_empty()) {
            entry[name.to_lowercase()] = pair[name].clone();
        }
        entry
    };
    line(print::go_json(&pairs.items().iter().map(entry).collect(), "\t"))
}

/// Entry of an export, ready to be written.
struct Imported {
    key: String,
    request: Request,
}

/// Checks all entries before the first write, so that a damaged export changes nothing.
async fn import(Import { prefix, http, arguments }: &Import) -> Result<()> {
    let data = match &arguments[..] {
        [] => bail!("Error! Missing DATA argument"),
        [data] if data.is_empty() => bail!("Error! Empty DATA argument"),
        [data] => inline_or_file_bytes(data.as_bytes(), INPUT_BYTES_MAX).map_err(exclaimed)?,
        more => bail!("Error! Too many arguments (expected 1, got {})", more.len()),
    };
    let client = http.client()?;
    let data = proconsul_config::internal::decode_text(&data).context("Cannot unmarshal data")?;
    let entries: Option<Vec<Value>> = serde_json::from_str(&data).context("Cannot unmarshal data")?;
    let entries: Vec<_> = entries.iter().flatten().map(|entry| imported(entry, prefix)).collect::<Result<_>>()?;
    for Imported { key, request } in entries {
        client.json(request).await.with_context(|| format!("Error! Failed writing data for key {key}"))?;
        line(format!("Imported: {key}"))?;
    }
    Ok(())
}

fn imported(entry: &Value, prefix: &str) -> Result<Imported> {
    let fields = entry.as_object().context("Cannot unmarshal data: an entry is not an object")?;
    // As in Go, the case of a name does not matter: the JSON of the HTTP API can be imported, too.
    let field = |name: &str, fits: fn(&Value) -> bool| {
        let found = fields.iter().find(|(given, _)| given.eq_ignore_ascii_case(name));
        let value = found.map_or(&Value::Null, |(_, value)| value);
        ensure!(value.is_null() || fits(value), "Cannot unmarshal data: the field {name} has the wrong type");
        Ok(value)
    };
    let name = field("key", Value::is_string)?.text();
    let value = field("value", Value::is_string)?.decoded();
    let value = value.with_context(|| format!("Error base 64 decoding value for key {name}"))?;
    let key = joined(prefix, name) + if name.ends_with('/') { "/" } else { "" };
    let request = write(&key, field("flags", Value::is_u64)?.number(), value);
    let request = request.with_context(|| format!("Error! Failed writing data for key {key}"))?;
    Ok(Imported { key, request: request.with("ns", field("namespace", Value::is_string)?.text()) })
}
