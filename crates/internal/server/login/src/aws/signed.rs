//! The signed requests in a bearer token. The caller writes them, so destination, action and headers are all restricted.
use std::collections::BTreeMap;

use base64::alphabet::STANDARD;
use proconsul_http_client::bounded::{
    Method, Request,
    header::{HOST, HeaderMap, HeaderName, HeaderValue},
};
use proconsul_types::internal::GoQuoted;
use serde::Deserialize;
use url::{Position, Url, form_urlencoded};

use super::settings::{Settings, absolute_url};
use crate::gotext;

const SERVER_ID: &str = "X-Consul-IAM-ServerID";

/// Prefix of the headers that carry the request to IAM inside the request to STS.
const GET_ENTITY: &str = "X-Consul-IAM-GetEntity-";

/// Headers of AWS's signatures, after `x-amz-`. Others with that prefix can change what a request means.
const SIGNATURE_HEADERS: [&str; 7] =
    ["algorithm", "content-sha256", "credential", "date", "security-token", "signature", "signedheaders"];

/// Headers that frame a message. They are never taken from the caller.
const FRAMING_HEADERS: [&str; 6] =
    ["connection", "content-length", "expect", "trailer", "transfer-encoding", "upgrade"];

/// Most header values of a request.
const HEADERS_MAX: usize = 100;

/// The bearer token. All but the method is in base64.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Envelope {
    iam_http_request_method: String,
    iam_request_url: String,
    iam_request_headers: String,
    iam_request_body: String,
}

/// A POST that may be sent.
pub(super) struct Signed {
    url: Url,
    headers: HeaderMap,
    body: String,
}

impl Signed {
    /// Extracts the request `GetCallerIdentity`.
    pub(super) fn caller_identity(token: &str, settings: &Settings) -> Result<Self, String> {
        let (method, mut request) = Self::unpack(token).map_err(|error| format!("invalid token: {error}"))?;
        if method != "POST" {
            return Err("iam_http_request_method must be POST".into());
        }
        request.aim("sts", &settings.sts_endpoint)?;
        request.form(&["GetCallerIdentity"], &[]).map_err(|error| format!("iam_request_body error: {error}"))?;
        let is_foreign =
            |name: &&str| name.strip_prefix("x-amz-").is_some_and(|rest| !SIGNATURE_HEADERS.contains(&rest));
        let foreign = request.headers.keys().map(HeaderName::as_str).filter(is_foreign);
        match foreign.map(capitalized).find(|name| !settings.extra_headers.contains(name)) {
            Some(name) => Err(format!("invalid request header: {name}")),
            None => Ok(request),
        }
    }

    /// Extracts the request to IAM, with the kind of its entity: `Role` or `User`.
    pub(super) fn entity(&self, settings: &Settings) -> Result<(&'static str, Self), String> {
        let part = |part: &str| match &self.values(&format!("{GET_ENTITY}{part}"))[..] {
            [] => Err(format!("missing header \"{GET_ENTITY}{part}\"")),
            [value] => Ok(value.clone()),
            _ => Err(format!("invalid value for header \"{GET_ENTITY}{part}\" (expected 1 item)")),
        };
        if part("Method")? != "POST" {
            return Err(format!("{GET_ENTITY}Method must be POST"));
        }
        let mut request = Self::new(&part("URL")?, &part("Headers")?, part("Body")?)?;
        request.aim("iam", &settings.iam_endpoint)?;
        let form = request.form(&["GetRole", "GetUser"], &["RoleName", "UserName"]);
        let (action, fields) = form.map_err(|error| format!("iam_request_headers[{GET_ENTITY}Body] error: {error}"))?;
        match action.as_str() {
            "GetRole" if fields == ["RoleName"] => Ok(("Role", request)),
            "GetUser" if fields == ["UserName"] => Ok(("User", request)),
            _ => Err(format!(
                "iam_request_headers[\"{GET_ENTITY}Body\"] error: invalid request body {}",
                GoQuoted(&request.body)
            )),
        }
    }

    /// Checks that the signature covers this cluster's id, which keeps tokens for others from being replayed here.
    pub(super) fn check_server_id(&self, expected: &str) -> Result<(), String> {
        match self.values(SERVER_ID).join(",").as_str() {
            _ if expected.is_empty() => return Ok(()),
            "" => return Err(format!("missing header \"{SERVER_ID}\"")),
            got if got != expected => return Err(format!("expected {} but got {}", GoQuoted(expected), GoQuoted(got))),
            _ => {}
        }
        let authorization = self.values("authorization").join(",");
        let lists: Vec<_> =
            authorization.split("SignedHeaders=").skip(1).filter_map(|rest| rest.split(',').next()).collect();
        Err(String::from(match lists[..] {
            [list] if list.split(';').any(|name| name == SERVER_ID.to_ascii_lowercase()) => return Ok(()),
            [_] => "header wasn't signed",
            [] if authorization.is_empty() => "missing Authorization header",
            [] => "server id header wasn't signed",
            _ => "found multiple SignedHeaders components",
        }))
    }

    pub(super) fn to_request(&self) -> Request {
        let mut request = Request::new(Method::POST, self.url.clone());
        request.headers_mut().clone_from(&self.headers);
        *request.body_mut() = Some(self.body.clone().into());
        request
    }

