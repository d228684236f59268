//! Keys of an agent: the audit log, and the limits for each token.
use super::{
    Keys,
    Kind::{Bool, Float, Int, Named, Text},
    key,
};
use crate::{callers, fields};

pub(super) static AUDIT: Keys = Keys(&[
    key("enabled", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.node.audit.enabled),
        "write an [audit log](debug/incidents.md#the-audit-log) of this node's HTTP API",
    ),
    key("sink", Named(&AUDIT_SINK)),
    key("rpc_enabled", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.node.audit.rpc_enabled),
        "on a server, also log writes on the server port and the gRPC ports",
    ),
]);

static AUDIT_SINK: Keys = Keys(&[
    key("type", Text).sets(|to, value| callers::sink_word(to, value, "file"), "only `file`"),
    key("format", Text).sets(|to, value| callers::sink_word(to, value, "json"), "only `json`"),
    key("path", Text)
        .sets(callers::sink_path, "the file, or `/dev/stdout`; with a final slash, the directory of `audit.json`"),
    key("delivery_guarantee", Text)
        .sets(|to, value| callers::sink_word(to, value, "best-effort"), "only `best-effort`"),
    key("mode", Text).default("0600").sets(callers::sink_mode, "permission bits of new files, in octal"),
    key("rotate_bytes", Int).sets(callers::sink_rotate_bytes, "size at which the file is rotated"),
    key("rotate_duration", Text).default("24h").sets(callers::sink_rotate_duration, "age at which the file is rotated"),
    key("rotate_max_files", Int).sets(callers::sink_rotate_max_files, "rotated files to keep; 0: all, -1: none"),
    key("name", Text).obsolete(),
]);

pub(super) static TOKEN_LIMITS: Keys = Keys(&[
    key("mode", Text).default("disabled").sets(
        callers::token_mode,
        "action on calls above a [token's rates](debug/incidents.md#limits-for-each-token), as `limits.request_limits.mode`. Only proconsul has \
         this block",
    ),
    key("read_rate", Float).default("-1").sets(callers::token_read_rate, "reads per second of each token; negative: no limit"),
    key("write_rate", Float).default("-1").sets(callers::token_write_rate, "writes per second of each token; negative: no limit"),
    key("token", Named(&TOKEN_OVERRIDE)),
]);

static TOKEN_OVERRIDE: Keys = Keys(&[
    key("mode", Text).sets(callers::token_mode, "mode of the token whose accessor ID is the block's label"),
    key("read_rate", Float).sets(callers::token_read_rate, "reads per second of that token"),
    key("write_rate", Float).sets(callers::token_write_rate, "writes per second of that token"),
]);
