//! The pages that are followed, with what they assume and what their commands print. Each group of pages is one test.
use super::{
    guide::{GUIDE, Guide},
    shell,
};

/// All groups.
pub(super) const FOLLOWED: &[&[Guide]] =
    &[&[README, TOUR], ACLS, CLUSTERS, MESH, &[PEERING], CALLS, HTTP_AND_DNS, COMMANDS, SERVERS];

/// A server with ACLs that still allows calls without a token.
const WITH_ACLS: &[&str] = &["--dev", "--hcl", "acl { enabled = true }"];
/// A server that denies calls without a token.
const WITH_DEFAULT_DENY: &[&str] = &["--dev", "--hcl", r#"acl { enabled = true, default_policy = "deny" }"#];

/// A JWT for the subject `job`, and the configuration of an auth method that accepts it.
const JWT_FILES: &[(&str, &str)] =
    &[("job.jwt", include_str!("../daily/good.jwt")), ("jwt.json", include_str!("../daily/jwt.json"))];

const BOOTSTRAP: &str = "export CONSUL_HTTP_TOKEN=$(proconsul acl bootstrap | awk '/^SecretID/ { print $2 }')";
const REGISTER_WEB: &str = "proconsul services register -name web -port 8080";

const README: Guide = Guide { page: "README.md", prints: &[("server --dev", "")], ..GUIDE };

#[test]
fn the_first_command_of_the_readme_works() {
    README.follow();
}

const TOUR: Guide = Guide {
    page: "docs/tour.md",
    prints: &[
        ("-d hello", "true"),
        ("kv/a?raw", "hello"),
        ("dig ", "1 1 8080 proconsul.node.dc1.consul."),
        ("--watch", "aG8="),
        ("rpc list", "Health.ServiceNodes"),
        ("call Catalog.Register", ""),
        ("WatchServers", "127.0.0.1"),
        ("proconsul members", "alive"),
        ("list-peers", "leader"),
        ("explain chain", "web-v2"),
        ("proconsul validate", "Configuration is valid!\n"),
        ("Status.Leader --tls", "127.0.0.1:"),
    ],
    ..GUIDE
};

#[test]
#[ignore = "needs curl, dig"]
fn the_tour_works() {
    let mut terminal = TOUR.follow();

    // The last server requires mTLS, and the commands that inspect it still work.
    for command in shell::commands("proconsul conns\nproconsul top\nproconsul routes") {
        let (succeeded, output) = terminal.run(&command);
        assert!(succeeded && !output.is_empty(), "{}: {output}", command.text);
    }
    let (succeeded, output) = terminal.run(&shell::commands("proconsul rpc call Status.Leader")[0]);
    assert!(!succeeded, "a call without TLS got {output}");
}

const ACLS: &[Guide] = &[
    Guide {
        page: "docs/security/acl.md",
        fails: &[r#""Key":"other""#],
        prints: &[(r#""Key":"other""#, "Permission denied"), ("acl explain", "app")],
        ..GUIDE
    },
    Guide {
        page: "docs/security/acl-commands.md",
        server: WITH_DEFAULT_DENY,
        prints: &[("token create", "Expiration Time")],
        ..GUIDE
    },
    Guide {
        page: "docs/security/login.md",
        server: WITH_DEFAULT_DENY,
        files: JWT_FILES,
        before: &[
            ("jq -n", "jq -j '.JWTValidationPubKeys[0]' jwt.json > issuer.pem"),
            ("auth-method create", BOOTSTRAP),
        ],
        prints: &[("auth-method create", "BEGIN PUBLIC KEY"), ("binding-rule create", "${value.name}"), ("logout", "")],
        ..GUIDE
    },
];

#[test]
#[ignore = "needs jq"]
fn the_guides_to_acls_work() {
    follow(ACLS);
}

const CLUSTERS: &[Guide] = &[
    Guide { page: "docs/run/operator.md", prints: &[("server --data-dir", "")], ..GUIDE },
    Guide {
        page: "docs/run/autopilot.md",
        server: &["--data-dir", "data"],
        prints: &[("list-peers", "leader")],
        ..GUIDE
    },
    Guide { page: "docs/run/snapshot.md", prints: &[("snapshot restore", ""), ("--restore", "")], ..GUIDE },
    Guide { page: "docs/compatibility.md", prints: &[("--restore", "")], ..GUIDE },
];

#[test]
#[ignore = "needs time"]
fn the_guides_to_clusters_and_backups_work() {
    follow(CLUSTERS);
}

const MESH: &[Guide] = &[
    Guide { page: "docs/mesh/config-entries.md", prints: &[("config list", "web")], ..GUIDE },
    Guide {
        page: "docs/mesh/intentions.md",
        fails: &["intention check api"],
        prints: &[("intention check api", "Denied")],
        ..GUIDE
    },
    Guide { page: "docs/mesh/connect-ca.md", prints: &[("set-config", "")], ..GUIDE },
    Guide {
        page: "docs/mesh/api-gateways.md",
        files: &[("shop.hcl", r#"Kind = "http-route" Name = "shop" Parents = [{ Name = "edge" }]"#)],
        before: &[("config read", "proconsul config write shop.hcl")],
        polled: &["config read"],
        prints: &[("config read", r#""Reason": "GatewayNotFound""#)],
        ..GUIDE
    },
];

#[test]
#[ignore = "needs jq"]
fn the_guides_to_the_service_mesh_work() {
    follow(MESH);
}

const PEERING: Guide = Guide {
    page: "docs/mesh/peering.md",
    clusters: &["east.example:8300", "west.example:8300"],
    prints: &[("peering establish", "east")],
    ..GUIDE
};

#[test]
fn the_guide_to_peering_works() {
    PEERING.follow();
}

const CALLS: &[Guide] = &[
    Guide {
        page: "docs/debug/call.md",
        edits: &[("entry.json", r#"{"Op": "upsert", "Entry": {"Kind": "service-defaults", "Name": "web"}}"#)],
        prints: &[("-d @entry.json", ""), ("--reflect", "SERVING"), ("jq .Services", r#""consul""#)],
        ..GUIDE
    },
    Guide { page: "docs/discovery/prepared-queries.md", prints: &[("PreparedQuery.Execute", "consul")], ..GUIDE },
    Guide { page: "docs/rpc/port.md", prints: &[("tls cert create", ".pem")], ..GUIDE },
];

#[test]
#[ignore = "needs jq"]
fn the_guides_to_calls_work() {
    follow(CALLS);
}

const HTTP_AND_DNS: &[Guide] = &[
    Guide {
        page: "docs/discovery/http.md",
        // After 17 more writes the blocking query has its change, and returns at once.
        before: &[("index=17", "curl -X PUT 'localhost:8500/v1/kv/web/[1-17]'")],
        prints: &[
            ("-d 8080", "true"),
            ("port?raw", "8080"),
            ("index=17", "X-Consul-Index: "),
            ("index=17", "web/port"),
        ],
        ..GUIDE
    },
    Guide {
        page: "docs/discovery/http-json.md",
        prints: &[("catalog/register", "true"), ("health/service/db", r#""Port": 5432"#)],
        ..GUIDE
    },
    Guide {
        page: "docs/discovery/http-management.md",
        server: WITH_DEFAULT_DENY,
        prints: &[
            ("v1/config", "true"),
            ("intentions/exact", "true"),
            ("ca/roots", "-----BEGIN CERTIFICATE-----"),
            ("name_prefix=a", "GENRE_POP"),
        ],
        ..GUIDE
    },
    Guide {
        page: "docs/discovery/dns.md",
        before: &[("dig ", REGISTER_WEB)],
        prints: &[("dig ", "1 1 8080 proconsul.node.dc1.consul.")],
        ..GUIDE
    },
    Guide {
        page: "docs/discovery/services.md",
        before: &[("maint -enable", REGISTER_WEB)],
        polled: &["web?passing"],
        prints: &[
            ("web?passing", r#""CheckID": "service:web""#),
            ("deregister/web", ""),
            ("maint -enable", "enabled"),
            ("maint -disable", "disabled"),
        ],
        ..GUIDE
    },
    Guide {
        page: "docs/discovery/watches.md",
        before: &[("event/fire", REGISTER_WEB)],
        polled: &["event/list"],
        prints: &[("event/fire", r#""ServiceFilter": "web""#), ("event/list", r#""Payload": "djEuMg==""#)],
        ..GUIDE
    },
];

#[test]
#[ignore = "needs curl, dig, jq"]
fn the_guides_to_the_http_api_and_dns_work() {
    follow(HTTP_AND_DNS);
}

const COMMANDS: &[Guide] = &[Guide {
    page: "docs/run/commands.md",
    server: WITH_ACLS,
    files: &[
        ("backup.sh", "#!/bin/sh\necho \"backup $1\"\n"),
        ("update-proxy.sh", "#!/bin/sh\ncat\n"),
        JWT_FILES[0],
        JWT_FILES[1],
    ],
    before: &[
        ("proconsul lock", "chmod +x backup.sh update-proxy.sh"),
        ("proconsul login", BOOTSTRAP),
        ("proconsul login", "proconsul acl auth-method create -name ci -type jwt -config @jwt.json"),
        ("proconsul login", "proconsul acl binding-rule create -method ci -bind-type service -bind-name web"),
    ],
    prints: &[
        ("kv get", "blue"),
        ("catalog services", "v1"),
        ("proconsul lock", "backup --full"),
        ("proconsul watch", "8080"),
        ("proconsul logout", ""),
    ],
    ..GUIDE
}];

#[test]
fn the_guide_to_the_commands_works() {
    follow(COMMANDS);
}

const SERVERS: &[Guide] = &[
    Guide {
        page: "docs/configuration.md",
        files: &[("server.hcl", r#"datacenter = "dc1""#)],
        before: &[("--config-dir conf.d", "mkdir conf.d")],
        prints: &[("agent -dev -json", r#"{"listening":{"rpc":"127.0.0.1:"#)],
        ..GUIDE
    },
    Guide {
        page: "docs/metrics.md",
        before: &[("8310/metrics", "proconsul rpc call KVS.Get -d '{\"Key\": \"a\"}'")],
        prints: &[
            (
                "8310/metrics",
                "# HELP consul_rpc_request net/rpc requests served, with or without an error; a blocking query counts when it \
                 returns\n# TYPE consul_rpc_request counter\nconsul_rpc_request ",
            ),
            ("--log-level", ""),
        ],
        ..GUIDE
    },
    Guide { page: "docs/run/gossip.md", prints: &[("members --why", "alive")], ..GUIDE },
];

#[test]
#[ignore = "needs curl"]
fn the_guides_to_configuration_and_monitoring_work() {
    follow(SERVERS);
}

fn follow(guides: &[Guide]) {
    for guide in guides {
        guide.follow();
    }
}
