//! Errors and warnings about configuration files.
use std::{fmt, io, path::PathBuf, sync::Arc};

use proconsul_types::internal::key_text::hide_keys;

/// Most problems of a file that are listed; the rest is only counted.
pub(crate) const PROBLEMS_SHOWN_MAX: usize = 20;

/// Error that keeps the server from starting.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file or directory could not be read.
    #[error("cannot read {}", file.display())]
    Read {
        /// Path, as it was given.
        file: PathBuf,
        /// Error of the operating system.
        #[source]
        cause: io::Error,
    },
    /// Neither `.hcl` nor `.json`.
    #[error(
        "{}: the name of a configuration file ends in .hcl or .json, which says how it is read; rename it, or say --config-format",
        file.display()
    )]
    Extension {
        /// Path, as it was given.
        file: PathBuf,
    },
    /// Longer than [`FILE_BYTES_MAX`](super::FILE_BYTES_MAX).
    #[error("{}: longer than {} bytes, which no configuration needs; is it the right file?", file.display(), super::FILE_BYTES_MAX)]
    TooLong {
        /// Path, as it was given.
        file: PathBuf,
    },
    /// Neither UTF-8, nor UTF-16 with a byte-order mark.
    #[error("{}:{line}: {text}", file.display())]
    NotText {
        /// Path, as it was given.
        file: PathBuf,
        /// Line of the first invalid byte, from 1.
        line: usize,
        /// Likely encoding, and the remedy.
        text: &'static str,
    },
    /// Not HCL or not JSON.
    #[error("{}:{syntax}", file.display())]
    Syntax {
        /// Path, as it was given.
        file: PathBuf,
        /// Position and message.
        syntax: Syntax,
    },
    /// Unknown keys or invalid values.
    #[error("{}", listed(file, problems))]
    Invalid {
        /// Path, as it was given.
        file: PathBuf,
        /// All problems, in the order of the file.
        problems: Vec<Problem>,
    },
    /// Keys that contradict each other, or name files that cannot be used. They may be in several files.
    #[error("{}", placed(problems))]
    Together {
        /// All problems.
        problems: Vec<PlacedProblem>,
    },
    /// Several errors.
    #[error("{}", several(errors))]
    Several {
        /// One for each invalid file, and one for keys that contradict each other.
        errors: Vec<ConfigError>,
    },
}

impl ConfigError {
    /// Lists all problems of the error, each with its place.
    pub fn problems(&self) -> Vec<PlacedProblem> {
        let at = |file: &PathBuf, line: usize| Place { file: Arc::from(file.as_path()), line };
        match self {
            Self::Read { file, cause } => {
                vec![PlacedProblem::new(&at(file, 0), "", format!("cannot read it: {cause}"))]
            }
            Self::Extension { file } | Self::TooLong { file } => {
                vec![PlacedProblem::new(&at(file, 0), "", without_file(file, self))]
            }
            Self::NotText { file, line, text } => vec![PlacedProblem::new(&at(file, *line), "", (*text).to_owned())],
            Self::Syntax { file, syntax } => {
                let advice = syntax.advice.as_ref().map(|advice| format!(". {advice}")).unwrap_or_default();
                let text = format!("{}{advice}", syntax.message);
                let column = syntax.column;
                vec![PlacedProblem { column, ..PlacedProblem::new(&at(file, syntax.line), "", text) }]
            }
            Self::Invalid { file, problems } => {
                let placed = |problem: &Problem| PlacedProblem {
                    fits_client: problem.fits_client,
                    ..PlacedProblem::new(&at(file, problem.line), &problem.key, problem.text.clone())
                };
                problems.iter().map(placed).collect()
            }
            Self::Together { problems } => problems.clone(),
            Self::Several { errors } => errors.iter().flat_map(Self::problems).collect(),
        }
    }
}

/// Error's text without the file name before it.
fn without_file(file: &std::path::Path, error: &ConfigError) -> String {
    let text = error.to_string();
    text.strip_prefix(&format!("{}: ", file.display())).map_or(text.clone(), str::to_owned)
}

