//! The extension `wasm`. The structures have every argument.
use proconsul_msgpack::{GoStr, Value, Wire};
use proconsul_structs::{List, Map, proxy::Opaque};

use super::{DIRECTIONS, Target, UNDECODABLE, duration, sidecar_only};
use crate::{
    loose::{self, Mode},
    refusal::{Faults, Verdict, Within, count_set, is_one_of, quoted},
    syntax,
};

const RUNTIMES: [&str; 5] = ["", "v8", "wamr", "wavm", "wasmtime"];

pub(super) fn check(arguments: &Value) -> Verdict {
    let Wasm { protocol, proxy_type, listener_type, plugin_config } =
        loose::decode(arguments, Mode::Strict).within(UNDECODABLE)?;
    let Machine { runtime, code: Code { local, remote }, .. } = plugin_config.vm_config;
    let mut faults = Faults::default();
    faults.require(
        is_one_of(&protocol, &["tcp", "http"]),
        format_args!(r#"unsupported Protocol {}, expected "tcp" or "http""#, quoted(&protocol)),
    );
    faults.add(sidecar_only(&proxy_type));
    faults.require(
        is_one_of(&listener_type, &DIRECTIONS),
        format_args!(r#"unsupported ListenerType {}, expected "inbound" or "outbound""#, quoted(&listener_type)),
    );
    faults.require(is_one_of(&runtime, &RUNTIMES), format_args!("unsupported runtime {}", quoted(&runtime)));
    let remote_parts = count_set(&[&remote.http_uri.service.name, &remote.http_uri.uri]);
    faults.require(
        local.filename.is_empty() == (remote_parts > 0),
        "VmConfig.Code must provide exactly one of Local or Remote data source",
    );
    if local.filename.is_empty() {
        faults.require(remote_parts == 2, "both Service and URI are required for Remote data sources");
        download(&remote, &mut faults);
    }
    faults.verdict()
}

fn download(Remote { http_uri, sha256, retry_policy }: &Remote, faults: &mut Faults) {
    faults.require(!sha256.is_empty(), "SHA256 checksum is required for Remote data sources");
    faults.add(syntax::url::reference(&http_uri.uri.to_str_lossy()).within("invalid HttpURI.URI: "));
    faults.add(duration("HttpURI.Timeout", &http_uri.timeout, " as a duration").map(drop));
    faults.require(retry_policy.num_retries >= 0, "RetryPolicy.NumRetries must be greater than or equal to 0");
    back_off(&retry_policy.retry_back_off, faults);
}

fn back_off(BackOff { base_interval, max_interval }: &BackOff, faults: &mut Faults) {
    let fields = [("RetryBackOff.BaseInterval", base_interval), ("RetryBackOff.MaxInterval", max_interval)];
    let [base, max] =
        fields.map(|(field, text)| duration(field, text, "").map_err(|fault| faults.add(Err(fault))).unwrap_or(0));
    let [base_shown, max_shown] = fields.map(|(field, text)| format!("{field} {}", quoted(text)));
    faults.require(
        base_interval.is_empty() || base > 0,
        format_args!("{base_shown} must be greater than zero and less than or equal to {max_shown}"),
    );
    faults.require(
        max_interval.is_empty() || max >= base,
        format_args!("{max_shown} must be greater than or equal to {base_shown}"),
    );
}

/// Arguments of `builtin/wasm`, which runs a WebAssembly plugin as a filter.
#[derive(Default, Wire)]
pub struct Wasm {
    /// `http` or `tcp`: the kind of filter.
    pub protocol: GoStr,
    /// Kind of proxy that the extension applies to.
    pub proxy_type: GoStr,
    /// `inbound` or `outbound`: the listeners that the extension applies to.
    pub listener_type: GoStr,
    /// The plugin.
    pub plugin_config: Plugin,
}

/// A plugin, and the virtual machine that runs it.
#[derive(Default, Wire)]
pub struct Plugin {
    /// Name of the plugin, in logs and statistics.
    pub name: GoStr,
    /// Plugins with the same root ID in one virtual machine share their root context.
    #[wire("RootID")]
    pub root_id: GoStr,
    /// The virtual machine.
    pub vm_config: Machine,
    /// Text that the plugin gets at its start.
    pub configuration: GoStr,
    /// Functions of the host that the plugin may call.
    pub capability_restriction_configuration: Capabilities,
}

/// Functions of the host that a plugin may call.
#[derive(Default, Wire)]
pub struct Capabilities {
    /// The functions by name; empty: all.
    pub allowed_capabilities: Opaque,
}

/// A WebAssembly virtual machine.
#[derive(Default, Wire)]
pub struct Machine {
    /// Plugins with the same ID and code share a virtual machine.
    #[wire("VmID")]
    pub vm_id: GoStr,
    /// Name of the runtime, such as `v8`.
    pub runtime: GoStr,
    /// Source of the module.
    pub code: Code,
    /// Text that the virtual machine gets at its start.
    pub configuration: GoStr,
    /// Its environment.
    pub environment_variables: Environment,
}

/// Environment variables of a virtual machine.
#[derive(Default, Wire)]
pub struct Environment {
    /// Names of variables that are copied from Envoy's environment.
    pub host_env_keys: List<GoStr>,
    /// Further variables.
    pub key_values: Map<GoStr>,
}

/// Source of a module: either a file or a download.
#[derive(Default, Wire)]
pub struct Code {
    /// A file on the proxy's machine.
    pub local: Local,
    /// A download.
    pub remote: Remote,
}

/// A module in a file on the proxy's machine.
#[derive(Default, Wire)]
pub struct Local {
    /// Path of the file.
    pub filename: GoStr,
}

/// A module that the proxy downloads.
#[derive(Default, Wire)]
pub struct Remote {
    /// The service that has the module, and the module's URI.
    #[wire("HttpURI")]
    pub http_uri: Target,
    /// SHA-256 digest that the module must have.
    #[wire("SHA256")]
    pub sha256: GoStr,
    /// Retries of a failed download.
    pub retry_policy: Retries,
}

/// Retries of a download.
#[derive(Default, Wire)]
pub struct Retries {
    /// Delays between attempts.
    pub retry_back_off: BackOff,
    /// Number of retries.
    pub num_retries: i64,
}

/// Exponential backoff.
#[derive(Default, Wire)]
pub struct BackOff {
    /// The first delay, as a Go duration.
    pub base_interval: GoStr,
    /// The longest delay, as a Go duration.
    pub max_interval: GoStr,
}
