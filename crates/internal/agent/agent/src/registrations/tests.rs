//! Tests of the rules of registration, and helpers for the tests of other modules.

use proconsul_msgpack::Shaped;
use proconsul_rights::{Access, Authorizer, Rights};
use proconsul_structs::{
    json::{Form, to_wire},
    proxy::ExposeConfig,
    service::ServiceDefinition,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::{CheckDefinition, RegistrationError, definition::new_services};

pub(crate) fn parse<T: Shaped + DeserializeOwned>(json: &Value) -> T {
    proconsul_msgpack::from_slice(&to_wire(T::shape(), Form::Cli, json).unwrap()).unwrap()
}

pub(crate) fn empty() -> Registrations {
    Registrations::new("node".into(), &Settings::default())
}

pub(crate) fn check(service_id: &str, json: &Value) -> CheckDefinition {
    CheckDefinition { check: parse(json), service_id: service_id.into(), ..CheckDefinition::default() }
}

impl Registrations {
    /// Registers a service as the API does, with all permissions.
    pub(crate) fn register(&mut self, json: &Value) -> Result<(), RegistrationError> {
        self.register_as(&Rights::default(), json, false)
    }

    pub(crate) fn register_as(
        &mut self,
        rights: &Rights,
        json: &Value,
        replaces: bool,
    ) -> Result<(), RegistrationError> {
        let mut next = self.clone();
        for new in new_services(&parse(json))? {
            next.authorize_service(rights, &new)?;
            next.add_service(new, Source::Api, replaces)?;
        }
        next.enforce_limits(self, &next.changes_since(self))?;
        next.update_exposures();
        *self = next;
        Ok(())
    }

    pub(crate) fn check_ids(&self) -> Vec<String> {
        self.checks.keys().map(GoStr::to_string).collect()
    }

    fn port(&self, id: &str) -> i64 {
        self.services[id.as_bytes()].service.port
    }

    fn exposed_port(&self, id: &str) -> Option<i64> {
        self.checks[id.as_bytes()].exposure.as_ref().map(|exposure| exposure.port)
    }

    fn reloaded(&self, services: &[Value]) -> (Self, Vec<String>) {
        let services = services.iter().map(parse::<ServiceDefinition>).collect();
        self.loaded(&Settings { services, ..Settings::default() }, self.saved())
    }
}

/// A token that may write the services of these names, and nothing else.
struct Writer(&'static [&'static str]);

impl Authorizer for Writer {
    fn allows(&self, access: Access<'_>) -> bool {
        matches!(access, Access::ServiceWrite(name) if self.0.iter().any(|own| name == own))
    }

    fn accessor(&self) -> Option<GoStr> {
        Some("writer".into())
    }
}

fn with_sidecar(name: &str) -> Value {
    json!({"Name": name, "Port": 80, "Connect": {"SidecarService": {}}})
}

#[test]
fn checks_stay_when_their_service_is_registered_again_unless_they_are_replaced() {
    let mut all = empty();
    all.register(&json!({"Name": "web", "Checks": [{"TTL": "1s"}, {"TTL": "2s"}]})).unwrap();
    all.register(&json!({"Name": "web", "Check": {"TTL": "1s"}})).unwrap();
    assert_eq!(all.check_ids(), ["service:web", "service:web:1", "service:web:2"]);
    all.register_as(&Rights::default(), &json!({"Name": "web", "Check": {"CheckID": "new", "TTL": "1s"}}), true)
        .unwrap();
    assert_eq!(all.check_ids(), ["new"]);
}

#[test]
fn sidecars_get_the_lowest_free_port_and_keep_it() {
    let mut all = Registrations::new("node".into(), &Settings { sidecar_ports: 100..=102, ..Settings::default() });
    all.register(&json!({"Name": "other", "Port": 101})).unwrap();
    for name in ["a", "b", "a"] {
        all.register(&with_sidecar(name)).unwrap();
    }
    assert_eq!([all.port("a-sidecar-proxy"), all.port("b-sidecar-proxy")], [100, 102]);
    let error = all.register(&with_sidecar("c")).unwrap_err().to_string();
    assert_eq!(error, "no port provided for sidecar_service and none left in the configured range [100, 102]");
    all.remove_service(&"a".into());
    assert_eq!(all.check_ids(), ["service:b-sidecar-proxy:1", "service:b-sidecar-proxy:2"]);
    all.register(&with_sidecar("c")).unwrap();
    assert_eq!(all.port("c-sidecar-proxy"), 100);
}

