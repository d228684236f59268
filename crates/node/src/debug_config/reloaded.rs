//! The fields of `DebugConfig` that a reload changes, as JSON pointers, by the step that applies them. Every other field keeps its value
//! from the start, and so do the fields of a step that fails.
use serde_json::Value;

/// Fields of the steps that cannot fail.
pub(crate) const ALWAYS: &[&str] = &[
    "/Cache",
    "/ConfigEntryBootstrap",
    "/DNSARecordLimit",
    "/DNSAllowStale",
    "/DNSCacheMaxAge",
    "/DNSDisableCompression",
    "/DNSEnableTruncate",
    "/DNSMaxStale",
    "/DNSNodeMetaTXT",
    "/DNSNodeTTL",
    "/DNSOnlyPassing",
    "/DNSRecursorStrategy",
    "/DNSRecursorTimeout",
    "/DNSRecursors",
    "/DNSSOA",
    "/DNSServiceTTL",
    "/DNSUDPAnswerLimit",
    "/DNSUseCache",
    "/DiscardCheckOutput",
    "/LeaveOnTerm",
    "/RPCMaxBurst",
    "/RPCMaxConnsPerClient",
    "/RPCRateLimit",
    "/RaftSnapshotInterval",
    "/RaftSnapshotThreshold",
    "/RaftTrailingLogs",
    "/SkipLeaveOnInt",
    "/Telemetry/AllowedPrefixes",
    "/Telemetry/BlockedPrefixes",
    "/Telemetry/FilterDefault",
    "/Watches",
    "/XDSUpdateRateLimit",
];
pub(crate) const LOG: &[&str] = &["/Logging/LogLevel"];
pub(crate) const TLS: &[&str] = &["/TLS/GRPC", "/TLS/InternalRPC"];
/// Fields that a server applies only after its certificates have loaded.
pub(crate) const AFTER_TLS: &[&str] =
    &["/NodeMeta", "/RPCClientTimeout", "/RequestLimitsMode", "/RequestLimitsReadRate", "/RequestLimitsWriteRate"];
pub(crate) const HTTP: &[&str] = &["/EnableDebug", "/HTTPMaxConnsPerClient", "/TLS/HTTPS"];
pub(crate) const DEFINITIONS: &[&str] = &["/Checks", "/Services"];

/// Copies fields from the description of a new configuration.
pub(crate) fn copy(fields: &[&str], new: &Value, shown: &mut Value) {
    for field in fields {
        let pair = shown.pointer_mut(field).zip(new.pointer(field));
        debug_assert!(pair.is_some(), "DebugConfig has no field {field}");
        if let Some((shown, new)) = pair {
            shown.clone_from(new);
        }
    }
}
