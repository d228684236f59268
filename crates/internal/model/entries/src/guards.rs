//! Finds the *guards* in config entries: settings that admit a request only after an authentication or authorization check.
//!
//! An API gateway cannot enforce `ExtAuthz`, `ExtProc` or `JWT`. A write with one of them is refused. An entry that is stored already, or
//! that comes from a snapshot, a Consul leader or the primary datacenter, denies the requests that the guard covers. The functions here
//! return a guard's path, such as `Filters.ExtAuthz`. A setting that only turns a guard off does not count as a guard.
use proconsul_msgpack::{Rest, Value, Verbatim};
use proconsul_structs::{
    config_entry::{ApiGateway, ApiGatewayListener, ConfigEntry, HttpFilters, HttpRouteRule},
    intention::Intention,
    proxy::EnvoyExtension,
};
use proconsul_types::internal::intention::is_inbound_callout;

use crate::refusal::items;

/// Returns true if the intention's entry has a `JWT`. Only an HTTP request can carry a token, so the intention allows no connection.
pub fn needs_token(intention: &Intention) -> bool {
    intention.jwt.as_ref().is_some_and(|jwt| !items(&jwt.providers).is_empty())
}

/// Returns true for a required extension that has an external service decide on the inbound traffic of this type of proxy.
pub fn is_required_callout(extension: &EnvoyExtension, proxy_type: &str) -> bool {
    let argument = |name: &str| {
        let (_, value) =
            extension.arguments.iter().flatten().find(|(key, _)| key.eq_ignore_ascii_case(name.as_bytes()))?;
        value.as_str()
    };
    extension.required && is_inbound_callout(&extension.name, proxy_type, argument)
}

/// Returns the first guard of an entry that no proxy can enforce.
pub fn of_entry(entry: &ConfigEntry) -> Option<String> {
    match entry {
        ConfigEntry::ApiGateway(gateway) => {
            of_gateway(gateway).or_else(|| first_in("Listeners", items(&gateway.listeners), of_listener))
        }
        ConfigEntry::HttpRoute(route) => first_in("Rules", items(&route.rules), of_rule),
        _ => None,
    }
}

/// Returns the guard that covers all listeners of a gateway.
pub fn of_gateway(gateway: &ApiGateway) -> Option<String> {
    callout(&gateway.rest).map(str::to_owned)
}

/// Returns the guard that covers all routes of a listener.
pub fn of_listener(listener: &ApiGatewayListener) -> Option<String> {
    [("Override", &listener.overriding), ("Default", &listener.default)].into_iter().find_map(|(name, policy)| {
        let jwt = policy.as_ref()?.jwt.as_ref()?;
        jwt.rest.values().any(is_set).then(|| format!("{name}.JWT"))
    })
}

/// Returns the guard of a rule, or of one of its services.
pub fn of_rule(rule: &HttpRouteRule) -> Option<String> {
    of_filters(&rule.filters).or_else(|| first_in("Services", items(&rule.services), |it| of_filters(&it.filters)))
}

fn first_in<T>(list: &str, parts: &[T], guard: impl Fn(&T) -> Option<String>) -> Option<String> {
    parts.iter().enumerate().find_map(|(position, part)| Some(format!("{list}[{position}].{}", guard(part)?)))
}

fn of_filters(filters: &HttpFilters) -> Option<String> {
    let has_jwt = filters.jwt.as_ref().is_some_and(|jwt| jwt.rest.values().any(is_set));
    callout(&filters.rest).or(has_jwt.then_some("JWT")).map(|name| format!("Filters.{name}"))
}

/// Returns the name of the newer field that asks for an external service.
fn callout(fields: &Rest) -> Option<&'static str> {
    fields.iter().filter(|(_, value)| is_set(value)).find_map(|(key, value)| {
        if key.eq_ignore_ascii_case(b"ExtAuthz") {
            return Some("ExtAuthz");
        }
        (key.eq_ignore_ascii_case(b"ExtProc") && !disables_processing(value)).then_some("ExtProc")
    })
}

