//! Definitions of health checks.

use proconsul_structs::{GoDuration, check::HealthCheckDefinition};

#[test]
fn a_way_of_checking_counts_once_it_is_set_up_completely() {
    let interval = GoDuration(1);
    let none = HealthCheckDefinition::default;
    let cases = [
        (none(), ""),
        (HealthCheckDefinition { http: "h".into(), ..none() }, ""),
        (HealthCheckDefinition { http: "h".into(), interval, ..none() }, "http"),
        (HealthCheckDefinition { http: "h".into(), grpc: "g".into(), interval, ..none() }, "grpc"),
        (HealthCheckDefinition { http: "h".into(), ttl: GoDuration(1), ..none() }, "ttl"),
        (HealthCheckDefinition { alias_service: "s".into(), ..none() }, "alias"),
        (HealthCheckDefinition { script_args: Some(vec!["s".into()]), ..none() }, "script"),
    ];
    for (definition, word) in cases {
        assert_eq!(definition.kind(), word);
    }
}
