//! `builtin/otel-access-logging`: HTTP requests are logged to an OpenTelemetry collector.
use proconsul_entries::extensions::callouts::{AccessLogging, GrpcService, LoggingConfig, Retries};
use proconsul_envoy::{
    access_loggers::{grpc::v3::CommonGrpcAccessLogConfig, open_telemetry::v3::OpenTelemetryAccessLogConfig},
    accesslog::{AccessLog, access_log::ConfigType},
    core::{ApiVersion, BackoffStrategy, RetryPolicy},
    opentelemetry::proto::common::v1::{AnyValue, KeyValue, KeyValueList, any_value},
    pack,
};
use proconsul_msgpack::Value;
use proconsul_structs::proxy::Opaque;
use prost_types::Duration;

use super::{Faults, Scope, callout::Callout, filters::edit_manager};
use crate::translate::{
    Messages, Warnings,
    deprecated::gets_flat_telemetry_logger,
    values::{duration, non_empty, strings},
};

/// Adds the logger to every HTTP connection manager of one direction.
///
/// A logger that cannot be made costs the proxy its logs and not its configuration, even if the extension is required.
pub(super) fn apply(
    scope: &Scope<'_>,
    arguments: &AccessLogging,
    messages: &mut Messages,
    warnings: &Warnings,
) -> Result<(), Faults> {
    let AccessLogging { listener_type, config, .. } = arguments;
    let service = config.grpc_service.as_ref().and_then(|service| Some((service, service.target.as_ref()?)));
    let (service, target) = service.ok_or_else(|| vec!["the extension has no Target".to_owned()])?;
    let callout = Callout { target, local_cluster: "local_access_log" };
    callout.add_cluster(true, &mut messages.clusters);
    let inbound = *listener_type != "outbound";
    match logger(scope, config, service, &callout, if inbound { "inbound" } else { "outbound" }) {
        Ok(logger) => scope.chains(&mut messages.listeners, inbound).for_each(|(_, chain)| {
            edit_manager(chain, |manager| manager.access_log.push(logger.clone()));
        }),
        Err(fault) => warnings.add(format!("the extension \"builtin/otel-access-logging\" logs nothing: {fault}")),
    }
    Ok(())
}

fn logger(
    scope: &Scope<'_>,
    config: &LoggingConfig,
    service: &GrpcService,
    callout: &Callout<'_>,
    default_name: &str,
) -> Result<AccessLog, String> {
    let common = CommonGrpcAccessLogConfig {
        log_name: non_empty(&config.log_name).unwrap_or_else(|| default_name.into()),
        grpc_service: Some(callout.grpc_service(scope, service)?),
        transport_api_version: ApiVersion::V3.into(),
        buffer_flush_interval: config.buffer_flush_interval.map(duration),
        buffer_size_bytes: Some(config.buffer_size_bytes),
        filter_state_objects_to_log: strings(&config.filter_state_objects_to_log),
        grpc_stream_retry_policy: config.retry_policy.as_ref().map(retry_policy),
        ..Default::default()
    };
    let logger = OpenTelemetryAccessLogConfig {
        body: scalar("Body", &config.body)?,
        attributes: Some(attributes(&config.attributes)?),
        resource_attributes: Some(attributes(&config.resource_attributes)?),
        ..transport(scope, common)
    };
    let config_type = Some(ConfigType::TypedConfig(pack(&logger)));
    Ok(AccessLog { name: "envoy.access_loggers.open_telemetry".into(), filter: None, config_type })
}

/// Returns a logger that has only the settings of `common`, in the fields that the proxy has not deprecated.
fn transport(scope: &Scope<'_>, mut common: CommonGrpcAccessLogConfig) -> OpenTelemetryAccessLogConfig {
    if !gets_flat_telemetry_logger(scope.envoy_version) {
        return OpenTelemetryAccessLogConfig { common_config: Some(common), ..Default::default() };
    }
    if let Some(service) = &mut common.grpc_service {
        service.retry_policy = common.grpc_stream_retry_policy;
    }
    OpenTelemetryAccessLogConfig {
        grpc_service: common.grpc_service,
        log_name: common.log_name,
        buffer_flush_interval: common.buffer_flush_interval,
        buffer_size_bytes: common.buffer_size_bytes,
        filter_state_objects_to_log: common.filter_state_objects_to_log,
        ..Default::default()
    }
}

fn retry_policy(retries: &Retries) -> RetryPolicy {
    let seconds = |seconds| Duration { seconds, nanos: 0 };
    let retry_back_off = retries.retry_back_off.as_ref().map(|back_off| BackoffStrategy {
        base_interval: Some(back_off.base_interval.map_or(seconds(1), duration)),
        max_interval: Some(back_off.max_interval.map_or(seconds(30), duration)),
    });
    RetryPolicy { retry_back_off, num_retries: Some(retries.num_retries), ..Default::default() }
}

/// Converts attributes, in the order of their names.
fn attributes(attributes: &Opaque) -> Result<KeyValueList, String> {
    let mut values = Vec::new();
    for (key, value) in attributes.iter().flatten() {
        let key = key.to_string();
        values.push(KeyValue { value: scalar(&key, value)?, key, ..Default::default() });
    }
    Ok(KeyValueList { values })
}

fn scalar(name: &str, value: &Value) -> Result<Option<AnyValue>, String> {
    let value = match value {
        Value::Nil => return Ok(None),
        Value::Str(text) => any_value::Value::StringValue(text.to_string()),
        Value::Bool(flag) => any_value::Value::BoolValue(*flag),
        Value::Int(number) => any_value::Value::IntValue(*number),
        Value::Uint(number) => any_value::Value::IntValue(i64::try_from(*number).unwrap_or(i64::MAX)),
        Value::F32(number) => any_value::Value::DoubleValue((*number).into()),
        Value::F64(number) => any_value::Value::DoubleValue(*number),
        Value::Bytes(bytes) => any_value::Value::BytesValue(bytes.clone()),
        _ => return Err(format!("{name:?} must be a string, a number or a boolean")),
    };
    Ok(Some(AnyValue { value: Some(value) }))
}
