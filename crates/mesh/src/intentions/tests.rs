use std::borrow::Cow;

use proconsul_rpc::guard::{CallHead, Guard};
use proconsul_telemetry::MemoryRecorder;
use serde_json::{Value, json};

use super::{Intentions, LocalCopy, Policy};
use crate::{Error, agent::Retries};

/// A `GET` with a path, and the values of the header `role`.
struct Get<'a>(&'a str, &'a [&'a str]);

impl CallHead for Get<'_> {
    fn verb(&self) -> &str {
        "GET"
    }

    fn path(&self) -> Cow<'_, str> {
        self.0.split('?').next().unwrap().into()
    }

    fn header(&self, name: &str) -> Vec<Cow<'_, [u8]>> {
        if name == ":path" {
            return vec![self.0.as_bytes().into()];
        }
        self.1.iter().filter(|_| name == "role").map(|value| value.as_bytes().into()).collect()
    }
}

fn allows(mut intention: Value, call: Option<&dyn CallHead>, default_allow: bool) -> bool {
    intention["SourceNS"] = "default".into();
    intention["SourceName"] = "shop".into();
    serde_json::from_value::<Policy>(json!([intention])).unwrap().decide("shop", call, default_allow).is_ok()
}

/// Returns whether a permission with these conditions allows the call as an `allow`, and denies it as a `deny`.
fn allows_and_denies(http: &Value, call: &Get<'_>) -> (bool, bool) {
    let with = |action| json!({"Permissions": [{"Action": action, "HTTP": http}]});
    (allows(with("allow"), Some(call), false), !allows(with("deny"), Some(call), true))
}

const SELECTED: (bool, bool) = (true, true);
const NOT_SELECTED: (bool, bool) = (false, false);
const ALWAYS_DENIED: (bool, bool) = (false, true);

#[test]
fn a_path_is_selected_only_if_all_its_readings_agree() {
    let long = "/a".repeat(30_000);
    for (http, path, expected) in [
        (json!({"PathExact": "/a"}), "/a", SELECTED),
        (json!({"PathExact": "/a"}), "/ab", NOT_SELECTED),
        (json!({"PathExact": "/a"}), "/%61", ALWAYS_DENIED),
        (json!({"PathExact": "/a%20b"}), "/a%20b", SELECTED),
        (json!({"PathPrefix": "/a/"}), "/a/b%20c", SELECTED),
        (json!({"PathPrefix": "/a/"}), "/a/../b", ALWAYS_DENIED),
        (json!({"PathPrefix": "/a/"}), "/a/%252e%252e/b", ALWAYS_DENIED),
        (json!({"Methods": ["GET"]}), "/a/50%25", SELECTED),
        (json!({"PathPrefix": "/a/"}), "/a/b%2Fc", SELECTED),
        (json!({"PathPrefix": "/a/"}), "/b/c%252Fd", NOT_SELECTED),
        (json!({"PathPrefix": "/a/"}), "/a%252Fb", ALWAYS_DENIED),
        (json!({"PathPrefix": "/a/"}), "/a/%2Fb", ALWAYS_DENIED),
        (json!({"PathPrefix": "/a/"}), "/a/b%253Bc", ALWAYS_DENIED),
        (json!({"PathExact": "/a%2Fb"}), "/a%2Fb", SELECTED),
        (json!({"PathExact": "/a%2Fb"}), "/a%2fb", ALWAYS_DENIED),
        (json!({"PathExact": "/a%2Fb"}), "/a/b", ALWAYS_DENIED),
        (json!({"PathRegex": "/a/[^/]+"}), "/%61/b%2Fc", ALWAYS_DENIED),
        (json!({"PathRegex": "/@/[^/]+"}), "/%40/b%2Fc", ALWAYS_DENIED),
        (json!({"PathRegex": "/a%20b"}), "/%61%20b", ALWAYS_DENIED),
        (json!({"Header": [{"Name": ":path", "Prefix": "/a/"}]}), "/a/50%25?to=%2F%2F", SELECTED),
        (json!({"Header": [{"Name": ":path", "Prefix": "/a/"}]}), "/%2561/b", ALWAYS_DENIED),
        (json!({"Header": [{"Name": ":path", "Exact": "/a%2Fb?c=%20"}]}), "/a%2Fb?c=%20", SELECTED),
        (json!({"Header": [{"Name": ":path", "Exact": "/a%2Fb"}]}), "/a%2fb", ALWAYS_DENIED),
        (json!({"PathPrefix": "/"}), "*", ALWAYS_DENIED),
        (json!({"PathRegex": "/a|/b"}), "/b", SELECTED),
        (json!({"PathRegex": "/a|/b"}), "/a/b", NOT_SELECTED),
        (json!({"PathRegex": "/a)|(/b"}), "/a", ALWAYS_DENIED),
        (json!({"PathRegex": ".{100}.*"}), &long, ALWAYS_DENIED),
        (json!({"PathRegex": "(", "Methods": ["PUT"]}), "/a", NOT_SELECTED),
        (json!({"PathExact": "/a", "Query": "b"}), "/a", ALWAYS_DENIED),
    ] {
        assert_eq!(allows_and_denies(&http, &Get(path, &[])), expected, "{http} {path}");
    }
}

