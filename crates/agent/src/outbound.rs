//! Connections and child processes of checks and watch handlers. Errors are texts in Go's form, as they become a check's output.
pub(crate) mod client; // an HTTP request with its redirects
pub(crate) mod command; // runs a command in a separate process group
pub(crate) mod dial; // resolves and connects
pub(crate) mod exchange; // one request on one connection
mod proxy; // `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`
pub(crate) mod tail; // keeps the end of an output
#[cfg(test)]
pub(crate) mod test_targets; // servers and processes for tests
pub(crate) mod tls; // shared TLS configurations

use std::io;

/// Returns Go's text for an I/O error, such as `connection refused`.
pub(crate) fn go_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let Some((message, _)) = text.split_once(" (os error") else { return text };
    let mut letters = message.chars();
    letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect()
}
