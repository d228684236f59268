//! Extensions that make a proxy call a service: `ext-authz` and `otel-access-logging`.
//!
//! The structures have every argument. A field is an `Option` where Envoy's configuration tells unset from zero.
use proconsul_msgpack::{GoStr, Value, Wire};
use proconsul_structs::{GoDuration, List, proxy::Opaque};

use super::{DIRECTIONS, Target, duration, sidecar_only};
use crate::{
    loose::{self, Mode},
    refusal::{Faults, Verdict, Within, count_set, is_one_of, items, quoted, refusal, require},
    syntax,
};

pub(super) fn authorization(arguments: &Value) -> Verdict {
    let Authorization { proxy_type, listener_type, config, .. } = loose::decode(arguments, Mode::Strict)?;
    let mut faults = placement(&proxy_type, &listener_type);
    faults.require(
        config.grpc_service.is_some() != config.http_service.is_some(),
        "exactly one of GrpcService or HttpService must be set",
    );
    faults.add(config.http_service.as_ref().map_or_else(|| config.grpc_service.iter().try_for_each(grpc), http));
    let status = config.status_on_error.unwrap_or(0);
    faults.require(
        envoy_has_status(status),
        format_args!(
            "failed to validate Config.StatusOnError:status code {status} is not supported by Envoy, please refer to \
             the Envoy documentation for supported status codes"
        ),
    );
    faults.verdict()
}

pub(super) fn access_logging(arguments: &Value) -> Verdict {
    let AccessLogging { proxy_type, listener_type, config } = loose::decode(arguments, Mode::Strict)?;
    let mut faults = placement(&proxy_type, &listener_type);
    faults.add(config.grpc_service.as_ref().map_or_else(|| Err(refusal!("missing GrpcService")), grpc));
    faults.verdict()
}

fn envoy_has_status(code: i64) -> bool {
    matches!(code, 0 | 100 | 200..=208 | 226 | 300..=305 | 307 | 308)
        || matches!(code, 400..=417 | 421..=424 | 426 | 428 | 429 | 431 | 500..=508 | 510 | 511)
}

fn placement(proxy_type: &GoStr, listener_type: &GoStr) -> Faults {
    let mut faults = Faults::default();
    faults.add(sidecar_only(proxy_type));
    faults.require(
        listener_type.is_empty() || is_one_of(listener_type, &DIRECTIONS),
        format_args!(
            r#"unexpected ListenerType {}, supported values are "inbound" or "outbound""#,
            quoted(listener_type)
        ),
    );
    faults
}

fn grpc(service: &GrpcService) -> Verdict {
    target("GrpcService", service.target.as_ref()).verdict().within("failed to validate Config.GrpcService: ")
}

fn http(service: &HttpService) -> Verdict {
    let (mut faults, unset) = (target("HttpService", service.target.as_ref()), ResponseHeaders::default());
    let response = service.authorization_response.as_ref().unwrap_or(&unset);
    for (field, list) in [
        ("Request.AllowedHeaders", &service.authorization_request.allowed_headers),
        ("Response.AllowedUpstreamHeaders", &response.allowed_upstream_headers),
        ("Response.AllowedUpstreamHeadersToAppend", &response.allowed_upstream_headers_to_append),
        ("Response.AllowedClientHeaders", &response.allowed_client_headers),
        ("Response.AllowedClientHeadersOnSuccess", &response.allowed_client_headers_on_success),
        ("Response.DynamicMetadataFromHeaders", &response.dynamic_metadata_from_headers),
    ] {
        faults.add(matchers(list).within(format_args!("validation failed for Authorization{field}: ")));
    }
    faults.verdict().within("failed to validate Config.HttpService: ")
}

fn matchers(list: &Matchers) -> Verdict {
    let mut faults = Faults::default();
    for (at, one) in items(list).iter().enumerate() {
        faults.add(
            one.iter().try_for_each(matcher).within(format_args!("validation failed for matcher at index {at}: ")),
        );
    }
    faults.verdict()
}

fn matcher(Matcher { contains, exact, prefix, safe_regex, suffix, .. }: &Matcher) -> Verdict {
    let conditions = count_set(&[contains, exact, prefix, safe_regex, suffix]);
    require!(conditions == 1, "exactly one of Contains, Exact, Prefix, SafeRegex or Suffix must be set");
    syntax::bounded_regex(safe_regex)
}

