//! The token: login, renewal, and requests that carry it.
use std::{env, fmt, path::PathBuf, sync::Arc, time::Duration};

use proconsul_http_client::bounded::Method;
use proconsul_types::internal::backoff::RetryBackoff;
use serde_json::{Value, json};
use tokio::{
    sync::Mutex,
    task::spawn_blocking,
    time::{Instant, timeout},
};

use crate::{
    Config, Error, REQUEST_TIME_MAX,
    config::{Credentials, invalid},
    transport::{Limits, Request, Transport},
};

/// Pause after a first failed login, and after each attempt that Vault did not judge.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
/// Longest pause after logins that Vault rejects. Such logins count towards the lockout of a user.
const BACKOFF_MAX: Duration = Duration::from_secs(32);
/// Least time between two renewals of a token.
const RENEWAL_PAUSE_MIN: Duration = Duration::from_millis(500);
/// Longest time between two renewals of a token.
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Longest wait for a session, which another caller may be opening.
const OPENING_TIME_MAX: Duration = REQUEST_TIME_MAX.saturating_add(Duration::from_secs(1));

/// Client of one Vault. It connects and logs in at its first request, and again whenever its token has become invalid.
pub struct Vault {
    pub(crate) config: Config,
    token_dirs: Vec<PathBuf>,
    limits: Arc<Limits>,
    /// Held during a login, so that concurrent requests share one login.
    state: Mutex<State>,
}

struct State {
    session: Option<Arc<Session>>,
    /// `None`: the token does not expire, or nothing can be done about that.
    renewal: Option<Renewal>,
    /// The last failed login. Its error is returned without a request until this time.
    failure: Option<(Instant, Error)>,
    backoff: RetryBackoff,
}

/// Connections with their token.
struct Session {
    transport: Transport,
    token: String,
    /// Namespace of the token.
    namespace: String,
}

#[derive(Clone, Copy)]
struct Renewal {
    due: Instant,
    /// Lease to ask for, in seconds. `None`: the token cannot be extended, so a login replaces it.
    lease_secs: Option<u64>,
    /// The last lease was shorter than requested, so the token seems to be reaching its maximum TTL.
    is_capped: bool,
}

impl Renewal {
    /// Plans the next renewal for the middle of a lease.
    fn within(granted_secs: u64, lease_secs: Option<u64>) -> Self {
        let pause = (Duration::from_secs(granted_secs) / 2).clamp(RENEWAL_PAUSE_MIN, RENEWAL_PAUSE_MAX);
        Self { due: Instant::now() + pause, lease_secs, is_capped: false }
    }
}

impl Vault {
    /// Creates the client without contacting Vault. Credential files may be in `token_dirs`, besides the default directories.
    pub fn new(config: Config, token_dirs: Vec<PathBuf>) -> Self {
        let backoff = RetryBackoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let state = Mutex::new(State { session: None, renewal: None, failure: None, backoff });
        Self { config, token_dirs, limits: Arc::default(), state }
    }

    /// Returns the configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Renews the token if that is due, or logs in again if it cannot be renewed. Returns the time until the next call.
    ///
    /// # Errors
    /// Neither worked. The token stays in use, as it may still be valid.
    pub async fn renew_token(&self) -> Result<Duration, Error> {
        let session = self.session(None).await?;
        let renewal = self.state.lock().await.renewal;
        if let Some(due) = renewal.filter(|renewal| renewal.due <= Instant::now()) {
            self.extend_or_log_in(&session, due).await?;
        }
        let renewal = self.state.lock().await.renewal;
        Ok(renewal.map_or(RENEWAL_PAUSE_MAX, |renewal| renewal.due.saturating_duration_since(Instant::now())))
    }

