//! Responses to requests.
use std::{convert::Infallible, pin::pin, sync::Arc};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::{
    Method, Request, Response, StatusCode, Uri,
    body::Incoming,
    header::{
        ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
        REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
    },
    http::request::Parts,
};
use proconsul_backend::audit::{CallRecord, Ids, hide_ids};
use serde::Serialize;
use tokio::{
    sync::{Semaphore, watch},
    task::spawn_blocking,
    time::timeout,
};

use crate::{
    ANSWER_TIME_MAX, Page, Proxies, Source,
    access::{Caller, acl_token, gossip_permissions},
    audit,
    events::{Feed, Subscription, snapshot_with_members},
    guard::{Denied, Guard},
    request::{BadBody, Endpoint, RouteError, find_endpoint, read_body},
    serve::{CONNS_LISTED_MAX, stopped},
    view::{AgentTokenRequest, GossipRequest, Killed},
};

pub(crate) type Answer = Response<Either<Full<Bytes>, Subscription>>;

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
const HTML: &str = "text/html; charset=utf-8";
const EVENTS: &str = "text/event-stream";
/// Prometheus's text format.
const EXPOSITION: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Content security policy of every response except the page, which has a separate policy.
const DEFAULT_POLICY: &str = "default-src 'none'; frame-ancestors 'none'";

/// Answers requests; shared by all connections of a listener.
pub(crate) struct Handler<S> {
    pub(crate) source: S,
    pub(crate) guard: Guard,
    pub(crate) page: Page,
    pub(crate) feed: Feed,
    /// Has [`PROXY_REPORTS_MAX`](crate::PROXY_REPORTS_MAX) permits, and is never closed.
    pub(crate) proxy_reports: Arc<Semaphore>,
    pub(crate) stopping: watch::Receiver<bool>,
}

impl<S: Source> Handler<S> {
    /// Answers a request. Failures are answers, too, with their status.
    pub(crate) async fn answer(self: &Arc<Self>, request: Request<Incoming>, peer: &str) -> Result<Answer, Infallible> {
        let (head, body) = request.into_parts();
        let answer = pin!(self.authorize_and_respond(&head, body));
        // Every change is a `POST`.
        let answer = match (head.method == Method::POST).then(|| self.source.auditor()).flatten() {
            None => answer.await,
            Some(auditor) => {
                let record = audit::record(&auditor, &head, peer);
                let answer = record.around(answer).await;
                record.complete(answer.status().as_str()).await;
                answer
            }
        };
        Ok(with_security_headers(answer))
    }

    async fn authorize_and_respond(self: &Arc<Self>, head: &Parts, body: Incoming) -> Answer {
        let authorized = self.authorize(&head.method, &head.uri, &head.headers).await;
        if let Some(record) = CallRecord::current() {
            record.start().await;
        }
        match authorized {
            Err(refused) => refused.into(),
            Ok((endpoint, caller)) => match read_body(body, endpoint.body_bytes_max()).await {
                Err(BadBody::TooLong) => {
                    let text = format!("a body has at most {} bytes here\n", endpoint.body_bytes_max());
                    closing(plain(StatusCode::PAYLOAD_TOO_LARGE, text))
                }
                Err(BadBody::TooSlow) => closing(plain(StatusCode::REQUEST_TIMEOUT, "the body did not come\n")),
                Ok(body) => timeout(endpoint.answer_time_max(), self.respond(endpoint, &caller, &head.headers, &body))
                    .await
                    .unwrap_or_else(|_| Refused::Late.into()),
            },
        }
    }

