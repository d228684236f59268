//! Routes of resources, under `/api/`. They call the gRPC resource service, and have conventions of their own: protobuf's JSON mapping
//! as plain text, always indented, and gRPC's errors with their codes.
mod protojson; // resources from and to JSON

use http::{HeaderMap, HeaderValue};
use proconsul_agent::host::GrpcStatus;
use proconsul_budget::run_on_pool;
use proconsul_proto_public::{
    methods::resource_service::{Delete, List, Read, Write},
    pbresource::{DeleteRequest, Id, ListRequest, ReadRequest, Resource, Tenancy, Type, WriteRequest},
};
use serde_json::{Value, json};

use super::common::call_grpc;
use crate::prelude::*;

const PATH: &str = "/api/{group}/{version}/{kind}/{name}";
const TENANCY: Param = Param::group(&[
    Param::new("partition", "Partition of the resource; `default` is the only one."),
    Param::new("namespace", "Namespace of the resource; `default` is the only one. `ns` is a synonym."),
]);
const VERSION: Param = Param::new("version", "Acts only if the stored resource has this version.");

pub(super) static ROUTES: &[Route] = &[
    Route::get(PATH, handler!(read_or_list))
        .calls("ResourceService/Read, ResourceService/List")
        .needs("the read permission of the type")
        .summary("Reads a resource. Without `/{name}` it lists the resources of the type that the caller may read.")
        .params(&[
            TENANCY,
            Param::new("name_prefix", "Lists only the resources whose names begin with this text."),
            Param::new("consistent", "Reads at the leader, after it has confirmed its leadership."),
        ]),
    Route::put(PATH, handler!(write))
        .calls("ResourceService/Write")
        .needs("the write permission of the type")
        .summary("Creates or replaces a resource. The body has its `data`, `metadata` and `owner`.")
        .params(&[TENANCY, VERSION]),
    Route::delete(PATH, handler!(delete))
        .calls("ResourceService/Delete")
        .needs("the write permission of the type")
        .summary("Deletes a resource, and later the resources that it owns.")
        .params(&[TENANCY, VERSION]),
];

/// The registered types: group, version, the protobuf package of their data, and their kinds, which are the names of the messages.
const TYPES: &[(&str, &str, &str, &[&str])] = &[
    ("internal", "v1", "hashicorp.consul.resource", &["Tombstone"]),
    ("demo", "v1", "hashicorp.consul.internal.demo.v1", &["Album", "Artist", "Concept", "Executive", "RecordLabel"]),
    ("demo", "v2", "hashicorp.consul.internal.demo.v2", &["Album", "Artist", "Festival"]),
    (
        "multicluster",
        "v2",
        "hashicorp.consul.multicluster.v2",
        &["ComputedExportedServices", "ExportedServices", "NamespaceExportedServices", "PartitionExportedServices"],
    ),
];

/// What the path and the query of a request name.
struct Target {
    resource_type: Type,
    /// Full name of the protobuf message in the data of such a resource.
    message: String,
    tenancy: Tenancy,
    /// `None` if the path ends with the kind, and so names the list.
    name: Option<String>,
}

impl Target {
    /// # Errors
    /// Status 404 if the type is not registered. A path has the kind in lower case.
    fn of(request: &Request) -> Result<Self> {
        let path = request.argument().to_str_lossy();
        let mut parts = path.splitn(4, '/');
        let (group, version, kind) = (parts.next(), parts.next(), parts.next());
        let found = TYPES.iter().find(|row| (Some(row.0), Some(row.1)) == (group, version)).and_then(|row| {
            let kind = row.3.iter().find(|known| Some(&*known.to_ascii_lowercase()) == kind)?;
            Some((row, *kind))
        });
        let Some((&(group, version, package, _), kind)) = found else {
            request.set_header("x-content-type-options", "nosniff");
            return Err(Error::not_found("404 page not found\n"));
        };
        let namespace = request.param("namespace").or_else(|| request.param("ns"));
        Ok(Self {
            resource_type: Type { group: group.into(), group_version: version.into(), kind: kind.into() },
            message: format!("{package}.{kind}"),
            tenancy: Tenancy {
                partition: request.param_or_empty("partition").to_string(),
                namespace: namespace.map(GoStr::to_string).unwrap_or_default(),
            },
            // Of several segments, the last one is the name.
            name: parts.next().map(|rest| rest.rsplit('/').find(|part| !part.is_empty()).unwrap_or_default().into()),
        })
    }