/// Position in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Place {
    /// File, or the name of a flag.
    pub file: Arc<std::path::Path>,
    /// From 1; 0: the file as a whole.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}", self.file.display()),
            line => write!(f, "{}:{line}", self.file.display()),
        }
    }
}

/// Problem with its place.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlacedProblem {
    /// File and line.
    pub place: Place,
    /// From 1; 0: the line as a whole.
    pub column: usize,
    /// Key as written in the file; empty if the problem is not about a key.
    pub key: String,
    /// Problem and remedy; continues a sentence that begins with the key.
    pub text: String,
    /// The key is valid in a client's files.
    pub fits_client: bool,
}

impl PlacedProblem {
    pub(super) fn new(place: &Place, key: &str, text: String) -> Self {
        Self { place: place.clone(), column: 0, key: key.to_owned(), text: hide_keys(&text).into(), fits_client: false }
    }
}

impl fmt::Display for PlacedProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.place)?;
        if self.column > 0 {
            write!(f, ":{}", self.column)?;
        }
        write!(f, ": ")?;
        if !self.key.is_empty() {
            write!(f, "{} ", self.key)?;
        }
        write!(f, "{}", self.text)
    }
}

fn placed(problems: &[PlacedProblem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// Formats each error with its cause, one a line.
fn several(errors: &[ConfigError]) -> String {
    let with_cause = |error: &ConfigError| match error {
        ConfigError::Read { cause, .. } => format!("{error}: {cause}"),
        _ => error.to_string(),
    };
    errors.iter().map(with_cause).collect::<Vec<_>>().join("\n")
}

/// Syntax error, with advice.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Syntax {
    /// From 1.
    pub line: usize,
    /// In characters, from 1.
    pub column: usize,
    /// The parser's message.
    pub message: String,
    /// Correct notation.
    pub advice: Option<String>,
}

impl fmt::Display for Syntax {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.line, self.column, self.message)?;
        self.advice.as_ref().map_or(Ok(()), |advice| write!(f, ". {advice}"))
    }
}

/// Unknown key, or one with an invalid value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// From 1.
    pub line: usize,
    /// Dotted path.
    pub key: String,
    /// Problem and remedy; continues a sentence that begins with the key.
    pub text: String,
    /// The key is valid in a client's files.
    pub fits_client: bool,
}

fn listed(file: &std::path::Path, problems: &[Problem]) -> String {
    let shown = problems.iter().take(PROBLEMS_SHOWN_MAX);
    let mut lines: Vec<String> =
        shown.map(|problem| format!("{}:{}: {} {}", file.display(), problem.line, problem.key, problem.text)).collect();
    if problems.len() > PROBLEMS_SHOWN_MAX {
        lines.push(format!("{}: and {} more", file.display(), problems.len() - PROBLEMS_SHOWN_MAX));
    }
    lines.join("\n")
}

/// Information about a file for the operator, which does not keep the server from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Warning {
    /// File, or the name of a flag.
    pub file: PathBuf,
    /// From 1.
    pub line: usize,
    /// Dotted path of the key.
    pub key: String,
    /// Explanation; continues a sentence that begins with the key. Never contains the key's value.
    pub text: String,
    /// The server lacks something important that the file asks for: a check, encryption, or the cluster.
    pub harmful: bool,
}

impl Warning {
    /// Warns that a key is ignored because of this problem.
    pub(super) fn not_in_effect(problem: PlacedProblem) -> Self {
        let text = format!("is NOT IN EFFECT: it {}", problem.text);
        Self { text, harmful: true, ..problem.into() }
    }

    /// Warns of a file that is not read because of its name, in a directory of configuration files.
    pub(super) fn unread_file(file: PathBuf) -> Self {
        let text = "is not read: its name ends neither in .hcl nor in .json, and there is no --config-format";
        Self { file, line: 0, key: "the file".to_owned(), text: text.to_owned(), harmful: false }
    }
}

impl From<PlacedProblem> for Warning {
    fn from(PlacedProblem { place, key, text, .. }: PlacedProblem) -> Self {
        Self { file: place.file.to_path_buf(), line: place.line, key, text, harmful: false }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = Place { file: Arc::from(self.file.as_path()), line: self.line };
        write!(f, "{place}: {} {}", self.key, self.text)
    }
}
