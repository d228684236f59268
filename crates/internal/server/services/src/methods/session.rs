//! Session: sessions that lock keys.
mod apply; // creates and destroys sessions
mod read; // finds and lists sessions
mod renew; // restarts the TTL of a session

use proconsul_structs::methods::session::{Apply, Get, List, NodeSessions, Renew};
use proconsul_types::internal::metric;

use crate::{
    blocking::query,
    call::{Methods, immediate, write},
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<Get>(query(context, read::One));
    methods.add::<List>(query(context, read::All));
    methods.add::<NodeSessions>(query(context, read::OfNode));
    methods.add::<Renew>(immediate(renew::renew).timed(&metric::SESSION_RENEW));
    methods.add::<Apply>(
        write(apply::prepare, apply::finish).arguments_first(apply::check_named).timed(&metric::SESSION_APPLY),
    );
}
