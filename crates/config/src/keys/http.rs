//! Keys of the blocks `http_config` and `unix_sockets`.
use super::{
    Keys,
    Kind::{Bool, Duration, Int, Text, TextMap, Texts},
    key,
};
use crate::{
    fields::{count, list, string, switch},
    http,
    newer::{optional_timeout, timeout},
};

pub(super) static HTTP_CONFIG: Keys = Keys(&[
    key("block_endpoints", Texts).sets(
        |to, value| list(to, value, |all| &mut all.http.block_endpoints),
        "prefixes of paths that the HTTP API rejects with status 403",
    ),
    key("allow_write_http_from", Texts).sets(
        http::allow_write_from,
        "networks from which the HTTP API accepts writes, for example `127.0.0.0/8`. Default: all",
    ),
    key("response_headers", TextMap)
        .sets(http::response_headers, "headers that are added to the responses of the API and the UI"),
    key("use_cache", Bool).default("true").sets(
        |to, value| switch(to, value, |all| &mut all.http.use_cache),
        "false: the HTTP API ignores `?cached`, and does not cache the CA roots",
    ),
    key("max_header_bytes", Int).sets(
        |to, value| count(to, value, |all| &mut all.http.max_header_bytes),
        "largest size of the head of an HTTP request. Default: 1 MiB",
    ),
    key("read_timeout", Duration).default("0s").sets(
        |to, value| optional_timeout(to, value, |all| &mut all.read),
        "time in which a client must send a whole request, at least 1s; 0: no limit",
    ),
    key("write_timeout", Duration).default("0s").sets(
        |to, value| optional_timeout(to, value, |all| &mut all.write),
        "time in which a response must be sent, including a blocking query's wait, at least 1s; 0: no limit",
    ),
    key("read_header_timeout", Duration).default("30s").sets(
        |to, value| timeout(to, value, 1, |all| &mut all.read_header),
        "time in which a client must send the head of a request, at least 1s",
    ),
    key("idle_timeout", Duration).sets(
        |to, value| timeout(to, value, 10, |all| &mut all.idle),
        "time after which an idle HTTP connection is closed, at least 10s. Default: never",
    ),
]);

pub(super) static UNIX_SOCKETS: Keys = Keys(&[
    key("group", Text).sets(
        |to, value| string(to, value, |all| &mut all.http.unix_sockets.group),
        "numeric group ID of the unix sockets of HTTP and gRPC",
    ),
    key("mode", Text).sets(http::socket_mode, "permission bits of the unix sockets of HTTP and gRPC, in octal"),
    key("user", Text).sets(
        |to, value| string(to, value, |all| &mut all.http.unix_sockets.user),
        "name or numeric ID of the owner of the unix sockets of HTTP and gRPC",
    ),
]);
