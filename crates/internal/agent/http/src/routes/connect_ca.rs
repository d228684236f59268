//! Routes of the certificate authority of the service mesh.
use proconsul_structs::{
    connect_ca::{CaRequest, IndexedCaRoots},
    methods::connect_ca,
    query::DcSpecificRequest,
};

use super::read::{Query, Read, serve};
use crate::{prelude::*, request::decode_reply};

/// Error of `ConnectCA.ConfigurationSet` for a configuration whose `State` differs from the stored one.
const STATE_IS_READ_ONLY: &str = "CA Provider State is read-only";

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/connect/ca/roots", handler!(serve, list_roots))
        .calls("ConnectCA.Roots")
        .summary("Lists the trusted root certificates.")
        .params(&[Param::QUERY, Param::new("pem", "If `true`, returns the roots and their intermediates as PEM.")]),
    Route::get("/v1/connect/ca/configuration", handler!(read_configuration))
        .calls("ConnectCA.ConfigurationGet")
        .needs("operator:write")
        .summary("Reads the configuration of the CA, which may contain private keys.")
        .params(&[Param::DC, Param::CONSISTENCY]),
    Route::put("/v1/connect/ca/configuration", handler!(write_configuration))
        .calls("ConnectCA.ConfigurationSet")
        .needs("operator:write")
        .summary("Replaces the configuration of the CA. A new key or certificate rotates the root.")
        .params(&[Param::DC]),
];

fn list_roots(request: &Request) -> Result<Read> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    let wants_pem = request.param("pem").map_or(Ok(false), |text| proconsul_bexpr::go_bool(text));
    let wants_pem = wants_pem.map_err(|_| Error::bad_request("The 'pem' query parameter must be a boolean value"))?;
    let query = Query::plain::<connect_ca::Roots>(request, &args)?;
    if !wants_pem {
        return Ok(query.select(Document::reply::<IndexedCaRoots>));
    }
    Ok(query.compute(|reply, _| {
        let mut pem = Vec::new();
        for root in decode_reply::<IndexedCaRoots>(&reply)?.roots.iter().flatten() {
            pem.extend_from_slice(&root.root_cert);
            root.intermediate_certs.iter().flatten().for_each(|certificate| pem.extend_from_slice(certificate));
        }
        Ok(Response::bytes("application/pem-certificate-chain", pem))
    }))
}

async fn read_configuration(request: &Request) -> Result<Response> {
    let mut args = DcSpecificRequest::default();
    request.parse_query(&mut args)?;
    Ok(Response::typed(&request.call::<connect_ca::ConfigurationGet>(args).await?))
}

async fn write_configuration(request: &Request) -> Result<Response> {
    let config = Some(request.decode().await?);
    let mut args = CaRequest { config, ..Default::default() };
    request.parse_caller(&mut args);
    match request.call_encoded::<connect_ca::ConfigurationSet>(&args).await {
        Err(error) if error.text == STATE_IS_READ_ONLY => {
            Err(Error::bad_request("Provider State is read-only. It must be omitted or identical to the current value"))
        }
        reply => reply.map(|_| Response::empty()),
    }
}
