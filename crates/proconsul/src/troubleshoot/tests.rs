use std::process::ExitCode;

use proconsul_admin::view::{NackView, ProxyView};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{
    diagnose::{Facts, findings},
    envoy::Envoy,
    finding::{Outcome, Report, Topic},
    mesh::{Instances, Intention, Mesh, Target},
    path::{Path, UpstreamId, Wanted},
    streams::Streams,
    upstreams, validation,
};

const DB: &str = "db.default.dc1.internal.t.consul";
const NOW: &str = "2030-01-02T00:00:00Z";
const SOCKET: &str = "/configs/2/dynamic_active_clusters/0/cluster/transport_socket/typed_config/common_tls_context";
const FILTER: &str = "/configs/1/dynamic_listeners/0/active_state/listener/filter_chains/0/filters/0/typed_config";

fn tcp(stat_prefix: &str, cluster: &str) -> Value {
    json!({"@type": "x.TcpProxy", "stat_prefix": stat_prefix, "cluster": cluster})
}

fn http() -> Value {
    let routes = json!({"virtual_hosts": [{"routes": [{"route": {"cluster": DB}}]}]});
    json!({"@type": "x.HttpConnectionManager", "stat_prefix": "upstream.db", "route_config": routes})
}

fn listener(name: &str, chains: &[(&str, Value)]) -> Value {
    let chain = |(ip, filter): &(&str, Value)| json!({"filter_chain_match": {"prefix_ranges": [{"address_prefix": ip}]}, "filters": [{"typed_config": filter}]});
    json!({"name": name, "active_state": {"listener": {"filter_chains": chains.iter().map(chain).collect::<Value>()}}})
}

fn envoy() -> Envoy {
    let tls = json!({"common_tls_context": {"validation_context": {"trusted_ca": {"inline_string": "OLD\nROOT\n"}}}});
    let outbound = [
        ("10.0.0.1", tcp("upstream.a.b.default.default.dc1", "passthrough~a.b")),
        ("240.0.0.1", tcp("upstream.a.b.default.default.dc1", "a.b")),
        ("240.0.0.2", tcp("upstream_peered.cart.default.shop", "cart")),
        ("192.0.2.1", tcp("", "destination.192-0-2-1.out.default.dc1.internal.t.consul")),
    ];
    let listeners = [
        listener("db:127.0.0.1:1", &[("", tcp("upstream.db", DB))]),
        listener("prepared_query:near:127.0.0.1:2", &[("", tcp("", "near"))]),
        listener("far?dc=east:127.0.0.1:3", &[("", tcp("", "far"))]),
        listener("outbound_listener:127.0.0.1:15001", &outbound),
    ];
    let config = json!({"configs": [
        {"@type": "x.BootstrapConfigDump", "bootstrap": {"node": {"id": "web-proxy", "cluster": "web"}}},
        {"@type": "x.ListenersConfigDump", "dynamic_listeners": listeners},
        {"@type": "x.ClustersConfigDump", "dynamic_active_clusters": [{"cluster": {"name": DB, "transport_socket": {"typed_config": tls}}}]},
        {"@type": "x.SecretsConfigDump", "dynamic_active_secrets": [
            {"name": "leaf"},
            {"name": "roots", "secret": {"validation_context": {"trusted_ca": {"inline_bytes": "Uk9PVA=="}}}},
        ]},
    ]});
    let host = json!({"health_status": {"eds_health_status": "HEALTHY"}});
    let leaf = json!({"valid_from": "2030-01-01T00:00:00Z", "expiration_time": "2030-01-03T00:00:00Z"});
    Envoy {
        config,
        clusters: json!({"cluster_statuses": [{"name": DB, "host_statuses": [host]}]}),
        certificates: json!({"certificates": [{"cert_chain": [leaf]}]}),
        stats: [("control_plane.connected_state".into(), 1), ("cds.update_rejected".into(), 0)].into(),
    }
}