    /// Sends a request with the token. If Vault no longer knows the token, it logs in and sends the request once more.
    pub(crate) async fn send(&self, request: &Request<'_>) -> Result<Vec<u8>, Error> {
        let session = self.session(None).await?;
        let result = session.send(request).await;
        let is_denied = |error: &Error| error.status() == Some(403);
        // Status 403 also means that a policy lacks the path, which no login would fix.
        if result.as_ref().is_err_and(is_denied)
            && self.can_log_in()
            && session.look_up().await.is_err_and(|error| is_denied(&error))
        {
            return self.session(Some(&session)).await?.send(request).await;
        }
        if matches!(result, Err(Error::Unreachable { .. })) {
            self.reload_tls(&session).await;
        }
        result
    }

    /// Revokes the token if it comes from a login. A configured token belongs to the operator, and stays valid.
    pub(crate) async fn log_out(self) {
        let session = self.state.lock().await.session.take();
        let Some(session) = session.filter(|_| self.can_log_in()) else { return };
        let request = Request::new(Method::PUT, &session.namespace, "auth/token/revoke-self", None);
        if let Err(error) = session.send(&request).await {
            tracing::debug!(%error, "the Vault token was not revoked, and remains until its lease expires");
        }
    }

    fn can_log_in(&self) -> bool {
        matches!(self.config.credentials, Credentials::Login(_))
    }

    /// Tries the more promising way first. A capped lease may also come from a changed role, so it is still extended if no login works.
    async fn extend_or_log_in(&self, session: &Arc<Session>, renewal: Renewal) -> Result<(), Error> {
        let log_in = || self.session(Some(session));
        match renewal.lease_secs {
            None => log_in().await.map(drop),
            Some(lease_secs) if !self.can_log_in() => self.extend(session, lease_secs).await,
            Some(lease_secs) if renewal.is_capped => {
                let Err(error) = log_in().await else { return Ok(()) };
                self.extend(session, lease_secs).await.map_err(|_| error.clone())?;
                tracing::warn!(%error, "the Vault token reaches its maximum TTL, and the login for a new token failed");
                Ok(())
            }
            Some(lease_secs) => match self.extend(session, lease_secs).await {
                Ok(()) => Ok(()),
                Err(_) => log_in().await.map(drop),
            },
        }
    }

    async fn extend(&self, session: &Arc<Session>, lease_secs: u64) -> Result<(), Error> {
        let body = Some(json!({"increment": lease_secs}));
        let response =
            session.send(&Request::new(Method::PUT, &session.namespace, "auth/token/renew-self", body)).await;
        if matches!(response, Err(Error::Unreachable { .. })) {
            self.reload_tls(session).await;
        }
        let granted = json_of(&response?)["auth"]["lease_duration"].as_u64().ok_or(Error::Missing("lease_duration"))?;
        let is_capped = granted < lease_secs;
        if is_capped && !self.can_log_in() {
            tracing::warn!(seconds_left = granted, "the Vault token reaches its maximum TTL: set a new one");
        }
        let mut state = self.state.lock().await;
        if state.session.as_ref().is_some_and(|current| current.token == session.token) {
            state.renewal = Some(Renewal { is_capped, ..Renewal::within(granted, Some(lease_secs)) });
        }
        tracing::debug!(lease_secs = granted, "renewed the Vault token");
        Ok(())
    }

