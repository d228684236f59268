//! Records as Consul's commands print them in JSON.
use anyhow::Result;
use proconsul_go_json::ClientRules;
use proconsul_msgpack::{Shaped, to_vec};
use serde::Serialize;
use serde_json::Value;

const RULES: ClientRules = ClientRules {
    kept: &[
        ("AclToken AclTokenListStub", "CreateIndex ModifyIndex AccessorID SecretID Description Local CreateTime Hash"),
        ("AclLink AclNodeIdentity AclPolicy AclPolicyListStub AclTemplatedPolicyVariables ExpandedTokenInfo", "*"),
        ("AclAuthMethod AclAuthMethodListStub", "Name Type Config CreateIndex ModifyIndex"),
        ("AclBindingRule", "ID Description AuthMethod Selector BindType BindName CreateIndex ModifyIndex"),
        ("AclRole", "ID Name Description Hash CreateIndex ModifyIndex"),
        ("AclServiceIdentity AclTemplatedPolicy", "ServiceName TemplateName"),
    ],
    leading: &[("AclToken AclTokenListStub", "CreateIndex ModifyIndex"), ("*", "MaxTokenTTL")],
    hidden: &[("AclToken", "ExpirationTTL"), ("AclTemplatedPolicy", "TemplateID")],
    as_text: &[("*", "MaxTokenTTL CreateTime ExpirationTime")],
};

/// Record that commands print.
pub(super) trait ApiJson: Serialize + Shaped + Sized {
    fn api_json(&self) -> Result<Value> {
        Ok(RULES.json(Self::shape, &to_vec(self)?)?)
    }
}

impl<T: Serialize + Shaped> ApiJson for T {}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::{Offset, Time};
    use proconsul_structs::acl::AclToken;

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
