//! `proconsul validate`: problems in configuration files, as `server` would read them.
use std::{fs, process::Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{code, err, out, proconsul};

fn validate(files: &[(&str, &str)], flags: &[&str]) -> (TempDir, Output) {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        let file = folder.path().join(name);
        fs::create_dir_all(file.parent().expect("it is in the folder")).expect("a folder");
        fs::write(file, text).expect("a file");
    }
    let output = proconsul().current_dir(&folder).arg("validate").args(flags).output().expect("the binary runs");
    (folder, output)
}

#[test]
fn what_is_right_is_said_to_be_so_with_its_warnings() {
    let files = [("conf/a.hcl", "node_name = \"a\"\nprotocol = 3\n"), ("conf/ignored.txt", "no configuration")];
    let (_folder, output) = validate(&files, &["conf"]);
    assert_eq!(code(&output), Some(0), "{}", err(&output));
    let said = out(&output);
    let lines: Vec<&str> = said.lines().collect();
    assert!(
        lines[0].starts_with("warning: conf/ignored.txt: the file is not read: its name ends neither in"),
        "{said}"
    );
    assert!(lines[1].starts_with("warning: conf/a.hcl:2: protocol is NOT IN EFFECT"), "{said}");
    assert_eq!(lines[2..], ["Configuration is valid!"]);
    let (_folder, output) = validate(&files, &["conf/a.hcl", "--quiet"]);
    assert_eq!((code(&output), out(&output)), (Some(0), String::new()));
}

#[test]
fn every_problem_of_every_file_is_told_with_its_place() {
    let files = [
        ("a.hcl", "node_nmae = \"a\"\n\nports {\n  server = -2\n}\n"),
        ("b.json", "{\"tls\": {\"grpc\": {\n\"verify_outgoing\": true}}}"),
        ("c.hcl", "tls {"),
    ];
    let (_folder, output) = validate(&files, &["a.hcl", "b.json", "c.hcl", "gone.hcl"]);
    assert_eq!(code(&output), Some(1));
    let said = err(&output);
    for words in [
        "Config validation failed: 5 problems",
        "\na.hcl:1: node_nmae is not a key of Consul's; did you mean node_name?",
        "\na.hcl:4: ports.server is -2",
        "\nb.json:2: tls.grpc.verify_outgoing is not allowed here",
        "\nc.hcl:1:5: This `{` is not closed. Write the `}` that ends it",
        "\ngone.hcl: cannot read it",
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }

    let (_folder, output) = validate(&files, &["a.hcl", "--json"]);
    assert_eq!(code(&output), Some(1));
    let told: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(told["valid"], false);
    assert_eq!(told["problems"][1]["file"], "a.hcl");
    assert_eq!((&told["problems"][1]["line"], &told["problems"][1]["key"]), (&json!(4), &json!("ports.server")));
}

#[test]
fn certificates_are_read_and_those_that_end_soon_are_told() {
    let folder = tempfile::tempdir().expect("a folder");
    let run = |line: &str| proconsul().current_dir(&folder).args(line.split(' ')).output().expect("the binary runs");
    for line in ["tls ca create", "tls cert create -server", "tls cert create -server -days 0"] {
        assert_eq!(code(&run(line)), Some(0));
    }
    let text = |number: u8| {
        format!(
            "tls {{\n  defaults {{\n    ca_file = \"consul-agent-ca.pem\"\n    cert_file = \"dc1-server-consul-{number}.pem\"\n    \
             key_file = \"dc1-server-consul-{number}-key.pem\"\n  }}\n}}\n"
        )
    };
    fs::write(folder.path().join("good.hcl"), text(0)).expect("a file");
    fs::write(folder.path().join("over.hcl"), text(1)).expect("a file");
    fs::write(folder.path().join("mixed.hcl"), text(1).replacen("consul-1.pem", "consul-0.pem", 1)).expect("a file");
    assert_eq!(out(&run("validate good.hcl")), "Configuration is valid!\n");
    let said = out(&run("validate over.hcl"));
    assert!(
        said.contains("warning: the certificate of tls.internal_rpc (server.dc1.consul") && said.contains("expired"),
        "{said}"
    );
    let output = run("validate mixed.hcl");
    assert_eq!(code(&output), Some(1));
    let words = "mixed.hcl:4: tls.defaults.cert_file cannot be used: Failed to load cert/key pair: tls: private key does \
                 not match public key";
    assert!(err(&output).contains(words), "{}", err(&output));
}