    /// Returns the endpoint that a request's head names and its caller, if the caller has access to the endpoint.
    async fn authorize(&self, method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<(Endpoint, Caller), Refused> {
        if *method != Method::GET && *method != Method::POST {
            return Err(Refused::RouteError(RouteError::Only("GET, POST")));
        }
        self.guard.admit(uri, headers).map_err(Refused::Denied)?;
        let endpoint = find_endpoint(method, uri.path()).map_err(Refused::RouteError)?;
        if endpoint.is_public() || self.guard.permit(headers).is_ok() {
            CallRecord::current().inspect(|record| record.set_caller("the admin token or socket"));
            return Ok((endpoint, Caller::default()));
        }
        let token = acl_token(headers);
        let resolved = timeout(ANSWER_TIME_MAX, self.source.authorizer(&token)).await.map_err(|_| Refused::Late)?;
        let authorizer = resolved.map_err(Refused::Acl)?;
        // Changes always take a secret, so that ACLs with a default policy of `allow` permit no more than a server without ACLs.
        let has_secret = !token.is_empty() && authorizer.as_ref().is_some_and(|authorizer| !authorizer.is_anonymous());
        if endpoint.is_for_changes() && !has_secret {
            return Err(Refused::Denied(Denied::Token));
        }
        let caller = Caller(authorizer);
        caller.require(endpoint.permission()).map_err(Refused::Acl)?;
        Ok((endpoint, caller))
    }

    async fn respond(
        self: &Arc<Self>,
        endpoint: Endpoint,
        caller: &Caller,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Answer {
        let source = &self.source;
        match endpoint {
            Endpoint::Page => self.page(),
            Endpoint::Healthz => {
                let health = source.healthy();
                let status = if health.ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
                with_status(json(&health), status)
            }
            Endpoint::Metrics => whole(EXPOSITION, source.metrics_text()),
            Endpoint::Events => match self.subscribe(caller, headers) {
                Some(events) => of_type(Response::new(Either::Right(events)), EVENTS),
                None => plain(StatusCode::SERVICE_UNAVAILABLE, "too many clients are watching\n"),
            },
            Endpoint::Conns => json(&source.conns(CONNS_LISTED_MAX).await),
            Endpoint::Streams => json(&source.streams(CONNS_LISTED_MAX).await),
            Endpoint::Resets => json(&source.resets().await),
            Endpoint::Slow => json(&source.slow().await),
            Endpoint::Closed => json(&source.closed().await),
            Endpoint::Routes => json(&source.routes().await),
            Endpoint::Methods => json(&source.methods().await),
            Endpoint::Server => json(&source.server()),
            Endpoint::Snapshot => json(&snapshot_with_members(source, caller).await),
            Endpoint::Members { wan } => match source.members(wan).await {
                Ok(members) => json(&caller.filter(members)),
                Err(why) => plain(StatusCode::NOT_FOUND, why + "\n"),
            },
            Endpoint::Servers => match source.servers().await {
                Ok(servers) => json(&servers),
                Err(why) => plain(StatusCode::NOT_FOUND, why + "\n"),
            },
            Endpoint::Raft => match source.raft() {
                Some(raft) => json(&raft),
                None => plain(StatusCode::NOT_FOUND, "this server replicates nothing\n"),
            },
            Endpoint::Agent => match source.agent().await {
                Some(agent) => json(&caller.filter_agent(agent)),
                None => plain(StatusCode::NOT_FOUND, "this process has no agent\n"),
            },
            Endpoint::Tokens => match source.tokens().await {
                Ok(tokens) => json(&tokens),
                Err(why) => plain(StatusCode::NOT_FOUND, why + "\n"),
            },
            Endpoint::Proxies => {
                let caller = caller.clone();
                self.about_proxies(move |proxies| json(&caller.filter_proxies(proxies.list()))).await
            }
            Endpoint::Proxy(stream) => {
                let absent = move || plain(StatusCode::NOT_FOUND, format!("there is no open xDS stream {stream}\n"));
                self.about_proxies(move |proxies| proxies.explain(stream).as_ref().map_or_else(absent, json)).await
            }
            Endpoint::Gossip => self.gossip(caller, body).await,
            Endpoint::AgentToken => self.set_agent_token(body).await,
            Endpoint::Kill(id) if source.kill(id).await => {
                tracing::info!(conn = id, "a connection is closed from the admin listener");
                json(&Killed { killed: id })
            }
            Endpoint::Kill(id) => plain(StatusCode::NOT_FOUND, format!("there is no connection {id}\n")),
        }
    }

    /// Builds a response about the xDS streams on a separate thread, because there may be thousands of streams or resources.
    async fn about_proxies(&self, respond: impl FnOnce(&dyn Proxies) -> Answer + Send + 'static) -> Answer {
        let Some(proxies) = self.source.proxies() else {
            return plain(StatusCode::NOT_FOUND, "this process does not serve xDS\n");
        };
        let failed = |_| plain(StatusCode::INTERNAL_SERVER_ERROR, "the report failed; the log has the cause\n");
        // The thread owns the permit, because it goes on when this future is dropped.
        let permit = Arc::clone(&self.proxy_reports).acquire_owned().await;
        let report = move || {
            let _permit = permit;
            respond(&*proxies)
        };
        spawn_blocking(report).await.unwrap_or_else(failed)
    }

    /// Adds a subscriber of snapshots; `None`: there are too many already.
    fn subscribe(self: &Arc<Self>, caller: &Caller, headers: &HeaderMap) -> Option<Subscription> {
        if caller.0.is_none() {
            return self.feed.subscribe();
        }
        let (subscription, feed) = self.feed.subscribe_filtered()?;
        let (handler, mut stopping, token) = (Arc::clone(self), self.stopping.clone(), acl_token(headers));
        tokio::spawn(async move {
            tokio::select! {
                () = feed.run(&handler.source, &token) => {}
                () = stopped(&mut stopping) => {}
            }
        });
        Some(subscription)
    }

    async fn gossip(&self, caller: &Caller, body: &[u8]) -> Answer {
        let request: GossipRequest = match serde_json::from_slice(body) {
            Ok(request) => request,
            Err(error) => return plain(StatusCode::BAD_REQUEST, format!("this is not a gossip request: {error}\n")),
        };
        audit::note_gossip_request(&request);
        if let Err(denial) = caller.require(gossip_permissions(&request, &self.source.server().node)) {
            return Refused::Acl(denial).into();
        }
        tracing::info!(?request, "a gossip request came over the admin listener");
        match self.source.gossip(request).await.inspect(audit::note_gossip_answer) {
            Ok(answer) => json(&answer),
            Err(why) => plain(StatusCode::BAD_REQUEST, why + "\n"),
        }
    }

    async fn set_agent_token(&self, body: &[u8]) -> Answer {
        let Ok(request) = serde_json::from_slice::<AgentTokenRequest>(body) else {
            return plain(StatusCode::BAD_REQUEST, "send a JSON object with the texts `kind` and `secret`\n");
        };
        // A user may have swapped the kind and the secret.
        CallRecord::note_target("set-agent-token", hide_ids(&request.kind, Ids::Checked).as_bytes());
        match self.source.set_agent_token(request).await {
            Ok(answer) => json(&answer),
            Err(why) => plain(StatusCode::BAD_REQUEST, why + "\n"),
        }
    }

    fn page(&self) -> Answer {
        let (html, policy) = self.page.render();
        let mut answer = whole(HTML, html);
        if let Ok(policy) = HeaderValue::try_from(policy) {
            answer.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
        }
        answer
    }
}

/// Reason for refusing a request.
enum Refused {
    Denied(Denied),
    RouteError(RouteError),
    /// The ACL token is unknown or lacks a permission, as this text says.
    Acl(String),
    /// The source missed its time limit.
    Late,
}

impl From<Refused> for Answer {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Denied(denied) => plain(denied.status(), denied.text()),
            Refused::Acl(why) => plain(StatusCode::FORBIDDEN, why + "\n"),
            Refused::Late => plain(StatusCode::SERVICE_UNAVAILABLE, "the server did not answer in time\n"),
            Refused::RouteError(RouteError::Unknown) => plain(StatusCode::NOT_FOUND, "there is nothing here\n"),
            Refused::RouteError(RouteError::Only(allow)) => {
                let mut answer = plain(StatusCode::METHOD_NOT_ALLOWED, format!("only {allow} here\n"));
                answer.headers_mut().insert(ALLOW, HeaderValue::from_static(allow));
                answer
            }
        }
    }
}

/// Marks the connection's last answer: bytes that follow the request were not read.
fn closing(mut answer: Answer) -> Answer {
    answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    answer
}

fn plain(status: StatusCode, text: impl Into<Bytes>) -> Answer {
    with_status(whole(TEXT, text), status)
}

fn json(view: &impl Serialize) -> Answer {
    match serde_json::to_vec(view) {
        Ok(text) => whole(JSON, text),
        Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, format!("no JSON for that: {error}\n")),
    }
}

fn whole(kind: &'static str, text: impl Into<Bytes>) -> Answer {
    of_type(Response::new(Either::Left(Full::new(text.into()))), kind)
}

fn of_type(mut answer: Answer, kind: &'static str) -> Answer {
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

fn with_status(mut answer: Answer, status: StatusCode) -> Answer {
    *answer.status_mut() = status;
    answer
}

/// Adds the headers that keep browsers from framing, caching or guessing the type of an answer.
fn with_security_headers(mut answer: Answer) -> Answer {
    static SAME_SITE: [(HeaderName, &str); 2] = [
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ];
    let headers = answer.headers_mut();
    for (name, value) in &SAME_SITE {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(HeaderValue::from_static(DEFAULT_POLICY));
    answer
}
