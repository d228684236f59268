//! Sets of `.proto` files with a known result. The unit tests check that result, and the step `protos` compiles the sets.
use super::workspace::{IMPORT_LIMITS, READ, Set};

/// A set of files, and what `codegen` must make of it.
pub(in crate::codegen) struct Case {
    pub(in crate::codegen) name: &'static str,
    /// The path and the text of each file. `PROTO2` and `PROTO3` stand for a file's head, and `READ` for a method's body.
    files: &'static [(&'static str, &'static str)],
    /// Texts that the generated Rust must have, or else texts of the error.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the unit tests read it"))]
    pub(in crate::codegen) expected: Result<&'static [&'static str], &'static [&'static str]>,
}

impl Case {
    pub(in crate::codegen) fn set(&self) -> Set {
        let head = |syntax: &str| format!("syntax = \"{syntax}\"; {IMPORT_LIMITS}");
        let expand = |text: &str| {
            text.replace("PROTO2", &head("proto2")).replace("PROTO3", &head("proto3")).replace("READ", READ)
        };
        self.files.iter().map(|(path, text)| ((*path).to_owned(), expand(text))).collect()
    }
}

const fn accepted(name: &'static str, files: &'static [(&str, &str)], texts: &'static [&str]) -> Case {
    Case { name, files, expected: Ok(texts) }
}

const fn refused(name: &'static str, files: &'static [(&str, &str)], texts: &'static [&str]) -> Case {
    Case { name, files, expected: Err(texts) }
}

const A: &str = "proto/own/pba/a.proto";
const B: &str = "proto/own/pbb/b.proto";
const PUBLIC: &str = "proto-public/pbp/p.proto";

