//! The client's path for a net/rpc call: applies the method's settings and time limits, runs the user's tower layers, and hands the call to
//! the router, which picks a server and retries.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_compact::lending;
use proconsul_netrpc::internal::{CallHeader, Payloads};
use proconsul_router::{
    SendOptions,
    internal::{Content, OpenedStream, RouterExt, RpcRequest, Target, TimeLimits, error_body, open_stream},
};
use serde::de::DeserializeOwned;

use super::{
    CallOptions, Client, Outgoing, Servers,
    argument::Encode,
    body::{EncodedForms, OwnedArgument},
    call_error,
    time_limits::CallLimits,
};
use crate::{
    BoxError, CallError, Message,
    codec::{Codec, Limit},
    error::{Failure, FromFailure},
    layers::FOREIGN_RESPONSE,
    method::Signature,
    watched::JITTER_PART,
};

/// A call without its body and its options.
#[derive(Clone, Copy)]
pub(super) struct Head {
    pub(super) method: &'static str,
    pub(super) codec: Codec,
    pub(super) is_repeatable: bool,
    pub(super) has_streams: bool,
    pub(super) query: Option<QueryKind>,
    /// Index of the value that a watch has yielded last.
    pub(super) seen_index: u64,
}

/// Distinguishes the two kinds of long poll that a client sends to watch a value: with or without a version that it already has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum QueryKind {
    /// The client has no version of the watched value to compare with, so the server responds to this poll without waiting for a change.
    First,
    Waiting,
}

pub(super) enum Returned {
    Reply(Bytes),
    Stream(Box<OpenedStream>),
}

impl Head {
    /// Describes a unary call that names its method by a string, as `Client::call` does, and so has no generated signature.
    pub(super) fn plain(method: &'static str, is_repeatable: bool) -> Self {
        Self { method, codec: Codec::Consul, is_repeatable, has_streams: false, query: None, seen_index: 0 }
    }

    /// Describes a call of the method that `signature` declares, for a client that the `service` macro has generated.
    #[inline]
    pub(super) fn of(signature: &Signature) -> Self {
        let plain = Self::plain(signature.name, signature.is_repeatable);
        Self { codec: signature.codec, has_streams: signature.streams() != 0, ..plain }
    }

    /// Decodes a reply or an item. `max` is the client's limit on messages.
    #[inline]
    pub(super) fn decode<R: Message>(&self, reply: &[u8], max: usize) -> Result<R, Failure> {
        self.codec.decode_message(reply, Limit::Reply(max)).map_err(|error| self.undecodable(&error))
    }

    #[cold]
    pub(super) fn undecodable(&self, error: &BoxError) -> Failure {
        Failure::unknown(format!("the reply of {} cannot be decoded: {error}", self.method))
    }
}

/// Makes the call of a generated client.
pub fn call<'c, A: Message, R: Message, E: FromFailure>(
    client: &'c Client,
    signature: &'static Signature,
    argument: A,
) -> impl Future<Output = Result<R, E>> + Send + use<'c, A, R, E> {
    let argument = OwnedArgument::new(signature, argument, client.0.servers.message_bytes_max);
    client.call_with(Head::of(signature), argument, Head::decode)
}

