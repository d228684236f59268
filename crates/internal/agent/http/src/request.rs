//! A request as its handler sees it.
pub(crate) mod abandonment; // cancels a write whose client has given up
mod body; // reads the body within its limits
mod calls; // calls methods, and sets the headers of their replies
mod options; // Consul's common parameters: token, datacenter, consistency, blocking

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

pub(crate) use calls::{consistency_level, decode_reply};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use proconsul_agent::{Agent, Host};
use proconsul_backend::audit::CallRecord;
use proconsul_backend::{CacheReport, Origin, SharedBackend};
use proconsul_msgpack::GoStr;

use crate::{
    Settings,
    clients::Connection,
    connection::IncomingBody,
    error::{Error, Result},
    state::State,
};

/// Number of headers for which room is made at once.
const USUAL_RESPONSE_HEADERS: usize = 12;

/// A request, with access to the process that serves it. It also collects the headers of the response.
pub(crate) struct Request {
    pub(crate) state: Arc<State>,
    pub(crate) connection: Arc<Connection>,
    /// Address of the client; `None` on a Unix socket.
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) path: GoStr,
    pub(crate) argument: GoStr,
    pub(crate) params: Vec<(GoStr, GoStr)>,
    pub(crate) headers: HeaderMap,
    body: Mutex<body::BodyState>,
    pub(crate) response_headers: Mutex<HeaderMap>,
    /// Slot for the backend's cache status, once the route has honoured `?cached`.
    cache_report: OnceLock<CacheReport>,
    /// `None`: the audit log is off.
    pub(crate) record: Option<CallRecord>,
    pub(crate) client: abandonment::ClientWatch,
}

impl Request {
    /// Creates a request whose URL is yet to be filled in.
    pub(crate) fn new(
        state: Arc<State>,
        connection: Arc<Connection>,
        headers: HeaderMap,
        body: Option<IncomingBody>,
    ) -> Self {
        Self {
            state,
            peer: connection.peer,
            connection,
            path: GoStr::EMPTY,
            argument: GoStr::EMPTY,
            params: Vec::new(),
            headers,
            body: Mutex::new(body::BodyState::new(body)),
            response_headers: Mutex::default(),
            cache_report: OnceLock::new(),
            record: None,
            client: abandonment::ClientWatch::default(),
        }
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.state.settings
    }

    pub(crate) fn backend(&self) -> &SharedBackend {
        &self.state.backend
    }

    pub(crate) fn agent(&self) -> &Agent {
        &self.state.agent
    }

    pub(crate) fn host(&self) -> &Arc<dyn Host> {
        &self.state.host
    }

    /// Name of the agent's node.
    pub(crate) fn node_name(&self) -> &GoStr {
        &self.state.node_name
    }

    /// The agent's own datacenter. [`Request::datacenter`] returns the datacenter that the request is for.
    pub(crate) fn local_datacenter(&self) -> &GoStr {
        &self.state.datacenter
    }

    /// The client, for calls on its behalf.
    pub(crate) fn origin(&self) -> Origin {
        self.peer.map_or_else(Origin::local, Origin::client)
    }

    /// The whole path, percent-decoded.
    pub(crate) fn path(&self) -> &GoStr {
        &self.path
    }

    /// The part of the decoded path that the route's `{…}` matched. It may be empty or contain slashes.
    pub(crate) fn argument(&self) -> &GoStr {
        &self.argument
    }

    /// The [argument](Request::argument), or status 400 with the text `missing` if it is empty.
    pub(crate) fn required_argument(&self, missing: &'static str) -> Result<GoStr> {
        if self.argument.is_empty() { Err(Error::bad_request(missing)) } else { Ok(self.argument.clone()) }
    }

    /// True if the query has this parameter, with or without a value.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.params(name).next().is_some()
    }

    /// The first value of a query parameter, unless it is absent or empty.
    pub(crate) fn param(&self, name: &str) -> Option<&GoStr> {
        self.params(name).next().filter(|value| !value.is_empty())
    }

    /// The first value of a query parameter; empty if it is absent.
    pub(crate) fn param_or_empty(&self, name: &str) -> GoStr {
        self.param(name).cloned().unwrap_or_default()
    }

    /// All values of a query parameter, empty ones included. Each value that is taken goes into the record of the call.
    pub(crate) fn params<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a GoStr> {
        self.params.iter().enumerate().filter(move |(_, (key, _))| *key == *name).map(|(position, (_, value))| {
            self.record.iter().for_each(|record| record.note_param(position));
            value
        })
    }

    /// The first value of a header, unless it is absent or empty. The name is in lower case.
    pub(crate) fn header(&self, name: &'static str) -> Option<&[u8]> {
        // A request has few headers, and most differ from the name in length. A lookup would validate and hash the name first.
        let (_, value) = self.headers.iter().find(|(key, _)| key.as_str() == name)?;
        Some(value.as_bytes()).filter(|value| !value.is_empty())
    }

    /// Sets a header of the response, which an error response has too. The name is in lower case. Control characters in the value
    /// become spaces.
    pub(crate) fn set_header(&self, name: &'static str, value: impl AsRef<[u8]>) {
        self.set_header_value(HeaderName::from_static(name), header_value(value.as_ref()));
    }

    fn set_header_value(&self, name: HeaderName, value: HeaderValue) {
        let mut headers = self.response_headers.lock();
        if headers.is_empty() {
            headers.reserve(USUAL_RESPONSE_HEADERS);
        }
        headers.insert(name, value);
    }
}

/// Makes a header value of any bytes, by replacing control characters with spaces.
pub(crate) fn header_value(text: &[u8]) -> HeaderValue {
    HeaderValue::from_bytes(text).unwrap_or_else(|_| {
        let printable: Vec<u8> = text.iter().map(|&byte| if byte.is_ascii_control() { b' ' } else { byte }).collect();
        HeaderValue::from_bytes(printable.trim_ascii()).unwrap_or(HeaderValue::from_static(""))
    })
}
