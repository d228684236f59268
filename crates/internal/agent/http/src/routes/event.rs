//! Routes of user events.
use proconsul_agent::events::UserEvent;
use proconsul_backend::ErrorKind;
use proconsul_structs::query::QueryOptions;
use proconsul_types::WireText;

use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[
    Route::put("/v1/event/fire/{name}", handler!(fire))
        .calls("Internal.EventFire")
        .needs("event:write")
        .summary("Broadcasts a user event. The body is its payload.")
        .params(&[
            Param::DC,
            Param::new("node", "Regular expression that the name of a receiving node must match."),
            Param::new("service", "Regular expression that the ID of one of a receiving node's services must match."),
            Param::new("tag", "Regular expression that a tag of that service must match. It requires `service`."),
        ]),
    Route::get("/v1/event/list", handler!(list))
        .filters("event:read")
        .summary("Lists the most recent user events that this agent has received.")
        .params(&[
            Param::new("name", "Lists only the events of this name."),
            Param::new("index", "Makes a blocking query, which waits until the result's index differs from this one."),
            Param::WAIT,
        ]),
];

async fn fire(request: &Request) -> Result<Response> {
    let mut event = UserEvent::default();
    event.name = request.required_argument("Missing name")?;
    event.node_filter = request.param_or_empty("node");
    event.service_filter = request.param_or_empty("service");
    event.tag_filter = request.param_or_empty("tag");
    event.payload = Some(request.body().await?).filter(|payload| !payload.is_empty());
    let fired = request.agent().fire_event(request.origin(), request.datacenter(), request.token(), event).await;
    proconsul_backend::audit::CallRecord::note_target("fire-event", request.argument());
    // On this route, Consul reports a denial without its details, and an unknown token as 500.
    let denied = WireText::PERMISSION_DENIED;
    match fired.map_err(|error| Error::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())) {
        Ok(event) => Ok(Response::typed(&event)),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(Error::forbidden(denied.as_str())),
        Err(error) if error.kind() == ErrorKind::UnknownToken => Err(error),
        Err(error) => Err(error.classified()),
    }
}

async fn list(request: &Request) -> Result<Response> {
    let mut options = QueryOptions { token: request.token(), ..QueryOptions::default() };
    request.parse_wait(&mut options)?;
    let list = request.agent().list_events(&request.param_or_empty("name"), &options).await?;
    // An anonymous caller does not learn that hidden events exist.
    request.set_filtered_by_acls(list.is_filtered && !options.token.is_anonymous());
    request.set_index(list.index);
    Ok(Response::typed(&list.events.iter().map(|event| UserEvent::clone(event)).collect::<Vec<_>>()))
}
