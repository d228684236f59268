//! `proconsul connect ca`.
use crate::support::{Running, code, err, out, run};

#[test]
fn the_printed_configuration_can_be_edited_and_set_once() {
    let (server, file) = (Running::dev(), tempfile::NamedTempFile::new().unwrap());
    let ca = |words: &[&str]| run(&[&["connect", "ca"], words, &["--server", &server.address.to_string()]].concat());
    let set = |text: &str| {
        std::fs::write(&file, text).unwrap();
        ca(&["set-config", "-config-file", file.path().to_str().unwrap()])
    };
    let printed = out(&ca(&["get-config"]));
    assert!(printed.starts_with("{\n\t\"Provider\": \"consul\",\n\t\"Config\": {\n\t\t\"Intermediate"), "{printed}");
    assert_eq!(out(&set(&printed.replace("72h", "12h"))).trim(), "Configuration updated!");
    assert!(out(&ca(&["get-config"])).contains("\"LeafCertTTL\": \"12h\""));
    assert!(err(&set(&printed)).contains("ModifyIndex did not match existing"));
    assert!(err(&set(r#"{"provider": "aws-pca"}"#)).contains("is not supported"));
    assert_eq!(code(&set("{")), Some(1));
}
