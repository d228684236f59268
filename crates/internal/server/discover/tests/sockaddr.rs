//! Templates give what go-sockaddr makes of them.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
use std::net::IpAddr;

use proconsul_discover::sockaddr::{
    DEPTH_MAX, Flags, InterfaceAddress, Machine, OUTPUT_BYTES_MAX, TEMPLATE_BYTES_MAX, expand,
};
use proptest::prelude::*;

const RECORDED: &str = include_str!("golden/go-sockaddr.txt");

/// The machine that the recording is of.
fn machine() -> Machine {
    let mut machine = Machine::default();
    for line in RECORDED.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["address", name, flags, network] => {
                let known = [
                    ("up", Flags::UP),
                    ("broadcast", Flags::BROADCAST),
                    ("loopback", Flags::LOOPBACK),
                    ("multicast", Flags::MULTICAST),
                    ("running", Flags::RUNNING),
                ];
                let flag = |name| known.iter().find(|(known, _)| *known == name).unwrap_or_else(|| panic!("{name}")).1;
                let flags = flags.split('|').map(flag).fold(Flags::default(), Flags::and);
                let network = network.parse().expect("a network");
                machine.addresses.push(InterfaceAddress { name: name.into(), flags, network });
            }
            ["default", name] => machine.default_interface = Some(name.to_owned()),
            _ => {}
        }
    }
    machine
}

#[test]
fn every_recorded_template_gives_the_recorded_text() {
    let machine = machine();
    assert!(machine.addresses.len() > 10);
    let mut lines = RECORDED.lines().skip_while(|line| !line.is_empty()).skip(1);
    let mut compared = 0;
    while let (Some(template), Some(expected)) = (lines.next(), lines.next()) {
        let given = expand(template, &machine).unwrap_or_else(|_| "ERROR".to_owned());
        assert_eq!(format!("=> {given}"), expected, "{template}");
        compared += 1;
    }
    assert!(compared > 150, "{compared}");
}

#[test]
fn a_template_that_gives_no_address_says_what_to_write() {
    for (template, expected) in [
        ("{{ GetAllInterfaces }}", "it gives interfaces, not an address: end it with | attr \"address\""),
        ("{{ GetPrivatIP }}", "at character 4: \"GetPrivatIP\" is no function"),
        ("{{ GetInterfaceIP }}", "it is written GetInterfaceIP \"NAME\""),
        ("{{ GetAllInterfaces | include \"name\" \"(\" }}", "\"(\" is no regular expression: error: unclosed group"),
        ("{{ GetDefaultInterfaces }}", "this machine has no default route"),
        ("{{ range . }}{{ range . }}{{ end }}{{ end }}", "a list of addresses belongs where an address"),
        ("{{ template \"x\" }}", "\"template\" is no function"),
    ] {
        let machine = Machine { default_interface: None, ..machine() };
        let error = expand(template, &machine).expect_err(template).to_string();
        assert!(error.contains(expected), "{template}: {error}");
    }
}

#[test]
fn a_template_is_bounded_in_length_depth_steps_and_output() {
    let machine = machine();
    let nested = |depth: usize| format!("{{{{ {}1{} }}}}", "(".repeat(depth), ")".repeat(depth));
    assert_eq!(expand(&nested(DEPTH_MAX), &machine).as_deref(), Ok("1"));
    assert!(expand(&nested(DEPTH_MAX + 1), &machine).is_err());
    assert!(expand(&format!("{{{{ 1 }}}}{}", " ".repeat(TEMPLATE_BYTES_MAX)), &machine).is_err());
    let loops = |depth: usize, inside: &str| "{{ range $ }}".repeat(depth) + inside + &"{{ end }}".repeat(depth);
    assert!(expand(&loops(20, ""), &machine).expect_err("too many steps").to_string().contains("steps"));
    let long = loops(2, &"x".repeat(OUTPUT_BYTES_MAX / 100));
    assert!(expand(&long, &machine).expect_err("too long").to_string().contains("bytes"));
}

/// Texts that look like templates.
fn lookalike() -> impl Strategy<Value = String> {
    let words = [
        "{{",
        "}}",
        "{{-",
        "-}}",
        " ",
        "GetAllInterfaces",
        "include",
        "\"name\"",
        "\"eth\"",
        "|",
        "attr",
        "\"address\"",
        "(",
        ")",
        ".",
        "$",
        "$x",
        ":=",
        "=",
        ",",
        "if",
        "else",
        "end",
        "range",
        "with",
        "/*",
        "*/",
        "`",
        "\"",
        "\\",
        "1",
        "-1",
        "math",
        "\"-1\"",
        "\"network\"",
        "sort",
        "\"private,-size\"",
        "limit",
        "len",
        "eq",
        "printf",
        "\"%s\"",
        "é",
    ];
    prop::collection::vec(prop::sample::select(words.to_vec()), 0..40).prop_map(|words| words.join(" "))
}

proptest! {
    #[test]
    fn no_text_panics(text in ".{0,100}", words in lookalike()) {
        let machine = machine();
        for text in [text.clone(), words, format!("{{{{ {text} }}}}")] {
            if let Err(error) = expand(&text, &machine) {
                prop_assert!(!error.to_string().is_empty());
            }
        }
    }

    #[test]
    fn math_stays_in_the_address_family(number in any::<i64>(), operation in prop::sample::select(vec!["address", "network"])) {
        let template = format!("{{{{ . | include \"type\" \"IPv6\" | math \"{operation}\" \"{number:+}\" | join \"address\" \" \" }}}}");
        if let Ok(text) = expand(&template, &machine()) {
            prop_assert!(text.split(' ').all(|word| word.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv6())));
        }
    }
}