#[rustfmt::skip]
pub(in crate::codegen) const ALL: &[Case] = &[
    accepted("byte_order_mark", &[(A, "\u{feff}// Heading.\nPROTO3 package a; message M {}")], &["/// Heading.\npub mod pba"]),
    accepted("no_package", &[(A, "PROTO3 message M { string key = 1 [debug_redact = true]; }")], &["for self::M {"]),
    accepted(
        "package_of_options",
        &[
            (PUBLIC, "PROTO2 package p; import 'google/protobuf/descriptor.proto';
                extend google.protobuf.FieldOptions { optional bool flat = 60000; }"),
            (A, "PROTO3 package a; import 'pbp/p.proto'; message M { int32 n = 1 [(p.flat) = true]; }"),
        ],
        &["codegen`.\n/// The package `hashicorp.consul.internal.ratelimit`."],
    ),
    accepted(
        "vendored_well_known_file",
        &[
            ("proto-public/google/protobuf/empty.proto", "syntax = 'proto3'; package google.protobuf; message Empty {}"),
            (A, "PROTO3 package a; import 'google/protobuf/empty.proto'; message M { google.protobuf.Empty e = 1; }"),
        ],
        &["Option<()>"],
    ),
    accepted(
        "enum_within_a_message_with_a_secret",
        &[(A, "PROTO3 package a; message M { message N { enum E { X = 0; } } N.E e = 1; string key = 2 [debug_redact = true]; }")],
        &["#[derive(Debug)]", "for self::a::m::N {"],
    ),
    accepted(
        "secret_list_stays_packed",
        &[(A, "PROTO3 package a; message M { repeated int32 pin = 1 [debug_redact = true]; }")],
        &["#[prost(int32, repeated, tag = \"1\")]"],
    ),
    accepted(
        "private_packages_within_a_public_one",
        &[
            (PUBLIC, "PROTO3 package p.type; message M { enum E { X = 0; } }"),
            (A, "PROTO3 package p.type.below; import 'pbp/p.proto'; message N { M m = 1; M.E e = 2; }"),
            (B, "PROTO3 package p.type; message Same {}"),
        ],
        &["<::proconsul_proto_public::pbp::M>", "::proconsul_proto_public::pbp::m::E", "struct N", "struct Same"],
    ),
    accepted(
        "public_folder_named_by_a_keyword",
        &[
            ("proto-public/google/type/date.proto", "PROTO3 package google.type; message Date {}"),
            (A, "PROTO3 package a; import 'google/type/date.proto'; message M { google.type.Date date = 1; }"),
        ],
        &["::proconsul_proto_public::google::r#type::Date"],
    ),
    accepted(
        "name_that_an_unimported_package_would_hide",
        &[
            (A, "PROTO3 package x.more.config; message Unrelated {}"),
            (PUBLIC, "PROTO3 package x.config; message Address {}"),
            (B, "PROTO3 package x.more.b; import 'pbp/p.proto'; message M { config.Address address = 1; }"),
        ],
        &["pbp::Address"],
    ),
    accepted(
        "awkward_methods",
        &[(A, "PROTO3\npackage a; import 'google/protobuf/wrappers.proto'; message M {}\nservice Public {
            // Moves.\nrpc move(M) returns (M) READ
            // ```\nrpc Self(M) returns (M) READ
            // Clashes.\nrpc GrpcRow(M) returns (M) READ
            // Hides.\nrpc String(M) returns (google.protobuf.StringValue) READ\n}")],
        &["pub mod public_ {", "enum r#move {}", "enum Self_ {}", "enum GrpcRow_ {}", "= ::std::string::String;"],
    ),
    accepted(
        "versions_of_a_service",
        &[
            (A, "PROTO3\npackage hashicorp.consul.q.v1; message M {}\nservice Q {\n// Gets.\nrpc Get(M) returns (M) READ }"),
            (B, "PROTO3\npackage hashicorp.consul.q.v2; message M {}\nservice Q {\n// Gets.\nrpc Get(M) returns (M) READ }"),
        ],
        &["pub mod hashicorp_consul_q_v1_q {", "pub mod hashicorp_consul_q_v2_q {"],
    ),
    accepted(
        "new_version_of_a_service_of_consul",
        &[
            (A, "PROTO3\npackage hashicorp.consul.q; message M {}\nservice Q {\n// Gets.\nrpc Get(M) returns (M) READ }"),
            (B, "PROTO3\npackage hashicorp.consul.q.v2; message M {}\nservice Q {\n// Gets.\nrpc Get(M) returns (M) READ }"),
        ],
        &["\npub mod q {", "pub mod hashicorp_consul_q_v2_q {"],
    ),
    accepted(
        "names_of_the_crate_itself",
        &[
            ("proto/own/methods/a.proto", "PROTO3 package methods; message M {}"),
            ("proto/own/2024/b.proto", "PROTO3 package packages; message M {}"),
        ],
        &["pub mod methods_ {", "pub mod _2024 {", "include!(\"methods-package.rs\")"],
    ),
    accepted(
        "packages_in_one_folder",
        &[(A, "PROTO3 package z.a; message M {}"), ("proto/own/pba/0.proto", "PROTO3 package b.c; message M {}")],
        &["pub mod pba {\n    pub use crate::generated::z::a::*;", "    pub mod b_c {"],
    ),
    accepted(
        "folder_named_like_a_message",
        &[(A, "PROTO3 package a; message M { message N {} }"), ("proto/own/pba/m/m.proto", "PROTO3 package b; message M {}")],
        &["    pub mod m_ {"],
    ),
    accepted(
        "recursion_through_one_group",
        &[(A, "PROTO2 package a; message M { optional group G = 1 { optional M m = 2; } }")],
        &["Box<m::G>"],
    ),
    accepted(
        "fields_with_one_name_in_json",
        &[(A, "PROTO2 package a; message M { optional string line_1 = 1; optional string line1 = 2; }")],
        &["pub line_1:", "pub line1:"],
    ),
    accepted(
        "examples_in_comments",
        &[(A, "PROTO3 package a;\n// Such as:\n//\n//     a AND b\nmessage M {\n// ```rust\n// x\n// ```\nint32 n = 1; }")],
        &["/// ```text\n/// Such as:", "/// ````text\n"],
    ),
    refused("edition", &[(A, "// New.\nedition = '2023'; package a;")], &["a.proto:2:", "editions are not supported"]),
    refused("missing_import", &[(A, "PROTO3\nimport 'gone.proto';")], &["a.proto:2:", "gone.proto is not found"]),
    refused("unknown_type", &[(A, "PROTO3 package a;\nmessage M { b.Gone gone = 1; }")], &["a.proto:2:", "b.Gone"]),
    refused(
        "path_in_both_crates",
        &[(PUBLIC, "PROTO3 package p; message M {}"), ("proto/pbp/p.proto", "PROTO3 package a; message M {}")],
        &["proto/pbp/p.proto:1:", "this path too"],
    ),
    refused(
        "method_named_new",
        &[(A, "PROTO3 package a; message M {} service S {\nrpc New(M) returns (M); }")],
        &["proto/own/pba/a.proto:2: a.S.New needs the name `new`"],
    ),
    refused(
        "methods_of_one_name",
        &[(A, "PROTO3 package a; message M {} service S {\nrpc GetAll(M) returns (M);\nrpc get_all(M) returns (M); }")],
        &["a.proto:3: a.S.get_all and a.S.GetAll (own/pba/a.proto:2)"],
    ),
    refused("service_named_like_a_type_of_tonic", &[(A, "PROTO3 package a;\nservice Body {}")], &["a.proto:2:", "`Body`"]),
    refused(
        "service_named_like_the_struct_of_its_method",
        &[(A, "PROTO3 package a; message M {}\nservice EchoSvc { rpc Echo(M) returns (M); }")],
        &["a.proto:2:", "`EchoSvc`"],
    ),
    refused(
        "method_with_a_wrapped_number",
        &[(A, "PROTO3 package a; import 'google/protobuf/wrappers.proto'; message M {}
            service S { rpc Count(M) returns (google.protobuf.Int64Value); }")],
        &["a.proto:2:", "Int64Value"],
    ),
    refused("messages_of_one_name", &[(A, "PROTO3 package a; message URL {}\nmessage Url {}")], &["a.proto:2:", "`Url`"]),
    refused(
        "message_named_like_a_package",
        &[(A, "PROTO3 package a; message B { message C {} }"), (B, "PROTO3\npackage a.b; message M {}")],
        &["b.proto:2:", "`b`"],
    ),
    refused(
        "message_named_like_a_client",
        &[(A, "PROTO3 package a; message SClient { message C {} }\nservice S {}")],
        &["a.proto:2:", "`s_client`"],
    ),
    refused("values_of_one_name", &[(A, "PROTO2 package a; enum E { E_X = 0;\nX = 1; }")], &["a.proto:2:", "`X`"]),
    refused(
        "accessors_of_one_name",
        &[(A, "PROTO3 package a; enum E { X = 0; } message M { E e = 1;\noptional bool set_e = 2; }")],
        &["a.proto:2:", "`set_e`"],
    ),
    refused("only_underscores", &[(A, "PROTO3 package a;\nmessage __ {}")], &["a.proto:2:", "no name in Rust"]),
    refused(
        "alias_as_a_default",
        &[(A, "PROTO2 package a; enum E { option allow_alias = true; X = 0; Y = 0; }\nmessage M { optional E e = 1 [default = Y]; }")],
        &["a.proto:2:", "alias"],
    ),
    refused(
        "map_of_enums_named_by_a_keyword",
        &[(A, "PROTO3 package a; enum E { X = 0; }\nmessage M { map<string, E> type = 1; }")],
        &["a.proto:2:", "keyword"],
    ),
    refused(
        "enum_named_like_a_type_of_prost",
        &[(A, "PROTO3 package a; enum Inner { X = 0; }\nmessage M { repeated Inner all = 1; }")],
        &["a.proto:2:", "`Inner`"],
    ),
    refused(
        "recursion_through_two_groups",
        &[(A, "PROTO2 package a; message M {\noptional group G = 1 { optional group H = 2 { optional M m = 3; } } }")],
        &["a.proto:2:", "recursive group"],
    ),
    refused(
        "type_that_prost_types_lacks",
        &[(A, "PROTO3 package google.protobuf; message Mine {}"), (B, "PROTO3 package b; import 'own/pba/a.proto';
            message M { google.protobuf.Mine mine = 1; }")],
        &["b.proto:2:", "prost-types lacks"],
    ),
];