    /// The destination without a user and password.
    pub(super) fn shown_url(&self) -> String {
        format!("{}://{}", self.url.scheme(), &self.url[Position::BeforeHost..])
    }

    fn unpack(token: &str) -> Result<(String, Self), String> {
        let envelope: Envelope = gotext::json(token.as_bytes())?;
        let text = |field| gotext::base64(&STANDARD, field).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let (url, headers) = (text(&envelope.iam_request_url)?, text(&envelope.iam_request_headers)?);
        let request = Self::new(&url, &headers, text(&envelope.iam_request_body)?)?;
        Ok((envelope.iam_http_request_method, request))
    }

    fn new(url: &str, headers: &str, body: String) -> Result<Self, String> {
        let (mut headers, url) = (parse_headers(headers)?, absolute_url(url)?);
        // The signature covers the host, also if the request goes to a configured endpoint.
        let host = HeaderValue::from_str(&url[Position::BeforeHost..Position::AfterPort]);
        headers.insert(HOST, host.map_err(|error| error.to_string())?);
        Ok(Self { url, headers, body })
    }

    /// Directs the request to the configured endpoint. Without an endpoint, the request's URL must point to AWS's service.
    fn aim(&mut self, service: &str, endpoint: &str) -> Result<(), String> {
        let name = service.to_ascii_uppercase();
        if endpoint.is_empty() && !is_of_aws(&self.url, service) {
            return Err(format!("invalid {name} hostname: {}", GoQuoted(self.url.host_str().unwrap_or_default())));
        }
        // A query could name another action than the body does.
        if self.url.query().is_some() || !matches!(self.url.scheme(), "http" | "https") {
            return Err(format!("{name} URL must be an HTTP URL without a query"));
        }
        if !endpoint.is_empty() {
            let mut target = absolute_url(endpoint)?;
            target.set_path(&format!("{}{}", target.path().trim_end_matches('/'), self.url.path()));
            self.url = target;
        }
        Ok(())
    }

    /// Reads the body: one of `actions`, and any of the `arguments`.
    fn form(&self, actions: &[&str], arguments: &[&str]) -> Result<(String, Vec<String>), String> {
        if self.body.contains(';') {
            return Err("invalid semicolon separator in query".into());
        }
        let mut fields = BTreeMap::<String, Vec<String>>::new();
        for (name, value) in form_urlencoded::parse(self.body.as_bytes()).into_owned() {
            fields.entry(name).or_default().push(value);
        }
        fields.remove("Version");
        let action = match &fields.remove("Action").unwrap_or_default()[..] {
            [action] if actions.contains(&action.as_str()) => action.clone(),
            given if given.first().is_none_or(String::is_empty) => return Err("missing field \"Action\"".into()),
            given => return Err(format!("unexpected value Action={}", gotext::list(given))),
        };
        match fields.keys().find(|name| !arguments.contains(&name.as_str())) {
            Some(name) => Err(format!("unexpected field {}", GoQuoted(name))),
            None => Ok((action, fields.into_keys().collect())),
        }
    }

    fn values(&self, header: &str) -> Vec<String> {
        self.headers
            .get_all(header)
            .iter()
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
            .collect()
    }
}

fn parse_headers(json: &str) -> Result<HeaderMap, String> {
    let given: BTreeMap<String, Vec<String>> = gotext::json(json.as_bytes())?;
    if given.values().map(Vec::len).sum::<usize>() > HEADERS_MAX {
        return Err(format!("request has more than {HEADERS_MAX} headers"));
    }
    let kept =
        given.iter().filter(|(name, _)| !FRAMING_HEADERS.iter().any(|framing| framing.eq_ignore_ascii_case(name)));
    kept.flat_map(|(name, values)| values.iter().map(move |value| (name, value)))
        .map(|(name, value)| {
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
            header.ok_or_else(|| format!("invalid header field {}", GoQuoted(name)))
        })
        .collect()
}

/// True for `https://SERVICE[-fips][.REGION].amazonaws.com`. Other names in that domain, such as buckets, belong to anybody.
fn is_of_aws(url: &Url, service: &str) -> bool {
    let Some(labels) = url.domain().and_then(|host| host.strip_suffix(".amazonaws.com")) else { return false };
    let (first, region) = labels.split_once('.').unwrap_or((labels, ""));
    let is_region = !region.contains('.') && !region.starts_with("s3");
    url.scheme() == "https" && matches!(first.strip_prefix(service), Some("" | "-fips")) && is_region
}

/// Spells a header's name as Go does: `X-Amz-Target`.
fn capitalized(name: &str) -> String {
    let before = "-".chars().chain(name.chars());
    name.chars().zip(before).map(|(c, before)| if before == '-' { c.to_ascii_uppercase() } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hosts_of_the_service_itself_count_as_aws() {
        for (url, expected) in [
            ("https://sts.amazonaws.com", true),
            ("https://sts-fips.us-east-1.amazonaws.com/", true),
            ("http://sts.amazonaws.com", false),
            ("https://iam.amazonaws.com", false),
            ("https://stsx.amazonaws.com", false),
            ("https://sts.s3-eu-west-1.amazonaws.com", false),
            ("https://sts.bucket.s3.amazonaws.com", false),
            ("https://sts.amazonaws.com.example", false),
            ("https://sts.amazonaws.com@example.test", false),
        ] {
            assert_eq!(is_of_aws(&url.parse().unwrap(), "sts"), expected, "{url}");
        }
    }
}