    /// Returns the session, and opens one if there is none or its token is the token of `outdated`.
    async fn session(&self, outdated: Option<&Session>) -> Result<Arc<Session>, Error> {
        let waited = || Error::Unreachable { request: "login".into(), cause: "no response in time".into() };
        let mut state = timeout(OPENING_TIME_MAX, self.state.lock()).await.map_err(|_| waited())?;
        if let Some(current) = &state.session
            && outdated.is_none_or(|outdated| outdated.token != current.token)
        {
            return Ok(Arc::clone(current));
        }
        if let Some((_, error)) = state.failure.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return Err(error.clone());
        }
        match self.open().await {
            Ok((session, renewal)) => {
                state.backoff.reset();
                (state.failure, state.renewal) = (None, renewal);
                Ok(Arc::clone(state.session.insert(Arc::new(session))))
            }
            Err(error) => {
                let is_rejected = matches!(error.status(), Some(400..500));
                let pause = if is_rejected { state.backoff.next_pause() } else { BACKOFF_FIRST };
                state.failure = Some((Instant::now() + pause, error.clone()));
                Err(error)
            }
        }
    }

    async fn open(&self) -> Result<(Session, Option<Renewal>), Error> {
        let transport = self.transport().await?;
        let namespace = match self.config.namespace.as_str() {
            "" => variable("VAULT_NAMESPACE"),
            namespace => namespace.to_owned(),
        };
        let method = match &self.config.credentials {
            Credentials::Login(method) => method,
            Credentials::Token(token) => {
                let session = Session { transport, token: token.clone(), namespace };
                let renewal = renewal_of_token(&session.look_up().await?["data"]);
                return Ok((session, renewal));
            }
        };
        let login = method.plan()?;
        let token_dirs = self.token_dirs.clone();
        let login = read_files(move || login.read_files(&token_dirs)).await?;
        let request = Request::new(Method::PUT, &namespace, &login.path, Some(login.body.clone().into()));
        let response = json_of(&transport.send(&request, "", &login.secrets()).await?);
        let auth = &response["auth"];
        let token = auth["client_token"].as_str().filter(|token| !token.is_empty());
        let token = token.ok_or(Error::Missing("client_token"))?.to_owned();
        let lease_secs = auth["lease_duration"].as_u64().filter(|secs| *secs > 0);
        tracing::info!(path = login.path, lease_secs, "logged in to Vault");
        let renewal = lease_secs.map(|secs| Renewal::within(secs, (auth["renewable"] == true).then_some(secs)));
        Ok((Session { transport, token, namespace }, renewal))
    }

    async fn transport(&self) -> Result<Transport, Error> {
        let config = self.config.clone();
        let limits = Arc::clone(&self.limits);
        read_files(move || Transport::new(&config, &variable, limits)).await
    }

    /// Reads the TLS files again after a failed connection, as they may have been replaced. It does so at most once a second.
    async fn reload_tls(&self, failed: &Arc<Session>) {
        let Ok(mut state) = self.state.try_lock() else { return };
        let is_current = state.session.as_ref().is_some_and(|current| Arc::ptr_eq(current, failed));
        if is_current
            && failed.transport.age() >= BACKOFF_FIRST
            && let Ok(transport) = self.transport().await
        {
            let token = failed.token.clone();
            let namespace = failed.namespace.clone();
            state.session = Some(Arc::new(Session { transport, token, namespace }));
        }
    }
}

impl fmt::Debug for Vault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vault").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Session {
    async fn send(&self, request: &Request<'_>) -> Result<Vec<u8>, Error> {
        self.transport.send(request, &self.token, &[]).await
    }

    async fn look_up(&self) -> Result<Value, Error> {
        Ok(json_of(&self.send(&Request::new(Method::GET, &self.namespace, "auth/token/lookup-self", None)).await?))
    }
}

/// Plans the renewal of a configured token. It is due at once, or else frequent elections could postpone it until the token expires.
fn renewal_of_token(facts: &Value) -> Option<Renewal> {
    let seconds_left = facts["ttl"].as_u64().filter(|secs| *secs > 0)?;
    if facts["renewable"] != true {
        tracing::warn!(seconds_left, "the Vault token is not renewable: set a new one before it expires");
        return None;
    }
    let lease_secs = facts["creation_ttl"].as_u64().unwrap_or_default().max(seconds_left);
    Some(Renewal { due: Instant::now(), lease_secs: Some(lease_secs), is_capped: false })
}

/// Reads a response. One that is no JSON has no fields.
pub(crate) fn json_of(body: &[u8]) -> Value {
    serde_json::from_slice(body).unwrap_or_default()
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

async fn read_files<T: Send + 'static>(read: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Result<T, Error> {
    match timeout(REQUEST_TIME_MAX, spawn_blocking(read)).await {
        Ok(Ok(result)) => result,
        _ => Err(invalid(format!("the files of the Vault configuration were not read within {REQUEST_TIME_MAX:?}"))),
    }
}
