//! Tests of a port on 127.0.0.1 with clients of every kind: what each gets, and the recorded reason.
mod incomplete; // connections that are cut off, silent or half-closed
mod lab; // test certificates, port and clients
mod ports; // gRPC's own port in TLS
mod registry; // registry of live and closed connections
mod reloads; // connections that reloaded settings would refuse
mod routing; // routes by type byte and ALPN name, and their certificates
mod strays; // protocols meant for another port
