//! Test stub of a leader that does not write.
use std::sync::Arc;

use proconsul_state::{Entry, Store};

use crate::{
    Appended, Context, Leadership, LeadershipFacts, Log,
    blocking::{ParkedQueries, QueryTimes},
};

/// Log that must not be written to, and a leader without facts.
pub(crate) struct Stub;

impl Log for Stub {
    fn append(&self, _: Entry) -> Appended {
        panic!("nobody writes here");
    }
}

impl Leadership for Stub {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts::default()
    }

    fn leads(&self) -> bool {
        true
    }
}

/// Server with an empty store.
pub(crate) fn context() -> Context {
    let store = Arc::new(Store::new());
    let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
    over(store, parked_queries)
}

/// Server over this store.
pub(crate) fn over(store: Arc<Store>, parked_queries: Arc<ParkedQueries>) -> Context {
    Context::new("dc1".into(), store, parked_queries, Arc::new(Stub), Arc::new(Stub))
}
