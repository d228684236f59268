//! Tests of the files in `data_dir`.

use std::os::unix::fs::PermissionsExt;

use proconsul_msgpack::Value as Opaque;
use proconsul_structs::Token;
use proptest::prelude::*;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::{
    Settings,
    registrations::{
        Source,
        tests::{check, empty},
    },
};

fn is_saved(receipt: io::Result<Receipt>) -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(receipt.unwrap().wait(std::time::Duration::from_secs(60))).is_ok()
}

/// A data directory with the registrations that it holds.
struct Directory {
    root: TempDir,
    storage: Storage,
    all: Registrations,
}

impl Directory {
    fn new() -> Self {
        let root = TempDir::new().unwrap();
        Self { storage: Storage::new(root.path().into()), root, all: empty() }
    }

    /// Copies what Consul 1.21.4 saved for a service with a sidecar and a TTL check, and for the node's maintenance mode.
    fn of_consul() -> Self {
        let directory = Self::new();
        for name in [SERVICES, CENTRAL_SETTINGS, CHECKS, TTL_STATES] {
            fs::create_dir(directory.root.path().join(name)).unwrap();
            for file in list(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/consul-1.21.4").join(name)).unwrap()
            {
                fs::copy(&file, directory.root.path().join(name).join(file.file_name().unwrap())).unwrap();
            }
        }
        directory
    }

    fn change(&mut self, edit: impl FnOnce(&mut Registrations)) {
        let mut next = self.all.clone();
        edit(&mut next);
        assert!(is_saved(self.storage.save(&FileList::of(&next.changes_since(&self.all)), &next)));
        self.all = next;
    }

    fn restart(&mut self, settings: &Settings) -> Vec<TtlState> {
        let stored = self.storage.load().unwrap();
        self.all = Registrations::new("node".into(), settings).loaded(settings, stored.saved).0;
        assert!(is_saved(self.storage.remove_obsolete(stored.files, &self.all)));
        stored.ttl_states
    }

    fn file_counts(&self) -> [usize; 4] {
        [SERVICES, CENTRAL_SETTINGS, CHECKS, TTL_STATES].map(|name| list(&self.root.path().join(name)).unwrap().len())
    }

    fn json(&self, directory: &str, id: &str) -> Value {
        serde_json::from_slice(&fs::read(self.storage.path(directory, id.as_bytes())).unwrap()).unwrap()
    }
}

#[test]
fn the_files_of_consul_are_read() {
    let mut directory = Directory::of_consul();
    let ttl_states = directory.restart(&Settings::default());
    assert_eq!(directory.all.check_ids(), ["_node_maintenance", "service:web", "service:web-sidecar-proxy"]);
    assert!(
        matches!(&*ttl_states, [it] if it.check_id == "service:web" && it.status == "passing" && it.output == "fine")
    );
    let sidecar = &directory.all.services[&b"web-sidecar-proxy"[..]];
    assert_eq!((&sidecar.token, sidecar.source), (&Token::new("secret"), Source::Api));
    let config = [("n".into(), Opaque::F64(5.0)), ("protocol".into(), Opaque::Str("http".into()))];
    assert_eq!(sidecar.merged().proxy.config, Some(config.into()));
    assert_eq!(directory.file_counts(), [2, 1, 3, 1]);
    directory.change(|all| all.remove_service(&"web".into()));
    assert_eq!(directory.file_counts(), [0, 0, 1, 0]);
}

/// Asserts that `ours` has every value of `consuls`.
fn assert_covers(ours: &Value, consuls: &Value, path: &str) {
    match consuls {
        Value::Object(fields) => {
            fields.iter().for_each(|(key, it)| assert_covers(&ours[key], it, &format!("{path}.{key}")))
        }
        Value::Array(items) => items.iter().enumerate().for_each(|(at, it)| assert_covers(&ours[at], it, path)),
        Value::Number(number) => assert_eq!(ours.as_f64(), number.as_f64(), "{path}"),
        _ => assert_eq!(ours, consuls, "{path}"),
    }
}

#[test]
fn files_are_written_as_consul_writes_them() {
    let mut consuls = Directory::of_consul();
    consuls.restart(&Settings::default());
    let mut ours = Directory::new();
    ours.change(|all| *all = consuls.all.clone());
    for id in ["web", "web-sidecar-proxy"] {
        assert_covers(&ours.json(SERVICES, id), &consuls.json(SERVICES, id), id);
    }
    for id in ["_node_maintenance", "service:web"] {
        let mut expected = consuls.json(CHECKS, id);
        expected["Check"]["Node"] = "node".into();
        assert_covers(&ours.json(CHECKS, id), &expected, id);
    }
    let text = ours.json(SERVICES, "web-sidecar-proxy").to_string();
    assert!(!text.contains("MutualTLSMode") && !text.contains("IngressHosts"), "Consul rejects these fields: {text}");
    let mode = |path: PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(ours.storage.path(SERVICES, b"web")), mode(ours.root.path().join(SERVICES))], [0o600, 0o700]);
}

