//! The crate as its users see it: servers and clients on the loopback, or in memory under a paused clock.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod baggage; // a process without a tracer
mod buffering; // byte streams that hold bytes until a flush
mod builders; // mistakes that the builders reject
mod bursts; // many calls at once on one connection
mod calls; // net/rpc calls, and what their errors say
mod cancelling; // dropped calls, and calls that cross the end of their connection
mod coding; // large and slow messages
mod compile_errors; // mistakes in a service's declaration
mod connecting; // the wait for a connection at start-up
mod engine; // balancing, suspicion and retries, over simulated links
mod error_paths; // the field that an error of decoding names
mod exact_values; // values that one of their representations would change
mod failover; // lost, stopped and discovered servers
mod fixture; // the services under test
mod given; // connections that the program already has
mod go; // a Go client and a Go server
mod grpc; // tonic's services, health and reflection
mod http_proxy; // tunnels by CONNECT
#[path = "../../examples/jobs.rs"]
mod jobs; // the example
mod kept_tokens; // tokens that are not sent with every request
mod large_values; // large messages beside small and dropped calls
mod last_release; // recorded calls of its clients and servers
mod layers; // tower on both sides
#[cfg(target_os = "linux")]
mod names; // a name whose first address is silent
mod netrpc_memory; // the bound on request bytes, on net/rpc
mod not_leader; // which errors refuse a call as not the leader, and what other clients get
mod odd_responses; // gRPC responses without a status, or with headers that tonic cannot parse
mod options; // options of one call, and inherited deadlines
mod own_protocols; // the bytes and names that a server leaves free, their dialler, and who is admitted
mod plain_replies; // methods that return no `Result`
mod schema; // schemas, and breaking changes
mod schema_changes; // pairs of versions of one field
mod schema_limits; // what a comparison cannot prove
mod senders; // concurrent and cancelled sends of a stream
mod shared_bytes; // large fields that are not copied
mod standard; // standard MessagePack, and Python
#[cfg(target_os = "linux")]
mod standby; // the setting of the standby thread
mod starting; // socket files that are left over, and names that do not resolve
mod stream_ends; // when a stream is complete, and how long its halves live
mod streams; // streams and typed errors
mod tap; // a connection that records its writes
mod tasks; // handlers that compute, block or panic
mod tls; // certificates
mod tls_logs; // what working and broken certificates log
mod tls_rechecks; // open connections whose certificates are no longer accepted
mod typed_services; // `typed_error` for a whole service
mod values; // a value arrives as it was sent
mod versions; // old and new programs together
mod wake_ups; // the threads that a call after a pause wakes
mod watches; // blocking queries
mod without_compact_form; // connections that use MessagePack
