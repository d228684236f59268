//! `proconsul rpc call` of a method that a server's schema describes.
use std::{future::pending, io, thread, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use proconsul_netrpc::{
    client::{CallError, REPLY_BYTES_MAX},
    internal::{Arity, Form},
};
use proconsul_rpc::internal::Version;
use proconsul_rpc::internal::{
    Codec, Definition, ErrorBody, Frame, Frames, OPENED, Role, STANDARD_MSGPACK, is_compact,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    time::{sleep, timeout},
};

use super::{Target, find, json::Types, packed::Packed};
use crate::{
    print,
    rpc::{
        Session,
        arguments::CallArguments,
        call::{data, hex},
        exchange::connect_limit,
        watch::until_signal,
    },
};

/// Pause of `--watch` after an error, or after a reply without a change.
const PAUSE: Duration = Duration::from_secs(1);

/// The JSON values of `--data`.
type Input = mpsc::Receiver<Result<Packed>>;

struct Call<'a> {
    arguments: &'a CallArguments,
    target: Target<'a>,
    types: Types<'a>,
    method: &'a Definition,
    codec: Codec,
    is_one_line: bool,
}

/// The reply of a watch.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Current {
    index: u64,
    digest: u64,
    value: Packed,
}

/// `unknown` says that Consul has no such method. It stays the error if the server has no schema, because the name is then a typo.
pub(in crate::rpc) async fn run(arguments: &CallArguments, json: bool, unknown: Option<anyhow::Error>) -> Result<()> {
    let mut target = Target::new(&arguments.server, &arguments.tls, arguments.token.as_ref(), &arguments.metadata)?;
    target.limit = connect_limit(arguments);
    let schema = &target.schema().await.map_err(|error| match unknown {
        Some(unknown) if !error.is::<CallError>() => anyhow!("{error:#}; and in Consul {unknown}"),
        _ => error,
    })?;
    let method = find(schema, &arguments.method, target.server)?;
    let has = |role| method.type_of(role).is_some();
    refuse_flags(arguments, method)?;

    let count = u8::try_from(method.all(Role::Argument).count()).context("the method has too many arguments")?;
    let streams = u8::from(has(Role::Replies)) * Form::REPLIES + u8::from(has(Role::Requests)) * Form::REQUESTS;
    target.extras.form = Form { arguments: Some(Arity { all: count, required: count }), streams };
    let codec = if method.has(STANDARD_MSGPACK) { Codec::Standard } else { Codec::Consul };
    // `--raw` promises MessagePack.
    let types = Types::of(schema, arguments.wire_json || arguments.raw);
    let is_one_line = json || arguments.watch || has(Role::Replies);
    // The command does not negotiate the compact form: a server with a schema reads it without an offer.
    let codec = codec.agreed(types.is_compact.then_some(Version::LATEST));
    let call = Call { arguments, target, types, method, codec, is_one_line };

    let mut input = read_input(&arguments.data)?;
    let given =
        input.recv().await.context("the request is empty: without -d it is {}")?.context("the request is not JSON")?;
    ensure!(
        has(Role::Requests) || input.recv().await.is_none(),
        "{} takes one JSON value, with all its arguments",
        arguments.method
    );
    let body = types.arguments(method, &given).with_context(|| call.invalid())?;

    let is_open_ended = arguments.watch || streams != 0;
    let limit =
        if is_open_ended { arguments.timeout } else { Some(arguments.timeout()) }.filter(|limit| !limit.is_zero());
    let calling =
        async { if has(Role::Watched) { call.watch(&body).await } else { call.call(&body, limit, input).await } };
    let calling = async {
        let late = || {
            format!(
                "{} did not finish {} within {:?} (--timeout)",
                arguments.server,
                arguments.method,
                arguments.timeout()
            )
        };
        timeout(limit.unwrap_or(Duration::MAX), calling).await.with_context(late)?
    };
    if arguments.watch || has(Role::Replies) { until_signal(calling).await } else { calling.await }
}

fn refuse_flags(arguments: &CallArguments, method: &Definition) -> Result<()> {
    let unfit = [
        (arguments.stale, "--stale"),
        (arguments.consistent, "--consistent"),
        (arguments.index.is_some(), "--index"),
        (arguments.wait.is_some(), "--wait"),
        (arguments.view, "--view"),
        (arguments.watch && method.type_of(Role::Watched).is_none(), "--watch"),
        (arguments.count.is_some() && !arguments.watch && method.type_of(Role::Replies).is_none(), "--count"),
    ];
    match unfit.iter().find(|(is_given, _)| *is_given) {
        Some((_, flag)) => bail!("{flag} does not apply to this call of {}", arguments.method),
        None => Ok(()),
    }
}

fn read_input(argument: &str) -> Result<Input> {
    let text: Box<dyn io::Read + Send> =
        if argument == "-" { Box::new(io::stdin()) } else { Box::new(io::Cursor::new(data(argument)?)) };
    let (sender, input) = mpsc::channel(1);
    // Reading the standard input may block for ever, so it has a thread of its own, which is not joined.
    thread::spawn(move || {
        serde_json::Deserializer::from_reader(io::BufReader::new(text))
            .into_iter::<Box<RawValue>>()
            .map(|json| Packed::parse(json?.get()))
            .all(|value| sender.blocking_send(value).is_ok())
    });
    Ok(input)
}

