//! Files of a configuration: their list, language and text.
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use super::{
    error::{ConfigError, Place, PlacedProblem},
    from_hcl,
    tree::{Node, Value},
};

/// Longest file that is read, 1 MiB.
pub const FILE_BYTES_MAX: u64 = 1 << 20;

/// Language of configuration files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// HCL 1, as Consul reads it.
    Hcl,
    /// JSON.
    Json,
}

// Not derived, as the derive would copy the comments above into `--help`.
#[cfg(feature = "clap")]
impl clap::ValueEnum for Format {
    fn value_variants<'a>() -> &'a [Self] {
        &[Self::Hcl, Self::Json]
    }

    fn to_possible_value(&self) -> Option<clap::builder::PossibleValue> {
        Some(clap::builder::PossibleValue::new(match self {
            Self::Hcl => "hcl",
            Self::Json => "json",
        }))
    }
}

impl Format {
    /// Language by the extension of a file's name.
    pub(super) fn of(file: &Path) -> Option<Self> {
        let name = file.as_os_str().as_encoded_bytes();
        if name.ends_with(b".hcl") { Some(Self::Hcl) } else { name.ends_with(b".json").then_some(Self::Json) }
    }
}

/// Files of a directory, in the order of their names. Subdirectories are ignored, as in Consul.
#[derive(Debug, Default)]
pub(super) struct Directory {
    /// Files to read.
    pub(super) files: Vec<PathBuf>,
    /// Files without a known extension, which are not read.
    pub(super) others: Vec<PathBuf>,
}

impl Directory {
    /// Directory with this file alone.
    pub(super) fn of_one(file: &Path) -> Self {
        Self { files: vec![file.to_owned()], others: Vec::new() }
    }

    /// Lists a directory. `format`: the language of every file in it, regardless of its name.
    ///
    /// # Errors
    /// It cannot be read.
    pub(super) fn list(directory: &Path, format: Option<Format>) -> Result<Self, ConfigError> {
        let failed = |cause| ConfigError::Read { file: directory.to_owned(), cause };
        let mut paths = Vec::new();
        for entry in directory.read_dir().map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            // Follows links, so that files mounted as links to a versioned directory are found.
            if path.is_file() {
                paths.push(path);
            }
        }
        paths.sort();
        let (files, others) = paths.into_iter().partition(|path| format.or(Format::of(path)).is_some());
        Ok(Self { files, others })
    }
}

/// Returns the likely cause of the errors in a configuration directory, if that is the data directory.
pub(super) fn holds_data(directory: &Path, data_dir: &Path) -> Option<PlacedProblem> {
    let text = "this configuration directory is also the data directory, so the files that the agent stores there are \
                read as configuration. Move the configuration files to a directory of their own";
    let is_same = directory.canonicalize().ok()? == data_dir.canonicalize().ok()?;
    is_same.then(|| PlacedProblem::new(&Place { file: directory.into(), line: 0 }, "", text.to_owned()))
}

/// Reads a file's text.
///
/// # Errors
/// It cannot be read, is longer than [`FILE_BYTES_MAX`], or is no valid text.
pub(super) fn read(file: &Path) -> Result<String, ConfigError> {
    let failed = |cause| ConfigError::Read { file: file.to_owned(), cause };
    let mut bytes = Vec::new();
    File::open(file).map_err(failed)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(ConfigError::TooLong { file: file.to_owned() });
    }
    decode_hcl(&bytes).map_err(|NotText { line, text }| ConfigError::NotText { file: file.to_owned(), line, text })
}

/// Reason why a file is no valid text.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {text}")]
pub struct NotText {
    line: usize,
    text: &'static str,
}

/// Decodes a file that people write: by its byte-order mark, or else as UTF-8.
///
/// # Errors
/// It has a zero byte, or an invalid byte.
pub fn decode_text(bytes: &[u8]) -> Result<String, NotText> {
    decode(bytes, |text| line_of(text, char::REPLACEMENT_CHARACTER))
}

/// As [`decode_text`], for a file in HCL or JSON. A comment may have invalid bytes, as it does if the file is in an older encoding.
///
/// # Errors
/// It has a zero byte, or an invalid byte anywhere but in a comment.
pub fn decode_hcl(bytes: &[u8]) -> Result<String, NotText> {
    decode(bytes, |text| match from_hcl::parse(text) {
        Ok(root) => line_of_replacement(&root),
        Err(_) => line_of(text, char::REPLACEMENT_CHARACTER),
    })
}

/// If the decoder has replaced invalid bytes, `damaged_line` returns the first line in which that matters.
fn decode(bytes: &[u8], damaged_line: fn(&str) -> Option<usize>) -> Result<String, NotText> {
    let (decoded, encoding, has_invalid_bytes) = encoding_rs::UTF_8.decode(bytes);
    // In a file whose lines end in a bare CR, the first comment would hide all that follows.
    let decoded = if decoded.contains('\n') { decoded } else { decoded.replace('\r', "\n").into() };
    if let Some(line) = line_of(&decoded, '\0') {
        let text =
            "this has a zero byte, so it is UTF-16 without a byte-order mark, or no text: save the file as UTF-8";
        return Err(NotText { line, text });
    }
    if has_invalid_bytes && let Some(line) = damaged_line(&decoded) {
        let text = if encoding == encoding_rs::UTF_8 {
            "not UTF-8 text: the file is in an older encoding, save it as UTF-8"
        } else {
            "damaged UTF-16 text: the file may have been cut short, save it again as UTF-8"
        };
        return Err(NotText { line, text });
    }
    Ok(decoded.into_owned())
}

fn line_of(text: &str, letter: char) -> Option<usize> {
    text.lines().position(|line| line.contains(letter)).map(|index| index + 1)
}

/// Returns the line of the first key or value in which the decoder has replaced an invalid byte.
fn line_of_replacement(node: &Node) -> Option<usize> {
    let in_text = |text: &str, line| text.contains(char::REPLACEMENT_CHARACTER).then_some(line);
    match &node.value {
        Value::Text(text) => in_text(text, node.line),
        Value::List(items) | Value::Blocks(items) => items.iter().find_map(line_of_replacement),
        Value::Map(entries) => {
            entries.iter().find_map(|it| in_text(&it.name, it.node.line).or_else(|| line_of_replacement(&it.node)))
        }
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => None,
    }
}
