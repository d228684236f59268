//! Routes of sessions.
use std::time::Duration;

use bytes::Bytes;
use proconsul_structs::{
    catalog::NodeSpecificRequest,
    check::SERF_CHECK_ID,
    methods::session,
    session::{IndexedSessions, Session, SessionBehavior, SessionOp, SessionRequest, SessionSpecificRequest},
};

use super::read::{self, Query, Read};
use crate::{
    json::{self, Mode},
    prelude::*,
};

pub(super) static ROUTES: &[Route] = &[
    Route::put("/v1/session/create", handler!(create))
        .calls("Session.Apply")
        .needs("session:write")
        .summary("Creates a session, by default for the agent's node.")
        .params(&[Param::DC]),
    Route::put("/v1/session/destroy/{id}", handler!(destroy))
        .calls("Session.Apply")
        .needs("session:write")
        .summary("Destroys a session, and releases or deletes the keys that it holds.")
        .params(&[Param::DC]),
    Route::put("/v1/session/renew/{id}", handler!(renew))
        .calls("Session.Renew")
        .needs("session:write")
        .summary("Restarts the TTL of a session.")
        .params(&[Param::DC]),
    Route::get("/v1/session/info/{id}", handler!(read::serve, prepare_info))
        .calls("Session.Get")
        .filters("session:read")
        .summary("Reads a session.")
        .params(&[Param::QUERY]),
    Route::get("/v1/session/node/{node}", handler!(read::serve, prepare_node))
        .calls("Session.NodeSessions")
        .filters("session:read")
        .summary("Lists the sessions of a node.")
        .params(&[Param::QUERY]),
    Route::get("/v1/session/list", handler!(read::serve, prepare_list))
        .calls("Session.List")
        .filters("session:read")
        .summary("Lists all sessions.")
        .params(&[Param::QUERY]),
];

const LOCK_DELAY_DEFAULT: Duration = Duration::from_secs(15);

const MISSING_SESSION: &str = "Missing session";

async fn create(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let serf_check = Some(vec![GoStr::from_static(SERF_CHECK_ID)]);
    let defaults = Session {
        node: request.node_name().clone(),
        node_checks: serf_check.clone(),
        checks: serf_check,
        lock_delay: LOCK_DELAY_DEFAULT.into(),
        behavior: SessionBehavior::Release,
        ..Session::default()
    };
    let decode =
        |body: &[u8]| if body.is_empty() { Ok(defaults) } else { json::decode_over(&defaults, body, Mode::Strict) };
    let decoded = request.parse_body(decode).await?;
    let mut session = decoded.map_err(|error| Error::bad_request(format!("Request decode failed: {error}")))?;
    reconcile_checks(&mut session);
    let mut args = SessionRequest { op: SessionOp::Create, session, ..SessionRequest::default() };
    request.parse_caller(&mut args);
    if args.datacenter != *request.local_datacenter() && !request.host().node().is_server {
        return Err(Error::other("cross datacenter lock must be created at server agent"));
    }
    let id = request.call::<session::Apply>(args).await?;
    Ok(Response::plain(&serde_json::json!({ "ID": id.to_str_lossy() })))
}

/// Both `NodeChecks` and the older `Checks` default to the node's gossip check. A client that sets either list expects only that list to
/// count.
fn reconcile_checks(session: &mut Session) {
    match session.checks.as_deref().unwrap_or_default() {
        [] => session.node_checks = Some(Vec::new()),
        [only] if *only == SERF_CHECK_ID => session.checks = None,
        _ if session.node_checks.as_ref().is_none_or(Vec::is_empty) => session.checks = None,
        _ => {}
    }
}

async fn destroy(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let mut args = SessionRequest { op: SessionOp::Destroy, ..SessionRequest::default() };
    args.session.id = request.required_argument(MISSING_SESSION)?;
    request.parse_caller(&mut args);
    request.call::<session::Apply>(args).await?;
    Ok(Response::boolean(true))
}

async fn renew(request: &Request) -> Result<Response> {
    let reply = request.call_encoded::<session::Renew>(&one_session(request)?);
    let reply = reply.await?;
    if !json::has_items(&reply, "Sessions")? {
        return Err(Error::not_found(format!("Session id '{}' not found", request.argument())));
    }
    Ok(Response::json(sessions(reply)))
}

fn prepare_info(request: &Request) -> Result<Read> {
    Ok(Query::plain::<session::Get>(request, &one_session(request)?)?.select(sessions))
}

fn prepare_list(request: &Request) -> Result<Read> {
    Ok(Query::plain::<session::List>(request, &any_session(request)?)?.select(sessions))
}

fn prepare_node(request: &Request) -> Result<Read> {
    let mut args = NodeSpecificRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    args.node = request.required_argument("Missing node name")?;
    Ok(Query::plain::<session::NodeSessions>(request, &args)?.select(sessions))
}

fn any_session(request: &Request) -> Result<SessionSpecificRequest> {
    let mut args = SessionSpecificRequest::default();
    request.parse_query(&mut args)?;
    request.reject_enterprise()?;
    Ok(args)
}

fn one_session(request: &Request) -> Result<SessionSpecificRequest> {
    let args = any_session(request)?;
    let id = request.required_argument(MISSING_SESSION)?;
    Ok(SessionSpecificRequest { session: id.clone(), session_id: id, ..args })
}

fn sessions(reply: Bytes) -> Document {
    Document::reply::<IndexedSessions>(reply).field("Sessions").or_empty()
}