impl<'a> Call<'a> {
    async fn call(&self, body: &Packed, limit: Option<Duration>, input: Input) -> Result<()> {
        let (session, reply) = self.ask(None, &self.codec.encode(body)?, limit).await?;
        if self.target.extras.form.streams == 0 {
            self.print(&reply)?;
            return Ok(());
        }
        ensure!(reply == OPENED, "{} has not opened a stream", self.target.server);
        let (io, read_ahead) = session.into_parts();
        let (reader, writer) = tokio::io::split(io);
        tokio::select! {
            ended = self.print_replies(Frames::new(reader, read_ahead, REPLY_BYTES_MAX)) => ended,
            failed = self.send_requests(input, writer) => failed,
        }
    }

    /// Makes one call, on `session` or on a new one.
    async fn ask(
        &self,
        session: Option<Session<'a>>,
        body: &[u8],
        limit: Option<Duration>,
    ) -> Result<(Session<'a>, Bytes)> {
        let mut session = match session {
            Some(session) => session,
            None => Session::connect(self.target.server, self.target.tls, &self.method.name, self.target.limit).await?,
        };
        let response = session.exchange(body, limit, &self.target.extras).await?;
        match response.error.as_bytes() {
            [] => Ok((session, response.body)),
            text => Err(self.failure(text, &response.body)),
        }
    }

    /// Returns only if the input is invalid. The stream then has no end frame, so the server does not take it for complete.
    async fn send_requests(&self, mut input: Input, mut writer: impl AsyncWrite + Unpin) -> Result<()> {
        let Some(requests) = self.method.all(Role::Requests).next() else { return pending().await };
        let ty = self.types.type_of(requests);
        loop {
            let frame = match input.recv().await.transpose().context("a request of the stream is not JSON")? {
                Some(given) => Frame::Item(
                    self.codec.encode(&self.types.pack(&ty, &given).with_context(|| self.invalid())?)?.into(),
                ),
                None => Frame::End,
            };
            // The reader reports a lost stream.
            if frame.write(&mut writer).await.is_err() || frame == Frame::End {
                return pending().await;
            }
        }
    }

    async fn print_replies(&self, mut frames: Frames<impl AsyncRead + Unpin>) -> Result<()> {
        let mut error_value = Bytes::new();
        let mut printed = 0;
        while Some(printed) != self.arguments.count {
            match frames.next().await.map_err(|error| CallError::Io(io::Error::other(error)))? {
                Frame::Item(item) if self.print(&item)? => printed += 1,
                Frame::Item(_) | Frame::End => break,
                Frame::ErrorValue(value) => error_value = value,
                Frame::Error(text) => return Err(self.failure(&text, &error_value)),
            }
        }
        Ok(())
    }

    /// Prints the current value, and with `--watch` each change. Only an error of the first query ends it.
    async fn watch(&self, argument: &Packed) -> Result<()> {
        let count = if self.arguments.watch { self.arguments.count } else { Some(1) };
        let mut seen = (0, 0);
        let mut session = None;
        let mut printed = 0;
        while Some(printed) != count {
            let fields =
                [("Argument", argument.clone()), ("Index", Packed::Uint(seen.0)), ("Digest", Packed::Uint(seen.1))];
            let query =
                self.codec.encode(&Packed::Map(fields.map(|(name, value)| (Packed::text(name), value)).into()))?;
            match self.ask(session.take(), &query, None).await {
                Ok((open, reply)) => {
                    session = Some(open);
                    let Current { index, digest, value } = self.decode(&reply)?;
                    if index >= seen.0 && (index, digest) != seen {
                        seen = (index, digest);
                        printed += 1;
                        if !print::try_line(&if self.arguments.raw { hex(&reply) } else { self.as_json(&reply, value) })
                        {
                            break;
                        }
                        continue;
                    }
                }
                Err(error) if printed == 0 => return Err(error),
                Err(error) => eprintln!("Error: {error:#}; retrying in {PAUSE:?}"),
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Prints a reply; `false` if it could not be written.
    fn print(&self, reply: &[u8]) -> Result<bool> {
        Ok(print::try_line(&if self.arguments.raw { hex(reply) } else { self.as_json(reply, self.decode(reply)?) }))
    }

    fn as_json(&self, message: &[u8], reply: Packed) -> String {
        self.unpack(&[Role::Reply, Role::Replies, Role::Watched], message, reply).to_json(self.is_one_line)
    }

    /// Converts a value of `message`, whose type the method has in one of these roles. A server may reply in MessagePack to any request.
    fn unpack(&self, roles: &[Role], message: &[u8], value: Packed) -> Packed {
        let types = Types { is_compact: is_compact(message), ..self.types };
        let ty = self.method.members.iter().find(|member| roles.contains(&member.role)).map(|it| types.type_of(it));
        types.unpack(ty.as_ref(), value)
    }

    fn decode<T: DeserializeOwned>(&self, reply: &[u8]) -> Result<T> {
        self.codec
            .decode(reply)
            .map_err(|error| anyhow!("the response cannot be read (--raw prints it as it came): {error}"))
    }

    /// Returns a server's error, with the value of a typed one after its text.
    fn failure(&self, text: &[u8], body: &[u8]) -> anyhow::Error {
        let mut text = print::printable(&String::from_utf8_lossy(text));
        if let Ok(ErrorBody { value }) = self.decode(body) {
            text = format!("{text}: {}", self.unpack(&[Role::Error], body, value));
        }
        CallError::Answered(text.into()).into()
    }

    fn invalid(&self) -> String {
        format!(
            "the request is not valid (`proconsul rpc describe {} --server {}`)",
            self.arguments.method, self.target.server
        )
    }
}
