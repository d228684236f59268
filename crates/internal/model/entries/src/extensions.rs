//! Envoy extensions: their names, version constraints and arguments. Source of rules and texts: `agent/envoyextensions`.
pub mod callouts; // ext-authz and otel-access-logging
mod envoy_fields; // fields of Envoy's resources
pub mod property_override; // patches of Envoy's resources
pub mod wasm; // WebAssembly plugins

use std::sync::LazyLock;

use proconsul_msgpack::{GoStr, Value, Wire};
use proconsul_structs::{GoDuration, List, proxy::EnvoyExtension};
use proconsul_types::WireText;
use regex::bytes::Regex;

use crate::{
    loose::{self, Mode},
    refusal::{Faults, Verdict, Within, is_one_of, items, quoted, refusal, require},
};

const UNDECODABLE: &str = "error decoding extension arguments: ";
const DIRECTIONS: [&str; 2] = ["inbound", "outbound"];

/// One comparison with a version, such as `>= 1.26.0-rc.1`.
static CONSTRAINT: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let tail = r"[[:alnum:]~-]*(\.[[:alnum:]~-]+)*";
    Regex::new(&format!(r"(?-u)^\s*([<>]=?|!?=|~>)?\s*v?\d+(\.\d+)*([[:alpha:]~-]{tail})?(\+[[:alnum:]~-]{tail})?\s*$"))
        .ok()
});

/// The arguments of a built-in extension.
pub enum Arguments {
    /// `builtin/aws/lambda`.
    Lambda(Lambda),
    /// `builtin/ext-authz`.
    Authorization(Box<callouts::Authorization>),
    /// `builtin/lua`.
    Lua(Lua),
    /// `builtin/otel-access-logging`.
    AccessLogging(Box<callouts::AccessLogging>),
    /// `builtin/property-override`.
    Overrides(property_override::Overrides),
    /// `builtin/wasm`.
    Wasm(Box<wasm::Wasm>),
}

/// Checks an extension's name and arguments, and decodes the arguments.
///
/// # Errors
/// The fault for which a config entry with this extension is rejected.
pub fn arguments(extension: &EnvoyExtension) -> Result<Arguments, WireText> {
    let arguments = &loose::map_of(&extension.arguments);
    check_arguments(&extension.name, arguments)?;
    Ok(match extension.name.as_bytes() {
        b"builtin/aws/lambda" => Arguments::Lambda(loose::decode(arguments, Mode::Strict)?),
        b"builtin/ext-authz" => Arguments::Authorization(Box::new(loose::decode(arguments, Mode::Strict)?)),
        b"builtin/lua" => Arguments::Lua(loose::decode(arguments, Mode::Strict)?),
        b"builtin/otel-access-logging" => Arguments::AccessLogging(Box::new(loose::decode(arguments, Mode::Strict)?)),
        b"builtin/property-override" => Arguments::Overrides(loose::decode(arguments, Mode::Blocks)?),
        b"builtin/wasm" => Arguments::Wasm(Box::new(loose::decode(arguments, Mode::Strict)?)),
        _ => return Err(unknown(&extension.name)),
    })
}

/// Lists the first fault of each extension.
pub(crate) fn faults(extensions: &List<EnvoyExtension>) -> Faults {
    let mut faults = Faults::default();
    for (at, extension) in items(extensions).iter().enumerate() {
        faults.add(check(extension).within(format_args!("invalid EnvoyExtensions[{at}]")));
    }
    faults
}

fn check(extension: &EnvoyExtension) -> Verdict {
    let (name, arguments) = (&extension.name, &loose::map_of(&extension.arguments));
    require!(!name.is_empty(), ": Name is required");
    constraints(&extension.envoy_version).within(".EnvoyVersion: ")?;
    constraints(&extension.consul_version).within(".ConsulVersion: ")?;
    check_arguments(name, arguments).within(format_args!("[{name}]: "))
}

