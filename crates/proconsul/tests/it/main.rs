//! Tests of the binary, run as a user runs it.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]

mod addresses; // bind and advertise addresses
mod admin; // commands that use the admin listener
mod bench; // proconsul bench
mod certificates; // certificates made by OpenSSL
mod certs; // test certificates with one fault each
mod children; // programs that a node starts
mod cli; // help, versions and exit codes
mod client_agents; // client agents in front of a server
#[cfg(target_os = "linux")]
mod cluster; // clusters of server processes
mod completion; // shell completion
mod daily; // commands over the HTTP API
mod decode; // proconsul decode
#[cfg(target_os = "linux")]
mod descriptors; // servers that run out of file descriptors
mod dns; // the DNS ports, and recursors
mod doctor; // proconsul doctor
mod grpc_proxy; // proconsul grpc-proxy
mod guards; // the guards of SECURITY.md, on every way in
mod http_recordings; // the HTTP API, compared with recordings of Consul
mod incidents; // traces, usage of tokens, their limits, and the audit log
mod limits; // rate limits
mod manual; // the commands of the README and of the manual
mod peer; // faulty servers
mod plaintext; // commands keep secrets out of plaintext
mod process; // metrics, logs, members, tokens and limits of an agent
mod registrations; // services and checks of the node, across restarts and reloads
mod released; // commands, keys and data of released versions
mod rpc; // proconsul rpc over net/rpc
mod rpc_grpc; // proconsul rpc over gRPC
mod rpc_own; // proconsul rpc on a service of proconsul-rpc
mod server; // start of a server
mod snapshot; // proconsul snapshot
mod startup; // proconsul agent, the name `consul`, systemd and reloads
mod stop; // signals and shutdown
mod support; // starts the binary and reads its output
mod tls; // TLS commands and options
mod validate; // proconsul validate
mod vault; // Vault as the CA
mod visibility; // metrics and traces
mod watches; // watches of the configuration
mod xds; // Envoy's configuration service
