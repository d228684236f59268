//! Records as Consul's commands print them in JSON.
use anyhow::Result;
use proconsul_msgpack::{Shaped, Time, from_slice, to_vec};
use proconsul_structs::{
    GoDuration,
    acl::{
        AclAuthMethod, AclAuthMethodListStub, AclBindingRule, AclPolicy, AclPolicyListStub, AclRole, AclToken,
        AclTokenListStub, ExpandedTokenInfo,
    },
    json::{Form, from_wire, to_wire},
};
use serde::Serialize;
use serde_json::Value;

/// Record that commands print.
pub(super) trait ApiJson: Serialize + Shaped + Sized {
    /// Keys in the order of the output. One with `?` is left out while it is empty.
    const KEYS: &'static str;

    fn api_json(&self) -> Result<Value> {
        Ok(arranged(from_wire(Self::shape(), Form::Wire, &to_vec(self)?)?, Self::KEYS))
    }
}

macro_rules! keys {
    ($($($record:ty),+: $keys:literal;)*) => {$($(
        impl ApiJson for $record {
            const KEYS: &'static str = $keys;
        }
    )+)*};
}

keys! {
    AclToken, AclTokenListStub: "CreateIndex ModifyIndex AccessorID SecretID Description Policies? Roles? ServiceIdentities? \
        NodeIdentities? TemplatedPolicies? Local AuthMethod? ExpirationTime? CreateTime Hash";
    ExpandedTokenInfo: "ExpandedPolicies ExpandedRoles NamespaceDefaultPolicyIDs NamespaceDefaultRoleIDs \
        AgentACLDefaultPolicy AgentACLDownPolicy ResolvedByAgent";
    AclPolicy, AclPolicyListStub: "ID Name Description Rules Datacenters Hash CreateIndex ModifyIndex";
    AclRole: "ID Name Description Policies? ServiceIdentities? NodeIdentities? TemplatedPolicies? Hash CreateIndex ModifyIndex";
    AclAuthMethod, AclAuthMethodListStub: "MaxTokenTTL? Name Type DisplayName? Description? TokenLocality? Config \
        CreateIndex ModifyIndex";
    AclBindingRule: "ID Description AuthMethod Selector BindType BindName BindVars? CreateIndex ModifyIndex";
}

/// Keeps these keys of an object, or of each in a list.
fn arranged(mut value: Value, keys: &str) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(|item| arranged(item, keys)).collect(),
        Value::Object(_) => keys.split(' ').filter_map(|key| take(&mut value, key)).collect(),
        _ => value,
    }
}

fn take<'k>(object: &mut Value, marked: &'k str) -> Option<(&'k str, Value)> {
    let key = marked.trim_end_matches('?');
    let value = object.get_mut(key)?.take();
    let is_empty = value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty);
    let value = match key {
        _ if is_empty && key != marked => return None,
        "MaxTokenTTL" => GoDuration(value.as_i64().filter(|nanos| *nanos != 0)?).to_string().into(),
        "CreateTime" | "ExpirationTime" => time_text(&value).map_or(value, Value::from),
        "Policies" | "Roles" => arranged(value, "ID Name"),
        "ServiceIdentities" => arranged(value, "ServiceName Datacenters?"),
        "NodeIdentities" => arranged(value, "NodeName Datacenter"),
        "TemplatedPolicies" => arranged(value, "TemplateName TemplateVariables? Datacenters?"),
        "ExpandedPolicies" => arranged(value, AclPolicy::KEYS),
        "ExpandedRoles" => arranged(value, AclRole::KEYS),
        "Config" => untyped(value),
        _ => value,
    };
    Some((key, value))
}

/// Time in RFC 3339. The lossless form has bytes for a local zone without an offset, in which most of Consul's servers run.
fn time_text(time: &Value) -> Option<String> {
    Some(from_slice::<Time>(&to_wire(Time::shape(), Form::Wire, time).ok()?).ok()?.to_string())
}

/// Sorts keys and drops fractions of zero, as Go does with values that have no type.
fn untyped(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(untyped).collect(),
        Value::Object(mut fields) => {
            fields.sort_keys();
            fields.into_iter().map(|(key, field)| (key, untyped(field))).collect()
        }
        Value::Number(ref number) => {
            number.to_string().strip_suffix(".0").and_then(|whole| whole.parse().ok()).unwrap_or(value)
        }
        _ => value,
    }
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::Offset;

    use super::*;

    #[test]
    fn a_token_has_consuls_keys_and_readable_times() {
        let create_time = Time::from_unix(0, 0).with_offset(Offset::East(0));
        let token = AclToken { create_time, roles: Some(Vec::new()), ..AclToken::default() };
        let expected = concat!(
            r#"{"CreateIndex":0,"ModifyIndex":0,"AccessorID":"","SecretID":"","Description":"","#,
            r#""Local":false,"CreateTime":"1970-01-01T00:00:00Z","Hash":null}"#
        );
        assert_eq!(token.api_json().unwrap().to_string(), expected);
    }
}
