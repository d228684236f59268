//! An auth method of any type.
use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, SystemTime},
};

use proconsul_msgpack::{GoStr, Value};
use tokio::{sync::Semaphore, time::timeout};

use crate::{Identity, aws::AwsIam, jwt::Jwt, kubernetes::Kubernetes};

/// Types of auth methods, sorted. They are the same as in Consul's community edition.
pub const TYPES: [&str; 3] = ["aws-iam", "jwt", "kubernetes"];

/// Longest bearer token.
pub const BEARER_BYTES_MAX: usize = 128 * 1024;

/// Most logins that one validator has in progress. More are refused.
pub const LOGINS_MAX: usize = 1024;

/// Longest time for a login, with all its calls and retries.
pub const LOGIN_TIME_MAX: Duration = Duration::from_secs(30);

/// Reason why settings or a bearer token are not accepted, in Consul's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(String);

/// Verifier of the bearer tokens of one auth method. It keeps connections and fetched keys.
pub struct Validator {
    method: Method,
    logins: Semaphore,
}

enum Method {
    AwsIam(Box<AwsIam>),
    Jwt(Box<Jwt>),
    Kubernetes(Box<Kubernetes>),
}

impl Validator {
    /// Creates a validator from an auth method's `Type` and `Config`, without a call to any service.
    ///
    /// # Errors
    /// The type is none of [`TYPES`], or the settings are wrong.
    pub fn new(method_type: &str, config: &BTreeMap<GoStr, Value>) -> Result<Self, Refusal> {
        let method = match method_type {
            "aws-iam" => AwsIam::new(config).map(Box::new).map(Method::AwsIam),
            "jwt" => Jwt::new(config).map(Box::new).map(Method::Jwt),
            "kubernetes" => Kubernetes::new(config).map(Box::new).map(Method::Kubernetes),
            other => Err(format!("no auth method registered with type: {other}")),
        };
        Ok(Self { method: method.map_err(Refusal)?, logins: Semaphore::new(LOGINS_MAX) })
    }

    /// Fetches `JWKSURL` or `OIDCDiscoveryURL`, if the settings have one.
    ///
    /// # Errors
    /// The URL does not give what it should.
    pub async fn probe(&self) -> Result<(), Refusal> {
        match &self.method {
            Method::Jwt(jwt) => jwt.probe().await.map_err(Refusal),
            Method::AwsIam(_) | Method::Kubernetes(_) => Ok(()),
        }
    }

    /// Identity on which selectors and bind names are tried. Every variable is `fake`, as Consul's error texts show it.
    pub fn placeholder(&self) -> Identity {
        let blank = match &self.method {
            Method::AwsIam(aws) => aws.identity(Default::default()),
            Method::Jwt(jwt) => jwt.identity(Default::default()),
            Method::Kubernetes(_) => Identity::of_account(Default::default()),
        };
        blank.with_every_variable("fake")
    }

    /// Verifies a bearer token at the time `now`.
    ///
    /// # Errors
    /// The token proves nothing, an outside service fails, or a bound is reached.
    pub async fn validate(&self, bearer: &[u8], now: SystemTime) -> Result<Identity, Refusal> {
        if bearer.len() > BEARER_BYTES_MAX {
            return Err(Refusal(format!("bearer token is longer than {BEARER_BYTES_MAX} bytes")));
        }
        let Ok(_permit) = self.logins.try_acquire() else {
            return Err(Refusal(format!("{LOGINS_MAX} logins by this auth method are in progress; try again later")));
        };
        let bearer = String::from_utf8_lossy(bearer);
        let verdict = Box::pin(async {
            match &self.method {
                Method::AwsIam(aws) => aws.validate(&bearer).await,
                Method::Jwt(jwt) => jwt.validate(&bearer, now).await,
                Method::Kubernetes(kubernetes) => kubernetes.validate(&bearer).await,
            }
        });
        let late = |_| Err(format!("login was not verified within {LOGIN_TIME_MAX:?}"));
        timeout(LOGIN_TIME_MAX, verdict).await.unwrap_or_else(late).map_err(Refusal)
    }
}

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Validator").finish_non_exhaustive()
    }
}
