//! `builtin/lua` and `builtin/wasm`: the proxy runs a program of the service's owner.
use proconsul_entries::extensions::{
    Lua,
    wasm::{Code, Plugin, Retries, Wasm},
};
use proconsul_envoy::{
    core::{AsyncDataSource, BackoffStrategy, RemoteDataSource, RetryPolicy, async_data_source::Specifier},
    envoy::extensions::wasm::v3::{
        CapabilityRestrictionConfig, EnvironmentVariables, FailurePolicy, PluginConfig, SanitizationConfig, VmConfig,
        plugin_config::Vm,
    },
    http_filters, network_filters, pack,
};
use proconsul_msgpack::GoStr;
use proconsul_structs::service::ServiceKind;
use prost::Message;
use prost_types::{Any, Duration};

use super::{
    Faults, Scope,
    callout::parse_duration,
    filters::{NewFilter, Placement, edit_manager, insert_before_router},
};
use crate::translate::{
    Messages,
    deprecated::gets_successors,
    listeners::network_filter,
    proxying::http_filter,
    values::{file, http_uri, inline, non_empty, strings},
};

/// Inserts the script into every HTTP connection manager of one direction.
pub(super) fn lua(scope: &Scope<'_>, arguments: &Lua, messages: &mut Messages) -> Result<(), Faults> {
    let kind = if arguments.proxy_type == "api-gateway" { ServiceKind::ApiGateway } else { ServiceKind::ConnectProxy };
    if scope.kind == kind {
        let default_source_code = Some(inline(arguments.script.to_string()));
        let script = http_filters::lua::v3::Lua { default_source_code, ..Default::default() };
        let filter = http_filter("envoy.filters.http.lua", pack(&script));
        for (_, chain) in scope.chains(&mut messages.listeners, arguments.listener == "inbound") {
            edit_manager(chain, |manager| insert_before_router(manager, &filter));
        }
    }
    Ok(())
}

/// Inserts the plugin if its protocol is the protocol that the service's entries set. Unless the extension is `required`, traffic passes
/// when the plugin fails.
pub(super) fn wasm(scope: &Scope<'_>, arguments: &Wasm, required: bool, messages: &mut Messages) -> Result<(), Faults> {
    if arguments.protocol != scope.protocol_name {
        return Ok(());
    }
    let filter = plugin(scope, &arguments.plugin_config, required).map(Some).map(|config| {
        if scope.protocol.is_http() {
            NewFilter::Http(http_filter("envoy.filters.http.wasm", pack(&http_filters::wasm::v3::Wasm { config })))
        } else {
            let config = pack(&network_filters::wasm::v3::Wasm { config });
            NewFilter::Network(network_filter("envoy.filters.network.wasm", config))
        }
    });
    scope.insert(&mut messages.listeners, arguments.listener_type == "inbound", filter, Placement::default())
}

fn plugin(scope: &Scope<'_>, plugin: &Plugin, required: bool) -> Result<PluginConfig, String> {
    let machine = &plugin.vm_config;
    let variables = machine.environment_variables.key_values.iter().flatten();
    let environment = EnvironmentVariables {
        host_env_keys: strings(&machine.environment_variables.host_env_keys),
        key_values: variables.map(|(key, value)| (key.to_string(), value.to_string())).collect(),
    };
    let capabilities = plugin.capability_restriction_configuration.allowed_capabilities.iter().flatten();
    let restrictions = CapabilityRestrictionConfig {
        allowed_capabilities: capabilities.map(|(name, _)| (name.to_string(), SanitizationConfig {})).collect(),
    };
    let machine = VmConfig {
        vm_id: machine.vm_id.to_string(),
        runtime: format!("envoy.wasm.runtime.{}", non_empty(&machine.runtime).as_deref().unwrap_or("v8")),
        code: Some(AsyncDataSource { specifier: Some(code(scope, &machine.code)?) }),
        configuration: text(&machine.configuration),
        environment_variables: (environment != EnvironmentVariables::default()).then_some(environment),
        ..Default::default()
    };
    let has_policy = gets_successors(scope.envoy_version);
    let policy = if has_policy && !required { FailurePolicy::FailOpen } else { FailurePolicy::Unspecified };
    Ok(PluginConfig {
        name: plugin.name.to_string(),
        root_id: plugin.root_id.to_string(),
        vm: Some(Vm::VmConfig(machine)),
        configuration: text(&plugin.configuration),
        capability_restriction_config: (!restrictions.allowed_capabilities.is_empty()).then_some(restrictions),
        fail_open: !has_policy && !required,
        failure_policy: policy.into(),
        ..Default::default()
    })
}

fn code(scope: &Scope<'_>, Code { local, remote }: &Code) -> Result<Specifier, String> {
    if let Some(path) = non_empty(&local.filename) {
        return Ok(Specifier::Local(file(path)));
    }
    let source = &remote.http_uri;
    let cluster = scope.cluster_of(&source.service).ok_or_else(|| {
        format!(
            "failed to encode Envoy Wasm plugin configuration: failed to encode async data source configuration: \
             no upstream found for remote service {:?}",
            source.service.name
        )
    })?;
    let timeout = whole_seconds(&source.timeout).unwrap_or(Duration { seconds: 1, nanos: 0 });
    Ok(Specifier::Remote(RemoteDataSource {
        http_uri: Some(http_uri(source.uri.to_string(), cluster.into(), Some(timeout))),
        sha256: remote.sha256.to_string(),
        retry_policy: retry_policy(&remote.retry_policy),
    }))
}

fn retry_policy(Retries { retry_back_off: intervals, num_retries }: &Retries) -> Option<RetryPolicy> {
    let back_off = BackoffStrategy {
        base_interval: whole_seconds(&intervals.base_interval),
        max_interval: whole_seconds(&intervals.max_interval),
    };
    let policy = RetryPolicy {
        num_retries: (*num_retries > 0).then(|| u32::try_from(*num_retries).unwrap_or(u32::MAX)),
        retry_back_off: (back_off != BackoffStrategy::default()).then_some(back_off),
        ..Default::default()
    };
    (policy != RetryPolicy::default()).then_some(policy)
}

/// Reads a positive duration. Like Consul it drops the fraction of a second, but not if that leaves zero, which Envoy rejects.
fn whole_seconds(text: &GoStr) -> Option<Duration> {
    match parse_duration(text)? {
        Duration { seconds: seconds @ 1.., .. } => Some(Duration { seconds, nanos: 0 }),
        fraction => (fraction.nanos > 0).then_some(fraction),
    }
}

fn text(text: &GoStr) -> Option<Any> {
    let type_url = "type.googleapis.com/google.protobuf.StringValue".into();
    non_empty(text).map(|text| Any { type_url, value: text.encode_to_vec() })
}
