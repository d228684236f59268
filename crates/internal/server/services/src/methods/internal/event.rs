//! `Internal.EventFire`.
use std::sync::Arc;

use proconsul_netrpc::Fault;
use proconsul_structs::{
    internal::{EventFireRequest, EventFireResponse},
    query::QueryMeta,
};
use proconsul_types::WireText;

use crate::{
    Access, Caller,
    methods::gossip::{Gossip, USER_EVENT_PREFIX},
};

/// Length of an event's name and payload in bytes, at most: gossip carries an event in one packet.
const EVENT_BYTES_MAX: usize = 512;

/// Answers by sending an event to every agent of the datacenter. A server without gossip has nobody to send it to.
pub(super) fn fire(
    gossip: Option<Arc<dyn Gossip>>,
) -> impl Fn(Caller<'_>, EventFireRequest) -> Result<EventFireResponse, Fault> {
    move |Caller { rights, .. }, request| {
        rights.demand(Access::EventWrite(&request.name))?;
        match &gossip {
            Some(gossip) => gossip
                .fire(&request.name, &request.payload.unwrap_or_default())
                .map_err(|cause| Fault::answer(format!("error broadcasting event: {cause}")))?,
            None => check_size(&request)?,
        }
        Ok(EventFireResponse { query_meta: QueryMeta { index: 1, known_leader: true, ..QueryMeta::default() } })
    }
}

fn check_size(request: &EventFireRequest) -> Result<(), Fault> {
    let payload = request.payload.as_ref().map_or(0, |payload| payload.len());
    if USER_EVENT_PREFIX.len() + request.name.len() + payload > EVENT_BYTES_MAX {
        return Err(WireText::event_too_large(EVENT_BYTES_MAX).into());
    }
    Ok(())
}
