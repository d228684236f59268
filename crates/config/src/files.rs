//! Files of a configuration: their list, language and text.
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use proconsul_types::internal::ColdSort;

use super::error::{ConfigError, Place, PlacedProblem};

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
        paths.cold_sort();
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
/// It cannot be read, is longer than [`FILE_BYTES_MAX`], or is not UTF-8.
pub(super) fn read(file: &Path) -> Result<String, ConfigError> {
    let failed = |cause| ConfigError::Read { file: file.to_owned(), cause };
    let mut bytes = Vec::new();
    File::open(file).map_err(failed)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(ConfigError::TooLong { file: file.to_owned() });
    }
    // Text in UTF-16 has a zero byte in every character of ASCII, and no configuration has one otherwise.
    if bytes.contains(&0) {
        let text = "this is UTF-16 text, or none at all: save the file as UTF-8, as Consul wants it";
        return Err(ConfigError::NotText { file: file.to_owned(), line: 1, text });
    }
    String::from_utf8(bytes).map_err(|error| {
        let good = error.utf8_error().valid_up_to();
        let line = 1 + error.as_bytes()[..good].iter().filter(|&&byte| byte == b'\n').count();
        let text = "not UTF-8 text: the file is in an older encoding, save it as UTF-8";
        ConfigError::NotText { file: file.to_owned(), line, text }
    })
}
