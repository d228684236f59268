//! Keys of the `tls` stanza.
use super::{
    Key, Keys,
    Kind::{Bool, Free, Table, Text},
    key,
};
use crate::tls;

pub(super) static TLS: Keys = Keys(&[
    key("defaults", Table(&DEFAULTS)),
    key("internal_rpc", Table(&INTERNAL_RPC)),
    key("https", Table(&HTTPS)),
    key("grpc", Table(&GRPC)),
]);

const AUTO_CERT_IS_GRPC: &str =
    "is not allowed here: use_auto_cert is only valid in the tls.grpc stanza. Move it there, or remove it";
const HOSTNAME_IS_RPC: &str = "is not allowed here: verify_server_hostname is only valid in the tls.defaults and \
                               tls.internal_rpc stanzas. Move it to tls.internal_rpc, or remove it";
const NO_OUTGOING_GRPC: &str = "is not allowed here: verify_outgoing is not valid in the tls.grpc stanza, as a server \
                                dials nobody on that port. Remove it";

/// Row of a key that every listener has.
macro_rules! row {
    ($listener:ident, ca_file) => {
        key("ca_file", Text).sets(
            |to, value| tls::file(to, value, |from| &mut from.file.$listener.ca_file),
            "PEM file of the CA certificates that peers' certificates are verified with",
        )
    };
    ($listener:ident, ca_path) => {
        key("ca_path", Text).sets(
            |to, value| tls::file(to, value, |from| &mut from.file.$listener.ca_path),
            "directory of CA certificate files; ignored if `ca_file` is set",
        )
    };
    ($listener:ident, cert_file) => {
        key("cert_file", Text).sets(
            |to, value| tls::file(to, value, |from| &mut from.file.$listener.cert_file),
            "PEM file of this server's certificate, followed by any intermediates",
        )
    };
    ($listener:ident, key_file) => {
        key("key_file", Text).sets(
            |to, value| tls::file(to, value, |from| &mut from.file.$listener.key_file),
            "PEM file of the certificate's private key",
        )
    };
    ($listener:ident, tls_min_version) => {
        key("tls_min_version", Text).sets(
            |to, value| tls::min_version(to, value, |from| &mut from.file.$listener.tls_min_version),
            "lowest accepted TLS version: `TLSv1_2` or `TLSv1_3`",
        )
    };
    ($listener:ident, tls_cipher_suites) => {
        key("tls_cipher_suites", Text).sets(
            |to, value| tls::cipher_suites(to, value, |from| &mut from.file.$listener.tls_cipher_suites),
            "comma-separated TLS 1.2 cipher suites, by Go's or rustls's names. Default: all supported suites",
        )
    };
    ($listener:ident, tls_ecdh_curves) => {
        key("tls_ecdh_curves", Free).sets(
            |to, value| tls::ecdh_curves(to, value, |from| &mut from.file.$listener.tls_ecdh_curves),
            "allowed key exchanges, comma-separated or as a list: `X25519MLKEM768`, `X25519`, `P-256`, `P-384`, `P-521`",
        )
    };
    ($listener:ident, verify_incoming, $meaning:literal) => {
        key("verify_incoming", Bool)
            .default("false")
            .sets(|to, value| tls::switch(to, value, |from| &mut from.file.$listener.verify_incoming), $meaning)
    };
    ($listener:ident, verify_outgoing, $meaning:literal) => {
        key("verify_outgoing", Bool)
            .default("false")
            .sets(|to, value| tls::switch(to, value, |from| &mut from.file.$listener.verify_outgoing), $meaning)
    };
    ($listener:ident, verify_server_hostname, $meaning:literal) => {
        key("verify_server_hostname", Bool)
            .default("false")
            .sets(|to, value| tls::switch(to, value, |from| &mut from.file.$listener.verify_server_hostname), $meaning)
    };
}

/// Defaults for all listeners.
static DEFAULTS: Keys = Keys(&[
    row!(defaults, ca_file),
    row!(defaults, ca_path),
    row!(defaults, cert_file),
    row!(defaults, key_file),
    MIN_VERSION_OF_ALL,
    row!(defaults, tls_cipher_suites),
    row!(defaults, tls_ecdh_curves),
    row!(defaults, verify_incoming, "require mTLS: clients must present a certificate from a trusted CA"),
    row!(defaults, verify_outgoing, "use TLS for outgoing connections, and verify the peer's certificate"),
    row!(
        defaults,
        verify_server_hostname,
        "outgoing connections require a certificate with a server's name; also turns on `verify_outgoing`"
    ),
    key("use_auto_cert", Bool).refused(AUTO_CERT_IS_GRPC),
]);

const MIN_VERSION_OF_ALL: Key = row!(defaults, tls_min_version).default("TLSv1_2");

/// Server port, and connections to other servers.
static INTERNAL_RPC: Keys = Keys(&[
    row!(internal_rpc, ca_file),
    row!(internal_rpc, ca_path),
    row!(internal_rpc, cert_file),
    row!(internal_rpc, key_file),
    row!(internal_rpc, tls_min_version),
    row!(internal_rpc, tls_cipher_suites),
    row!(internal_rpc, tls_ecdh_curves),
    row!(internal_rpc, verify_incoming, "require mTLS on the server port, and reject plaintext connections"),
    row!(internal_rpc, verify_outgoing, "use TLS for connections to other servers, and verify their certificates"),
    row!(
        internal_rpc,
        verify_server_hostname,
        "other servers' certificates must have the name `server.<datacenter>.<domain>`; with `verify_incoming`, this also \
         applies to incoming Raft connections. Turns on `verify_outgoing`"
    ),
    key("use_auto_cert", Bool).refused(AUTO_CERT_IS_GRPC),
]);

/// External gRPC port.
static GRPC: Keys = Keys(&[
    row!(grpc, ca_file),
    row!(grpc, ca_path),
    row!(grpc, cert_file),
    row!(grpc, key_file),
    row!(grpc, tls_min_version),
    row!(grpc, tls_cipher_suites),
    row!(grpc, tls_ecdh_curves),
    row!(grpc, verify_incoming, "require mTLS on the gRPC TLS port"),
    key("verify_outgoing", Bool).refused(NO_OUTGOING_GRPC),
    key("verify_server_hostname", Bool).refused(HOSTNAME_IS_RPC),
    key("use_auto_cert", Bool).default("false").sets(
        |to, value| tls::switch(to, value, |from| &mut from.file.grpc.use_auto_cert),
        "the gRPC TLS port presents the automatic certificate if none is configured for it",
    ),
]);

/// HTTPS port of the HTTP API.
static HTTPS: Keys = Keys(&[
    row!(https, ca_file),
    row!(https, ca_path),
    row!(https, cert_file),
    row!(https, key_file),
    row!(https, tls_min_version),
    row!(https, tls_cipher_suites),
    row!(https, tls_ecdh_curves),
    row!(https, verify_incoming, "require mTLS on the HTTPS port"),
    key("verify_outgoing", Bool).needless("watches call the HTTP API within the process"),
    key("verify_server_hostname", Bool).refused(HOSTNAME_IS_RPC),
    key("use_auto_cert", Bool).refused(AUTO_CERT_IS_GRPC),
]);