#[test]
fn a_restart_restores_the_same_definitions() {
    let mut directory = Directory::new();
    let http =
        json!({"HTTP": "http://a/", "Interval": "1s", "Header": {"a": ["b"]}, "DeregisterCriticalServiceAfter": "1h"});
    directory.change(|all| {
        let web = json!({"Name": "../web", "Token": "t", "Tags": [], "Port": 1, "Check": http, "Connect": {"SidecarService": {}}});
        all.register(&web).unwrap();
        all.add_check(check("", &json!({"Name": "h2", "H2PING": "a:1", "Interval": "1s"})), Source::Api).unwrap();
        all.set_maintenance(&"../web".into(), Some(&"why".into()), &Token::default()).unwrap();
    });
    let before = directory.all.clone();
    directory.restart(&Settings::default());
    assert_eq!(directory.all.services, before.services);
    assert_eq!(directory.all.checks, before.checks);
}

#[test]
fn a_damaged_file_is_kept_and_its_checks_return_with_it() {
    let mut directory = Directory::new();
    for name in ["web", "db"] {
        directory.change(|all| all.register(&json!({"Name": name, "Check": {"TTL": "1s"}})).unwrap());
    }
    let path = directory.storage.path(SERVICES, b"web");
    let intact = fs::read(&path).unwrap();
    for damage in [&intact[..40], b"", b"null", b"[]", br#"{"Service":{"ID":7}}"#] {
        fs::write(&path, damage).unwrap();
        directory.restart(&Settings::default());
        assert_eq!((directory.all.check_ids(), &*fs::read(&path).unwrap()), (vec!["service:db".into()], damage));
    }
    fs::write(&path, &intact).unwrap();
    directory.restart(&Settings::default());
    assert_eq!(directory.all.check_ids(), ["service:db", "service:web"]);
}

#[test]
fn a_saved_script_is_critical_while_scripts_are_disabled() {
    let enabled = Settings { enable_script_checks: true, ..Settings::default() };
    let mut directory = Directory::new();
    directory.restart(&enabled);
    let script = json!({"ScriptArgs": ["true"], "Interval": "1s", "Status": "passing"});
    directory.change(|all| all.register(&json!({"Name": "web", "Checks": [script, script]})).unwrap());
    let disabled = Settings { enable_local_script_checks: true, ..Settings::default() };
    for (settings, runs) in [(&disabled, false), (&disabled, false), (&enabled, true), (&disabled, false)] {
        directory.restart(settings);
        directory.change(|all| *all = all.loaded(settings, all.saved()).0);
        let first = &directory.all.checks[&GoStr::from("service:web:1")];
        let is_placeholder = first.check.status == "critical" && first.check.output.to_string().contains("is not run");
        assert_eq!((first.definition.is_some(), is_placeholder), (runs, !runs));
        assert_eq!(directory.file_counts(), [1, 0, 2, 0]);
    }
    directory.change(|all| all.remove_check(&"service:web:1".into()));
    directory.restart(&disabled);
    assert_eq!(directory.all.check_ids(), ["service:web:2"]);
    directory.change(|all| all.remove_service(&"web".into()));
    assert_eq!(directory.file_counts(), [0; 4]);
}

#[test]
fn leftovers_are_cleaned_up_at_start() {
    let mut directory = Directory::of_consul();
    let path = |directory: &Directory, id: &str| directory.storage.path(SERVICES, id.as_bytes());
    fs::rename(path(&directory, "web"), directory.root.path().join("services/old-md5-name")).unwrap();
    fs::rename(path(&directory, "web-sidecar-proxy"), directory.root.path().join("services/a-b.tmp")).unwrap();
    directory.restart(&Settings::default());
    assert!(path(&directory, "web").exists());
    assert_eq!(directory.file_counts(), [1, 0, 2, 1]);
}

#[test]
fn a_failed_write_replaces_no_file() {
    let mut directory = Directory::new();
    directory.change(|all| all.register(&json!({"Name": "web", "Check": {"TTL": "1s"}})).unwrap());
    fs::create_dir(directory.storage.path(SERVICES, b"web").with_extension(TEMPORARY)).unwrap();
    let mut next = directory.all.clone();
    next.register(&json!({"Name": "web", "Check": {"TTL": "2s"}})).unwrap();
    assert!(!is_saved(directory.storage.save(&FileList::of(&next.changes_since(&directory.all)), &next)));
    assert_eq!(directory.json(CHECKS, "service:web")["ChkType"]["TTL"], 1_000_000_000);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_file_with_any_value_in_any_field_is_at_most_one_kind_of_record(position in 0..1000_usize, value in 0..6_usize) {
        let mut file: Value = serde_json::from_str(include_str!(
            "../../testdata/consul-1.21.4/services/cb4db0088f421e05543e939d1a6ed7cdac249d6d701079ab8f404222203c7777"
        )).unwrap();
        let (mut field, mut position) = (&mut file, position);
        while position > 0 && field.as_object().is_some_and(|fields| !fields.is_empty()) {
            let fields = field.as_object_mut().unwrap();
            let count = fields.len();
            field = fields.values_mut().nth(position % count).unwrap();
            position /= count;
        }
        *field = [json!(null), json!(-1e99), json!("\u{0}"), json!([[]]), json!({"$bytes": 1}), json!(true)][value].clone();
        prop_assert!(decode_saved_file(file.to_string().as_bytes()) <= 1);
    }
}
