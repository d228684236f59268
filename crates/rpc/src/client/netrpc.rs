//! A net/rpc call, from its encoded argument to the router.
use std::time::Duration;

use bytes::Bytes;
use proconsul_msgpack::EncodeError;
use proconsul_netrpc::{Arity, Extras, Form};
use proconsul_router::{Destination, INSECURE_METHODS, RequestExtras, SendError, SendOptions, TimeLimits};
use serde::de::DeserializeOwned;

use super::{
    CallOptions, Client, Outgoing, Servers,
    body::{Body, share_reply},
    call_error,
    streams::Opened,
};
use crate::{
    CallError, Message,
    codec::Codec,
    error::{Failure, FromFailure},
    error_texts,
    layers::FOREIGN_RESPONSE,
    method::{Returns, Signature, arguments},
    watched::JITTER_PART,
};

/// A call without its body and its options.
#[derive(Clone, Copy)]
pub(super) struct Head {
    pub(super) method: &'static str,
    pub(super) codec: Codec,
    pub(super) is_repeatable: bool,
    pub(super) form: Form,
    pub(super) query: Option<QueryKind>,
}

/// A query of a watch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum QueryKind {
    /// The server responds at once.
    First,
    Waiting,
}

pub(super) enum Returned {
    Reply(Bytes),
    Stream(Box<Opened>),
}

impl Head {
    /// Returns the head of a call by name.
    pub(super) fn plain(method: &'static str, is_repeatable: bool) -> Self {
        Self { method, codec: Codec::Consul, is_repeatable, form: Form::default(), query: None }
    }

    /// Returns the head of a generated client's call. It has the number of arguments, unless `body` shows that there is one.
    #[inline]
    pub(super) fn of(signature: &Signature, body: &[u8]) -> Self {
        let is_evident =
            signature.parameters.len() == 1 && signature.returns != Returns::Watched && !arguments::is_ambiguous(body);
        let form = Form { arguments: (!is_evident).then(|| signature.arity()), streams: signature.streams() };
        Self { codec: signature.codec, form, ..Self::plain(signature.name, signature.is_repeatable) }
    }

    pub(super) fn decode<R: DeserializeOwned>(&self, reply: &[u8]) -> Result<R, Failure> {
        self.codec
            .decode(reply)
            .map_err(|error| Failure::unknown(format!("the reply of {} cannot be decoded: {error}", self.method)))
    }

    /// Returns true if the call is no query of a watch, is never [shortened](Self::shortened), and uses a session, which sends [`Extras`].
    #[inline]
    fn is_plain(&self) -> bool {
        self.query.is_none()
            && !self.form.arguments.is_some_and(can_be_shortened)
            && !INSECURE_METHODS.contains(&self.method)
    }

    /// Returns the call as the router takes it. A blocking query stays with one server.
    #[inline]
    fn for_router<'a>(
        &self,
        body: &'a [u8],
        timeout: Option<Duration>,
        key: Option<u64>,
        extras: &'a RequestExtras,
    ) -> (proconsul_router::Outgoing<'a>, SendOptions<'a>) {
        let Self { method, is_repeatable: repeatable, query, .. } = *self;
        let waits = query.is_some();
        let mut sending = SendOptions::default();
        sending.key = key;
        sending.is_sticky = waits;
        sending.extras = Some(extras);
        (proconsul_router::Outgoing { method, body, repeatable, waits, timeout, caller: None }, sending)
    }

    fn failure(&self, extras: &RequestExtras, error: SendError) -> Failure {
        Failure { value: extras.body_of(&error.cause), error: call_error(self.method, error) }
    }

    /// Returns the call without its last argument, if that is optional and not the only one.
    fn shortened(mut self, body: &[u8]) -> Option<(Self, Vec<u8>)> {
        let Arity { all, .. } = self.form.arguments.as_mut().filter(|arity| can_be_shortened(**arity))?;
        let [before, argument, after] =
            if self.query.is_some() { arguments::split_query(body)? } else { [&[], body, &[]] };
        let argument = arguments::join(&arguments::split(argument, *all)?, *all - 1);
        *all -= 1;
        Some((self, [before, &argument, after].concat()))
    }
}

fn can_be_shortened(arity: Arity) -> bool {
    arity.all > arity.required.max(1)
}

/// Makes the call of a generated client.
pub fn call<'c, A: Message, R: Message, E: FromFailure>(
    client: &'c Client,
    signature: &Signature,
    argument: A,
) -> impl Future<Output = Result<R, E>> + Send + use<'c, A, R, E> {
    let body = Body::encode(signature.codec, &argument);
    let head = Head::of(signature, body.as_ref().map_or(&[], Body::first_part));
    client.call_with(head, body, |head, reply| share_reply(head.codec, reply).map_or_else(|| head.decode(reply), Ok))
}