fn disables_processing(filters: &Verbatim) -> bool {
    let is_disabled = |filter: &Value| match filter {
        Value::Map(fields) => fields.iter().any(|(key, mode)| key == "Mode" && mode.as_str() == Some("disabled")),
        _ => false,
    };
    matches!(filters.value(), Ok(Value::List(filters)) if filters.iter().all(is_disabled))
}

/// Returns true unless the value is empty or false throughout. A value that cannot be read counts as set.
fn is_set(value: &Verbatim) -> bool {
    fn is_empty(value: &Value) -> bool {
        match value {
            Value::Map(fields) => fields.iter().all(|(_, field)| is_empty(field)),
            Value::List(list) => list.is_empty(),
            other => matches!(other, Value::Nil | Value::Bool(false)),
        }
    }
    !value.value().is_ok_and(|value| is_empty(&value))
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::{from_slice, to_vec};
    use proconsul_structs::config_entry::HttpRoute;
    use serde_json::{Value, json};

    use super::*;

    fn gateway(authorization: &Value, policy: &str, jwt: &Value) -> ConfigEntry {
        let listeners = json!([
            {"Name": "a", "Port": 1, "Protocol": "tcp"},
            {"Name": "b", "Port": 2, "Protocol": "http", policy: {"JWT": jwt}},
        ]);
        let fields = json!({"Name": "edge", "ExtAuthz": authorization, "Listeners": listeners});
        from_slice::<ApiGateway>(&to_vec(&fields).unwrap()).unwrap().into()
    }

    fn route(rule: &Value) -> ConfigEntry {
        from_slice::<HttpRoute>(&to_vec(&json!({"Name": "shop", "Rules": [{}, rule]})).unwrap()).unwrap().into()
    }

    #[track_caller]
    fn is_refused_for(entry: &ConfigEntry, path: Option<String>) {
        assert_eq!(of_entry(entry), path);
        match path {
            Some(path) => assert!(crate::validate(entry).unwrap_err().to_string().contains(&path)),
            None => assert_eq!(crate::validate(entry), Ok(())),
        }
    }

    #[test]
    fn a_guard_of_a_rule_or_of_its_service_is_refused_unless_it_is_turned_off() {
        for (name, value, is_guard) in [
            ("ExtAuthz", json!({"Enabled": true}), true),
            ("ExtAuthz", json!({"Enabled": false}), false),
            ("ExtProc", json!([{"Mode": "disabled"}, {"Mode": "override"}]), true),
            ("ExtProc", json!([{}]), true),
            ("ExtProc", json!([{"Mode": "disabled", "StatPrefix": "a"}]), false),
            ("ExtProc", json!([]), false),
            ("JWT", json!({"Providers": [{"Name": "sso"}]}), true),
            ("JWT", json!({"Providers": null}), false),
        ] {
            let part = json!({"Filters": {name: value}});
            is_refused_for(&route(&part), is_guard.then(|| format!("Rules[1].Filters.{name}")));
            let path = is_guard.then(|| format!("Rules[1].Services[0].Filters.{name}"));
            is_refused_for(&route(&json!({"Services": [part]})), path);
        }
    }

    #[test]
    fn a_guard_of_a_gateway_or_listener_is_refused_unless_it_is_turned_off() {
        let jwt = json!({"Providers": [{"Name": "sso"}]});
        for (entry, path) in [
            (gateway(&json!({"Enabled": true}), "Default", &Value::Null), Some("ExtAuthz")),
            (gateway(&Value::Null, "Default", &jwt), Some("Listeners[1].Default.JWT")),
            (gateway(&Value::Null, "Override", &jwt), Some("Listeners[1].Override.JWT")),
            (gateway(&json!({"Enabled": false}), "Default", &json!({})), None),
        ] {
            is_refused_for(&entry, path.map(str::to_owned));
        }
    }
}
