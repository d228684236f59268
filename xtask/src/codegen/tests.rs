mod awkward_files;
mod secret_fields;

use super::{
    trial::workspace::{self, Set},
    *,
};

const GREET: &str = "proto/own/pbgreet/v1/greet.proto";
const BARE: &str = "rpc Hello(Greeting.Name) returns (google.protobuf.Timestamp);";
const DESCRIBED: &str = "// Greets.\nrpc Hello(Greeting.Name) returns (google.protobuf.Timestamp) {
    option (hashicorp.consul.internal.ratelimit.spec) = {operation_type: OPERATION_TYPE_READ};
}";
const DUTY: &str = r#"GrpcDuty::new("acme.greet.v1.Greeter.Hello", &[Internal])"#;

/// Generates a workspace with one new service, which has this method and this row in `DUTIES`.
fn with_service(method: &str, duty: &str) -> Generated {
    let root = tempfile::tempdir().unwrap();
    let service = format!(
        r#"syntax = "proto3";
        package acme.greet.v1;
        import "annotations/ratelimit/ratelimit.proto";
        import "google/protobuf/timestamp.proto";
        message Greeting {{ message Name {{}} }}
        service Greeter {{
        {method}
        }}"#
    );
    workspace::create(root.path(), &Set::from([(GREET.to_owned(), service)])).unwrap();
    fs::write(root.path().join("proto/src/methods.rs"), format!("const DUTIES: &[GrpcDuty] = &[\n{duty}\n];")).unwrap();
    make_crates(root.path()).unwrap()
}

/// Returns all the Rust that is generated for a set, or the error.
fn generate(set: &Set) -> Result<String, String> {
    let root = tempfile::tempdir().unwrap();
    workspace::create(root.path(), set).unwrap();
    let files = make_crates(root.path()).map_err(|error| format!("{error:#}"))?.files;
    let rust = files.into_iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "rs"));
    Ok(rust.map(|(_, bytes)| String::from_utf8(bytes).unwrap()).collect())
}

fn has(generated: &Generated, file: &str, text: &str) -> bool {
    String::from_utf8_lossy(&generated.files[&Path::new("proto").join(OUT).join(file)]).contains(text)
}

#[test]
fn a_new_file_alone_gets_its_module_client_and_server() {
    let generated = with_service(BARE, "");
    for text in ["pub mod pbgreet {", "    pub mod v1 {", "pub use crate::generated::acme::greet::v1::*;"] {
        assert!(has(&generated, "packages.rs", text), "{text}");
    }
    for text in ["struct GreeterClient", "struct GreeterServer", "type.googleapis.com/acme.greet.v1.Greeting"] {
        assert!(has(&generated, "acme.greet.v1.rs", text), "{text}");
    }
}

#[test]
fn each_missing_fact_is_reported_and_keeps_the_method_off_all_listeners() {
    let all = ["a description", "a class for the rate limiter", "a listener", "a permission"];
    for (method, duty, expected) in [
        (BARE, String::new(), &all[..]),
        (BARE, format!("{DUTY}.acl(&[])"), &all[..2]),
        (DESCRIBED, format!("// {DUTY}.acl(&[])"), &all[2..]),
        (DESCRIBED, format!("{DUTY}.acl(&[])").replace("Internal", ""), &all[2..3]),
        (DESCRIBED, format!("{DUTY}.leader_alone()"), &all[3..]),
    ] {
        let generated = with_service(method, &duty);
        let report = generated.missing.concat();
        assert_eq!(all.into_iter().filter(|fact| report.contains(fact)).collect::<Vec<_>>(), expected, "{report}");
        assert!(!has(&generated, "methods.rs", "Hello"));
    }
}

#[test]
fn a_method_with_all_its_facts_gets_a_row_and_a_marker() {
    let generated = with_service(DESCRIBED, &format!("{DUTY}.acl(&[]).leader_alone()"));
    assert_eq!(generated.missing, [""; 0]);
    for text in ["/acme.greet.v1.Greeter/Hello", "= crate::pbgreet::v1::greeting::Name;", "= ::prost_types::Timestamp;"]
    {
        assert!(has(&generated, "methods.rs", text), "{text}");
    }
}