fn instance(status: &str, protocol: &str) -> Value {
    json!({"Service": {"Kind": "connect-proxy", "Proxy": {"Config": {"protocol": protocol}}}, "Checks": [{"Status": status}]})
}

/// A healthy pair after a change.
fn facts(change: impl FnOnce(&mut Facts)) -> Facts {
    let target = Target {
        service: "db".into(),
        label: "db".into(),
        is_imported: false,
        only_passing: false,
        instances: Ok(Instances::InMesh(vec![instance("critical", "http"), instance("warning", "tcp")])),
        intention: Ok(Intention { deciding: Value::Null, is_allowed: true }),
    };
    let mut facts = Facts {
        source: "web".into(),
        upstream: "db".into(),
        envoy: envoy(),
        path: Path::default(),
        mesh: Mesh { name: None, targets: Ok(vec![target]), root: Ok("ROOT\n".into()) },
        upstream_envoy: None,
        streams: None,
        now: NOW.into(),
    };
    change(&mut facts);
    facts.path = Path::find(&facts.envoy, &Wanted::Id("db".into()));
    facts
}

fn target(facts: &mut Facts) -> &mut Target {
    &mut facts.mesh.targets.as_mut().unwrap()[0]
}

fn set(facts: &mut Facts, pointer: &str, value: Value) {
    *facts.envoy.config.pointer_mut(pointer).unwrap() = value;
}

fn count(facts: &mut Facts, stat: &str, value: u64) {
    facts.envoy.stats.insert(stat.to_owned(), value);
}

fn with_secrets(facts: &mut Facts, leaf: &str) {
    let roots = json!({"validation_context_sds_secret_config": {"name": "roots"}});
    set(
        facts,
        SOCKET,
        json!({"tls_certificate_sds_secret_configs": [{"name": leaf}], "combined_validation_context": roots}),
    );
}

fn with_stream(facts: &mut Facts, state: &str) {
    let mut own = ProxyView::default();
    (own.state, own.last_nack) = (state.to_owned(), Some(NackView::default()));
    facts.streams = Some(Ok(Streams { own: Some(own), ..Streams::default() }));
}

fn with_permissions(facts: &mut Facts) {
    target(facts).intention =
        Ok(Intention { deciding: json!({"Permissions": [{"Action": "allow"}]}), is_allowed: false });
}

fn with_http(facts: &mut Facts) {
    set(facts, FILTER, http());
    target(facts).instances = Ok(Instances::InMesh(vec![instance("passing", "http")]));
}

type Change = fn(&mut Facts);

