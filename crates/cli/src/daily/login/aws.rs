//! Bearer tokens for the auth method `aws-iam`: a request to STS, signed with Signature Version 4, which the servers send.
use std::{collections::BTreeMap, env, fs, path::PathBuf};

use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::{digest, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::Args;
use hyper::Uri;
use proconsul_structs::Token;
use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::{
    api::{Client, Request, Settings},
    rpc::secret,
};

const CALLER_IDENTITY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

#[derive(Debug, Args)]
#[command(next_display_order = 100)]
pub(super) struct Flags {
    /// For aws-iam: sign the bearer token with AWS credentials from the flags, the environment or ~/.aws.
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

struct Credentials {
    id: String,
    secret: String,
    session: Option<String>,
}

/// A POST with a form, and the service that it is signed for.
struct AwsRequest<'a> {
    url: String,
    service: &'a str,
    region: &'a str,
    body: String,
    /// Names have the spelling of Go's `http.Header`, as Consul's servers find no other.
    headers: BTreeMap<&'a str, String>,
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
        let region =
            self.aws_region.clone().or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.or_else(|| of_profile("region")).context("AWS region not found")?;
        let credentials = self.credentials().context(
            "AWS credentials not found in the flags, the environment or ~/.aws. Export those of an instance, a container or a \
             role first: eval \"$(aws configure export-credentials --format env)\"",
        )?;
        let (domain, iam_host, iam_region) = partition(&region);
        let url = match self.aws_sts_endpoint.as_deref().map(|url| url.trim_end_matches('/')) {
            Some(url) if url.contains("://") => format!("{url}/"),
            Some(host) => format!("https://{host}/"),
            None => format!("https://sts.{region}.{domain}/"),
        };
        let server_id = self.aws_server_id_header_value.clone().map(|value| ("X-Consul-Iam-Serverid", value));
        let headers = BTreeMap::from_iter(server_id);
        let mut sts = AwsRequest { url, service: "sts", region: &region, body: CALLER_IDENTITY.to_owned(), headers };
        if self.aws_include_entity {
            let body = entity_form(&caller(&sts, &credentials).await?)?;
            let (url, headers) = (format!("https://{iam_host}/"), sts.headers.clone());
            let iam = AwsRequest { url, service: "iam", region: iam_region, body, headers };
            sts.headers.extend([
                ("X-Consul-Iam-Getentity-Method", "POST".to_owned()),
                ("X-Consul-Iam-Getentity-Headers", as_json(iam.signed(&credentials, &now())?)),
                ("X-Consul-Iam-Getentity-Url", iam.url),
                ("X-Consul-Iam-Getentity-Body", iam.body),
            ]);
        }
        let token = json!({
            "iam_http_request_method": "POST",
            "iam_request_body": STANDARD.encode(&sts.body),
            "iam_request_headers": STANDARD.encode(as_json(sts.signed(&credentials, &now())?)),
            "iam_request_url": STANDARD.encode(&sts.url),
        });
        Ok(token.to_string())
    }

    fn credentials(&self) -> Option<Credentials> {
        let revealed = |token: &Token| token.reveal().to_string();
        if let (Some(id), Some(secret)) = (self.aws_access_key_id.clone(), &self.aws_secret_access_key) {
            return Some(Credentials {
                id,
                secret: revealed(secret),
                session: self.aws_session_token.as_ref().map(revealed),
            });
        }
        let from = |source: &dyn Fn(&str) -> Option<String>| {
            let (id, secret) = (source("aws_access_key_id")?, source("aws_secret_access_key")?);
            Some(Credentials { id, secret, session: source("aws_session_token") })
        };
        from(&|name| variable(&name.to_uppercase())).or_else(|| from(&of_profile))
    }
}

/// Returns the domain of a region's partition, and the host and signing region of its IAM.
fn partition(region: &str) -> (&'static str, &'static str, &'static str) {
    if region.starts_with("cn-") {
        ("amazonaws.com.cn", "iam.cn-north-1.amazonaws.com.cn", "cn-north-1")
    } else if region.starts_with("us-gov-") {
        ("amazonaws.com", "iam.us-gov.amazonaws.com", "us-gov-west-1")
    } else {
        ("amazonaws.com", "iam.amazonaws.com", "us-east-1")
    }
}