impl Client {
    /// Makes a call by name.
    pub(super) fn call_by_name<'c, R: DeserializeOwned>(
        &'c self,
        head: Head,
        argument: &dyn Encode,
    ) -> impl Future<Output = Result<R, CallError>> + use<'c, R> {
        self.call_with(head, EncodedForms::by_name(argument, self.0.servers.message_bytes_max), |head, reply, max| {
            head.codec.decode_within(reply, Limit::Reply(max)).map_err(|error| head.undecodable(&error))
        })
    }

    /// Makes a call with one reply.
    pub(super) fn call_with<R, E: FromFailure>(
        &self,
        head: Head,
        argument: Result<impl Payloads + 'static, CallError>,
        decode: fn(&Head, &[u8], usize) -> Result<R, Failure>,
    ) -> impl Future<Output = Result<R, E>> {
        self.send(head, argument, move |head, returned| {
            let reply = match returned {
                Ok(Returned::Reply(reply)) => {
                    lending(&reply, || decode(head, &reply, self.0.servers.message_bytes_max))
                }
                Ok(Returned::Stream(_)) => Err(Failure::unknown(FOREIGN_RESPONSE)),
                Err(failure) => Err(failure),
            };
            reply.map_err(|failure| E::from_failure(head.codec, failure))
        })
    }

    /// Sends a call through the user's tower layers, if there are any, and then to a server. `finish` converts the result, after the
    /// argument is dropped.
    ///
    /// The future of `Servers::call` is large. It is awaited directly in this block, because wrapping it in a combinator such as `map`
    /// would copy it.
    #[expect(clippy::manual_async_fn, reason = "an `async fn` would keep its arguments twice")]
    pub(super) fn send<T>(
        &self,
        mut head: Head,
        argument: Result<impl Payloads + 'static, CallError>,
        finish: impl FnOnce(&Head, Result<Returned, Failure>) -> T,
    ) -> impl Future<Output = T> {
        async move {
            let servers = &self.0.servers;
            let mut limits = CallLimits::default();
            // `query` is set for a long poll of a watched value. Such a poll ignores the call's time limits and the per-method settings.
            if head.query.is_none() {
                limits = self.limits();
                if let Some(config) = servers.methods.of(head.method) {
                    head.is_repeatable |= config.is_repeatable;
                    config.limit(&mut limits, servers);
                }
            }
            let returned = if let Some(layers) = &self.0.layers {
                let shared = argument.map(|argument| Arc::new(argument) as _);
                Box::pin(Outgoing::call(layers, servers, head, shared, self.options_for_layers(limits))).await
            } else {
                let returned = match argument {
                    Ok(ref argument) => servers.call(&head, argument, self.options(), &mut limits).await,
                    Err(error) => return finish(&head, Err(error.into())),
                };
                drop(argument);
                returned
            };
            finish(&head, returned)
        }
    }
}

impl Servers {
    /// Sends a net/rpc call to a server, after any of the user's tower layers have run.
    ///
    /// The timeout and the deadline come from `limits`, which belong to this call. Those in `options` are ignored, because many calls may
    /// share one `CallOptions`.
    pub(super) async fn call(
        &self,
        head: &Head,
        argument: &dyn Payloads,
        options: &CallOptions,
        limits: &mut CallLimits,
    ) -> Result<Returned, Failure> {
        let Head { method, is_repeatable: repeatable, query, .. } = *head;
        self.check_given()?;
        options.check().map_err(CallError::NotRun)?;
        let waits = query.is_some();
        if head.has_streams {
            limits.begin();
        }
        let limit = if waits { Some(query_timeout()) } else { self.timeout.of(limits) };
        let timeout = limits.time_left(limit).map_err(|passed| CallError::NotRun(passed.into()))?;
        let token = self.token(options);
        let mut sending = SendOptions::default();
        sending.key = options.key;
        // A blocking query stays with one server.
        sending.is_sticky = waits;
        sending.retry = self.methods.of(method).and_then(|config| config.retry.as_ref()).filter(|_| !waits);
        let call = proconsul_router::Outgoing { repeatable, waits, timeout, ..Default::default() };
        let request = RpcRequest {
            header: CallHeader { token: token.as_ref(), metadata: &options.metadata, ..CallHeader::new(method) },
            content: Content::Typed(argument),
            seen_index: head.seen_index,
            faulty_servers: options.faulty_servers.as_deref(),
            ..RpcRequest::new(Target::Datacenter(&self.datacenter), call, sending)
        };
        let result = if head.has_streams {
            Box::pin(open_stream(&self.router, &request, method, limits.own_deadline())).await.map(Returned::Stream)
        } else {
            self.router.send_request(&request).await.map(Returned::Reply)
        };
        result.map_err(|error| Failure { value: error_body(&error.cause), error: call_error(error) })
    }
}

/// Returns the client's timeout for one long poll: the server's default wait for a change, its maximum jitter, and the time for which a
/// call may be retried during a failover (`hold`).
fn query_timeout() -> Duration {
    let TimeLimits { default_query_time: wait, hold, .. } = TimeLimits::default();
    wait + wait / JITTER_PART + hold
}