#[test]
fn a_repeated_or_missing_header_escapes_no_denial_and_gains_no_permission() {
    for (mut header, values, expected) in [
        (json!({"Exact": "admin"}), &["admin"][..], SELECTED),
        (json!({"Exact": "admin"}), &["admin", "guest"], ALWAYS_DENIED),
        (json!({"Exact": "admin"}), &["guest", "admin"], ALWAYS_DENIED),
        (json!({"Exact": "admin"}), &[], NOT_SELECTED),
        (json!({"Exact": "admin", "Invert": true}), &[], ALWAYS_DENIED),
        (json!({"Exact": "admin", "Invert": true}), &["admin"], NOT_SELECTED),
        (json!({"Present": true, "Invert": true}), &[], SELECTED),
        (json!({"Suffix": "MIN", "IgnoreCase": true}), &["admin"], SELECTED),
        (json!({"Prefix": "administrator"}), &["admin"], NOT_SELECTED),
        (json!({"Glob": "*"}), &["admin"], ALWAYS_DENIED),
    ] {
        header["Name"] = "Role".into();
        assert_eq!(allows_and_denies(&json!({"Header": [header]}), &Get("/", values)), expected, "{header} {values:?}");
    }
}

#[test]
fn a_header_that_a_sidecar_rewrites_cannot_be_evaluated() {
    for name in ["X-Forwarded-Client-Cert", "x-forwarded-proto", "x-request-id", "x-envoy-internal", "TE", ":scheme"] {
        for invert in [false, true] {
            let http = json!({"Header": [{"Name": name, "Present": true, "Invert": invert}]});
            assert_eq!(allows_and_denies(&http, &Get("/", &[])), ALWAYS_DENIED, "{http}");
        }
    }
}

#[test]
fn what_cannot_be_evaluated_denies_under_either_default() {
    let jwt = json!({"Providers": [{"Name": "sso"}]});
    let everything = json!({"Action": "allow", "HTTP": {"PathPrefix": "/"}});
    for default_allow in [false, true] {
        for intention in [
            json!({"Action": "allow", "JWT": jwt}),
            json!({"Permissions": [everything], "JWT": jwt}),
            json!({"Permissions": [{"Action": "allow", "JWT": jwt}, everything]}),
            json!({"Permissions": [{"Action": "deny", "JWT": jwt}, everything]}),
            json!({"Action": "audit"}),
            json!({"Action": "allow", "SourceSamenessGroup": "all"}),
        ] {
            assert!(!allows(intention.clone(), Some(&Get("/", &[])), default_allow), "{intention}");
        }
        assert!(!allows(json!({"Permissions": [everything]}), None, default_allow));
        assert_eq!(allows(json!({"Action": "allow", "SourcePeer": "east"}), None, default_allow), default_allow);
    }
}

#[test]
fn under_the_default_allow_an_outranked_denial_holds_as_in_a_sidecar() {
    let intention = |source, action| json!({"SourceNS": "default", "SourceName": source, "Action": action});
    for default_allow in [false, true] {
        let policy = serde_json::from_value(json!([intention("*", "allow"), intention("shop", "deny")])).unwrap();
        let copy = LocalCopy { policy, default_allow, ..LocalCopy::default() };
        assert_eq!(["shop", "web"].map(|caller| copy.decide(caller, None).is_ok()), [!default_allow, true]);
    }
}

fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Resolves a path as the most lenient router would.
fn leniently_resolved(path: &str) -> Vec<String> {
    let mut resolved = Vec::new();
    for segment in decode(&decode(path)).split(['/', '\\']) {
        match segment.split([';', '\0']).next().unwrap() {
            "" | "." => {}
            ".." => drop(resolved.pop()),
            name => resolved.push(name.to_owned()),
        }
    }
    resolved
}

