use proconsul_telemetry::AuditSink;

use super::*;

const ACCESSOR: &str = "6f1c2a9e-58d4-4b7a-9c3e-0d2b7e41a5f8";

pub(super) const CALLERS_HCL: &str = r#"
acl { enabled = true, enable_token_usage = false }
telemetry { traces_per_second = 7 }
limits {
  token_limits {
    token "6f1c2a9e-58d4-4b7a-9c3e-0d2b7e41a5f8" { mode = "enforcing", read_rate = 2 }
    mode       = "permissive"
    read_rate  = 500
    write_rate = 50
  }
}
audit {
  enabled     = true
  rpc_enabled = true
  sink "My sink.1" {
    type               = "file"
    format             = "json"
    path               = "audit/a.json"
    delivery_guarantee = "best-effort"
    mode               = "0640"
    rotate_bytes       = 1000
    rotate_duration    = "2h"
    rotate_max_files   = 3
  }
}
"#;

#[test]
fn the_keys_are_set_and_a_token_inherits_what_its_block_leaves_out() {
    let Loaded { features, node, warnings, .. } = hcl(CALLERS_HCL).unwrap();
    assert!(warnings.is_empty(), "{warnings:?}");
    assert_eq!((features.acl.enable_token_usage, node.traces_per_second), (false, 7));
    let limits = &features.acl.token_limits;
    assert_eq!(limits.each, RequestRates { mode: LimitMode::Permissive, read_rate: 500.0, write_rate: 50.0 });
    assert_eq!(
        limits.overrides[ACCESSOR],
        RequestRates { mode: LimitMode::Enforcing, read_rate: 2.0, write_rate: 50.0 }
    );

    let mut sink = AuditSink::default();
    sink.path = Some("audit/a.json".into());
    (sink.mode, sink.rotate_bytes, sink.rotate_max_files) = (0o640, 1000, 3);
    sink.rotate_duration = Duration::from_secs(7200);
    assert!(node.audit.enabled && node.audit.rpc_enabled);
    assert_eq!(node.audit.sinks, [("My sink.1".to_owned(), sink)].into());
}

#[test]
fn what_cannot_have_an_effect_is_a_warning_with_its_remedy() {
    for (text, remedy) in [
        ("audit { enabled = true }", "add a sink block"),
        ("audit { rpc_enabled = true }", "set audit.enabled"),
        (r#"audit { enabled = true, sink "a" { type = "file" } }"#, "has no path"),
        (r#"audit { sink "a" { mode = "rw" } }"#, "in octal"),
        (r#"audit { sink "a" { format = "xml" } }"#, "the only value is \"json\""),
        (r#"limits { token_limits { mode = "enforcing", read_rate = 1 } }"#, "acl.enabled"),
        ("acl { enabled = true }\nlimits { token_limits { read_rate = 1 } }", "set mode"),
    ] {
        let warnings = hcl(text).unwrap().warnings;
        assert!(
            warnings.iter().any(|warning| warning.harmful && warning.text.contains(remedy)),
            "{text}: {warnings:?}"
        );
    }
}

#[test]
fn a_block_for_something_that_is_no_accessor_id_is_refused() {
    let error = hcl(r#"limits { token_limits { token "deploy job" { read_rate = 1 } } }"#).unwrap_err();
    assert!(error.to_string().contains("no accessor ID"), "{error}");
}
