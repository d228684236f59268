//! Bearer tokens for the auth method `aws-iam`: a request to STS, signed with Signature Version 4, which the servers send.
use std::{collections::BTreeMap, time::SystemTime};

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::Args;
use proconsul_discover::{
    Environment,
    aws::{Credentials, Partition, Post, configured_region, find_credentials},
};
use proconsul_structs::Token;
use serde_json::{Value, json};

use crate::{
    api::{Client, Request, Settings},
    rpc::secret,
};

const CALLER_IDENTITY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

#[derive(Debug, Args)]
#[command(next_display_order = 100)]
pub(super) struct Flags {
    /// For aws-iam: sign the bearer token with AWS credentials from the flags, the environment, ~/.aws, the container or the instance.
    #[arg(long)]
    pub(super) aws_auto_bearer_token: bool,
    /// Add a signed request for the caller's IAM role or user, for methods with EnableIAMEntityDetails.
    #[arg(long)]
    aws_include_entity: bool,
    /// URL of STS. Default: the region's.
    #[arg(long, value_name = "URL")]
    aws_sts_endpoint: Option<String>,
    /// Region to sign for. Default: AWS_REGION, or the profile's.
    #[arg(long, value_name = "NAME")]
    aws_region: Option<String>,
    /// The auth method's ServerIDHeaderValue, which keeps the token from being used at another cluster.
    #[arg(long, value_name = "TEXT")]
    aws_server_id_header_value: Option<String>,
    /// ID of an access key.
    #[arg(long, value_name = "ID")]
    aws_access_key_id: Option<String>,
    /// Secret of the access key.
    #[arg(long, value_name = "SECRET", value_parser = secret)]
    aws_secret_access_key: Option<Token>,
    /// Session token of a temporary access key.
    #[arg(long, value_name = "SECRET", value_parser = secret)]
    aws_session_token: Option<Token>,
}

impl Flags {
    pub(super) fn check(&self) -> Result<()> {
        let (has_id, has_secret) = (self.aws_access_key_id.is_some(), self.aws_secret_access_key.is_some());
        let texts = [&self.aws_sts_endpoint, &self.aws_region, &self.aws_server_id_header_value];
        let has_session = self.aws_session_token.is_some();
        let has_any =
            self.aws_include_entity || has_id || has_secret || has_session || texts.iter().any(|it| it.is_some());
        ensure!(self.aws_auto_bearer_token || !has_any, "Missing '-aws-auto-bearer-token' flag");
        ensure!(has_secret || !has_id, "Missing '-aws-secret-access-key' flag");
        ensure!(has_id || !has_secret, "Missing '-aws-access-key-id' flag");
        ensure!(has_id || !has_session, "Missing '-aws-access-key-id' and '-aws-secret-access-key' flags");
        Ok(())
    }

    pub(super) async fn bearer_token(&self) -> Result<String> {
        let environment = Environment::of_process();
        let region = match self.aws_region.clone() {
            Some(region) => region,
            None => configured_region(&environment).await?.context("AWS region not found")?,
        };
        let credentials = match self.credentials() {
            Some(credentials) => credentials,
            None => find_credentials(&environment, &region).await?,
        };
        let Partition { domain, iam_host, iam_region, .. } = Partition::of(&region);
        let url = match self.aws_sts_endpoint.as_deref().map(|url| url.trim_end_matches('/')) {
            Some(url) if url.contains("://") => format!("{url}/"),
            Some(host) => format!("https://{host}/"),
            None => format!("https://sts.{region}.{domain}/"),
        };
        let server_id = self.aws_server_id_header_value.clone().map(|value| ("X-Consul-Iam-Serverid", value));
        let headers = BTreeMap::from_iter(server_id);
        let mut sts = Post::new(url, "sts", &region, CALLER_IDENTITY.to_owned(), headers);
        if self.aws_include_entity {
            let body = entity_form(&caller(&sts, &credentials).await?)?;
            let (url, headers) = (format!("https://{iam_host}/"), sts.headers.clone());
            let iam = Post::new(url, "iam", iam_region, body, headers);
            sts.headers.extend([
                ("X-Consul-Iam-Getentity-Method", "POST".to_owned()),
                ("X-Consul-Iam-Getentity-Headers", as_json(iam.signed(&credentials, SystemTime::now()).await?)),
                ("X-Consul-Iam-Getentity-Url", iam.url),
                ("X-Consul-Iam-Getentity-Body", iam.body),
            ]);
        }
        let token = json!({
            "iam_http_request_method": "POST",
            "iam_request_body": STANDARD.encode(&sts.body),
            "iam_request_headers": STANDARD.encode(as_json(sts.signed(&credentials, SystemTime::now()).await?)),
            "iam_request_url": STANDARD.encode(&sts.url),
        });
        Ok(token.to_string())
    }

    /// Returns the credentials of the flags.
    fn credentials(&self) -> Option<Credentials> {
        let revealed = |token: &Option<Token>| token.as_ref().map(|token| token.reveal().to_string());
        let (id, secret) = self.aws_access_key_id.as_ref().zip(revealed(&self.aws_secret_access_key))?;
        Some(Credentials::new(id, &secret, revealed(&self.aws_session_token).as_deref()))
    }
}

/// Asks STS for the ARN that the credentials belong to.
async fn caller(sts: &Post<'_>, credentials: &Credentials) -> Result<String> {
    let request = Request::post("/").bytes(sts.body.clone().into_bytes());
    let headers = sts.signed(credentials, SystemTime::now()).await?;
    let request = headers.iter().fold(request, |request, (name, value)| request.header(name, value));
    let response = Client::new(Settings::of_url(&sts.url)?)?.send(request).await?.success()?;
    let text = String::from_utf8_lossy(&response.body);
    let arn = text.split_once("<Arn>").and_then(|(_, rest)| rest.split_once("</Arn>"));
    Ok(arn.context("the response of STS has no ARN")?.0.to_owned())
}

/// Returns the form that reads the role or user of an ARN.
fn entity_form(arn: &str) -> Result<String> {
    let resource: Vec<&str> = arn.splitn(6, ':').nth(5).unwrap_or_default().split('/').collect();
    let (kind, name) = match resource[..] {
        ["assumed-role", name, _] | ["role", .., name] => ("Role", name),
        ["user", .., name] => ("User", name),
        _ => bail!("{arn} is not an IAM role or IAM user"),
    };
    let name = [('+', "%2B"), ('=', "%3D"), (',', "%2C"), ('@', "%40")]
        .into_iter()
        .fold(name.to_owned(), |name, (special, escape)| name.replace(special, escape));
    Ok(format!("Action=Get{kind}&{kind}Name={name}&Version=2010-05-08"))
}

fn as_json(headers: BTreeMap<&str, String>) -> String {
    headers.into_iter().map(|(name, value)| (name, json!([value]))).collect::<Value>().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entity_of_a_caller_is_its_role_or_user() {
        let form = |resource: &str| entity_form(&format!("arn:aws:sts::1:{resource}")).ok();
        assert_eq!(form("assumed-role/web/i-1").as_deref(), Some("Action=GetRole&RoleName=web&Version=2010-05-08"));
        assert_eq!(form("user/team/a@b").as_deref(), Some("Action=GetUser&UserName=a%40b&Version=2010-05-08"));
        assert_eq!(form("root"), None);
    }
}
