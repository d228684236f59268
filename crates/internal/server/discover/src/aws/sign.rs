//! Signature Version 4, for POSTs without a query.
use std::collections::BTreeMap;

use aws_lc_rs::{digest, hmac};
use time::OffsetDateTime;
use url::Position;

use super::Credentials;
use crate::{Error, http};

/// A POST, and the service that it is signed for.
#[non_exhaustive]
pub struct Post<'a> {
    /// The endpoint.
    pub url: String,
    service: &'a str,
    region: &'a str,
    /// A form, unless the headers have another `Content-Type`.
    pub body: String,
    /// Names have the spelling of Go's `http.Header`, as Consul's servers find no other in a bearer token.
    pub headers: BTreeMap<&'a str, String>,
}

impl<'a> Post<'a> {
    /// Describes a request to a service, such as `sts`.
    pub fn new(
        url: String,
        service: &'a str,
        region: &'a str,
        body: String,
        headers: BTreeMap<&'a str, String>,
    ) -> Self {
        Self { url, service, region, body, headers }
    }

    /// Returns all headers but `Host`, signed at a time like `20150830T123600Z`.
    ///
    /// # Errors
    /// The URL is invalid.
    pub fn signed(&self, credentials: &Credentials, time: &str) -> Result<BTreeMap<&'a str, String>, Error> {
        let url = http::url(&self.url, &[])?;
        let mut headers = self.headers.clone();
        headers.entry("Content-Type").or_insert_with(|| "application/x-www-form-urlencoded; charset=utf-8".to_owned());
        headers.insert("Content-Length", self.body.len().to_string());
        headers.insert("X-Amz-Date", time.to_owned());
        headers.extend(credentials.session.clone().map(|token| ("X-Amz-Security-Token", token)));
        let folded = |value: &str| value.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut canonical: BTreeMap<_, _> =
            headers.iter().map(|(name, value)| (name.to_lowercase(), folded(value))).collect();
        canonical.insert("host".to_owned(), url[Position::BeforeHost..Position::AfterPort].to_owned());
        let names = canonical.keys().cloned().collect::<Vec<_>>().join(";");
        let lines: String = canonical.iter().map(|(name, value)| [name, ":", value, "\n"].concat()).collect();
        let request = format!("POST\n{}\n\n{lines}\n{names}\n{}", url.path(), sha256(&self.body));
        let scope = [time.split('T').next().unwrap_or_default(), self.region, self.service, "aws4_request"];
        let statement = format!("AWS4-HMAC-SHA256\n{time}\n{}\n{}", scope.join("/"), sha256(&request));
        let step = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let key = scope.into_iter().fold(format!("AWS4{}", credentials.secret).into_bytes(), step);
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={names}, Signature={}",
            credentials.id,
            scope.join("/"),
            hex(&step(key, &statement))
        );
        headers.insert("Authorization", authorization);
        Ok(headers)
    }
}

/// The current time, in the form that a signature has.
pub fn now() -> String {
    let now = OffsetDateTime::now_utc();
    let ((year, month, day), (hour, minute, second)) = (now.to_calendar_date(), now.to_hms());
    format!("{year:04}{:02}{day:02}T{hour:02}{minute:02}{second:02}Z", u8::from(month))
}

fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signature is from a token of `consul login` 1.21.4.
    #[test]
    fn a_request_is_signed_as_by_the_aws_sdk() {
        let request = Post::new(
            "https://iam.amazonaws.com/".to_owned(),
            "iam",
            "us-east-1",
            "Action=GetRole&RoleName=web&Version=2010-05-08".to_owned(),
            [("X-Consul-Iam-Serverid", "one".to_owned())].into(),
        );
        let credentials = Credentials::new("ID", "secret", Some("session"));
        let expected = "AWS4-HMAC-SHA256 Credential=ID/20261226/us-east-1/iam/aws4_request, \
            SignedHeaders=content-length;content-type;host;x-amz-date;x-amz-security-token;x-consul-iam-serverid, \
            Signature=f69caa422c0f0465eade5889f31f1a0345ec6e46282c0f673ec52cb4374833a0";
        assert_eq!(request.signed(&credentials, "20261226T080550Z").unwrap()["Authorization"], expected);
    }
}
