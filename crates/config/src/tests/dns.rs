//! Keys of `dns_config`, and `alt_domain`.
use super::*;

#[test]
fn names_are_answered_as_dns_config_says() {
    for (name, text) in [("a.hcl", ALL_HCL), ("a.json", ALL_JSON)] {
        names_are_answered_as_said(load_texts(&[(name, text)]).unwrap().server);
    }
    for (text, expected) in [
        ("dns_config { udp_answer_limit = -1 }", "udp_answer_limit cannot be -1"),
        ("dns_config { service_ttl = { web = \"soon\" } }", "has \"web\", which is \"soon\""),
        ("alt_domain = \"service.consul\"", "alt_domain cannot start with"),
    ] {
        let problems = problems(hcl(text));
        assert!(problems.iter().any(|problem| problem.contains(expected)), "{text}: {problems:?}");
    }
}

fn names_are_answered_as_said(server: Config) {
    assert_eq!(server.alt_domain, "alt.example");
    let dns = server.dns;
    assert_eq!((dns.a_record_limit, dns.udp_answer_limit, dns.node_ttl), (5, 2, Duration::from_secs(5)));
    let ttl = |name: &str| dns.service_ttl.get(name).copied();
    assert_eq!((ttl("web"), ttl("*")), (Some(Duration::from_secs(60)), Some(Duration::from_secs(2))));
    assert!(dns.only_passing && dns.enable_truncate && dns.disable_compression && !dns.node_meta_txt);
    assert_eq!([dns.soa.refresh, dns.soa.retry, dns.soa.expire, dns.soa.min_ttl], [1, 2, 3, 4]);
}
