//! Status: leader and peers.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    List, Method,
    methods::status::{Leader, Peers, Ping, RaftStats},
    status::{Empty, EmptyReadRequest, RaftStats as Stats},
};
use proconsul_types::MethodRow;

use crate::{
    Caller,
    call::{Methods, immediate},
    methods::go_list::nil_if_empty,
};

pub(crate) fn register(methods: &mut Methods) {
    // Ping takes any argument and names no datacenter: it proves that the server is up.
    methods.add::<Ping>(immediate(|_, _| Ok(Empty {})).without_token());
    methods.add::<Leader>(immediate(|caller, _| Ok(caller.context.leadership.facts().leader)).without_token());
    methods.add::<PeersOrNil>(
        immediate(|caller, _| Ok(nil_if_empty(caller.context.leadership.facts().peers))).without_token(),
    );
    methods.add::<RaftStats>(immediate(stats).without_token());
}

/// [`Peers`], with a reply that is nil while there are none, as Consul's is.
enum PeersOrNil {}

impl Method for PeersOrNil {
    type Request = <Peers as Method>::Request;
    type Reply = List<GoStr>;
    const INDEX: u16 = Peers::INDEX;
    const ROW: &'static MethodRow = Peers::ROW;
}

fn stats(caller: Caller<'_>, _: EmptyReadRequest) -> Result<Stats, Fault> {
    let facts = caller.context.leadership.facts();
    // A leader is always in contact with itself.
    Ok(Stats { last_contact: GoStr::from("0"), last_term: facts.last_term, last_index: facts.last_index })
}