fn check_arguments(name: &GoStr, arguments: &Value) -> Verdict {
    match name.as_bytes() {
        b"builtin/aws/lambda" => lambda(arguments),
        b"builtin/ext-authz" => callouts::authorization(arguments),
        b"builtin/lua" => lua(arguments),
        b"builtin/otel-access-logging" => callouts::access_logging(arguments),
        b"builtin/property-override" => property_override::check(arguments),
        b"builtin/wasm" => wasm::check(arguments),
        _ => Err(unknown(name)),
    }
}

fn unknown(name: &GoStr) -> WireText {
    refusal!("name {} is not a built-in extension", quoted(name))
}

fn constraints(list: &GoStr) -> Verdict {
    for one in list.split(|byte| *byte == b',').filter(|_| !list.is_empty()) {
        require!(
            CONSTRAINT.as_ref().is_some_and(|form| form.is_match(one)),
            "Malformed constraint: {}",
            GoStr::from(one)
        );
    }
    Ok(())
}

/// Arguments of `builtin/aws/lambda`, which sends the requests for a service to a function.
#[derive(Default, Wire)]
pub struct Lambda {
    /// ARN of the function.
    #[wire("ARN")]
    pub arn: GoStr,
    /// The function gets the request's body as it is, and not the whole request as JSON.
    pub payload_passthrough: bool,
    /// With `asynchronous`, the proxy does not wait for the function's result.
    pub invocation_mode: GoStr,
}

fn lambda(arguments: &Value) -> Verdict {
    let Lambda { arn, .. } = loose::decode(arguments, Mode::Strict).within(UNDECODABLE)?;
    let mut faults = Faults::default();
    faults.require(!arn.is_empty(), "ARN is required");
    faults.verdict()
}

/// Arguments of `builtin/lua`, which runs a script for each HTTP request.
#[derive(Default, Wire)]
pub struct Lua {
    /// Kind of proxy that the extension applies to.
    pub proxy_type: GoStr,
    /// `inbound` or `outbound`: the listeners that the extension applies to.
    pub listener: GoStr,
    /// Source code of the script.
    pub script: GoStr,
}

fn lua(arguments: &Value) -> Verdict {
    let Lua { proxy_type, listener, script } = loose::decode(arguments, Mode::Strict).within(UNDECODABLE)?;
    let mut faults = Faults::default();
    faults.require(!script.is_empty(), "missing Script value");
    let is_proxy = is_one_of(&proxy_type, &["", "connect-proxy", "api-gateway"]);
    faults.require(is_proxy, format_args!("unexpected ProxyType {}", quoted(&proxy_type)));
    faults.require(is_one_of(&listener, &DIRECTIONS), format_args!("unexpected Listener {}", quoted(&listener)));
    faults.verdict()
}

/// Service that an extension calls or applies to.
#[derive(Default, Wire)]
pub struct Service {
    /// Name of the service.
    pub name: GoStr,
    /// Its namespace.
    pub namespace: GoStr,
    /// Its admin partition.
    pub partition: GoStr,
}

/// Place that a proxy sends requests to.
#[derive(Default, Wire)]
pub struct Target {
    /// An upstream service, in place of `uri`.
    pub service: Service,
    /// Host and port, in place of `service`.
    #[wire("URI")]
    pub uri: GoStr,
    /// Timeout of a request, as a Go duration.
    pub timeout: GoStr,
}

fn sidecar_only(proxy_type: &GoStr) -> Verdict {
    let is_sidecar = is_one_of(proxy_type, &["", "connect-proxy"]);
    require!(is_sidecar, "unsupported ProxyType {}, only \"connect-proxy\" is supported", quoted(proxy_type));
    Ok(())
}

/// Reads a duration in nanoseconds; the empty text is zero. `remark` follows the text in a fault.
fn duration(field: &str, text: &GoStr, remark: &str) -> Result<i64, WireText> {
    let span = if text.is_empty() { Ok(GoDuration::ZERO) } else { GoDuration::parse_as_go(text) };
    span.map(|span| span.0).within(format_args!("failed to parse {field} {}{remark}: ", quoted(text)))
}
