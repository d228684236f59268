//! Access tokens from the files of Google's application default credentials.
use aws_lc_rs::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use proconsul_http_client::bounded::{Method, RequestBuilder, header::CONTENT_TYPE};
use rustls_pki_types::{PrivateKeyDer, pem::PemObject};
use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::{
    Error, Result,
    environment::read,
    http::{self, Http, field, items, text},
};

const TOKEN_URL: &str = "https://oauth2.googleapis.com/token";
const EXCHANGE_URL: &str = "https://sts.googleapis.com/v1/token";
const COMPUTE_SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";

/// Scope of a token that impersonates a service account.
const PLATFORM_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

/// Lifetime of the JWT by which a service account gets its token.
const ASSERTION_SECONDS: i64 = 3600;

/// Gets a token of the file's account, or of the service account that the file impersonates.
pub(super) async fn token(http: &Http<'_>, file: &str) -> Result<String> {
    let file: Value = serde_json::from_str(file).map_err(|_| Error::new("the file is no JSON"))?;
    let Some(impersonated) = text(&file["service_account_impersonation_url"]) else {
        return own_token(http, &file, COMPUTE_SCOPE).await;
    };
    let source = own_token(http, file.get("source_credentials").unwrap_or(&file), PLATFORM_SCOPE).await?;
    let body = json!({"scope": [COMPUTE_SCOPE], "delegates": items(&file["delegates"])});
    let request = http.request(Method::POST, http::url(impersonated, &[])?).bearer_auth(source);
    let response = http.json(request.header(CONTENT_TYPE, "application/json").body(body.to_string())).await?;
    Ok(field(&response, "accessToken")?.to_owned())
}

async fn own_token(http: &Http<'_>, account: &Value, scope: &str) -> Result<String> {
    let endpoint = text(&account["token_uri"]).unwrap_or(TOKEN_URL);
    let url = http::url(endpoint, &[])?;
    let request = match field(account, "type")? {
        "service_account" => {
            let assertion = assertion(account, text(&account["audience"]).unwrap_or(endpoint), scope)?;
            let grant = ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer");
            http.post_form(url, &[grant, ("assertion", &assertion)])
        }
        "authorized_user" => {
            let mut form = vec![("grant_type", "refresh_token")];
            for name in ["client_id", "client_secret", "refresh_token"] {
                form.push((name, field(account, name)?));
            }
            http.post_form(url, &form)
        }
        "external_account" => exchange_request(http, account, scope).await?,
        _ => {
            return Err(Error::new(
                "the type must be service_account, authorized_user, external_account or impersonated_service_account",
            ));
        }
    };
    http.access_token(request).await
}

/// Makes the request that exchanges the token of another identity provider (RFC 8693).
async fn exchange_request(http: &Http<'_>, account: &Value, scope: &str) -> Result<RequestBuilder> {
    let subject = subject_token(http, &account["credential_source"]).await;
    let subject = subject.map_err(|cause| cause.during("credential_source"))?;
    let client = text(&account["client_id"]);
    let project = text(&account["workforce_pool_user_project"]).filter(|_| client.is_none());
    let options = project.map(|project| json!({"userProject": project}).to_string());
    let mut form = vec![
        ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
        ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
        ("audience", field(account, "audience")?),
        ("scope", scope),
        ("subject_token_type", field(account, "subject_token_type")?),
        ("subject_token", subject.trim()),
    ];
    form.extend(options.as_deref().map(|options| ("options", options)));
    let request = http.post_form(http::url(text(&account["token_url"]).unwrap_or(EXCHANGE_URL), &[])?, &form);
    Ok(client.into_iter().fold(request, |request, id| request.basic_auth(id, text(&account["client_secret"]))))
}

async fn subject_token(http: &Http<'_>, source: &Value) -> Result<String> {
    let content = match (text(&source["file"]), text(&source["url"])) {
        (Some(file), _) => read(file).await?,
        // With `environment_id`, the URL returns keys of AWS and no token.
        (None, Some(url)) if source["environment_id"].is_null() => {
            let mut request = http.get(http::url(url, &[])?);
            for (name, value) in source["headers"].as_object().into_iter().flatten() {
                request = request.header(name, value.as_str().unwrap_or_default());
            }
            http.text(request).await?
        }
        _ => return Err(Error::new("only a token from a file or a URL is supported")),
    };
    if source["format"]["type"] != "json" {
        return Ok(content);
    }
    let content = serde_json::from_str(&content).map_err(|_| Error::new("its content is no JSON"))?;
    Ok(field(&content, field(&source["format"], "subject_token_field_name")?)?.to_owned())
}

/// Signs the JWT by which a service account asks `audience` for a token.
fn assertion(account: &Value, audience: &str, scope: &str) -> Result<String> {
    let unusable = || Error::new("private_key is no RSA key in PEM");
    let key = match PrivateKeyDer::from_pem_slice(field(account, "private_key")?.as_bytes()).map_err(|_| unusable())? {
        PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()),
        key => RsaKeyPair::from_pkcs8(key.secret_der()),
    };
    let key = key.map_err(|_| unusable())?;
    // Google rejects a JWT from the future, so a clock that is slightly ahead must not matter.
    let issued = OffsetDateTime::now_utc().unix_timestamp() - 10;
    let header = json!({"alg": "RS256", "typ": "JWT", "kid": text(&account["private_key_id"]).unwrap_or_default()});
    let claims = json!({
        "iss": field(account, "client_email")?, "scope": scope, "aud": audience, "iat": issued, "exp": issued + ASSERTION_SECONDS,
    });
    let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature).map_err(|_| unusable())?;
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}
