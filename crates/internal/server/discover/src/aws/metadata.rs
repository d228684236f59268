//! The metadata services of instances and containers.
use proconsul_http_client::bounded::{Method, RequestBuilder, header::AUTHORIZATION, is_on_this_machine};
use serde_json::Value;
use url::Url;

use super::{Aws, Credentials};
use crate::{
    Error, Result,
    environment::read,
    http::{self, METADATA_TIME_MAX, METADATA_URL, field},
};

/// The instance metadata service in a subnet without IPv4.
const INSTANCE_URL_IPV6: &str = "http://[fd00:ec2::254]";

/// The server to which ECS gives paths in `AWS_CONTAINER_CREDENTIALS_RELATIVE_URI`.
const CONTAINER_URL: &str = "http://169.254.170.2";

/// Returns the region of this ECS task, or else of this instance.
pub(super) async fn region(aws: &Aws<'_>) -> Result<String> {
    let Some(base) = aws.http.environment.get("ECS_CONTAINER_METADATA_URI_V4") else {
        let request = Instance::open(aws).await?.get(&["latest", "dynamic", "instance-identity", "document"])?;
        return Ok(field(&aws.http.json(request).await?, "region")?.to_owned());
    };
    let task = aws.http.json(aws.http.get(http::url(base, &["task"])?).timeout(METADATA_TIME_MAX)).await?;
    let region = field(&task, "TaskARN")?.split(':').nth(3);
    region.map(str::to_owned).ok_or_else(|| Error::new("the task's ARN has no region"))
}

/// Returns the credentials of the instance's role.
pub(super) async fn instance_credentials(aws: &Aws<'_>) -> Result<Credentials> {
    let instance = Instance::open(aws).await?;
    let path = |role| ["latest", "meta-data", "iam", "security-credentials", role];
    let roles = aws.http.text(instance.get(&path(""))?).await?;
    let role = roles.split_whitespace().next().ok_or_else(|| Error::new("the instance has no role"))?;
    credentials(&aws.http.json(instance.get(&path(role))?).await?)
}

/// Returns the credentials of an ECS task or of an EKS pod identity; `None` outside such a container.
pub(super) async fn container_credentials(aws: &Aws<'_>) -> Result<Option<Credentials>> {
    let variable = |name: &str| aws.http.environment.get(&format!("AWS_CONTAINER_{name}"));
    let Some(url) = container_url(variable("CREDENTIALS_RELATIVE_URI"), variable("CREDENTIALS_FULL_URI"))? else {
        return Ok(None);
    };
    let mut request = aws.http.get(url).timeout(METADATA_TIME_MAX);
    if let Some(file) = variable("AUTHORIZATION_TOKEN_FILE") {
        request = request.header(AUTHORIZATION, read(file).await?);
    } else if let Some(token) = variable("AUTHORIZATION_TOKEN") {
        request = request.header(AUTHORIZATION, token);
    }
    credentials(&aws.http.json(request).await?).map(Some)
}

fn container_url(relative: Option<&str>, full: Option<&str>) -> Result<Option<Url>> {
    let relative = relative.map(|path| format!("{CONTAINER_URL}/{}", path.trim_start_matches('/')));
    let url = relative.as_deref().or(full).map(|url| http::url(url, &[])).transpose()?;
    if url.as_ref().is_some_and(|url| url.scheme() != "https" && !is_on_this_machine(url)) {
        return Err(Error::new("AWS_CONTAINER_CREDENTIALS_FULL_URI names another machine, and must use HTTPS"));
    }
    Ok(url)
}

fn credentials(reply: &Value) -> Result<Credentials> {
    if let Some(code) =
        http::text(&reply["Code"]).filter(|code| !code.eq_ignore_ascii_case("Success") && http::is_code(code))
    {
        return Err(Error::new(format!("the metadata service reports {code}: check the role and its trust policy")));
    }
    Ok(Credentials::new(field(reply, "AccessKeyId")?, field(reply, "SecretAccessKey")?, http::text(&reply["Token"])))
}

/// A session with the instance metadata service.
struct Instance<'a> {
    aws: &'a Aws<'a>,
    base: &'a str,
    /// `None`: the service speaks only version 1, or its reply to a PUT does not reach this container.
    token: Option<String>,
}

impl<'a> Instance<'a> {
    async fn open(aws: &'a Aws<'a>) -> Result<Self> {
        if aws.http.environment.is_true("AWS_EC2_METADATA_DISABLED") {
            return Err(Error::new("AWS_EC2_METADATA_DISABLED is true"));
        }
        let mode = aws.setting("ec2_metadata_service_endpoint_mode").unwrap_or_default();
        let usual = if mode.eq_ignore_ascii_case("ipv6") { INSTANCE_URL_IPV6 } else { METADATA_URL };
        let base = aws.setting("ec2_metadata_service_endpoint").unwrap_or(usual);
        let request = aws.http.request(Method::PUT, http::url(base, &["latest", "api", "token"])?);
        let request = request.header("X-aws-ec2-metadata-token-ttl-seconds", "300").header("Content-Length", "0");
        match aws.http.text(request.timeout(METADATA_TIME_MAX)).await {
            Err(cause) if aws.is_true("ec2_metadata_v1_disabled") => Err(cause),
            token => Ok(Self { aws, base, token: token.ok() }),
        }
    }

    fn get(&self, path: &[&str]) -> Result<RequestBuilder> {
        let request = self.aws.http.get(http::url(self.base, path)?).timeout(METADATA_TIME_MAX);
        Ok(self.token.iter().fold(request, |request, token| request.header("X-aws-ec2-metadata-token", token.trim())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only URLs are compared; nothing is sent.
    #[test]
    fn container_credentials_never_cross_the_network_in_plaintext() {
        let url = |relative, full| container_url(relative, full).ok().flatten().map(String::from);
        assert_eq!(url(Some("@a.invalid/b"), None), Some(format!("{CONTAINER_URL}/@a.invalid/b")));
        assert!(url(None, Some("https://a.invalid/")).is_some() && url(None, Some("http://127.0.0.1/")).is_some());
        assert!(container_url(None, Some("http://a.invalid/")).is_err());
    }
}