#[test]
fn the_first_problem_is_named_with_a_remedy() {
    let cases: [(Topic, &[Change]); 22] = [
        (
            Topic::Instance,
            &[|it| target(it).instances = Ok(Instances::Unregistered), |it| it.envoy.clusters = json!({})],
        ),
        (Topic::Instance, &[|it| target(it).instances = Ok(Instances::WithoutSidecar)]),
        (Topic::Check, &[|it| target(it).only_passing = true]),
        (Topic::Intention, &[|it| target(it).intention = Ok(Intention { deciding: Value::Null, is_allowed: false })]),
        (
            Topic::Intention,
            &[with_http, |it| {
                let deciding = json!({"Permissions": [{"Action": "deny", "HTTP": {"PathPrefix": "/"}}]});
                target(it).intention = Ok(Intention { deciding, is_allowed: false });
            }],
        ),
        (Topic::Protocol, &[with_permissions]),
        (Topic::Protocol, &[|it| set(it, FILTER, http())]),
        (Topic::Protocol, &[|it| target(it).instances = Ok(Instances::InMesh(vec![instance("passing", "grpc")]))]),
        (Topic::Protocol, &[with_http, |it| count(it, "http.upstream.db.downstream_cx_protocol_error", 1)]),
        (Topic::Protocol, &[with_http, |it| count(it, &format!("cluster.{DB}.upstream_rq_502"), 1)]),
        (Topic::Certificate, &[|it| it.now = "2030-01-03T00:00:01Z".into()]),
        (Topic::Certificate, &[|it| it.now = "2029-12-31T00:00:00Z".into()]),
        (Topic::Certificate, &[|it| it.envoy.certificates = json!({})]),
        (
            Topic::Certificate,
            &[|it| it.mesh.root = Ok("NEW".into()), |it| count(it, "control_plane.connected_state", 0)],
        ),
        (Topic::Certificate, &[|it| with_secrets(it, "leaf"), |it| it.mesh.root = Ok("OLD".into())]),
        (Topic::Certificate, &[|it| with_secrets(it, "absent")]),
        (Topic::Certificate, &[|it| count(it, &format!("cluster.{DB}.ssl.fail_verify_san"), 1)]),
        (Topic::Update, &[|it| count(it, "cds.update_rejected", 1), |it| it.envoy.certificates = json!({})]),
        (Topic::Update, &[|it| with_stream(it, "rejected")]),
        (Topic::Stream, &[|it| count(it, "control_plane.connected_state", 0)]),
        (Topic::Resources, &[|it| it.envoy.clusters = json!({}), |it| it.mesh.targets = Err("refused".into())]),
        (
            Topic::Connection,
            &[|it| {
                let stats = json!([{"name": "cx_total", "value": "2"}, {"name": "cx_connect_fail", "value": "2"}]);
                it.envoy.clusters["cluster_statuses"][0]["host_statuses"][0]["stats"] = stats;
            }],
        ),
    ];
    for (number, (topic, changes)) in cases.into_iter().enumerate() {
        let facts = facts(|facts| changes.iter().for_each(|change| change(facts)));
        let report = Report::new(&facts, findings(&facts));
        let first = report.first(Outcome::Problem).map(|it| (it.topic, it.remedy.is_some()));
        assert_eq!(
            (first, report.exit_code()),
            (Some((topic, true)), ExitCode::FAILURE),
            "{number}: {}",
            report.text()
        );
    }
}

#[test]
fn a_healthy_pair_and_failures_that_are_past_are_no_problem() {
    let cases: [&[Change]; 6] = [
        &[],
        &[with_http],
        &[|it| with_secrets(it, "leaf")],
        &[|it| count(it, "cds.update_rejected", 1), |it| with_stream(it, "synced")],
        &[|it| set(it, FILTER, http()), |it| count(it, "http.upstream.db.downstream_rq_2xx", 1)],
        &[
            |it| count(it, &format!("cluster.{DB}.ssl.fail_verify_error"), 1),
            |it| count(it, &format!("cluster.{DB}.ssl.handshake"), 1),
        ],
    ];
    for (number, changes) in cases.into_iter().enumerate() {
        let facts = facts(|facts| changes.iter().for_each(|change| change(facts)));
        let report = Report::new(&facts, findings(&facts));
        assert_eq!(report.exit_code(), ExitCode::SUCCESS, "{number}: {}", report.text());
    }
}

#[test]
fn what_could_not_be_examined_is_not_called_healthy() {
    let cases: [&[Change]; 9] = [
        &[|it| it.mesh.targets = Err("refused".into())],
        &[|it| it.mesh.root = Err("refused".into())],
        &[|it| target(it).instances = Err("refused".into())],
        &[|it| target(it).intention = Err("refused".into())],
        &[with_http, with_permissions],
        &[|it| it.envoy.stats.clear()],
        &[|it| it.streams = Some(Err("refused".into()))],
        &[|it| it.upstream_envoy = Some(Err("refused".into()))],
        &[|it| it.upstream_envoy = Some(Ok(envoy()))],
    ];
    for (number, changes) in cases.into_iter().enumerate() {
        let facts = facts(|facts| changes.iter().for_each(|change| change(facts)));
        let report = Report::new(&facts, findings(&facts));
        assert_eq!(report.exit_code(), ExitCode::from(3), "{number}: {}", report.text());
        assert!(report.json()["verdict"] == "incomplete" && !report.text().contains("No problem"), "{number}");
    }
}

