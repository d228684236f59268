//! Tests of the server port without and with TLS, and of its admin listener, with this project's clients.
mod admin; // connections of the port in the admin listener
mod end; // stop of the server
mod gateways; // gossip between datacenters through mesh gateways
mod routes; // routes of the server port
