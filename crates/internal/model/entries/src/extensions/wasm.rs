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

#[derive(Default, Wire)]
pub struct Wasm {
    pub protocol: GoStr,
    pub proxy_type: GoStr,
    pub listener_type: GoStr,
    pub plugin_config: Plugin,
}

#[derive(Default, Wire)]
pub struct Plugin {
    pub name: GoStr,
    #[wire("RootID")]
    pub root_id: GoStr,
    pub vm_config: Machine,
    pub configuration: GoStr,
    pub capability_restriction_configuration: Capabilities,
}

#[derive(Default, Wire)]
pub struct Capabilities {
    pub allowed_capabilities: Opaque,
}

#[derive(Default, Wire)]
pub struct Machine {
    #[wire("VmID")]
    pub vm_id: GoStr,
    pub runtime: GoStr,
    pub code: Code,
    pub configuration: GoStr,
    pub environment_variables: Environment,
}

#[derive(Default, Wire)]
pub struct Environment {
    pub host_env_keys: List<GoStr>,
    pub key_values: Map<GoStr>,
}

#[derive(Default, Wire)]
pub struct Code {
    pub local: Local,
    pub remote: Remote,
}

#[derive(Default, Wire)]
pub struct Local {
    pub filename: GoStr,
}

#[derive(Default, Wire)]
pub struct Remote {
    #[wire("HttpURI")]
    pub http_uri: Target,
    #[wire("SHA256")]
    pub sha256: GoStr,
    pub retry_policy: Retries,
}

#[derive(Default, Wire)]
pub struct Retries {
    pub retry_back_off: BackOff,
    pub num_retries: i64,
}

#[derive(Default, Wire)]
pub struct BackOff {
    pub base_interval: GoStr,
    pub max_interval: GoStr,
}