#[test]
fn an_upstream_is_found_by_its_id_its_address_and_its_name() {
    let named = UpstreamId::named;
    for (wanted, id, cluster) in [
        (Wanted::Id("prepared_query:near".into()), UpstreamId { is_query: true, ..named("near") }, "near"),
        (Wanted::Service("far".into()), UpstreamId { datacenter: "east".into(), ..named("far") }, "far"),
        (Wanted::Service("a.b".into()), named("a.b"), "a.b"),
        (Wanted::Ip("10.0.0.1".into()), named("a.b"), "passthrough~"),
        (Wanted::Ip("240.0.0.2".into()), UpstreamId { peer: "shop".into(), ..named("cart") }, "cart"),
        (Wanted::Service("out".into()), named("out"), "destination."),
    ] {
        let path = Path::find(&envoy(), &wanted);
        assert!(path.clusters().next().unwrap().starts_with(cluster), "{}", wanted.label());
        assert_eq!(path.id, Some(id));
    }
    for wanted in [Wanted::Id("d".into()), Wanted::Id("a.b".into()), Wanted::Ip("240.0.0.9".into())] {
        assert!(Path::find(&envoy(), &wanted).filter.is_none(), "{}", wanted.label());
    }
}

#[test]
fn results_are_printed_as_consul_prints_them() {
    let facts = facts(|_| {});
    let expected = format!(
        "==> Validation\n ✓ Certificates are valid\n ✓ Envoy has 0 rejected configurations\n ✓ Envoy has detected 0 connection failure(s)\n \
         ✓ Listener for upstream \"db\" found\n ✓ Cluster \"{DB}\" for upstream \"db\" found\n \
         ✓ Healthy endpoints for cluster \"{DB}\" for upstream \"db\" found\n ✓ Upstream resources are valid"
    );
    assert_eq!(
        validation::text(&validation::checks(&facts.envoy, &facts.path, &Wanted::Id("db".into()), NOW)),
        expected
    );
    assert_eq!(upstreams::list(&facts.envoy)["explicit"], json!(["db", "prepared_query:near", "far?dc=east"]));
    let listed = json!({"explicit": ["db"], "transparent": [{"ips": ["240.0.0.1"], "virtual": true, "clusters": ["api.default.dc1"]}]});
    let expected = "==> Upstreams (explicit upstreams only) (1)\n\n  db\n==> Upstream IPs (transparent proxy only) (1)\n\
        IPs      \tVirtual \tCluster Names   \n240.0.0.1\ttrue    \tapi.default.dc1\t\n  \nIf you";
    assert!(upstreams::text(&listed).starts_with(expected), "{}", upstreams::text(&listed));
}

/// Replaces the value at a position of a walk through the document.
fn damage(value: &mut Value, position: &mut usize, replacement: &Value) {
    *position = position.wrapping_sub(1);
    match value {
        _ if *position == 0 => value.clone_from(replacement),
        Value::Array(items) => items.iter_mut().for_each(|item| damage(item, position, replacement)),
        Value::Object(fields) => fields.values_mut().for_each(|field| damage(field, position, replacement)),
        _ => {}
    }
}

proptest! {
    #[test]
    fn a_damaged_configuration_gives_a_printable_report(mut position in 1usize..130, text in "[é:?.a\x1b]{0,8}", kind in 0usize..3) {
        let replacement = [json!(text), json!([text]), json!(-1)][kind].clone();
        let facts = facts(|facts| damage(&mut facts.envoy.config, &mut position, &replacement));
        let printed = Report::new(&facts, findings(&facts)).text() + &super::describe_config_dump(facts.envoy.config.to_string().as_bytes()).unwrap();
        prop_assert!(!printed.contains('\x1b'));
    }
}