#[test]
fn scripts_need_the_switch_of_their_source() {
    let script = json!({"Name": "c", "ScriptArgs": ["true"], "Interval": "1s"});
    let docker = json!({"Name": "c", "ScriptArgs": ["true"], "DockerContainerID": "x", "Interval": "1s"});
    let behind_http = json!({"Name": "c", "ScriptArgs": ["true"], "HTTP": "http://127.0.0.1:1", "Interval": "1s"});
    for (all, local, in_file, by_api) in
        [(false, false, false, false), (false, true, true, false), (true, false, false, true)]
    {
        let settings = Settings { enable_script_checks: all, enable_local_script_checks: local, ..Settings::default() };
        let fresh = || Registrations::new("node".into(), &settings);
        for definition in [&script, &docker, &behind_http] {
            assert_eq!(fresh().add_check(check("", definition), Source::ConfigFile).is_ok(), in_file);
            assert_eq!(fresh().add_check(check("", definition), Source::Api).is_ok(), by_api);
            assert_eq!(fresh().register(&json!({"Name": "web", "Check": definition})).is_ok(), by_api);
            let nested = json!({"Name": "web", "Connect": {"SidecarService": {"Check": definition}}});
            assert_eq!(fresh().register(&nested).is_ok(), by_api);
        }
    }
}

