//! Routes of leaf certificates, CA roots and authorization at this agent.
use proconsul_agent::authorize::AuthorizeError;
use proconsul_msgpack::Wire;
use proconsul_structs::{methods::connect_ca, query::DcSpecificRequest};
use serde_json::json;

use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[
    Route::post("/v1/agent/connect/authorize", handler!(authorize))
        .calls("Intention.Match")
        .needs("service:write")
        .summary("Decides whether intentions allow a connection from a client's SPIFFE ID to a target service."),
    Route::get("/v1/agent/connect/ca/roots", handler!(roots))
        .calls("ConnectCA.Roots")
        .summary("Lists the trusted roots of the mesh CA, from this server's own copy.")
        .params(&[Param::DC, Param::BLOCKING]),
    Route::get("/v1/agent/connect/ca/leaf/{service}", handler!(leaf))
        .calls("ConnectCA.Sign")
        .needs("service:write")
        .summary("Returns a service's leaf certificate with its private key. A blocking query waits for its renewal.")
        .params(&[Param::DC, Param::BLOCKING]),
];

/// Body of an authorization. Consul has no revocation lists, so the serial number is not used.
#[derive(Wire, Default)]
struct ConnectAuthorizeRequest {
    target: GoStr,
    #[wire("ClientCertURI")]
    client_cert_uri: GoStr,
    client_cert_serial: GoStr,
}

async fn authorize(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let body: ConnectAuthorizeRequest = request.decode().await?;
    let token = request.token();
    let decision =
        request.agent().authorize(request.origin(), token.clone(), body.target.clone(), &body.client_cert_uri).await;
    let decision = decision.map_err(|error| match error {
        AuthorizeError::Invalid(text) => Error::bad_request(text),
        error => Error::other(error.to_string()),
    })?;
    let is_hit = request.state.cached_queries.insert((request.path(), &body.target, &token));
    request.set_cache_status(is_hit.then_some(std::time::Duration::ZERO));
    Ok(Response::plain(&json!({"Authorized": decision.authorized, "Reason": decision.reason})))
}

async fn roots(request: &Request) -> Result<Response> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    // Unless the cache is turned off, Consul serves this route from it whatever the query says.
    if request.settings().use_cache {
        args.query_options.use_cache = true;
        args.query_options.require_consistent = false;
        request.use_cache(&mut args.query_options);
    }
    let roots = request.call::<connect_ca::Roots>(args).await?;
    request.set_meta(&roots.query_meta);
    Ok(Response::typed(&roots))
}

async fn leaf(request: &Request) -> Result<Response> {
    request.reject_enterprise()?;
    let options = request.query_options()?;
    let leaf = request.agent().leaf(request.origin(), request.datacenter(), request.argument().clone(), &options).await;
    let leaf = leaf.map_err(|error| Error::other(error.to_string()))?;
    request.set_cache_status(leaf.cached_for);
    request.set_index(leaf.certificate.raft_index.modify_index);
    Ok(Response::typed(&*leaf.certificate))
}
