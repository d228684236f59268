//! Texts that commands take from a file, from the standard input or from a flag.
use std::{
    env,
    ffi::OsStr,
    fs::File,
    io::{self, Read},
    os::unix::ffi::OsStrExt,
    path::Path,
    sync::OnceLock,
};

use anyhow::{Context, Result, ensure};
use proconsul_config::internal::{NotText, decode_hcl, decode_text};

/// Longest text that is read.
const TEXT_BYTES_MAX: u64 = 16 << 20;

/// Turns a file's bytes into text.
type Decode = fn(&[u8]) -> Result<String, NotText>;

/// Reads a file, or the standard input for `-`.
pub(crate) fn file_or_stdin(path: &Path) -> Result<String> {
    read(path, decode_text)
}

/// As [`file_or_stdin`], for HCL, whose comments may be in an older encoding.
pub(crate) fn hcl_file_or_stdin(path: &Path) -> Result<String> {
    read(path, decode_hcl)
}

/// Reads the file behind `@`, or the standard input for `-`. Any other value is the text itself.
pub(crate) fn inline_or_file(value: &str) -> Result<String> {
    path_in(value).map_or_else(|| Ok(value.to_owned()), file_or_stdin)
}

/// As [`inline_or_file`], for HCL, whose comments may be in an older encoding.
pub(crate) fn inline_or_hcl_file(value: &str) -> Result<String> {
    path_in(value).map_or_else(|| Ok(value.to_owned()), hcl_file_or_stdin)
}

fn path_in(value: &str) -> Option<&Path> {
    value.strip_prefix('@').or((value == "-").then_some(value)).map(Path::new)
}

fn read(path: &Path, decode: Decode) -> Result<String> {
    if path == Path::new("-") {
        return bounded(io::stdin(), decode).context("failed to read the standard input");
    }
    let text = File::open(path).map_err(Into::into).and_then(|file| bounded(file, decode));
    text.with_context(|| format!("failed to read {}", path.display()))
}

/// As [`inline_or_file`], for any bytes and with a limit of the caller's choice.
pub(crate) fn inline_or_file_bytes(value: &[u8], bytes_max: u64) -> Result<Vec<u8>> {
    let read = |source: &mut dyn Read| {
        let mut bytes = Vec::new();
        source.take(bytes_max + 1).read_to_end(&mut bytes)?;
        ensure!(bytes.len() as u64 <= bytes_max, "it has more than {} MiB", bytes_max >> 20);
        Ok(bytes)
    };
    match value {
        b"-" => read(&mut io::stdin()).context("Failed to read stdin"),
        [b'@', path @ ..] => {
            let path = Path::new(OsStr::from_bytes(path));
            let content = File::open(path).map_err(Into::into).and_then(|mut file| read(&mut file));
            content.with_context(|| format!("Failed to read file: open {}", path.display()))
        }
        _ => Ok(value.to_vec()),
    }
}

/// Returns the ACL token of the environment: the content of the file `CONSUL_HTTP_TOKEN_FILE`, or else `CONSUL_HTTP_TOKEN`. That is
/// the order of Consul's commands. `None`: neither gives one.
///
/// # Errors
/// The file cannot be read, or the token is not UTF-8.
pub(crate) fn token_from_environment() -> Result<Option<String>> {
    // The file is read once, since it may be a pipe.
    static TOKEN: OnceLock<Result<Option<String>, String>> = OnceLock::new();
    TOKEN.get_or_init(|| read_token().map_err(|error| format!("{error:#}"))).clone().map_err(anyhow::Error::msg)
}

fn read_token() -> Result<Option<String>> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    if let Some(path) = variable("CONSUL_HTTP_TOKEN_FILE") {
        let text = file_or_stdin(Path::new(&path)).context("CONSUL_HTTP_TOKEN_FILE")?;
        if !text.trim().is_empty() {
            return Ok(Some(text.trim().to_owned()));
        }
    }
    variable("CONSUL_HTTP_TOKEN")
        .map(|token| token.into_string().ok().context("CONSUL_HTTP_TOKEN is not UTF-8"))
        .transpose()
}

fn bounded(source: impl Read, decode: Decode) -> Result<String> {
    let mut bytes = Vec::new();
    source.take(TEXT_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= TEXT_BYTES_MAX, "it has more than {} MiB", TEXT_BYTES_MAX >> 20);
    Ok(decode(&bytes)?)
}