fn target(owner: &str, target: Option<&Target>) -> Faults {
    let Some(Target { service, uri, timeout }) = target else {
        return Faults(vec![format!("{owner}.Target must be set")]);
    };
    let mut faults = Faults::default();
    faults.require(count_set(&[&service.name, uri]) == 1, "exactly one of Target.Service or Target.URI must be set");
    if !uri.is_empty() {
        faults.add(on_loopback(uri));
    }
    faults.add(duration("Target.Timeout", timeout, " as a duration").map(drop));
    faults
}

fn on_loopback(uri: &GoStr) -> Verdict {
    let (text, shown) = (uri.to_str_lossy(), quoted(uri));
    let address = text.split_once("://").map_or(&*text, |(_, address)| address);
    match address.rsplit_once(':').filter(|(_, port)| port.parse::<i64>().is_ok()) {
        Some(("" | "localhost" | "127.0.0.1" | "::1", _)) => Ok(()),
        Some(_) => Err(refusal!(r#"invalid host for Target.URI {shown}: expected "localhost", "127.0.0.1", or "::1""#)),
        None => Err(refusal!("invalid format for Target.URI {shown}: expected host:port")),
    }
}

pub type Matchers = List<Option<Matcher>>;

#[derive(Default, Wire)]
pub struct Authorization {
    pub proxy_type: GoStr,
    pub listener_type: GoStr,
    pub insert_options: InsertOptions,
    pub config: AuthorizationConfig,
}

#[derive(Default, Wire)]
pub struct InsertOptions {
    pub location: GoStr,
    pub filter_name: GoStr,
}

#[derive(Default, Wire)]
pub struct AuthorizationConfig {
    pub bootstrap_metadata_labels_key: GoStr,
    pub clear_route_cache: bool,
    pub grpc_service: Option<GrpcService>,
    pub http_service: Option<HttpService>,
    pub include_peer_certificate: bool,
    pub metadata_context_namespaces: List<GoStr>,
    pub status_on_error: Option<i64>,
    pub stat_prefix: GoStr,
    pub with_request_body: Buffering,
}

#[derive(Default, Wire)]
pub struct Buffering {
    pub max_request_bytes: Option<i64>,
    pub allow_partial_message: Option<bool>,
    pub pack_as_bytes: Option<bool>,
}

#[derive(Default, Wire)]
pub struct GrpcService {
    pub target: Option<Target>,
    pub authority: GoStr,
    pub initial_metadata: List<Header>,
}

#[derive(Default, Wire)]
pub struct HttpService {
    pub target: Option<Target>,
    pub path_prefix: GoStr,
    pub authorization_request: RequestHeaders,
    pub authorization_response: Option<ResponseHeaders>,
}

#[derive(Default, Wire)]
pub struct RequestHeaders {
    pub allowed_headers: Matchers,
    pub headers_to_add: List<Header>,
}

#[derive(Default, Wire)]
pub struct ResponseHeaders {
    pub allowed_upstream_headers: Matchers,
    pub allowed_upstream_headers_to_append: Matchers,
    pub allowed_client_headers: Matchers,
    pub allowed_client_headers_on_success: Matchers,
    pub dynamic_metadata_from_headers: Matchers,
}

#[derive(Default, Wire)]
pub struct Header {
    pub key: GoStr,
    pub value: GoStr,
}

#[derive(Default, Wire)]
pub struct Matcher {
    pub contains: GoStr,
    pub exact: GoStr,
    pub ignore_case: bool,
    pub prefix: GoStr,
    pub safe_regex: GoStr,
    pub suffix: GoStr,
}

#[derive(Default, Wire)]
pub struct AccessLogging {
    pub proxy_type: GoStr,
    pub listener_type: GoStr,
    pub config: LoggingConfig,
}

#[derive(Default, Wire)]
pub struct LoggingConfig {
    pub log_name: GoStr,
    pub grpc_service: Option<GrpcService>,
    pub buffer_flush_interval: Option<GoDuration>,
    pub buffer_size_bytes: u32,
    pub filter_state_objects_to_log: List<GoStr>,
    pub retry_policy: Option<Retries>,
    pub body: Value,
    pub attributes: Opaque,
    pub resource_attributes: Opaque,
}

#[derive(Default, Wire)]
pub struct Retries {
    pub retry_back_off: Option<BackOff>,
    pub num_retries: u32,
}

#[derive(Default, Wire)]
pub struct BackOff {
    pub base_interval: Option<GoDuration>,
    pub max_interval: Option<GoDuration>,
}
