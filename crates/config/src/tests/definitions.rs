use super::{hcl, problems};

#[test]
fn two_blocks_for_one_are_told_the_name_for_several() {
    let told = problems(hcl("service {\n  name = \"a\"\n}\nservice {\n  name = \"b\"\n}"));
    let remedy = "name each of them services, which may appear any number of times";
    assert_eq!(told, [format!("4 service appears here and on line 1, and Consul takes one: {remedy}")]);
    let told = problems(hcl("services {\n  check { ttl = \"1s\" }\n  check { ttl = \"2s\" }\n}"));
    assert!(told[0].starts_with("3 services[0].check appears here and on line 2"), "{told:?}");
    assert!(told[0].ends_with("name each of them checks, which may appear any number of times"), "{told:?}");
}

#[test]
fn checks_are_held_to_consuls_rules() {
    for (check, fault) in [
        ("ttl = \"5s\"", ""),
        ("http = \"http://a\" interval = \"5s\" timeout = \"1s\"", ""),
        ("args = [\"a\"] interval = \"5s\"", ""),
        ("ScriptArgs = [\"a\"] interval = \"5s\"", ""),
        ("alias_service = \"a\"", ""),
        ("os_service = \"a\" interval = \"5s\" failures_before_critical = 3", ""),
        ("http = \"http://a\" interval = \"5s\" header { a = [\"b\"] }", ""),
        ("http = \"http://a\" interval = \"5s\" ttl = \"5s\"", "has an interval and a ttl"),
        ("http = \"http://a\"", "has no interval"),
        ("tcp = \"a:1\" interval = \"0s\"", "has no interval"),
        ("alias_service = \"a\" http = \"http://a\" interval = \"5s\"", "runs a check as well"),
        ("alias_node = \"a\" ttl = \"5s\"", "remove the ttl"),
        ("name = \"a\"", "checks nothing"),
        ("interval = \"5s\"", "checks nothing"),
        ("ttl = \"5s\" output_max_size = -1", "output_max_size below 0"),
        ("ttl = \"5s\" failures_before_warning = 2 failures_before_critical = 1", "failures_before_warning above"),
    ] {
        for text in [
            format!("check {{ id = \"a\" {check} }}"),
            format!("checks = [{{ id = \"a\" {check} }}]"),
            format!("service {{\n name = \"a\" check {{ {check} }} }}"),
            format!("services {{\n name = \"a\" checks {{ {check} }} }}"),
        ] {
            match hcl(&format!("{text}\nenable_local_script_checks = true")) {
                Ok(_) => assert!(fault.is_empty(), "{text} is refused by Consul"),
                result => {
                    let told = problems(result);
                    assert!(told.len() == 1 && !fault.is_empty() && told[0].contains(fault), "{text}: {told:?}");
                }
            }
        }
    }
}

#[test]
fn services_are_held_to_consuls_rules() {
    for (service, fault) in [
        ("port = 1 weights { warning = 2 } meta { a = \"b\" }", ""),
        ("connect { sidecar_service {} }", ""),
        ("kind = \"connect-proxy\" port = 1 proxy { destination_service_name = \"b\" }", ""),
        (
            "kind = \"connect-proxy\" port = 1 proxy { destination_service_name = \"b\" config { a = 1.5 b { c = [1] } } \
             upstreams { destination_name = \"c\" local_bind_port = 1 } }",
            "",
        ),
        ("kind = \"connect-proxy\"", "cannot be: Port or SocketPath must be set for a connect-proxy"),
        ("kind = \"mesh-gateway\"", "cannot be: Port must be non-zero for a mesh-gateway"),
        ("connect { sidecar_service { id = \"b\" } }", "cannot specify an ID"),
        ("connect { native = true }", "Port or SocketPath must be set for a Connect native service"),
        ("meta { \"a b\" = \"c\" }", "Key contains invalid characters"),
        ("port = 1 socket_path = \"/a\"", "a socket_path and an address or port"),
        ("weights { passing = 0 }", "service.weights has passing = 0: it must be from 1"),
        ("weights { warning = 70000 }", "it must be from 0 to 65535"),
    ] {
        match hcl(&format!("service {{ name = \"a\" {service} }}")) {
            Ok(_) => assert!(fault.is_empty(), "{service} is refused by Consul"),
            result => {
                let told = problems(result);
                assert!(!fault.is_empty() && told.iter().any(|told| told.contains(fault)), "{service}: {told:?}");
            }
        }
    }
}

#[test]
fn a_check_of_a_file_may_belong_to_a_service_in_the_data_directory() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.hcl");
    let check = r#"check { name = "a", service_id = "web", ttl = "1s" }"#;
    std::fs::write(&file, format!("data_dir = {:?}\nbind_addr = \"127.0.0.1\"\n{check}", folder.path())).unwrap();
    assert!(crate::read_agent(std::slice::from_ref(&file)).is_err(), "no service is saved");
    std::fs::create_dir(folder.path().join("services")).unwrap();
    std::fs::write(folder.path().join("services/a"), "").unwrap();
    crate::read_agent(&[file]).unwrap();
}
