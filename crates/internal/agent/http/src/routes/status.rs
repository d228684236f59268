//! Routes of the Raft leader and its peers.
use proconsul_structs::{List, methods::status, query::DcSpecificRequest};

use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/status/leader", handler!(leader))
        .calls("Status.Leader")
        .summary("Returns the address of the Raft leader, or an empty string while there is none.")
        .params(&[Param::DC]),
    Route::get("/v1/status/peers", handler!(peers))
        .calls("Status.Peers")
        .summary("Lists the addresses of the Raft peers.")
        .params(&[Param::DC]),
];

async fn leader(request: &Request) -> Result<Response> {
    let reply = request.call_encoded::<status::Leader>(&arguments(request)?);
    Ok(Response::json(Document::reply::<GoStr>(reply.await?)))
}

async fn peers(request: &Request) -> Result<Response> {
    let reply = request.call_encoded::<status::Peers>(&arguments(request)?);
    Ok(Response::json(Document::reply::<List<GoStr>>(reply.await?).or_empty()))
}

fn arguments(request: &Request) -> Result<DcSpecificRequest> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    Ok(args)
}