    /// The ID of the resource; `None` for a list.
    fn id(&self) -> Option<Id> {
        let (r#type, tenancy) = (Some(self.resource_type.clone()), Some(self.tenancy.clone()));
        Some(Id { uid: String::new(), name: self.name.clone()?, r#type, tenancy })
    }
}

async fn read_or_list(request: &Request) -> Result<Response> {
    let target = Target::of(request)?;
    let legacy_flag = request.param("RequireConsistent");
    if let Some(id) = target.id() {
        let metadata = consistency(request.has("consistent") || legacy_flag.is_some());
        let (reply, _) = call_grpc::<Read>(request, ReadRequest { id: Some(id) }, metadata).await.map_err(failure)?;
        return respond(move || protojson::describe(&reply.resource.unwrap_or_default())).await;
    }
    let args = ListRequest {
        r#type: Some(target.resource_type),
        tenancy: Some(target.tenancy),
        name_prefix: request.param_or_empty("name_prefix").to_string(),
    };
    let metadata = consistency(request.has("consistent") || legacy_flag.is_some_and(|flag| *flag == "true"));
    let (reply, _) = call_grpc::<List>(request, args, metadata).await.map_err(failure)?;
    respond(move || {
        let resources = reply.resources.iter().map(protojson::describe).collect::<Result<Value>>()?;
        Ok(json!({ "resources": resources }))
    })
    .await
}

async fn write(request: &Request) -> Result<Response> {
    let target = Target::of(request)?;
    let Some(id) = target.id() else { return Ok(Response::status(StatusCode::METHOD_NOT_ALLOWED)) };
    let body = request.body().await?;
    let resource = run_on_pool(move || protojson::parse_write(&body, &target.message)).await?;
    let resource = Resource { id: Some(id), version: request.param_or_empty("version").to_string(), ..resource };
    let args = WriteRequest { resource: Some(resource) };
    let (reply, _) = call_grpc::<Write>(request, args, HeaderMap::new()).await.map_err(failure)?;
    respond(move || protojson::describe(&reply.resource.unwrap_or_default())).await
}

async fn delete(request: &Request) -> Result<Response> {
    let Some(id) = Target::of(request)?.id() else { return Ok(Response::status(StatusCode::METHOD_NOT_ALLOWED)) };
    let args = DeleteRequest { id: Some(id), version: request.param_or_empty("version").to_string() };
    call_grpc::<Delete>(request, args, HeaderMap::new()).await.map_err(failure)?;
    Ok(Response::status(StatusCode::NO_CONTENT))
}

fn consistency(is_consistent: bool) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    if is_consistent {
        metadata.insert("x-consul-consistency-mode", HeaderValue::from_static("consistent"));
    }
    metadata
}

/// Builds the JSON on the pool, as the resources may be many and large.
async fn respond(build: impl FnOnce() -> Result<Value> + Send + 'static) -> Result<Response> {
    run_on_pool(move || build().map(|value| Response::text(proconsul_go_json::marshal(&value, "  ")))).await
}

fn failure(error: GrpcStatus) -> Error {
    let status = match error.code_name() {
        "InvalidArgument" => StatusCode::BAD_REQUEST,
        "NotFound" => StatusCode::NOT_FOUND,
        "PermissionDenied" => StatusCode::FORBIDDEN,
        "Aborted" => StatusCode::CONFLICT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Error::new(status, error.to_string())
}