#[test]
#[ignore = "needs time"]
fn certificates_on_another_machine_are_warnings_and_what_is_here_is_checked() {
    let folder = tempfile::tempdir().expect("a folder");
    let run = |line: &str| proconsul().current_dir(&folder).args(line.split(' ')).output().expect("the binary runs");
    for line in ["tls ca create", "tls cert create -server"] {
        assert_eq!(code(&run(line)), Some(0));
    }
    fs::write(folder.path().join("wrong.pem"), "no certificate").expect("a file");
    let (ca, cert, key) = ("consul-agent-ca.pem", "dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem");
    let pair = |ca: &str, cert: &str, key: &str| {
        format!(
            "verify_incoming = true\nverify_outgoing = true\nca_file = \"{ca}\"\ncert_file = \"{cert}\"\nkey_file = \"{key}\"\n"
        )
    };
    for (stanza, elsewhere, wrong) in [
        (
            pair("/gone/ca.pem", "/gone/cert.pem", "/gone/key.pem"),
            &["/gone/ca.pem", "/gone/cert.pem", "/gone/key.pem"][..],
            "",
        ),
        (pair(ca, cert, "gone-key.pem"), &["gone-key.pem"], ""),
        (pair("gone-ca.pem", cert, key), &["gone-ca.pem"], ""),
        ("ca_path = \"gone\"\nverify_outgoing = true\n".to_owned(), &["gone"], ""),
        (
            pair("gone-ca.pem", "wrong.pem", "gone-key.pem"),
            &[],
            "cert_file cannot be used: the file has no certificate",
        ),
        (pair("gone-ca.pem", "gone.pem", "wrong.pem"), &[], "key_file cannot be used: the file has no key"),
        (pair("gone-ca.pem", "wrong.pem", key), &[], "cert_file cannot be used: Failed to load cert/key pair"),
        (pair("wrong.pem", "gone.pem", "gone-key.pem"), &[], "ca_file cannot be used"),
    ] {
        for place in ["defaults", "internal_rpc", "grpc"] {
            let text = format!("tls {{\n{place} {{\n{stanza}}}\n}}\n");
            // The gRPC stanza has no verify_outgoing, as the server dials nobody on that port.
            let text = if place == "grpc" { text.replace("verify_outgoing = true\n", "") } else { text };
            fs::write(folder.path().join("a.hcl"), &text).expect("a file");
            let output = run("validate a.hcl");
            let (said, told) = (out(&output), err(&output));
            if !wrong.is_empty() {
                assert!(code(&output) == Some(1) && told.contains(wrong), "{text}{told}");
                continue;
            }
            assert_eq!(code(&output), Some(0), "{text}{told}");
            let warnings: Vec<&str> =
                said.lines().filter(|line| line.contains("cannot be read on this machine")).collect();
            assert_eq!(warnings.len(), elsewhere.len(), "{text}{said}");
            for (warning, path) in warnings.iter().zip(elsewhere) {
                assert!(warning.contains(&format!("{path}, which")), "{text}{said}");
            }
            let refused = run("server --dev --config-file a.hcl");
            assert!(code(&refused) == Some(1) && err(&refused).contains("cannot be used"), "{}", err(&refused));
        }
    }
}

