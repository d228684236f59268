//! `proconsul rpc call --view`: applies the events of a subscription, and shows the resulting state whenever it changes.
mod picture; // changing text on a terminal
mod state; // a state as JSON and as a table

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use proconsul_client::views::{
    Entries, Output, Reading, ServiceHealth, ServiceNames, Topic, View, ViewError, ViewOptions,
};
use proconsul_msgpack::GoStr;
use proconsul_proto::pbsubscribe::{NamedSubject, SubscribeRequest, Topic as TopicName, subscribe_request::Subject};
use proconsul_structs::Token;
use prost_reflect::prost::Message;
use tokio::time::timeout;
use tokio_stream::StreamExt;

use self::{picture::Picture, state::State};
use super::{CallArguments, NoAnswer, channel, failed, method, parts, pool, requests, server};
use crate::print;

/// The method whose events make a state.
const SUBSCRIBE: &str = "subscribe.StateChangeSubscription.Subscribe";

/// Subscribes, and shows the state whenever it changes, until the count of the flags is reached.
///
/// # Errors
/// The first subscription failed, in the same ways as a call. A later failure is reported on the standard error, and the view goes on.
pub(super) async fn run(arguments: &CallArguments, json: bool) -> Result<()> {
    let request = request(arguments).await?;
    let (key, peer) = match &request.subject {
        Some(Subject::WildcardSubject(true)) => (None, GoStr::EMPTY),
        Some(Subject::NamedSubject(NamedSubject { key, peer_name, .. })) => (Some(key), peer_name.as_str().into()),
        // Older clients send the key outside the subject.
        _ => (Some(&request.key), request.peer_name.as_str().into()),
    };
    let name = key.map(|key| GoStr::from(key.as_str()));
    let (datacenter, token) = (request.datacenter.as_str().into(), token(arguments, &request)?);
    match request.topic() {
        topic @ (TopicName::ServiceHealth | TopicName::ServiceHealthConnect) => {
            let connect = topic == TopicName::ServiceHealthConnect;
            let service = name.context("the topic is about one service: give NamedSubject with a Key")?;
            let topic = ServiceHealth { connect, peer, datacenter, token, ..ServiceHealth::new(service) };
            show(topic, arguments, json, state::instances).await
        }
        TopicName::ServiceList => show(ServiceNames { peer, datacenter, token }, arguments, json, state::names).await,
        TopicName::Unknown | TopicName::IpRateLimit => {
            bail!("there is no view of this Topic (`proconsul rpc describe {SUBSCRIBE}` lists them)")
        }
        topic => show(Entries { topic, name, datacenter, token }, arguments, json, state::entries).await,
    }
}

/// Reads the request from the flags.
async fn request(arguments: &CallArguments) -> Result<SubscribeRequest> {
    let (service, name) = parts(&arguments.method)?;
    let method = method(pool(), service, name)?;
    if method.full_name() != SUBSCRIBE {
        bail!("--view is for {SUBSCRIBE}, whose events make a state; {} has none", arguments.method);
    }
    let (mut messages, _) = requests::of(arguments, &method)?;
    let message = messages.next().await.context("there is no request")?;
    let request = SubscribeRequest::decode(&*message.encode_to_vec())?;
    if request.index != 0 {
        bail!("a view begins with the whole state: leave out Index");
    }
    Ok(request)
}

/// Token of the subscription: from the flag, the request, or the environment.
fn token(arguments: &CallArguments, request: &SubscribeRequest) -> Result<Token> {
    if let Some(token) = &arguments.token {
        return Ok(token.clone());
    }
    if !request.token.is_empty() {
        return Ok(Token::new(request.token.as_str()));
    }
    Ok(crate::input::token_from_environment()?.map(Token::new).unwrap_or_default())
}

async fn show<T: Topic>(
    topic: T,
    arguments: &CallArguments,
    json: bool,
    state: fn(&Reading<Output<T>>) -> Result<State>,
) -> Result<()> {
    let view = View::start(topic, Arc::new(channel(arguments)?), ViewOptions::default())?;
    let mut picture = Picture::new(print::is_terminal());
    let mut shown = 0;
    let mut reading = first(&view, arguments).await?;
    loop {
        let state = state(&reading)?;
        let is_written = if json { print::try_line(&state.json.to_string()) } else { picture.show(&state.text()) };
        shown += 1;
        if !is_written || arguments.count.is_some_and(|count| shown >= count) {
            return Ok(());
        }
        reading = loop {
            match view.other_than(reading.index).await {
                Ok(reading) => break reading,
                Err(error) => {
                    picture.leave();
                    eprintln!("Error: {:#}; subscribing again", anyhow::Error::new(error));
                }
            }
        };
    }
}

/// Waits for the first state, no longer than the limit.
async fn first<T: Topic>(view: &View<T>, arguments: &CallArguments) -> Result<Reading<Output<T>>> {
    let waits = async { view.newer_than(0).await.map_err(|error| explained(arguments, error)) };
    let Some(limit) = arguments.timeout.filter(|limit| !limit.is_zero()) else { return waits.await };
    let late = |_| NoAnswer {
        server: server(arguments),
        method: arguments.method.clone(),
        why: format!("there was no complete state within {limit:?}"),
        hint: "--timeout sets the limit".to_owned(),
    };
    timeout(limit, waits).await.map_err(late)?
}

/// Converts the failure of the first subscription to an error that has an exit code.
fn explained(arguments: &CallArguments, error: ViewError) -> anyhow::Error {
    match error {
        ViewError::Ended(status) => failed(arguments, &status),
        error => error.into(),
    }
}
