use super::{hcl, load_texts, problems};

#[test]
fn hcl_1_is_read_as_consul_reads_it() {
    for text in [
        "ports { server = 8301 http = 8500 }",
        "ports { server = 8301, http = 8500, }",
        "\"ports\" { \"server\" = 8301 }",
        "ports = [{ server = 8301 }]",
        "ports = { server = 8301 }, node_name = \"a\"",
        "ports\n{\n  server =\n    8301 }",
        "ports { server = 0x206d }",
        "ports { server = 020155 }",
        "ports { server = 1 server = 8301 }",
        "{\"ports\": {\"server\": 8301}}",
        "{\"ports\": {\"server\": 8301,},}",
    ] {
        let loaded = hcl(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(loaded.server.server_port, 8301, "{text}");
    }
}

#[test]
fn blocks_in_objects_and_quoted_keys_take_effect() {
    let loaded = hcl("acl = {\n  enabled = true\n  tokens {\n    agent = \"x\"\n  }\n}").unwrap();
    assert!(loaded.features.acl.enabled && loaded.features.acl.tokens.agent.reveal() == "x");
    let loaded = hcl("dns_config { service_ttl { \"*\" = \"5s\" \"web-*\" = \"1m\" } }").unwrap();
    assert_eq!(loaded.server.dns.service_ttl["*"].as_secs(), 5);
    assert_eq!(loaded.server.dns.service_ttl["web-*"].as_secs(), 60);
}

#[test]
fn a_list_of_one_object_stands_for_it() {
    let loaded = load_texts(&[("a.json", "{\"dns_config\": [{\"service_ttl\": [{\"*\": \"5s\"}]}]}")]).unwrap();
    assert_eq!(loaded.server.dns.service_ttl["*"].as_secs(), 5);
}

#[test]
fn a_text_with_a_dollar_is_taken_as_it_is() {
    assert_eq!(hcl("node_name = \"${HOSTNAME}\"").unwrap().server.node_name, "${HOSTNAME}");
    assert_eq!(hcl("node_name = \"%{a}\"").unwrap().server.node_name, "%{a}");
}

#[test]
fn a_text_that_is_also_hcl_2_has_the_meaning_of_hcl_1() {
    for (written, meant) in [("\"$${a}\"", "$${a}"), ("\"%%{a}\"", "%%{a}"), ("<<E\n$${a}\nE", "$${a}\n")] {
        let loaded = hcl(&format!("node_meta {{\n  note = {written}\n}}\n")).unwrap();
        assert_eq!(loaded.server.node_meta["note"], meant);
    }
}

#[test]
fn what_only_hcl_2_has_is_a_syntax_error() {
    for text in ["node_name = (\"a\")\n", "ports = { server: 1 }\n", "log_file = null\n"] {
        assert!(matches!(hcl(text), Err(crate::ConfigError::Syntax { .. })), "{text}");
    }
}

#[test]
fn lists_and_blocks_of_one_name_are_put_together() {
    let told = problems(hcl("services = [{ name = \"a\" }]\nservices { name = \"b\" }\nservices { nam = 1 }"));
    assert_eq!(told, ["3 services[2].nam is not a key of Consul's; did you mean services.name?"]);
    let told = problems(hcl("experiments = [\"a\"]\nexperiments = [1]"));
    assert_eq!(told, ["2 experiments has a whole number under number 2: it must be a text in quotes"]);
}

#[test]
fn an_old_and_a_new_name_may_stand_together_and_the_new_one_counts() {
    let both = [
        ("a.json", "{\"read_replica\": false, \"non_voting_server\": false}"),
        ("b.json", "{\"verify_incoming\": true,\n\"tls\": {\"defaults\": {\"verify_incoming\": false}}}"),
        ("c.json", "{\"non_voting_server\": true,\n\"read_replica\": false}"),
    ];
    let loaded = load_texts(&both).unwrap();
    assert!(!loaded.server.tls.internal_rpc.verify_incoming);
    let told: Vec<&str> = loaded.warnings.iter().map(|warning| warning.text.as_str()).collect();
    assert_eq!(told.len(), 4, "{told:?}");
    assert!(told[1].contains("Use the 'tls.defaults.verify_incoming' field instead"), "{told:?}");
    assert_eq!(told[2], "has no effect: read_replica on line 2 counts");
}

#[test]
fn secrets_are_not_told_of_broken_files() {
    for text in [
        "encrypt = \"c2VjcmV0",
        "encrypt = \"c2VjcmV0\\x\"",
        "encrypt = c2VjcmV0.c2VjcmV0",
        "encrypt = <<E\nc2VjcmV0",
        "encrypt = \"a\"c2VjcmV0\"",
        "node_meta = { a = [\"c2VjcmV0\", \"b\"] }",
    ] {
        let error = hcl(text).unwrap_err().to_string();
        assert!(!error.contains("c2VjcmV0"), "{error}");
    }
}
