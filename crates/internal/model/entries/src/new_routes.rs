//! Refuses the new routes that Envoy would certainly reject.
//!
//! A proxy omits such a route, so its requests would reach the destination of a later route. The check is not part of
//! [`validate`](crate::validate()), because Consul stores these routes: an entry that already has one must still load, replicate and
//! accept other changes.
use proconsul_bexpr::GoRegex;
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    List, Map,
    config_entry::{
        ConfigEntry, HttpHeaderMatchType, HttpPathMatchType, HttpQueryMatchType, HttpRouteRule, ServiceRoute,
    },
};

use crate::refusal::{Verdict, items, quoted, refusal, require};

/// Envoy's limit for the name of a query parameter in a route.
pub const PARAMETER_NAME_BYTES_MAX: usize = 1024;

/// Checks the routes of a `service-router` or an `http-route` that the `stored` entry of the same name lacks.
///
/// # Errors
/// Envoy would reject one of them. What only some versions of Envoy reject passes.
pub fn check_new_routes(entry: &ConfigEntry, stored: Option<&ConfigEntry>) -> Verdict {
    match (entry, stored) {
        (ConfigEntry::ServiceRouter(new), Some(ConfigEntry::ServiceRouter(old))) => {
            each_new("Route", &new.routes, items(&old.routes), route)
        }
        (ConfigEntry::ServiceRouter(new), _) => each_new("Route", &new.routes, &[], route),
        (ConfigEntry::HttpRoute(new), Some(ConfigEntry::HttpRoute(old))) => {
            each_new("Rule", &new.rules, items(&old.rules), rule)
        }
        (ConfigEntry::HttpRoute(new), _) => each_new("Rule", &new.rules, &[], rule),
        _ => Ok(()),
    }
}

fn each_new<T: PartialEq>(noun: &str, new: &List<T>, stored: &[T], check: fn(&T) -> Verdict) -> Verdict {
    for (position, route) in items(new).iter().enumerate() {
        if let Err(fault) = check(route)
            && !stored.contains(route)
        {
            return Err(refusal!("{noun}[{position}] would be rejected by Envoy: {fault}"));
        }
    }
    Ok(())
}

fn route(route: &ServiceRoute) -> Verdict {
    if let Some(http) = route.matching.as_ref().and_then(|matching| matching.http.as_ref()) {
        pattern(&http.path_regex)?;
        items(&http.header).iter().try_for_each(|it| header_text(&it.name).and_then(|()| pattern(&it.regex)))?;
        items(&http.query_param).iter().try_for_each(|it| parameter(&it.name).and_then(|()| pattern(&it.regex)))?;
    }
    let Some(to) = &route.destination else { return Ok(()) };
    header_text(&to.prefix_rewrite)?;
    to.request_headers.iter().chain(&to.response_headers).try_for_each(|it| changes([&it.add, &it.set], &it.remove))
}

fn rule(rule: &HttpRouteRule) -> Verdict {
    let pattern_if = |is_regex, value| if is_regex { pattern(value) } else { Ok(()) };
    for request in items(&rule.matches) {
        pattern_if(request.path.matching == HttpPathMatchType::RegularExpression, &request.path.value)?;
        for header in items(&request.headers) {
            header_text(&header.name)?;
            pattern_if(header.matching == HttpHeaderMatchType::RegularExpression, &header.value)?;
        }
        for query in items(&request.query) {
            parameter(&query.name)?;
            pattern_if(query.matching == HttpQueryMatchType::RegularExpression, &query.value)?;
        }
    }
    let of_services = items(&rule.services).iter().map(|service| (&service.filters, &service.response_filters));
    for (request, response) in of_services.chain([(&rule.filters, &rule.response_filters)]) {
        request.url_rewrite.iter().try_for_each(|rewrite| header_text(&rewrite.path))?;
        let mut filters = items(&request.headers).iter().chain(items(&response.headers));
        filters.try_for_each(|it| changes([&it.add, &it.set], &it.remove))?;
    }
    Ok(())
}

