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

/// Conditions on the names of headers. A header is selected if it meets any of them.
pub type Matchers = List<Option<Matcher>>;

/// Arguments of `builtin/ext-authz`, which asks an external service whether to allow a request.
#[derive(Default, Wire)]
pub struct Authorization {
    /// Kind of proxy that the extension applies to.
    pub proxy_type: GoStr,
    /// `inbound` or `outbound`: the listeners that the extension applies to.
    pub listener_type: GoStr,
    /// Position of the filter among the listener's filters.
    pub insert_options: InsertOptions,
    /// Settings of the filter.
    pub config: AuthorizationConfig,
}

/// Position of a new filter in a filter chain.
#[derive(Default, Wire)]
pub struct InsertOptions {
    /// A position such as `First` or `BeforeFirstMatch`.
    pub location: GoStr,
    /// Name of the filter that a position with `Match` refers to.
    pub filter_name: GoStr,
}

/// Settings of Envoy's `ext_authz` filter. It needs either `grpc_service` or `http_service`.
#[derive(Default, Wire)]
pub struct AuthorizationConfig {
    /// Key in the node's metadata whose labels are sent as the destination's labels.
    pub bootstrap_metadata_labels_key: GoStr,
    /// The route is chosen again after the service has changed headers.
    pub clear_route_cache: bool,
    /// The authorization service, if it speaks gRPC.
    pub grpc_service: Option<GrpcService>,
    /// The authorization service, if it speaks HTTP.
    pub http_service: Option<HttpService>,
    /// The client's certificate is sent to the service.
    pub include_peer_certificate: bool,
    /// Namespaces of filter metadata that are sent to the service.
    pub metadata_context_namespaces: List<GoStr>,
    /// HTTP status for the client if the service fails.
    pub status_on_error: Option<i64>,
    /// Prefix of the filter's statistics.
    pub stat_prefix: GoStr,
    /// Buffering of the request's body for the service.
    pub with_request_body: Buffering,
}

/// The part of a request's body that the authorization service gets.
#[derive(Default, Wire)]
pub struct Buffering {
    /// Largest body that is buffered.
    pub max_request_bytes: Option<i64>,
    /// A larger body is cut off, and not rejected.
    pub allow_partial_message: Option<bool>,
    /// The body is sent as bytes, and not as UTF-8 text.
    pub pack_as_bytes: Option<bool>,
}

/// A gRPC service that the proxy calls.
#[derive(Default, Wire)]
pub struct GrpcService {
    /// Its address.
    pub target: Option<Target>,
    /// The `:authority` header of the calls.
    pub authority: GoStr,
    /// Metadata of each call.
    pub initial_metadata: List<Header>,
}

/// An authorization service that speaks HTTP.
#[derive(Default, Wire)]
pub struct HttpService {
    /// Its address.
    pub target: Option<Target>,
    /// Text that is put before the path of each request.
    pub path_prefix: GoStr,
    /// Headers that the service gets.
    pub authorization_request: RequestHeaders,
    /// Headers that are copied from the service's response.
    pub authorization_response: Option<ResponseHeaders>,
}

/// Headers of a request to the authorization service.
#[derive(Default, Wire)]
pub struct RequestHeaders {
    /// Headers that are copied from the client's request.
    pub allowed_headers: Matchers,
    /// Headers that are added.
    pub headers_to_add: List<Header>,
}

/// Headers that are copied from a response of the authorization service.
#[derive(Default, Wire)]
pub struct ResponseHeaders {
    /// Headers that replace the request's headers of the same name.
    pub allowed_upstream_headers: Matchers,
    /// Headers that are appended to the request.
    pub allowed_upstream_headers_to_append: Matchers,
    /// Headers for the client if the request is denied.
    pub allowed_client_headers: Matchers,
    /// Headers for the client if the request is allowed.
    pub allowed_client_headers_on_success: Matchers,
    /// Headers that become dynamic metadata for later filters.
    pub dynamic_metadata_from_headers: Matchers,
}

/// An HTTP header, or an entry of gRPC metadata.
#[derive(Default, Wire)]
pub struct Header {
    /// Its name.
    pub key: GoStr,
    /// Its value.
    pub value: GoStr,
}

/// A condition on the name of a header.
#[derive(Default, Wire)]
pub struct Matcher {
    /// Text that the name contains.
    pub contains: GoStr,
    /// The whole name.
    pub exact: GoStr,
    /// Letter case does not count.
    pub ignore_case: bool,
    /// Text that the name begins with.
    pub prefix: GoStr,
    /// A regular expression for the whole name.
    pub safe_regex: GoStr,
    /// Text that the name ends with.
    pub suffix: GoStr,
}

/// Arguments of `builtin/otel-access-logging`, which sends access logs to an OpenTelemetry collector.
#[derive(Default, Wire)]
pub struct AccessLogging {
    /// Kind of proxy that the extension applies to.
    pub proxy_type: GoStr,
    /// `inbound` or `outbound`: the listeners that the extension applies to.
    pub listener_type: GoStr,
    /// Settings of the logger.
    pub config: LoggingConfig,
}

/// Settings of Envoy's OpenTelemetry access logger.
#[derive(Default, Wire)]
pub struct LoggingConfig {
    /// Name by which the collector tells this log from others.
    pub log_name: GoStr,
    /// The collector.
    pub grpc_service: Option<GrpcService>,
    /// Longest time for which records are buffered.
    pub buffer_flush_interval: Option<GoDuration>,
    /// Size of the buffer at which records are sent.
    pub buffer_size_bytes: u32,
    /// Keys of the filter state that each record includes.
    pub filter_state_objects_to_log: List<GoStr>,
    /// Retries of a failed connection to the collector.
    pub retry_policy: Option<Retries>,
    /// Body of each record, with Envoy's command operators.
    pub body: Value,
    /// Attributes of each record.
    pub attributes: Opaque,
    /// Attributes of the OpenTelemetry resource.
    pub resource_attributes: Opaque,
}

/// Retries of a connection to the collector.
#[derive(Default, Wire)]
pub struct Retries {
    /// Delays between attempts.
    pub retry_back_off: Option<BackOff>,
    /// Number of retries.
    pub num_retries: u32,
}

/// Exponential backoff.
#[derive(Default, Wire)]
pub struct BackOff {
    /// The first delay.
    pub base_interval: Option<GoDuration>,
    /// The longest delay.
    pub max_interval: Option<GoDuration>,
}