#[test]
fn the_language_of_files_may_be_given() {
    let files = [("conf/a", "node_name = \"a\" datacenter = \"b\""), ("conf/b.json", "log_level = \"warn\"")];
    let (_folder, output) = validate(&files, &["-config-format=hcl", "conf", "conf/a"]);
    assert_eq!((code(&output), out(&output).as_str()), (Some(0), "Configuration is valid!\n"), "{}", err(&output));
    let (_folder, output) = validate(&files, &["-config-format", "json", "conf/a"]);
    assert_eq!(code(&output), Some(1));
    assert!(err(&output).contains("conf/a:1:2: expected ident"), "{}", err(&output));
    let (_folder, output) = validate(&files, &["-config-format", "yaml", "conf/a"]);
    assert_eq!(code(&output), Some(2));
    let (_folder, output) = validate(&files, &["conf/a"]);
    assert!(err(&output).contains("rename it, or say --config-format"), "{}", err(&output));
}

#[test]
fn what_only_clients_have_is_valid_unless_the_files_are_a_servers() {
    let client = ("a.hcl", "auto_encrypt {\n  tls = true\n}\n");
    let told = "a.hcl:2: auto_encrypt.tls can only be used on a client";
    let (_folder, output) = validate(&[client], &["a.hcl"]);
    assert!(code(&output) == Some(0) && !out(&output).contains(told), "{}", err(&output));
    let (_folder, output) = validate(&[client, ("b.hcl", "server = true")], &["a.hcl", "b.hcl"]);
    assert!(code(&output) == Some(1) && err(&output).contains(told), "{}", out(&output));
}

#[test]
fn files_that_start_no_agent_are_invalid_unless_another_file_could_complete_them() {
    for (text, fault) in [
        (r#"encrypt = "CHANGE ME""#, "encrypt is no gossip key"),
        ("service { port = 1 }", "Missing service name"),
        (r#"service { name = "a", tagged_addresses { lan_ipv4 { address = "b" } } }"#, "valid ipv4 address"),
        ("ports { http = 1, dns = 1 }", "ports.http is 1, and so is ports.dns"),
        ("server = true\nports { grpc = 8300 }", "ports.grpc is 8300, and so is ports.server"),
        ("ports { http = 1, dns = 1 }\naddresses { dns = \"127.0.0.2\" }", ""),
        ("data_dir = \"a\"\nserver = false\nbootstrap = true", "requires 'server = true'"),
        ("data_dir = \"a\"\nauto_config { enabled = true }", "needs auto_config.server_addresses"),
        ("auto_config { enabled = true }", ""),
        (r#"check { name = "a", ttl = "1s", service_id = "elsewhere" }"#, ""),
        (r#"check { name = "a", interval = "1s", args = ["true"] }"#, ""),
    ] {
        let (_folder, output) = validate(&[("a.hcl", text)], &["a.hcl"]);
        assert_eq!(code(&output), Some(i32::from(!fault.is_empty())), "{text}: {}", err(&output));
        assert!(err(&output).contains(fault), "{text}: {}", err(&output));
    }
}

#[test]
fn an_absent_certificate_or_key_of_https_is_a_warning_and_an_invalid_one_is_an_error() {
    for (listener, cert, key, expected) in [
        ("defaults", "absent.pem", "absent-key.pem", 0),
        ("https", "absent.pem", "absent-key.pem", 0),
        ("https", "invalid.pem", "absent-key.pem", 1),
        ("https", "invalid.pem", "invalid.pem", 1),
    ] {
        let files = json!({"ca_file": "absent-ca.pem", "cert_file": cert, "key_file": key, "verify_incoming": true});
        let config = json!({"ports": {"https": 8501}, "tls": {listener: files}}).to_string();
        let (_folder, output) = validate(&[("a.json", &config), ("invalid.pem", "no PEM")], &["a.json"]);
        assert_eq!(code(&output), Some(expected), "{config}: {}", err(&output));
        assert!(expected != 0 || out(&output).contains("absent-key.pem, which cannot be read"), "{}", out(&output));
    }
}
