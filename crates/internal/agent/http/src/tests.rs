//! Tests of the crate as a whole. The responses of the routes are tested by the recordings in `tests/golden/http`.
mod against_hyper; // the HTTP/1 wrapper beside plain hyper
mod connections; // HTTP/1 and HTTP/2 on in-memory sockets, with paused time
mod fixture; // a backend and a host that tests control
mod http2; // what HTTP/2 needs to equal HTTP/1
mod listeners; // ports, Unix sockets and TLS
mod reference; // the pages that are generated from the route table
mod timeouts; // the timeouts of `http_config`
mod ui; // the files of the web UI
