//! Signature Version 4, for POSTs without a query.
use std::{collections::BTreeMap, time::SystemTime};

use reqsign_aws_v4::{Credential, PayloadChecksumMode, PayloadHash, PercentEncodingMode, RequestSigner};
use reqsign_core::{Context, SignRequest, hash::hex_sha256, time::Timestamp};
use url::Position;

use super::Credentials;
use crate::{Error, crypto::AwsLc, http::url};

/// The headers that a signature adds.
const SIGNATURE_HEADERS: [&str; 3] = ["Authorization", "X-Amz-Date", "X-Amz-Security-Token"];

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

    /// Returns all headers but `Host`, signed at `time`.
    ///
    /// # Errors
    /// The URL or a header is invalid.
    pub async fn signed(
        &self,
        credentials: &Credentials,
        time: SystemTime,
    ) -> Result<BTreeMap<&'a str, String>, Error> {
        let url = url(&self.url, &[])?;
        let mut headers = self.headers.clone();
        headers.entry("Content-Type").or_insert_with(|| "application/x-www-form-urlencoded; charset=utf-8".to_owned());
        headers.insert("Content-Length", self.body.len().to_string());
        let request =
            http::Request::post(format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterPath]))
                .extension(PayloadHash::new(hex_sha256(&AwsLc, self.body.as_bytes())?)?);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        let (mut head, ()) = request.body(()).map_err(|error| Error::new(error.to_string()))?.into_parts();
        let Credentials { id, secret, session } = credentials.clone();
        let key = Credential { access_key_id: id, secret_access_key: secret, session_token: session, expires_in: None };
        let seconds = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let signer = RequestSigner::new(self.service, self.region)
            .with_time(Timestamp::from_second(seconds.cast_signed())?)
            .with_percent_encoding_mode(PercentEncodingMode::Double)
            .with_payload_checksum_mode(PayloadChecksumMode::NoHeader);
        signer.sign_request(&Context::new().with_crypto(AwsLc), &mut head, Some(&key), None).await?;
        let added = |name| Some((name, head.headers.get(name)?.to_str().ok()?.to_owned()));
        headers.extend(SIGNATURE_HEADERS.into_iter().filter_map(added));
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signature is from a token of `consul login` 1.21.4.
    #[tokio::test]
    async fn a_request_is_signed_as_by_the_aws_sdk() {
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
        let time = httpdate::parse_http_date("Sat, 26 Dec 2026 08:05:50 GMT").unwrap();
        assert_eq!(request.signed(&credentials, time).await.unwrap()["Authorization"], expected);
    }
}
