//! `subscribe.StateChangeSubscription`: streams a snapshot of a topic, and then its events.
//!
//! Events are encoded once for all subscribers, so this service passes their bytes on as they are.
use std::{
    convert::Infallible,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context as TaskContext, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE, request::Parts};
use http_body::Frame;
use proconsul_budget::move_to_pool;
use proconsul_grpc_server::Handler;
use proconsul_netrpc::Fault;
use proconsul_proto::methods::state_change_subscription::Subscribe as SubscribeMethod;
use proconsul_proto::pbsubscribe::{
    SubscribeRequest, state_change_subscription_server::StateChangeSubscriptionServer, subscribe_request::Subject,
};
use proconsul_services::{
    Context,
    acl::{OpenUse, ResolvedCall},
    call::Consistency,
    events::{Ended, Refused, Subscription},
};
use proconsul_stream::End;
use proconsul_structs::Token;
use proconsul_types::{AnsweredBy, GrpcMethod, WireText};
use tonic::{
    Code, Status,
    body::Body,
    codec::{Codec, Streaming},
    codegen::BoxFuture,
    server::NamedService,
};
use tonic_prost::ProstCodec;

use crate::{
    Cluster, OtherDatacenters, attribution, options,
    other_datacenters::{one_message, prepare_token},
};

/// Service that streams the events of a [`Feed`](proconsul_services::events::Feed).
#[derive(Clone)]
pub(crate) struct Subscribe {
    context: Arc<Context>,
    /// `None`: no other datacenter can be reached.
    others: Option<Arc<dyn OtherDatacenters>>,
    /// `None`: the server is alone, and always has its data.
    cluster: Option<Cluster>,
}

impl NamedService for Subscribe {
    const NAME: &'static str = StateChangeSubscriptionServer::<()>::NAME;
}

impl Handler for Subscribe {
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        let service = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let started = match read(Request::new(body)).await {
                Ok(request) => match service.others.as_ref().filter(|_| service.is_for_another(&request)) {
                    Some(others) => return service.forward(&**others, head, request).await,
                    None => service.subscribe(request, attribution::peer(&head.extensions)).await,
                },
                Err(status) => Err(status),
            };
            Ok(started.map_or_else(|status| status.into_http(), Events::into_response))
        })
    }
}

impl Subscribe {
    pub(crate) fn new(context: &Arc<Context>, others: Option<Arc<dyn OtherDatacenters>>) -> Self {
        Self { context: Arc::clone(context), others, cluster: None }
    }

    /// Makes subscriptions wait until this server has caught up with its cluster.
    pub(crate) fn in_cluster(self, cluster: Option<Cluster>) -> Self {
        Self { cluster, ..self }
    }

    async fn caught_up(&self, index: u64) -> Result<(), Status> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        cluster.caught_up(&self.context, index).await
    }

    fn is_for_another(&self, request: &SubscribeRequest) -> bool {
        self.context
            .forward_target(AnsweredBy::Datacenter, request.datacenter.as_bytes(), Consistency::Default)
            .is_some()
    }

    async fn forward(
        &self,
        others: &dyn OtherDatacenters,
        mut head: Parts,
        mut request: SubscribeRequest,
    ) -> Result<Response<Body>, Infallible> {
        let open = match prepare_token(&self.context, &mut request.token).await {
            Ok(open) => open,
            Err(status) => return Ok(status.into_http()),
        };
        // Only the token in the message counts, but some clients add theirs to the metadata of every call.
        head.headers.remove(options::TOKEN_KEY);
        let datacenter = request.datacenter.clone();
        let response = others.call(&datacenter, Request::from_parts(head, one_message(request))).await?;
        attribution::note_forwarded(&self.context, SubscribeMethod::ROW, &response);
        Ok(attribution::hold_open(response, open))
    }

    async fn subscribe(&self, request: SubscribeRequest, peer: SocketAddr) -> Result<Events, Status> {
        self.caught_up(request.index).await?;
        if self.is_for_another(&request) {
            return Err(options::unknown(&Fault::from(WireText::NO_PATH_TO_DATACENTER)));
        }
        // Another server may have to be asked for the token first.
        let token = (!request.token.is_empty()).then(|| Token::new(request.token.as_str()));
        let rights = self.context.rights(token.as_ref()).await;
        let call =
            ResolvedCall { method: &SubscribeMethod::ROW.row, peer, token: token.as_ref(), rights: rights.as_ref() };
        let token_use = attribution::count(&self.context, call).await?;
        let rights = rights.map_err(|fault| options::token_status(&fault, Status::unknown))?;
        if matches!(request.subject, Some(Subject::WildcardSubject(true))) {
            // The snapshot of a whole topic grows with the state store, and building it cannot be interrupted.
            move_to_pool().await;
        }
        let subscription =
            self.context.feed.serve_resolved(&request, token, &rights, &*self.context.authorizers).map_err(refused)?;
        options::refuse_if_behind_leader(&self.context)?;
        Ok(Events { service: self.clone(), subscription, has_ended: false, _open: token_use.open() })
    }

    /// Status for a subscription that ended. Texts are Consul's.
    fn ended(&self, why: &Ended, token: Option<&Token>) -> Status {
        if let Err(unavailable) = options::refuse_if_behind_leader(&self.context) {
            return unavailable;
        }
        match why {
            Ended::Ended(End::Stopped) => Status::unknown(WireText::SUBSCRIPTION_STOPPED.to_string()),
            // A client without permissions gets the reason, and does not come back.
            Ended::Ended(End::RightsChanged) => match self.context.current_rights(token) {
                Err(fault) => options::token_status(&fault, Status::unknown),
                Ok(_) => Status::aborted(WireText::SUBSCRIPTION_RIGHTS_CHANGED.to_string()),
            },
            Ended::Ended(End::Reset | End::TooSlow) => Status::aborted(WireText::SUBSCRIPTION_RESET.to_string()),
            Ended::Unencodable(why) => Status::internal(why.to_string()),
        }
    }
}

/// Reads the one message of a request.
async fn read(request: Request<Body>) -> Result<SubscribeRequest, Status> {
    let decoder = ProstCodec::<(), SubscribeRequest>::default().decoder();
    let mut messages = Streaming::new_request(decoder, request.into_body(), None, None);
    messages.message().await?.ok_or_else(|| Status::internal("Missing request message."))
}

fn refused(why: Refused) -> Status {
    match why {
        Refused::Subject(text) => Status::invalid_argument(text.to_string()),
        Refused::Topic(text) => Status::unknown(text.to_string()),
        Refused::Token(fault) => options::unknown(&fault),
        Refused::TooMany => {
            Status::new(Code::ResourceExhausted, "the server has as many subscriptions as it may have; try another one")
        }
    }
}

/// Body of a response: a subscription as gRPC messages.
struct Events {
    service: Subscribe,
    subscription: Subscription,
    has_ended: bool,
    _open: Option<OpenUse>,
}

impl Events {
    fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::new(self));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        response
    }
}

impl http_body::Body for Events {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        match ready!(self.subscription.poll_together(cx)) {
            Ok(messages) => Poll::Ready(Some(Ok(Frame::data(messages)))),
            Err(why) => {
                self.has_ended = true;
                let mut trailers = HeaderMap::new();
                let status = self.service.ended(&why, self.subscription.token());
                Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
            }
        }
    }
}

#[cfg(test)]
mod tests;