#[test]
fn a_registration_needs_write_access_to_everything_that_it_replaces() {
    let mut all = empty();
    all.register(&json!({"Name": "db", "Check": {"TTL": "1s"}})).unwrap();
    all.register(&json!({"Name": "db", "ID": "taken-sidecar-proxy"})).unwrap();
    all.register(&json!({"Name": "db", "ID": "x", "Check": {"CheckID": "service:y-sidecar-proxy:2", "TTL": "1s"}}))
        .unwrap();
    all.add_check(check("", &json!({"Name": "disk", "TTL": "1s"})), Source::Api).unwrap();
    let rights = Rights::new(Arc::new(Writer(&["web", "web-sidecar-proxy"])));
    let with_check = |id: &str| json!({"Name": "web", "Check": {"CheckID": id, "TTL": "1s"}});
    let sidecar_of = |id: &str| json!({"Name": "web", "ID": id, "Connect": {"SidecarService": {}}});
    let (db, node) = (r#"'service:write' on "db""#, r#"'node:write' on "node""#);
    let cases = [
        (json!({"Name": "db"}), db),
        (json!({"Name": "web", "ID": "db"}), db),
        (json!({"Name": "web", "ID": "DB"}), db),
        (json!({"Name": "web", "ID": "Consul"}), r#"'service:write' on "consul""#),
        (json!({"Name": "web", "Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "db"}}), db),
        (with_check("service:db"), db),
        (with_check("Service:DB"), db),
        (with_check("disk"), node),
        (with_check("serfhealth"), node),
        (with_check("_Node_Maintenance"), node),
        (sidecar_of("taken"), db),
        (sidecar_of("y"), db),
    ];
    for (definition, missing) in cases {
        let error = all.register_as(&rights, &definition, false).unwrap_err().to_string();
        assert!(error.ends_with(missing), "{definition}: {error}");
    }
    all.register_as(&rights, &sidecar_of("web"), false).unwrap();
    assert!(all.authorize_check(&rights, &check("web", &json!({"Name": "own"}))).is_ok());
    for (service, id) in [("", "own"), ("db", "own"), ("web", "disk"), ("web", "service:db"), ("web", "serfHealth")] {
        assert!(all.authorize_check(&rights, &check(service, &json!({"Name": id}))).is_err(), "{service} {id}");
    }
}

#[test]
fn a_check_of_a_service_cannot_prevent_the_maintenance_of_the_node() {
    let mut all = empty();
    all.register(&json!({"Name": "web", "Check": {"CheckID": NODE_MAINTENANCE_ID, "TTL": "1s"}})).unwrap();
    for reason in ["first", "second"] {
        all.set_maintenance(&GoStr::EMPTY, Some(&reason.into()), &Token::default()).unwrap();
    }
    let check = &all.checks[NODE_MAINTENANCE_ID.as_bytes()].check;
    assert_eq!((&check.service_id, &check.notes), (&GoStr::EMPTY, &"first".into()));
}

#[test]
fn only_a_proxy_of_the_service_exposes_its_checks() {
    let proxy = |name: &str, exposes: bool| {
        let proxy =
            json!({"DestinationServiceName": name, "DestinationServiceID": "web", "Expose": {"Checks": exposes}});
        json!({"Name": "proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy})
    };
    let checks = json!([{"HTTP": "http://a/", "Interval": "1s"}, {"TTL": "1s"}, {"GRPC": "a:1", "Interval": "1s"}]);
    let ports =
        |all: &Registrations| ["service:web:1", "service:web:2", "service:web:3"].map(|id| all.exposed_port(id));
    let mut all = empty();
    all.register(&json!({"Name": "web", "Checks": checks})).unwrap();
    all.register(&proxy("other", true)).unwrap();
    assert_eq!(ports(&all), [None; 3]);
    all.register(&proxy("web", true)).unwrap();
    assert_eq!(ports(&all), [Some(21500), None, Some(21501)]);
    all.register(&proxy("web", false)).unwrap();
    assert_eq!(ports(&all), [None; 3]);
    let central = ServiceConfig { expose: ExposeConfig { checks: true, paths: None }, ..ServiceConfig::default() };
    all.set_central(&Arc::clone(&all.services[&b"proxy"[..]].service), Arc::new(central));
    assert!(all.update_exposures());
    assert_eq!(ports(&all), [Some(21500), None, Some(21501)]);
}

#[test]
fn an_exposed_check_goes_to_the_listener_of_the_proxy() {
    let cases = [
        ("10.0.0.1", "http://a:80/health?x=a:1", "http://10.0.0.1:7/health?x=a:1"),
        ("10.0.0.1", "https://[::1]?x", "https://10.0.0.1:7?x"),
        ("::2", "http://a", "http://[::2]:7"),
        ("", "http://[::1]:80/", "http://[::1]:7/"),
        ("", "http://[::1]/", "http://[::1]:7/"),
    ];
    for (address, url, expected) in cases {
        let mut check = CheckType { http: url.into(), grpc: "a:1/pkg.Service".into(), ..CheckType::default() };
        Exposure { address: address.into(), port: 7 }.reroute(&mut check);
        assert_eq!(check.proxy_http, expected);
        assert!(check.proxy_grpc.ends_with(b":7/pkg.Service"), "{}", check.proxy_grpc);
    }
}

#[test]
fn checks_count_with_the_tags_that_they_copy() {
    let definition =
        |checks| json!({"Name": "web", "Tags": vec!["t"; 1000], "Checks": vec![json!({"TTL": "1s"}); checks]});
    assert_eq!(empty().register(&definition(10)), Ok(()));
    let error = empty().register(&definition(100)).unwrap_err();
    assert!(error.to_string().contains("the limit is 2097152"), "{error}");
}

#[test]
fn a_full_node_accepts_replacements_but_no_further_service() {
    let mut all = empty();
    let entry = Arc::new(ServiceEntry::new(NodeService::default(), Token::default(), Source::Api));
    all.services.extend((0..limits::SERVICES_MAX).map(|number| (number.to_string().into(), Arc::clone(&entry))));
    assert_eq!(all.register(&json!({"Name": "7"})), Ok(()));
    assert!(all.register(&json!({"Name": "more"})).unwrap_err().to_string().contains("limit of 16384 services"));
}

#[test]
fn a_reload_replaces_only_what_the_files_define() {
    let web = json!({"Name": "web", "Check": {"TTL": "1s"}});
    let mut all = empty().reloaded(&[web.clone(), with_sidecar("b"), json!({"Name": "old"})]).0;
    all.register(&with_sidecar("api")).unwrap();
    all.register(&json!({"Name": "shadowed", "Port": 1})).unwrap();
    all.add_check(check("web", &json!({"Name": "on-web", "TTL": "1s"})), Source::Api).unwrap();
    all.add_check(check("old", &json!({"Name": "on-old", "TTL": "1s"})), Source::Api).unwrap();

    let (next, problems) =
        all.reloaded(&[with_sidecar("a"), web, with_sidecar("b"), json!({"Name": "shadowed", "Port": 2})]);
    assert_eq!(problems, [""; 0]);
    let changes = next.changes_since(&all);
    let services: Vec<_> = changes.services.iter().map(|it| (it.id.to_str().unwrap(), it.new.is_some())).collect();
    assert_eq!(services, [("a", true), ("a-sidecar-proxy", true), ("old", false), ("shadowed", true)]);
    let checks: Vec<_> = changes.checks.iter().map(|it| it.id.to_str().unwrap()).collect();
    assert_eq!(checks, ["on-old", "service:a-sidecar-proxy:1", "service:a-sidecar-proxy:2"]);
    let ports = ["b-sidecar-proxy", "api-sidecar-proxy", "a-sidecar-proxy", "shadowed"].map(|id| next.port(id));
    assert_eq!(ports, [21000, 21001, 21002, 2]);
}

#[test]
fn a_service_of_a_file_is_left_out_together_with_its_refused_check() {
    let script = json!({"Name": "web", "Check": {"ScriptArgs": ["true"], "Interval": "1s"}});
    let (all, problems) = empty().reloaded(&[script, json!({"Name": "db"})]);
    assert_eq!(all.services.keys().collect::<Vec<_>>(), ["db"]);
    assert!(matches!(&*problems, [it] if it.starts_with("Failed to register service \"web\": Scripts are disabled")));
}