/// Asks STS for the ARN that the credentials belong to.
async fn caller(sts: &AwsRequest<'_>, credentials: &Credentials) -> Result<String> {
    let request = Request::post("/").bytes(sts.body.clone().into_bytes());
    let request =
        sts.signed(credentials, &now())?.iter().fold(request, |request, (name, value)| request.header(name, value));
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

impl<'a> AwsRequest<'a> {
    /// Returns all headers but `Host`, signed at a time like `20150830T123600Z`.
    fn signed(&self, credentials: &Credentials, time: &str) -> Result<BTreeMap<&'a str, String>> {
        let url: Uri = self.url.parse().with_context(|| format!("{:?} is not a URL", self.url))?;
        let mut headers = self.headers.clone();
        headers.insert("Content-Type", "application/x-www-form-urlencoded; charset=utf-8".to_owned());
        headers.insert("Content-Length", self.body.len().to_string());
        headers.insert("X-Amz-Date", time.to_owned());
        headers.extend(credentials.session.clone().map(|token| ("X-Amz-Security-Token", token)));
        let folded = |value: &str| value.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut canonical: BTreeMap<_, _> =
            headers.iter().map(|(name, value)| (name.to_lowercase(), folded(value))).collect();
        canonical.insert("host".to_owned(), url.authority().map(ToString::to_string).unwrap_or_default());
        let names = canonical.keys().cloned().collect::<Vec<_>>().join(";");
        let lines: String = canonical.iter().map(|(name, value)| [name, ":", value, "\n"].concat()).collect();
        let request = format!("POST\n{}\n\n{lines}\n{names}\n{}", url.path(), sha256(&self.body));
        let scope = [time.split('T').next().unwrap_or_default(), self.region, self.service, "aws4_request"];
        let statement = format!("AWS4-HMAC-SHA256\n{time}\n{}\n{}", scope.join("/"), sha256(&request));
        let step = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let signature =
            step(scope.into_iter().fold(format!("AWS4{}", credentials.secret).into_bytes(), step), &statement);
        let (id, scope, signature) = (&credentials.id, scope.join("/"), hex(&signature));
        let authorization =
            format!("AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}");
        headers.insert("Authorization", authorization);
        Ok(headers)
    }
}

fn as_json(headers: BTreeMap<&str, String>) -> String {
    headers.into_iter().map(|(name, value)| (name, json!([value]))).collect::<Value>().to_string()
}

fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn now() -> String {
    let now = OffsetDateTime::now_utc();
    let ((year, month, day), (hour, minute, second)) = (now.to_calendar_date(), now.to_hms());
    format!("{year:04}{:02}{day:02}T{hour:02}{minute:02}{second:02}Z", u8::from(month))
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads a setting of the profile `AWS_PROFILE` from the shared credentials file, or else from the shared configuration.
fn of_profile(key: &str) -> Option<String> {
    let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    [("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")].into_iter().find_map(
        |(name, in_home)| {
            let path =
                variable(name).map(PathBuf::from).or_else(|| Some(PathBuf::from(variable("HOME")?).join(in_home)))?;
            setting(&fs::read_to_string(path).ok()?, &profile, key)
        },
    )
}

fn setting(file: &str, profile: &str, key: &str) -> Option<String> {
    let mut is_inside = false;
    file.lines().map(str::trim).find_map(|line| {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = section.strip_prefix("profile ").unwrap_or(section).trim() == profile;
        }
        let (name, value) = line.split_once('=')?;
        (is_inside && name.trim() == key).then(|| value.trim().to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signature is from a token of `consul login` 1.21.4.
    #[test]
    fn a_request_is_signed_as_by_the_aws_sdk() {
        let request = AwsRequest {
            url: "https://iam.amazonaws.com/".to_owned(),
            service: "iam",
            region: "us-east-1",
            body: "Action=GetRole&RoleName=web&Version=2010-05-08".to_owned(),
            headers: [("X-Consul-Iam-Serverid", "one".to_owned())].into(),
        };
        let credentials = Credentials { id: "ID".into(), secret: "secret".into(), session: Some("session".into()) };
        let expected = "AWS4-HMAC-SHA256 Credential=ID/20261226/us-east-1/iam/aws4_request, \
            SignedHeaders=content-length;content-type;host;x-amz-date;x-amz-security-token;x-consul-iam-serverid, \
            Signature=f69caa422c0f0465eade5889f31f1a0345ec6e46282c0f673ec52cb4374833a0";
        assert_eq!(request.signed(&credentials, "20261226T080550Z").unwrap()["Authorization"], expected);
    }

    #[test]
    fn the_entity_of_a_caller_is_its_role_or_user() {
        let form = |resource: &str| entity_form(&format!("arn:aws:sts::1:{resource}")).ok();
        assert_eq!(form("assumed-role/web/i-1").as_deref(), Some("Action=GetRole&RoleName=web&Version=2010-05-08"));
        assert_eq!(form("user/team/a@b").as_deref(), Some("Action=GetUser&UserName=a%40b&Version=2010-05-08"));
        assert_eq!(form("root"), None);
    }

    #[test]
    fn a_setting_is_read_from_its_profile_only() {
        let file = "[default]\nregion = a\n# region = x\n[profile b]\noutput=json\n[c]\nregion=c";
        let found = ["default", "b", "c", "d"].map(|profile| setting(file, profile, "region"));
        assert_eq!(found, [Some("a".to_owned()), None, Some("c".to_owned()), None]);
    }
}
