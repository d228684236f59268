//! `proconsul snapshot`: saves, restores, inspects and decodes snapshot files, in Consul's format.
mod decode; // snapshot decode
mod http; // snapshots over the HTTP API
mod inspect; // snapshot inspect
mod progress; // progress bar
mod restore; // snapshot restore
mod save; // snapshot save
pub(crate) mod stream; // client of the snapshot route (type byte 5)

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use proconsul_snapshot::{ArchiveError, Meta, read_archive};
use proconsul_state::{
    Snapshot,
    snapshot::{Records, RecordsError},
};
use proconsul_structs::Token;

use crate::api::{Client, NativeChoice, block_on};

pub(crate) use stream::{NoAnswer, Refused};

/// Subcommands of `proconsul snapshot`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Save a snapshot of the cluster's state to a file, and verify the file.
    #[command(after_help = SAVE_HELP)]
    Save(Box<SaveArguments>),
    /// Replace the cluster's state with a snapshot file.
    #[command(after_help = RESTORE_HELP)]
    Restore(Box<RestoreArguments>),
    /// Show the number and size of the records in a file, by type.
    #[command(after_help = INSPECT_HELP)]
    Inspect(InspectArguments),
    /// Print every record of a file as a line of JSON, with its secrets.
    #[command(after_help = DECODE_HELP)]
    Decode {
        /// File to decode.
        file: PathBuf,
    },
}

const SAVE_HELP: &str = "The file appears under its name once it is complete and verified. It has every secret of the cluster in it: tokens, keys of
the CA. Nobody else may read it (mode 0600).

Examples:
  proconsul snapshot save backup.snap
  proconsul snapshot save --server consul-1:8300 --dc east --stale backup.snap";

const RESTORE_HELP: &str =
    "The file is checked before anything is sent. If it cannot be restored, the server reports why and keeps its state.

Examples:
  proconsul snapshot restore backup.snap
  proconsul server --dev --restore backup.snap";

const INSPECT_HELP: &str = "FILE may also be the state.bin of a server's data directory, with meta.json beside it.

Examples:
  proconsul snapshot inspect backup.snap
  proconsul snapshot inspect --kvdetails --kvdepth 3 --kvfilter config/ backup.snap";

const DECODE_HELP: &str = "FILE may also be the state.bin of a server's data directory, with meta.json beside it.

Example:
  proconsul snapshot decode backup.snap | jq 'select(.Type == \"KVS\") | .Data.Key'";

/// Server to call, with TLS flags and token.
#[derive(Clone, Debug, Args)]
pub(crate) struct ServerArguments {
    /// RPC address of a proconsul or Consul server; the default port is 8300. Default: 127.0.0.1, unless the HTTP API is used.
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::address::server)]
    pub(crate) server: Option<String>,
    /// Use the HTTP API of this agent in place of a server port: HOST:PORT, https:// or unix://PATH. Default: CONSUL_HTTP_ADDR.
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) http_addr: Option<String>,
    #[command(flatten)]
    pub(crate) tls: crate::rpc::TlsArguments,
    #[command(flatten)]
    pub(crate) secret: TokenArguments,
}

impl ServerArguments {
    pub(crate) fn token(&self) -> Token {
        self.secret.token()
    }

    /// Address of the server port.
    pub(crate) fn address(&self) -> &str {
        self.server.as_deref().unwrap_or("127.0.0.1:8300")
    }

    /// Returns a client of the HTTP API, or `None` if the command uses the server port.
    ///
    /// # Errors
    /// Flags contradict each other, or the address or a file cannot be used.
    pub(crate) fn http(&self) -> Result<Option<Client>> {
        let flag = self.server.as_ref().map(|_| "--server").or(self.tls.server_port_flag());
        let is_http = flag.map_or(NativeChoice::Unset, NativeChoice::Flag).uses_http(self.http_addr.as_deref())?;
        is_http.then(|| Client::new(self.tls.for_http(self.http_addr.clone()).settings(self.token())?)).transpose()
    }

    /// Refuses `--http-addr` for a command that works on the server port only.
    pub(crate) fn require_server_port(&self, command: &'static str) -> Result<()> {
        NativeChoice::Flag(command).uses_http(self.http_addr.as_deref()).map(drop)
    }
}

/// Flags that give an ACL token.
#[derive(Clone, Debug, Args)]
pub(crate) struct TokenArguments {
    /// ACL token, which for snapshots needs acl:write. Other users can see a command line, so prefer CONSUL_HTTP_TOKEN.
    #[arg(long, value_name = "SECRET", value_parser = crate::rpc::secret)]
    pub(crate) token: Option<Token>,
    /// File with the ACL token. It takes precedence over --token.
    #[arg(long, value_name = "FILE", value_parser = token_in_file)]
    pub(crate) token_file: Option<Token>,
}

impl TokenArguments {
    /// Token of the flags, or else of the environment.
    pub(crate) fn token(&self) -> Token {
        let given = self.token_file.as_ref().filter(|token| !token.reveal().is_empty()).or(self.token.as_ref());
        given.cloned().unwrap_or_else(|| match crate::input::token_from_environment() {
            Ok(token) => token.map(Token::new).unwrap_or_default(),
            // The same exit as for a --token-file that cannot be read.
            Err(error) => clap::Error::raw(clap::error::ErrorKind::Io, format!("{error:#}\n")).exit(),
        })
    }
}

