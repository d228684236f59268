//! `tls_ecdh_curves`.
use proconsul_tls::{Curve, EcdhCurves, Incoming, MinVersion, Outgoing, Tls};

use crate::support::{Lab, dial};

fn load(lab: &Lab, min_version: MinVersion, names: &[&str]) -> Tls {
    let tls = lab.load(|policy| (policy.verify_outgoing, policy.min_version) = (true, min_version));
    let mut curves = EcdhCurves::default();
    curves.internal_rpc = names.iter().map(|name| Curve::parse(name).unwrap()).collect();
    tls.set_ecdh_curves(curves).unwrap();
    // The next load replaces the files, so this reload builds a new generation.
    lab.load(|_| {});
    tls.reload().unwrap();
    tls
}

#[test]
fn both_sides_need_a_common_curve_also_after_a_reload() {
    let lab = Lab::new();
    let cases: [(_, &[&str], &[&str], _); 5] = [
        (MinVersion::Tls12, &[], &["P-521"], true),
        (MinVersion::Tls12, &["secp521r1"], &[], true),
        (MinVersion::Tls12, &["P-384", "X25519"], &["P-256"], false),
        (MinVersion::Tls12, &["P-384"], &["X25519MLKEM768"], false),
        (MinVersion::Tls13, &["P-384"], &["X25519MLKEM768"], true),
    ];
    for (min, of_server, of_client, connects) in cases {
        let to = load(&lab, min, of_client).outgoing(Outgoing::TypeByte { dc: "dc1" }).unwrap().unwrap();
        let outcome = dial(&load(&lab, min, of_server), Incoming::TypeByte, &to);
        assert_eq!(outcome.server.is_ok(), connects, "{of_server:?} {of_client:?}");
    }
    assert!(Curve::parse("P-224").unwrap_err().to_string().contains("P-256"));
}