impl Client {
    /// Makes a call with one reply.
    pub(super) fn call_encoded<R: DeserializeOwned, E: FromFailure>(
        &self,
        head: Head,
        body: Result<Vec<u8>, EncodeError>,
    ) -> impl Future<Output = Result<R, E>> {
        self.call_with(head, body.map(Body::from), |head, reply| head.decode(reply))
    }

    async fn call_with<R, E: FromFailure>(
        &self,
        head: Head,
        body: Result<Body, EncodeError>,
        decode: fn(&Head, &Bytes) -> Result<R, Failure>,
    ) -> Result<R, E> {
        let servers = &*self.0.servers;
        let reply = match body {
            // Most calls have nothing for `send` to do, and its future is much larger than the router's.
            Ok(ref body) if self.has_defaults() && head.is_plain() && body.len() <= servers.message_bytes_max => {
                let token = servers.token.read().clone();
                let header = Extras { token, metadata: Vec::new(), form: head.form, tail: body.tail.clone() };
                let extras = RequestExtras { header, ..RequestExtras::default() };
                let (call, sending) = head.for_router(&body.start, servers.timeout, None, &extras);
                match servers.router.send(Destination::Datacenter(&servers.datacenter), call, sending).await {
                    Ok(reply) => decode(&head, &reply),
                    Err(error) => Err(head.failure(&extras, error)),
                }
            }
            _ => Box::pin(self.send(head, body.map(Body::into_vec))).await.and_then(|returned| match returned {
                Returned::Reply(reply) => decode(&head, &reply),
                Returned::Stream(_) => Err(Failure::unknown(FOREIGN_RESPONSE)),
            }),
        };
        reply.map_err(|failure| E::from_failure(head.codec, failure))
    }

    /// Returns true if a call that begins now has no layers, no options and no inherited deadline.
    #[inline]
    fn has_defaults(&self) -> bool {
        self.0.layers.is_none() && self.1.is_none() && crate::inherited::deadline().is_none()
    }

    pub(super) async fn send(&self, head: Head, body: Result<Vec<u8>, EncodeError>) -> Result<Returned, Failure> {
        let body =
            body.map_err(|error| CallError::NotRun(format!("the argument cannot be encoded: {error}").into()))?;
        let max = self.0.servers.message_bytes_max;
        if body.len() > max {
            let text = format!(
                "the argument has {} bytes, and the limit is {max}: send it in parts, or raise netrpc_message_bytes_max on both sides",
                body.len()
            );
            return Err(CallError::NotRun(text.into()).into());
        }
        let options = if head.query.is_some() { self.options().without_time_limits() } else { self.options() };
        match &self.0.layers {
            None => self.0.servers.call(head, &body, &options).await,
            Some(layers) => Box::pin(Outgoing::call(layers.clone(), &self.0.servers, head, body.into(), options)).await,
        }
    }
}

impl Servers {
    /// Makes a call that has passed the layers. A server of 0.1.3 refuses arguments that it does not know, so it is called again without
    /// the optional ones.
    pub(super) async fn call(&self, head: Head, body: &[u8], options: &CallOptions) -> Result<Returned, Failure> {
        let is_too_long = |result: &Result<_, Failure>| {
            result.as_ref().is_err_and(|failure| error_texts::is_undecodable_in_0_1_3(head.method, &failure.error))
        };
        let result = self.route(head, body, options).await;
        let mut shortened = is_too_long(&result).then(|| head.shortened(body)).flatten();
        while let Some((head, body)) = shortened {
            let again = Box::pin(self.route(head, &body, options)).await;
            if !is_too_long(&again) {
                return again;
            }
            shortened = head.shortened(&body);
        }
        result
    }

    async fn route(&self, head: Head, body: &[u8], options: &CallOptions) -> Result<Returned, Failure> {
        let waits = head.query.is_some();
        let TimeLimits { default_query_time: wait, hold, .. } = TimeLimits::default();
        let timeout = options
            .check(if waits { Some(wait + wait / JITTER_PART + hold) } else { self.timeout })
            .map_err(CallError::NotRun)?;
        let header =
            Extras { token: self.token(options), metadata: options.metadata.clone(), form: head.form, tail: None };
        let extras = RequestExtras { header, ..RequestExtras::default() };
        let (call, sending) = head.for_router(body, timeout, options.key, &extras);
        let to = Destination::Datacenter(&self.datacenter);
        let result = if head.form.streams == 0 {
            self.router.send(to, call, sending).await.map(Returned::Reply)
        } else {
            let begin = |stream, _| Opened::begin(stream, head.method, body, &extras, options.ends_at());
            Box::pin(self.router.open_stream(to, call, sending, begin)).await.map(Returned::Stream)
        };
        result.map_err(|error| head.failure(&extras, error))
    }
}