fn pattern(pattern: &GoStr) -> Verdict {
    // Envoy's RE2 has Go's syntax, and also `\C` for any byte.
    let has_any_byte = pattern.windows(2).any(|pair| pair == br"\C");
    match GoRegex::check(pattern) {
        Err(error) if !has_any_byte => Err(refusal!("{} is no regular expression of RE2: {error}", quoted(pattern))),
        _ => Ok(()),
    }
}

fn parameter(name: &GoStr) -> Verdict {
    require!(
        name.len() <= PARAMETER_NAME_BYTES_MAX,
        "the name of a query parameter has more than {PARAMETER_NAME_BYTES_MAX} bytes"
    );
    Ok(())
}

fn header_text(text: &GoStr) -> Verdict {
    require!(is_header_text(text), "remove the line break or zero byte from {}", quoted(text));
    Ok(())
}

fn is_header_text(text: &GoStr) -> bool {
    !text.iter().any(|byte| b"\0\r\n".contains(byte))
}

/// Checks changes of headers. No error repeats a value, which may be a secret.
fn changes(written: [&Map<GoStr>; 2], removed: &List<GoStr>) -> Verdict {
    let written = || written.into_iter().flatten().flatten();
    for name in written().map(|(name, _)| name).chain(items(removed)) {
        let is_reserved = name.is_empty() || name.starts_with(b":") || name.eq_ignore_ascii_case(b"host");
        require!(!is_reserved, "a route cannot change the header {}: remove that change", quoted(name));
        header_text(name)?;
    }
    for (name, value) in written() {
        require!(is_header_text(value), "remove the line break or zero byte from the value of {}", quoted(name));
        // Two or more may enclose a command, and each version of Envoy knows more commands.
        let has_lone_percent = value.split(|byte| *byte == b'%').count() == 2;
        require!(!has_lone_percent, "write the % in the value of {} as %%", quoted(name));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn entry(kind: &str, routes: &[&Value]) -> ConfigEntry {
        let key = if kind == "service-router" { "Routes" } else { "Rules" };
        crate::from_document(&serde_json::from_value(json!({"Kind": kind, "Name": "web", key: routes})).unwrap())
            .unwrap()
    }

    #[test]
    fn a_route_that_envoy_rejects_is_refused_unless_it_is_stored() {
        let matching = |http| ("service-router", json!({"Match": {"HTTP": http}}));
        let setting = |set| ("service-router", json!({"Destination": {"ResponseHeaders": {"Set": set}}}));
        let rule = |request| ("http-route", json!({"Matches": [request]}));
        for ((kind, route), fault) in [
            (matching(json!({"PathRegex": "/(a"})), Some("no regular expression")),
            (matching(json!({"Header": [{"Name": "a", "Regex": "(?!b)"}]})), Some("no regular expression")),
            (matching(json!({"Header": [{"Name": "a\n", "Present": true}]})), Some("line break")),
            (matching(json!({"QueryParam": [{"Name": "a".repeat(1025), "Present": true}]})), Some("1024 bytes")),
            (setting(json!({"Host": "a"})), Some("cannot change")),
            (setting(json!({"a": "100%"})), Some("as %%")),
            (rule(json!({"Path": {"Match": "regex", "Value": "*"}})), Some("no regular expression")),
            (rule(json!({"Query": [{"Match": "regex", "Name": "a", "Value": "["}]})), Some("no regular expression")),
            (("http-route", json!({"Filters": {"URLRewrite": {"Path": "/\r"}}})), Some("line break")),
            (matching(json!({"PathRegex": r"/\C\pL{20}", "Header": [{"Name": ":authority", "Regex": ".*"}]})), None),
            (setting(json!({"a": "100%%", "b": "%A_NEWER_COMMAND%"})), None),
            (rule(json!({"Path": {"Match": "prefix", "Value": "/("}})), None),
        ] {
            let changed = entry(kind, &[&json!({}), &route]);
            let refusal = check_new_routes(&changed, None).err().map(|text| text.to_string());
            assert_eq!(refusal.is_some(), fault.is_some(), "{route}: {refusal:?}");
            assert!(
                refusal.iter().zip(fault).all(|(text, part)| text.contains("[1]") && text.contains(part)),
                "{refusal:?}"
            );
            check_new_routes(&changed, Some(&entry(kind, &[&route]))).unwrap();
        }
    }
}