fn token_in_file(path: &str) -> Result<Token, String> {
    crate::input::file_or_stdin(path.as_ref()).map(|text| Token::new(text.trim())).map_err(|error| format!("{error:#}"))
}

/// Arguments of `proconsul snapshot save`.
#[derive(Debug, Args)]
pub(crate) struct SaveArguments {
    /// File to write.
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) server: ServerArguments,
    /// Allow a stale read: any server may respond from its local state, however old.
    #[arg(long)]
    pub(crate) stale: bool,
    /// Add the leader's version, the datacenter or both to the name of the file, before its extension.
    #[arg(long, value_name = "version,dc", default_value = "", hide_default_value = true)]
    pub(crate) append_filename: String,
}

/// Arguments of `proconsul snapshot restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArguments {
    /// File to send.
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) server: ServerArguments,
    /// Has no effect on a write.
    #[arg(long = "stale", hide = true)]
    _stale: bool,
}

/// Arguments of `proconsul snapshot inspect`.
#[derive(Debug, Args)]
pub(crate) struct InspectArguments {
    /// File to inspect.
    pub(crate) file: PathBuf,
    /// Show the size of the KV store by key prefix, too.
    #[arg(long)]
    pub(crate) kvdetails: bool,
    /// With --kvdetails: number of parts of a key, split at /, that form a prefix.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = crate::number::whole::<usize>)]
    pub(crate) kvdepth: usize,
    /// With --kvdetails: count only keys with this prefix.
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    pub(crate) kvfilter: String,
    /// Format of the output.
    #[arg(long, value_name = "FORMAT", default_value = "pretty")]
    pub(crate) format: Format,
}

/// Output format of `snapshot inspect` and `operator autopilot state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Human-readable tables.
    Pretty,
    /// JSON, fields named as Consul names them.
    Json,
}

pub(crate) fn run(command: Command, json: bool) -> Result<()> {
    match command {
        Command::Save(arguments) => block_on(save::run(&arguments, json)),
        Command::Restore(arguments) => block_on(restore::run(&arguments, json)),
        Command::Inspect(arguments) => inspect::run(&arguments, json),
        Command::Decode { file } => decode::run(&file),
    }
}

/// Reads the store from a file, for a server that starts with it.
///
/// # Errors
/// The file cannot be read, or cannot be restored.
pub(crate) fn load(file: &Path) -> Result<Snapshot> {
    let (opened, bar) = open(file, "Restoring")?;
    let restored = proconsul_server::internal::read_snapshot(opened).map_err(anyhow::Error::msg);
    bar.done();
    let (_, snapshot) = restored.with_context(|| format!("{} cannot be restored", file.display()))?;
    Ok(snapshot)
}

/// Checks a file: its checksums, and that its state consists of valid records.
fn verify(file: &Path, what: &'static str) -> Result<Meta> {
    let (opened, bar) = open(file, what)?;
    let mut records = Records::new();
    let checked = read_archive(opened, |piece| {
        records.push(piece);
        while records.next_item()?.is_some() {}
        Ok::<(), RecordsError>(())
    });
    bar.done();
    let checked = checked.map_err(failure).and_then(|meta| records.end().map(|()| meta).map_err(Into::into));
    checked.with_context(|| format!("{} is not a restorable snapshot", file.display()))
}

/// Returns the metadata beside a `state.bin` of a server's data directory. `None`: the file has another name, so it is an archive.
fn meta_beside(file: &Path) -> Result<Option<Meta>> {
    if !file.file_name().is_some_and(|name| name.eq_ignore_ascii_case("state.bin")) {
        return Ok(None);
    }
    let beside = file.with_file_name("meta.json");
    let text = fs::read(&beside).with_context(|| format!("failed to read {}", beside.display()))?;
    serde_json::from_slice(&text)
        .with_context(|| format!("{} is not the metadata of a snapshot", beside.display()))
        .map(Some)
}

/// Hands the bytes of a `state.bin` to `take`, piece by piece.
fn read_state(mut state: impl Read, mut take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let mut piece = vec![0; READ_BYTES];
    loop {
        match state.read(&mut piece).context("failed to read the file")? {
            0 => return Ok(()),
            length => take(&piece[..length])?,
        }
    }
}

/// Opens a file, with a progress bar that follows the reading.
fn open(file: &Path, what: &'static str) -> Result<(impl Read + use<>, progress::Bar)> {
    let opened = File::open(file).with_context(|| format!("failed to open {}", file.display()))?;
    let size = opened.metadata().map_or(0, |metadata| metadata.len());
    let bar = progress::Bar::of_bytes(what, Some(size));
    Ok((bar.follow(io::BufReader::with_capacity(READ_BYTES, opened)), bar))
}

/// Buffer size for reading files.
const READ_BYTES: usize = 256 * 1024;

fn failure<E: std::error::Error + Send + Sync + 'static>(error: ArchiveError<E>) -> anyhow::Error {
    match error {
        ArchiveError::State(error) => error.into(),
        ArchiveError::Io(error) => anyhow::Error::new(error).context("failed to read the file"),
        ArchiveError::Damaged(damage) => damage.into(),
    }
}
