//! The method `aws-iam`. The bearer token is a request that the caller has signed; AWS answers it with the signer's identity.
mod answers; // XML of STS and IAM
mod settings; // `Config`
mod signed; // the requests in a token

use std::{collections::BTreeMap, time::Duration};

use proconsul_http_client::bounded::{Redirects, StatusCode, Trust};
use proconsul_msgpack::{GoStr, Value};
use proconsul_types::internal::backoff::RetryBackoff;
use settings::Settings;
use signed::Signed;

use crate::{
    Identity,
    http::{Answer, Http},
    identity::Entity,
};

/// Pause before the first retry. It doubles with each; the login's time limit ends them.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(500);

pub(crate) struct AwsIam {
    settings: Settings,
    http: Http,
}

impl AwsIam {
    pub(crate) fn new(config: &BTreeMap<GoStr, Value>) -> Result<Self, String> {
        Ok(Self { settings: Settings::decode(config)?, http: Http::new(Trust::System, Redirects::Return)? })
    }

    pub(crate) async fn validate(&self, token: &str) -> Result<Identity, String> {
        let to_sts = Signed::caller_identity(token, &self.settings)?;
        let to_iam = self.settings.with_details.then(|| to_sts.entity(&self.settings)).transpose()?;
        let mut principal = answers::caller(&self.submit(&to_sts).await?)?;
        if let Some((kind, request)) = to_iam {
            answers::add_details(&mut principal, kind, &self.submit(&request).await?)?;
        }
        if !self.settings.trusts(&principal.arn) {
            return Err(format!("IAM principal {} is not trusted", principal.arn));
        }
        Ok(self.identity(principal.entity))
    }

    /// Makes an identity that has exactly the configured tags.
    pub(crate) fn identity(&self, entity: Entity) -> Identity {
        let tags =
            self.settings.tags.iter().map(|tag| (tag.clone(), entity.tags.get(tag).cloned().unwrap_or_default()));
        Identity::of_entity(Entity { tags: tags.collect(), ..entity }, self.settings.with_details)
    }

    async fn submit(&self, request: &Signed) -> Result<String, String> {
        request.check_server_id(&self.settings.server_id)?;
        let answer = self.send_with_retries(request).await?;
        if answer.content_type != "text/xml" {
            return Err("response body is invalid".into());
        }
        if answer.status != StatusCode::OK {
            return Err(format!("received error code {}: {}", answer.status.as_u16(), answer.excerpt()));
        }
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }

    async fn send_with_retries(&self, request: &Signed) -> Result<Answer, String> {
        let (mut attempts, mut backoff) = (1, RetryBackoff::new(RETRY_PAUSE_FIRST, Duration::MAX));
        loop {
            let cause = match self.http.send(request.to_request()).await {
                Ok(answer) if matches!(answer.status.as_u16(), 429 | 500 | 502..) => String::new(),
                Ok(answer) => return Ok(answer),
                Err(error) => format!(": {error}"),
            };
            if attempts > self.settings.retries {
                return Err(format!(
                    "error making request: POST {} giving up after {attempts} attempt(s){cause}",
                    request.shown_url()
                ));
            }
            tokio::time::sleep(backoff.next_pause()).await;
            attempts += 1;
        }
    }
}
