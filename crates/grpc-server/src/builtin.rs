//! Declares the methods of the standard gRPC health and reflection services, which Consul's own method table lacks.
use proconsul_types::{
    Category, GrpcDuty, GrpcFacts,
    GrpcListener::{External, Internal},
    GrpcRow, Operation,
};

/// The method table's rows for the health and reflection services.
///
/// These methods are exempt from rate limits, as they are in Consul.
pub static BUILTIN_METHODS: [GrpcRow; 5] = [
    row(
        "grpc.health.v1.Health.Check",
        "/grpc.health.v1.Health/Check",
        false,
        false,
        "Returns the health of the server or of one of its health services (`leader`, `ready`).",
    ),
    row(
        "grpc.health.v1.Health.List",
        "/grpc.health.v1.Health/List",
        false,
        false,
        "Lists the server's health services with their status.",
    ),
    row(
        "grpc.health.v1.Health.Watch",
        "/grpc.health.v1.Health/Watch",
        false,
        true,
        "Returns the same as Check, and again after every change.",
    ),
    row(
        "grpc.reflection.v1.ServerReflection.ServerReflectionInfo",
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        true,
        true,
        "Returns the served services and the descriptors of their messages.",
    ),
    row(
        "grpc.reflection.v1alpha.ServerReflection.ServerReflectionInfo",
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        true,
        true,
        "Returns the same as version 1, for older clients.",
    ),
];

const DUTIES: &[GrpcDuty] = &[
    GrpcDuty::new("grpc.health.v1.Health.Check", &[Internal, External]),
    GrpcDuty::new("grpc.health.v1.Health.List", &[Internal, External]),
    GrpcDuty::new("grpc.health.v1.Health.Watch", &[Internal, External]),
    GrpcDuty::new("grpc.reflection.v1.ServerReflection.ServerReflectionInfo", &[Internal, External]),
    GrpcDuty::new("grpc.reflection.v1alpha.ServerReflection.ServerReflectionInfo", &[Internal, External]),
];

const fn row(
    name: &'static str,
    path: &'static str,
    client_streaming: bool,
    server_streaming: bool,
    meaning: &'static str,
) -> GrpcRow {
    let facts = GrpcFacts {
        name,
        path,
        operation: Operation::Exempt,
        category: Category::None,
        client_streaming,
        server_streaming,
        request: "",
        reply: "",
        meaning,
    };
    GrpcRow::new(facts, DUTIES)
}
