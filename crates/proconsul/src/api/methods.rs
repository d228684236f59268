//! Runs the net/rpc methods of the commands as requests of the HTTP API, so that a command is written once for both transports.
//!
//! A method's request is converted to JSON. A function of this module chooses the route for it, and arranges the response as the
//! method's reply.
mod acl; // the service ACL
mod mesh; // config entries, intentions, the CA and discovery chains
mod operator; // Raft and autopilot

use anyhow::{Context, Result, bail};
use proconsul_msgpack::Shape;
use serde_json::{Value, json};

use super::{Client, Fields, Request, shaped};

/// The HTTP form of one call.
struct Translation {
    request: Request,
    /// Makes the method's reply of the response's JSON.
    reply: fn(Value) -> Value,
    /// Field of the reply that holds the result of `reply`; `None`: that is the whole reply.
    field: Option<&'static str>,
    /// Status besides 200 that is no error: 404 for a record that does not exist, 429 for an unhealthy cluster.
    tolerated: Option<u16>,
}

impl From<Request> for Translation {
    fn from(request: Request) -> Self {
        Self { request, reply: |response| response, field: None, tolerated: None }
    }
}

impl Translation {
    /// The response is this field of the reply.
    fn field(request: Request, field: &'static str) -> Self {
        Self { field: Some(field), ..request.into() }
    }

    /// The response is this field of the reply, which is nil if the record does not exist.
    fn record(request: Request, field: &'static str) -> Self {
        Self { tolerated: Some(404), ..Self::field(request, field) }
    }

    /// The reply is the zero value, whatever the response is.
    fn without_reply(request: Request) -> Self {
        Self::from(request).converted(|_| Value::Null)
    }

    fn converted(self, reply: fn(Value) -> Value) -> Self {
        Self { reply, ..self }
    }
}

/// Calls a method with an encoded request, and returns its encoded reply. The token is the client's.
///
/// # Errors
/// An [`HttpError`](super::HttpError), a method without a route, or a response that does not fit the reply.
pub(crate) async fn call(client: &Client, method: &str, shapes: [Shape; 2], request: &[u8]) -> Result<Vec<u8>> {
    let [request_shape, reply_shape] = shapes;
    let arguments = shaped::payload(request_shape, request)?;
    let Some(Translation { request, reply, field, tolerated }) = translate(method, &arguments) else {
        bail!("the HTTP API has no route for {method}: name a server port with --server");
    };
    let request = request
        .with("dc", arguments["Datacenter"].text())
        .with("filter", arguments["Filter"].text())
        .switch("stale", arguments["AllowStale"] == true);
    let response = client.send(request).await?;
    let is_filtered = response.headers.contains_key("x-consul-results-filtered-by-acls");
    let content = match response.status {
        404 if tolerated == Some(404) => Value::Null,
        // A rate limit has status 429 too, with a text.
        status if tolerated == Some(status) && response.body.starts_with(b"{") => reply(response.json()?),
        _ => reply(response.success()?.json()?),
    };
    let mut whole = match field {
        Some(field) => json!({field: content}),
        None => content,
    };
    if let Some(fields) = whole.as_object_mut() {
        fields.insert("ResultsFilteredByACLs".to_owned(), is_filtered.into());
        // A list of config entries names their kind.
        fields.extend(arguments.get("Kind").map(|kind| ("Kind".to_owned(), kind.clone())));
    }
    shaped::encoded(reply_shape, whole).with_context(|| format!("the response to {method} cannot be read"))
}

fn translate(method: &str, arguments: &Value) -> Option<Translation> {
    match method.split_once('.')? {
        ("ACL", name) => acl::translate(name, arguments),
        ("Operator", name) => operator::translate(name, arguments),
        ("Catalog", "ListDatacenters") => Some(Request::get("/v1/catalog/datacenters").into()),
        ("Status", "Leader") => Some(Request::get("/v1/status/leader").into()),
        _ => mesh::translate(method, arguments),
    }
}

/// Returns a record without the fields that only servers set.
fn writable(record: &Value) -> Value {
    let mut fields = record.as_object().cloned().unwrap_or_default();
    fields.retain(|name, _| !["Hash", "CreateIndex", "ModifyIndex"].contains(&name.as_str()));
    Value::Object(fields)
}
