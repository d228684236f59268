//! Access tokens from the files of Google's application default credentials, by reqsign.
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_http_client::bounded::Trust;
use reqsign_core::{Context, FileRead, HttpSend, ProvideCredential, StaticEnv};
use reqsign_google::{
    AuthorizedUserCredentialProvider, Credential, ServiceAccountTokenCredentialProvider, StaticCredentialProvider,
};
use serde_json::Value;

use crate::{
    Environment, Error, Result,
    crypto::AwsLc,
    environment::read,
    http::{Http, field, text, url},
};

const TOKEN_URL: &str = "https://oauth2.googleapis.com/token";
const COMPUTE_SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";

/// Gets a token of the file's account, or of the service account that the file impersonates.
pub(super) async fn token(environment: &Environment, file: &str) -> Result<String> {
    let account: Value = serde_json::from_str(file).map_err(|_| Error::new("the file is no JSON"))?;
    let io = Io { environment: environment.clone(), failure: Arc::default() };
    let variables = StaticEnv { home_dir: None, envs: environment.variables().collect() };
    let context = Context::new().with_crypto(AwsLc).with_env(variables).with_file_read(io.clone());
    let context = context.with_http_send(io.clone());
    // reqsign ignores a file's `token_uri`, which Google's own libraries use.
    let endpoint = text(&account["token_uri"]).unwrap_or(TOKEN_URL);
    let of_file = StaticCredentialProvider::new(file).with_scope(COMPUTE_SCOPE);
    let credential = match field(&account, "type")? {
        "service_account" => {
            let provider = ServiceAccountTokenCredentialProvider::from_provider(of_file).with_scope(COMPUTE_SCOPE);
            provider.with_token_uri(endpoint)?.provide_credential(&context).await
        }
        "authorized_user" => {
            let [id, secret, refresh] = ["client_id", "client_secret", "refresh_token"].map(|it| field(&account, it));
            let provider =
                AuthorizedUserCredentialProvider::new(reqsign_google::OAuth2Credentials::new(id?, secret?, refresh?));
            provider.with_token_uri(endpoint)?.provide_credential(&context).await
        }
        "external_account" | "impersonated_service_account" => of_file.provide_credential(&context).await,
        _ => {
            return Err(Error::new(
                "the type must be service_account, authorized_user, external_account or impersonated_service_account",
            ));
        }
    };
    let credential = credential.map_err(|error| io.failure.lock().take().unwrap_or_else(|| error.into()))?;
    let token = credential.as_ref().and_then(Credential::token).ok_or_else(|| Error::new("they give no token"))?;
    Ok(token.access_token().to_owned())
}

/// Gives reqsign's requests and files the limits and the retries of a lookup.
#[derive(Clone, Debug)]
struct Io {
    environment: Environment,
    /// Cause of the last failure, which reqsign leaves out of its own error.
    failure: Arc<Mutex<Option<Error>>>,
}

impl Io {
    fn record(&self, failure: Error) -> reqsign_core::Error {
        reqsign_core::Error::unexpected(self.failure.lock().insert(failure).to_string())
    }
}

impl FileRead for Io {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        read(path).await.map(String::into_bytes).map_err(|failure| self.record(failure))
    }
}

impl HttpSend for Io {
    async fn http_send(&self, request: http::Request<Bytes>) -> reqsign_core::Result<http::Response<Bytes>> {
        let (head, body) = request.into_parts();
        let send = async {
            let http = Http::new(&self.environment, Trust::System)?;
            http.text(http.request(head.method, url(&head.uri.to_string(), &[])?).headers(head.headers).body(body))
                .await
        };
        send.await.map(|text| http::Response::new(text.into())).map_err(|failure| self.record(failure))
    }
}
