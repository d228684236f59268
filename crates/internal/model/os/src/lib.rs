//! Helpers that the parts of a node share: writing side files to a disk that may fail, and starting child programs.
//!
//! A side file is any file of a data directory outside `raft/`. [`Saver`] writes side files in the background until the disk accepts
//! them, and [`set_aside`] moves a damaged file out of the way. `child` starts programs. This crate defines no file format. Raft's
//! storage does not use it, because Raft never continues after a failed write.
#[cfg(feature = "children")]
pub mod child; // child programs, and their limit of open files
mod faults; // damaged files, and errors of a failing disk
#[cfg(feature = "children")]
pub mod huge_pages; // transparent huge pages, which a node turns off for itself only
mod saver; // writes in the background, and retries

pub use faults::{is_disk_fault, set_aside};
pub use saver::{LAST_ATTEMPT_WAIT_MAX, NotSaved, RETRY_INTERVAL, SAVE_WAIT_MAX, Saver, Saving};

/// Returns Go's text for an I/O error, such as `connection refused`.
pub fn go_error_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    let Some((message, _)) = text.split_once(" (os error") else { return text };
    let mut letters = message.chars();
    letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect()
}
