//! What a program on tonic relies on, on proconsul-rpc.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod blocking; // handlers that block their thread
mod channel; // the channel against tonic's server, and against proxies
mod dialling; // addresses, certificates and wrong servers
mod distance; // receive windows on long and on narrow links
mod error_sources; // what a caller and the log get of an error
mod fixture; // a service that obeys commands, and clients of it
mod gateways; // handlers that forward requests to gRPC services
mod go; // grpc-go's interoperability suite, and h2spec
mod health; // health and reflection
mod interop; // the service and the client of the interoperability suite
mod listeners; // listeners of the user, and plain HTTP
mod metrics; // calls by method and status
mod misspelt_names; // a `method_config` that misses its service
mod overload; // both RPC systems at their limit on memory
mod programs; // seeded programs, with tonic as the judge
mod server; // the server under tonic's client, and under bare frames
mod services; // wrapped services, layers and statuses
mod streams; // stops, deadlines and settings
mod traces; // W3C headers and OpenTelemetry
