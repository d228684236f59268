//! `service-defaults` and `proxy-defaults`.
use std::collections::HashSet;

use proconsul_msgpack::Value;
use proconsul_state::entry_rules::meta_faults;
use proconsul_structs::{
    __private::entry_fields::{ENFORCING_GATEWAY_FAILURE, LIMITS_HEALTH_CHECK},
    config_entry::{
        DestinationConfig, FailoverMode, PassiveHealthCheck, ProxyDefaults, ServiceDefaults, UpstreamConfig,
        UpstreamConfiguration, UpstreamLimits,
    },
    proxy::{AccessLogsConfig, LogSink, MutualTlsMode},
};

use super::{PROTOCOLS, is_port, meta, named, resolver};
use crate::{
    extensions,
    refusal::{Faults, Verdict, Within, count_set, is_one_of, items, quoted_word, require},
    syntax,
};

const BALANCES: [&str; 2] = ["", "exact_balance"];
const SOCKET_DIR: &str = "envoy_hcp_metrics_bind_socket_dir";
const SOCKET_DIR_BYTES_MAX: usize = 70;

pub(super) fn of_service(entry: &ServiceDefaults) -> Verdict {
    named(&entry.name)?;
    require!(entry.name != "*", "service-defaults name must be the name of a service, and not a wildcard");
    let mut faults = Faults(meta_faults(&entry.meta).collect());
    let ServiceDefaults { balance_inbound_connections: balance, protocol, .. } = entry;
    faults.require(
        is_one_of(balance, &BALANCES),
        format_args!("invalid value for balance_inbound_connections: {balance}"),
    );
    faults.require(
        protocol.is_empty() || is_one_of(protocol, &PROTOCOLS),
        format_args!("invalid value for protocol: {protocol}"),
    );
    match (&entry.upstream_config, &entry.destination) {
        (Some(_), Some(_)) => {
            faults.0.push("UpstreamConfig and Destination are mutually exclusive for service defaults".into());
            return faults.verdict();
        }
        (Some(config), None) => upstreams(config, &mut faults),
        (None, Some(config)) => destination(config, &mut faults),
        (None, None) => {}
    }
    mutual_tls(&entry.mutual_tls_mode)?;
    faults.require(
        entry.rate_limits.is_none(),
        "invalid rate_limits config. Rate limiting is a consul enterprise feature",
    );
    faults.0.extend(extensions::faults(&entry.envoy_extensions).0);
    faults.verdict()
}

pub(super) fn of_proxies(entry: &ProxyDefaults) -> Verdict {
    access_logs(&entry.access_logs)?;
    meta(&entry.meta)?;
    if let Some(Value::Str(path)) = entry.config.as_ref().and_then(|config| config.get(SOCKET_DIR.as_bytes())) {
        let length = path.len();
        require!(
            length <= SOCKET_DIR_BYTES_MAX,
            "Config: {SOCKET_DIR} length {length} exceeds max {SOCKET_DIR_BYTES_MAX}"
        );
    }
    extensions::faults(&entry.envoy_extensions).verdict()?;
    require!(
        entry.failover_policy.iter().all(|policy| FailoverMode::KNOWN.contains(&policy.mode)),
        "Failover-policy mode must be one of '', 'sequential', or 'order-by-locality'"
    );
    entry.prioritize_by_locality.iter().try_for_each(resolver::locality)?;
    mutual_tls(&entry.mutual_tls_mode)
}

fn mutual_tls(mode: &MutualTlsMode) -> Verdict {
    require!(
        MutualTlsMode::KNOWN.contains(mode),
        r#"Invalid MutualTLSMode {}. Must be one of "", "strict", or "permissive"."#,
        quoted_word(mode)
    );
    Ok(())
}

fn upstreams(config: &UpstreamConfiguration, faults: &mut Faults) {
    for one in items(&config.overrides) {
        let peer = if one.name.is_empty() { &one.name } else { &one.peer };
        faults.add(upstream_override(one).within(format_args!("error in upstream override for {}:{peer}: ", one.name)));
    }
    faults.add(config.defaults.iter().try_for_each(upstream_defaults).within("error in upstream defaults: "));
}

fn upstream_override(config: &UpstreamConfig) -> Verdict {
    named(&config.name)?;
    require!(config.name != "*", "Wildcard name is not supported");
    upstream(config)
}

fn upstream_defaults(config: &UpstreamConfig) -> Verdict {
    require!(config.name.is_empty(), "Name must be empty");
    upstream(config)
}

fn upstream(config: &UpstreamConfig) -> Verdict {
    let (mut faults, balance) = (Faults::default(), &config.balance_outbound_connections);
    faults.add(config.passive_health_check.iter().try_for_each(passive_check).within("passive health check "));
    faults.add(config.limits.iter().try_for_each(limits));
    faults.require(
        is_one_of(balance, &BALANCES),
        format_args!("invalid value for balance_outbound_connections: {balance}"),
    );
    faults.verdict()
}

fn passive_check(check: &PassiveHealthCheck) -> Verdict {
    require!(check.interval.0 >= 0, "interval cannot be negative");
    let shares = [
        ("enforcing_consecutive_5xx", check.enforcing_consecutive_5xx),
        ("max_ejection_percent", check.max_ejection_percent),
        ("enforcing_consecutive_gateway_failure", ENFORCING_GATEWAY_FAILURE.get(&check.rest)),
    ];
    for (name, share) in shares {
        require!(share.unwrap_or(0) <= 100, "{name} must be a percentage between 0 and 100");
    }
    require!(check.base_ejection_time.unwrap_or_default().0 >= 0, "base_ejection_time cannot be negative");
    Ok(())
}

pub(super) fn limits(limits: &UpstreamLimits) -> Verdict {
    for (name, limit) in [
        ("connections", limits.max_connections),
        ("pending requests", limits.max_pending_requests),
        ("concurrent requests", limits.max_concurrent_requests),
    ] {
        require!(limit.unwrap_or(0) >= 0, "max {name} cannot be negative");
    }
    LIMITS_HEALTH_CHECK.get(&limits.rest).iter().try_for_each(passive_check).within("passive health check ")
}

fn destination(DestinationConfig { addresses, port, .. }: &DestinationConfig, faults: &mut Faults) {
    faults.require(!items(addresses).is_empty(), "Destination must contain at least one valid address");
    let mut seen = HashSet::new();
    for address in items(addresses) {
        let is_new = seen.insert(address);
        faults.require(is_new, format_args!("Duplicate address '{address}' is not allowed"));
        // Every IP address is a domain name too, by these rules.
        faults.require(
            !is_new || syntax::is_domain_name(address) && !address.contains(&b'*'),
            format_args!(
                "Destination address '{address}' is invalid Could not validate address {address} as an IP or Hostname"
            ),
        );
    }
    faults.require(is_port(*port), format_args!("Invalid Port number {port}"));
}

fn access_logs(logs: &AccessLogsConfig) -> Verdict {
    let to_file = logs.sink == LogSink::File;
    require!(LogSink::KNOWN.contains(&logs.sink), "invalid access log type: {}", logs.sink);
    require!(!to_file || !logs.path.is_empty(), "path must be specified when using file type access logs");
    require!(
        count_set(&[&logs.json_format, &logs.text_format]) < 2,
        "cannot specify both access log JSONFormat and TextFormat"
    );
    require!(to_file || logs.path.is_empty(), "path is only valid for file type access logs");
    if logs.json_format.is_empty() {
        return Ok(());
    }
    syntax::json::check(&logs.json_format).within("invalid access log json for JSON format: ")
}
