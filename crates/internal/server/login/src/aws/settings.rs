//! `Config` of the method `aws-iam`.
use std::collections::BTreeMap;

use proconsul_msgpack::{GoStr, Value};
use proconsul_types::internal::GoQuoted;
use url::Url;

use crate::config;

pub(super) struct Settings {
    principals: Vec<String>,
    pub(super) with_details: bool,
    pub(super) tags: Vec<String>,
    pub(super) server_id: String,
    pub(super) retries: i64,
    pub(super) sts_endpoint: String,
    pub(super) iam_endpoint: String,
    pub(super) extra_headers: Vec<String>,
}

impl Settings {
    pub(super) fn decode(config: &BTreeMap<GoStr, Value>) -> Result<Self, String> {
        let settings = config::decode(config, |from| Self {
            principals: from.list("BoundIAMPrincipalARNs"),
            with_details: from.flag("EnableIAMEntityDetails"),
            tags: from.list("IAMEntityTags"),
            server_id: from.text("ServerIDHeaderValue"),
            retries: from.integer("MaxRetries"),
            sts_endpoint: from.text("STSEndpoint"),
            iam_endpoint: from.text("IAMEndpoint"),
            extra_headers: from.list("AllowedSTSHeaderValues"),
        })?;
        settings.check().map(|()| settings)
    }

    pub(super) fn trusts(&self, arn: &str) -> bool {
        self.principals
            .iter()
            .any(|bound| bound.strip_suffix('*').map_or(bound == arn, |prefix| arn.starts_with(prefix)))
    }

    fn check(&self) -> Result<(), String> {
        if self.principals.is_empty() {
            return Err("BoundIAMPrincipalARNs is required and must have at least 1 entry".into());
        }
        self.principals.iter().try_for_each(|arn| self.check_principal(arn))?;
        if !self.with_details && !self.tags.is_empty() {
            return Err("Must set EnableIAMEntityDetails=true to use IAMUserTags".into());
        }
        for (key, url) in [("STSEndpoint", &self.sts_endpoint), ("IAMEndpoint", &self.iam_endpoint)] {
            if !url.is_empty() {
                absolute_url(url).map_err(|error| format!("{key} is invalid: {error}"))?;
            }
        }
        Ok(())
    }

    fn check_principal(&self, arn: &str) -> Result<(), String> {
        match (arn.find('*'), &arn.splitn(6, ':').collect::<Vec<_>>()[..]) {
            (Some(_), _) if !self.with_details => {
                Err("Must set EnableIAMEntityDetails=true to use wildcards in BoundIAMPrincipalARNs".into())
            }
            (Some(at), _) if at + 1 != arn.len() => {
                Err("Only one wildcard is allowed at the end of the bound IAM principal ARN".into())
            }
            (_, ["arn", _, "iam" | "sts", _, _, _]) => Ok(()),
            _ => Err(format!("Invalid principal ARN: {}", GoQuoted(arn))),
        }
    }
}

pub(super) fn absolute_url(text: &str) -> Result<Url, String> {
    Url::parse(text).ok().filter(Url::has_host).ok_or_else(|| format!("url is invalid: {}", GoQuoted(text)))
}
