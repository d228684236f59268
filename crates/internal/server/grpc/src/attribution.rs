//! Attributes a call to the token in its metadata: it records the call in the audit log, counts it for the token's usage and limits, and
//! decides whether the caller may see its trace spans.
use std::{
    convert::Infallible,
    net::{Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context as TaskContext, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, header::USER_AGENT, request::Parts};
use http_body::Frame;
use proconsul_backend::audit::{Auditor, CallRecord};
use proconsul_grpc_server::{
    Peer,
    internal::{code_name, status_of_rejection},
};
use proconsul_services::{
    Context,
    acl::{OpenUse, ResolvedCall, Ticket, TokenUse},
};
use proconsul_structs::Token;
use proconsul_trace::internal::ContextExt as _;
use proconsul_types::{Category, GrpcRow, internal::token_limit};
use tonic::{Code, Status, body::Body};

use crate::{Handler, options::TOKEN_KEY};

/// Methods that are not counted here, by the end of their path. A subscription has its token in its message, and a login has none.
const COUNTED_ELSEWHERE: &[&str] = &[".StateChangeSubscription/Subscribe", ".ACLService/Login", ".ACLService/Logout"];

#[derive(Clone)]
pub(crate) struct Attribution {
    pub(crate) context: Arc<Context>,
    /// `None`: writes are not audited.
    pub(crate) auditor: Option<Auditor>,
}

impl Attribution {
    /// Returns false if there is nothing to do for the current call.
    pub(crate) fn is_needed(&self) -> bool {
        self.auditor.is_some()
            || self.context.authorizers.callers().is_some()
            || proconsul_trace::Context::current_hops().is_some()
    }

    /// Takes the steps of every server that a call passes. Returns the record of an audited write.
    pub(crate) async fn arrive(&self, method: &GrpcRow, head: &Parts) -> Option<CallRecord> {
        let token = token(&head.headers);
        if let Some(hops) = proconsul_trace::Context::current_hops().filter(|hops| hops.claim())
            && let Ok(rights) = self.context.rights(Some(&token)).await
        {
            self.context.decide_on_hops(&hops, &rights);
        }
        let auditor = self.auditor.as_ref().filter(|_| !method.row.changes_nothing() && !method.server_streaming)?;
        let mut request = proconsul_backend::audit::Request::rpc("grpc", method.path, peer(&head.extensions));
        request.user_agent = head
            .headers
            .get(USER_AGENT)
            .map(|name| String::from_utf8_lossy(name.as_bytes()).into_owned())
            .unwrap_or_default();
        let record = CallRecord::new(auditor, request);
        // A login and a logout ignore the token in the metadata. Their handlers start the record.
        if !method.path.contains(".ACLService/") {
            record.note_token(&token);
            record.start().await;
        }
        Some(record)
    }

    /// Counts a call that this server handles for its token, and runs its handler unless the token has exceeded its rate.
    pub(crate) async fn handle(
        &self,
        method: &GrpcRow,
        service: &impl Handler,
        request: Request<Body>,
    ) -> Response<Body> {
        // Peered clusters have secrets of their own, and no token.
        let is_counted = self.context.authorizers.callers().is_some()
            && method.row.category != Category::PeerStream
            && !COUNTED_ELSEWHERE.iter().any(|end| method.path.ends_with(end));
        let mut token_use = TokenUse::default();
        if is_counted {
            let peer = peer(request.extensions());
            let token = token(request.headers());
            let rights = self.context.rights(Some(&token)).await;
            let call = ResolvedCall { method: &method.row, peer, token: Some(&token), rights: rights.as_ref() };
            match count(&self.context, call).await {
                Ok(counted) => token_use = counted,
                Err(refusal) => return refusal.into_http(),
            }
        }
        let response = service.call(request).await.unwrap_or_else(|never: Infallible| match never {});
        match Status::from_header_map(response.headers()) {
            Some(status) => token_use.count_error(status.message().as_bytes()),
            None if method.server_streaming => return hold_open(response, token_use.open()),
            None => {}
        }
        response
    }
}

/// Counts a call for its token. An unknown token is left to the handler, whose error ends a client's retries.
///
/// # Errors
/// The token has exceeded its rate. The status code is the same as for `limits.request_limits`.
pub(crate) async fn count(context: &Context, call: ResolvedCall<'_>) -> Result<TokenUse, Status> {
    match context.authorizers.account_for(&call).map(|ticket| ticket.map(Ticket::keep)) {
        Ok(token_use) => Ok(token_use.unwrap_or_default()),
        Err(_) if call.rights.is_err() => Ok(TokenUse::default()),
        Err(rejected) => {
            if let Some(callers) = context.authorizers.callers() {
                callers.hold_refusal(call.peer).await;
            }
            Err(Status::new(status_of_rejection(rejected).code(), token_limit::error(rejected)))
        }
    }
}

/// Notes the response of the server that a call was forwarded to. The refusal of a token's limit is in its head.
pub(crate) fn note_forwarded(context: &Context, method: &GrpcRow, response: &Response<Body>) {
    if let Some(status) = Status::from_header_map(response.headers()) {
        context.authorizers.note_forwarded_error(&method.row, status.message().as_bytes());
    }
}

/// Returns the status of a unary call for the audit log. An error is in the head of its response.
pub(crate) fn status_name(response: &Response<Body>) -> &'static str {
    code_name(Status::from_header_map(response.headers()).map_or(Code::Ok, |status| status.code()))
}

fn token(headers: &HeaderMap) -> Token {
    headers.get(TOKEN_KEY).map(|secret| Token::new(secret.as_bytes())).unwrap_or_default()
}

pub(crate) fn peer(extensions: &http::Extensions) -> SocketAddr {
    extensions.get::<Peer>().map_or((Ipv4Addr::LOCALHOST, 0).into(), |peer| peer.address)
}

pub(crate) fn hold_open(response: Response<Body>, open: Option<OpenUse>) -> Response<Body> {
    match open {
        Some(open) => response.map(|body| Body::new(OpenStream { body, _open: open })),
        None => response,
    }
}

/// The body of a stream, which is a use of its token for as long as it lasts.
struct OpenStream {
    body: Body,
    _open: OpenUse,
}

impl http_body::Body for OpenStream {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
