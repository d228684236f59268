//! Connections and child processes of checks and watch handlers. Errors are texts in Go's form, as they become a check's output.
pub(crate) mod client; // an HTTP request with its redirects
pub(crate) mod command; // runs a command in a separate process group
pub(crate) mod dial; // resolves and connects
pub(crate) mod exchange; // one request on one connection
pub(crate) mod go_stream; // makes hyper's HTTP/1 client behave as Go's
pub(crate) mod lookup; // resolves names with the system's resolver
pub(crate) mod proxy; // `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`
pub(crate) mod response_head; // reads the head of a response by Go's rules
pub(crate) mod tail; // keeps the end of an output
#[cfg(test)]
pub(crate) mod test_targets; // servers and processes for tests
pub(crate) mod tls; // shared TLS configurations

pub(crate) use proconsul_os::go_error_text;
