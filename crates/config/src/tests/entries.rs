//! First config entries, and the default of intentions.
use super::*;
use crate::internal::parse_entry;

#[test]
fn first_entries_are_blocks_or_a_list() {
    let [proxies, mesh] = [r#"{ kind = "proxy-defaults", config { protocol = "http" } }"#, r#"{ Kind = "mesh" }"#];
    for (body, names) in [
        (format!("bootstrap = [{proxies}]"), &["global"][..]),
        (format!("bootstrap = [{proxies}, {mesh}]"), &["global", "mesh"]),
        (format!("bootstrap {proxies}\nbootstrap {mesh}"), &["global", "mesh"]),
    ] {
        let loaded = hcl(&format!("config_entries {{\n{body}\n}}")).unwrap();
        assert_eq!(loaded.features.bootstrap_entries.iter().map(|it| it.name().to_string()).collect::<Vec<_>>(), names);
    }
}

#[test]
fn a_bad_entry_or_policy_stops_the_start() {
    let nameless = hcl(r#"config_entries { bootstrap = [{ kind = "mesh" }, { kind = "service-router" }] }"#);
    assert!(problems(nameless)[0].contains("number 2: Name is required"));
    assert!(problems(hcl(r#"default_intention_policy = "Deny""#))[0].contains("use allow or deny"));
}

#[test]
fn the_file_of_an_entry_is_read_as_hcl_1() {
    let text = "Kind = \"proxy-defaults\"\nName = \"global\"\nConfig {\n  url = \"udp://$${HOST_IP}\"\n  note = <<EOF\n$${a}\nEOF\n}\n";
    let entry = format!("{:?}", parse_entry(text).unwrap());
    assert!(entry.contains("udp://$${HOST_IP}") && entry.contains("$${a}"), "{entry}");
}
