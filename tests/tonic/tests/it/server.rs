//! The server under tonic's own client, and under a client that sends bare frames.
mod connections; // limits of connections, keepalive, and the address
mod fixture; // a service whose handlers are closures, and bare clients
mod handshakes; // the times of a handshake, on both sides
mod memory; // the bound on requests, and windows
mod plain_http; // layers in front of pages, and public paths
mod routing; // fallbacks, changed paths, and gRPC-Web
mod tasks; // handlers that block, panic or keep their requests