#[test]
fn no_spelling_of_a_path_enters_a_denied_folder_or_leaves_an_allowed_one() {
    let parts = ["/", "/", "/a/", "a", "b", ".", "..", "%2e", "%2F", "%5c", "\\", ";", "%61", "%2561", "%00", "%"];
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..1000 {
        let middle: String = (0..random.usize(..6)).filter_map(|_| random.choice(parts)).collect();
        let path = format!("/{middle}/x");
        let is_inside = leniently_resolved(&path)[0] == "a";
        for http in [json!({"PathPrefix": "/a/"}), json!({"PathRegex": "/a/.*"})] {
            let (allows, denies) = allows_and_denies(&http, &Get(&path, &[]));
            assert!(if is_inside { denies } else { !allows }, "{http} {path}");
        }
    }
}

#[test]
fn seeded_permissions_allow_a_path_if_and_only_if_they_allow_each_reading() {
    type Model = fn(&str) -> bool;
    let conditions: [(Value, Model); 8] = [
        (json!({"Methods": ["GET"]}), |_| true),
        (json!({"PathPrefix": "/a"}), |path| path.starts_with("/a")),
        (json!({"PathPrefix": "/a/"}), |path| path.starts_with("/a/")),
        (json!({"PathExact": "/a/b"}), |path| path == "/a/b"),
        (json!({"PathRegex": "/a/[^/]*"}), |path| path.strip_prefix("/a/").is_some_and(|rest| !rest.contains('/'))),
        (json!({"Header": [{"Name": ":path", "Suffix": "/b"}]}), |path| path.ends_with("/b")),
        (json!({"Header": [{"Name": ":path", "Contains": "b/"}]}), |path| path.contains("b/")),
        (json!({"Header": [{"Name": ":path", "Prefix": "/b", "Invert": true}]}), |path| !path.starts_with("/b")),
    ];
    let names = ["a", "a", "a", "b", "b", "%61", "%2561", "%62", "5%25", "a.b"];
    let odd_names = ["", ".", "..", "%2e%2e", "%252e", "a;b", "a%3Bb", "a%255Cb"];
    let (mut allowed_with_escapes, mut denied_by_one_reading) = (0, 0);
    for seed in 0..300 {
        let random = &mut fastrand::Rng::with_seed(seed);
        let default_allow = random.bool();
        let rules: Vec<_> =
            (0..random.u8(1..=4)).map(|_| (random.bool(), random.choice(&conditions).unwrap())).collect();
        let permissions: Vec<_> = rules
            .iter()
            .map(|(allows, (http, _))| json!({"Action": if *allows { "allow" } else { "deny" }, "HTTP": http}))
            .collect();
        let intentions = json!([{"SourceNS": "default", "SourceName": "shop", "Permissions": permissions}]);
        let policy: Policy = serde_json::from_value(intentions).unwrap();
        let model_allows = |path: &String| {
            let is_odd = ["/./", "/../", ";", "\\"].iter().any(|part| format!("{path}/").contains(part));
            let first = rules.iter().find(|(_, (_, selects))| selects(path));
            !is_odd && !path.contains("//") && first.map_or(default_allow, |(allows, _)| *allows)
        };
        for _ in 0..50 {
            let mut path = String::new();
            for position in 0..random.u8(1..=3) {
                path += if position == 0 { "/" } else { random.choice(["/", "/", "%2F", "%252F"]).unwrap() };
                path += if random.u8(..10) == 0 { random.choice(odd_names) } else { random.choice(names) }.unwrap();
            }
            let normalized = path.replace("%61", "a").replace("%62", "b").replace("%2e", ".");
            let readings = [path.clone(), normalized, decode(&path), decode(&decode(&path))];
            let is_allowed = policy.decide("shop", Some(&Get(&path, &[])), default_allow).is_ok();
            assert_eq!(is_allowed, readings.iter().all(model_allows), "seed {seed}: {path} under {permissions:?}");
            allowed_with_escapes += u32::from(is_allowed && (path.contains("%25") || path.contains("%2F")));
            denied_by_one_reading += u32::from(!is_allowed && readings.iter().any(model_allows));
        }
    }
    assert!(allowed_with_escapes > 500 && denied_by_one_reading > 500);
}

#[test]
fn denials_and_failed_requests_to_the_agent_are_counted() {
    let copy = LocalCopy::default();
    let changes = tokio::sync::watch::Sender::new(());
    let intentions = Intentions { service: "billing".into(), copy: copy.into(), changes };
    let recorder = MemoryRecorder::default();
    metrics::with_local_recorder(&recorder, || {
        intentions.check("shop", None).unwrap_err();
        Retries::default().failed(&Error::MeshOff);
    });
    let counted = recorder.dump();
    for line in ["mesh.native.denials 1\n", "mesh.native.agent_errors 1\n"] {
        assert!(counted.contains(line), "{counted}");
    }
}
