//! The certificate authority in Consul's snapshot.
use proconsul_ca::{Certificate, KeyKind, Names, PrivateKey};
use proconsul_server::{
    Config, PortAt, Setup,
    internal::{ServerInternals, read_snapshot, restoring},
};
use proconsul_tls::internal::TlsExt as _;
use serde_json::json;

use super::{call, rich};
use crate::support::{config, start_with_setup};

#[tokio::test]
async fn consuls_authority_is_taken_over_without_a_write_and_signs() {
    let (_, snapshot) = read_snapshot(&rich()[..]).unwrap();
    let index = snapshot.index;
    let server =
        start_with_setup(Config { grpc_tls: PortAt::At(0), ..config() }, restoring(Setup::default(), snapshot)).await;
    assert_eq!(server.store().snapshot().index, index + 1, "only the restore takes an index");
    let roots = call(&server, "ConnectCA.Roots", "{}").await;
    let (domain, record) = (roots["TrustDomain"].as_str().unwrap(), &roots["Roots"][0]);
    assert!(server.tls().incoming_peering(Some(&format!("server.dc1.peering.{domain}"))).is_some());

    let pem = record["RootCert"].as_str().unwrap().as_bytes();
    let root = Certificate::parse(pem).unwrap();
    assert_eq!([&record["ID"], &record["SigningKeyID"]], [&root.fingerprint(), &root.key_id()]);
    let names = Names::of_uri(format!("spiffe://{domain}/ns/default/dc/dc1/svc/web"));
    let csr = PrivateKey::generate(KeyKind::P256).unwrap().request(&names).unwrap();
    let issued = call(&server, "ConnectCA.Sign", &json!({"CSR": csr}).to_string()).await;
    let leaf = Certificate::parse(issued["CertPEM"].as_str().unwrap().as_bytes()).unwrap();
    assert!(leaf.is_signed_by(pem));
    assert_eq!(leaf.terms.serial, root.terms.serial + 2, "Consul's server had taken one number");
}
