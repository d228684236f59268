//! `Session.Renew`.
use proconsul_netrpc::Fault;
use proconsul_state::WatchSet;
use proconsul_structs::{
    query::QueryMeta,
    session::{IndexedSessions, SessionSpecificRequest},
};
use proconsul_types::WireText;

use super::read::id_of;
use crate::{Access, Caller, call::echo::repeating};

/// Restarts a session's TTL and answers with the session, or with none if it is missing. Nothing is written, so the reply has no
/// metadata about the leader or about staleness.
pub(super) fn renew(
    Caller { context, rights }: Caller<'_>,
    request: SessionSpecificRequest,
) -> Result<IndexedSessions, Fault> {
    let (index, session) = context.store.snapshot().session(id_of(&request), &mut WatchSet::off());
    if let Some(session) = &session {
        rights.demand(Access::SessionWrite(&session.node))?;
        let refused = |cause: String| {
            let text = WireText::session_ttl_unreadable_in_store(&session.ttl.to_str_lossy(), &cause);
            repeating(&text, &session.ttl)
        };
        context.session_clock.renew(session).map_err(refused)?;
    }
    Ok(IndexedSessions {
        sessions: session.map(|session| vec![session]),
        query_meta: QueryMeta { index, ..QueryMeta::default() },
    })
}
