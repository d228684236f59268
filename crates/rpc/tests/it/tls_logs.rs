//! A working setup logs no warning, and no warning advises a key of Consul's configuration.
use std::{
    fs,
    time::{Duration, SystemTime},
};

use proconsul_rpc::{Certificates, Server};
use proconsul_tls::create::{self, CaRequest, CertRequest, Kind};

use crate::fixture::ANY_PORT;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Starts a server whose certificate for ten days has this age, and returns its warnings. Its clients have another CA than it has.
async fn warnings(age: Duration) -> String {
    let folder = tempfile::tempdir().unwrap();
    let [own, of_clients] =
        [(); 2].map(|()| create::ca(&CaRequest { now: SystemTime::now() - age, ..CaRequest::default() }).unwrap());
    let request = CertRequest {
        kind: Kind::Server { node: None },
        days: 10,
        now: SystemTime::now() - age,
        ..CertRequest::default()
    };
    let pair = create::cert(&request, &own.cert_pem, &own.key_pem).unwrap();
    let [ca, cert, key, log] =
        [("ca", &*of_clients.cert_pem), ("cert", &pair.cert_pem), ("key", &pair.key_pem), ("log", "")].map(
            |(name, text)| {
                fs::write(folder.path().join(name), text).unwrap();
                folder.path().join(name)
            },
        );
    let subscriber =
        tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(fs::File::create(&log).unwrap());
    // With a single dispatcher, tracing would let the thread of another test decide that nobody wants these events.
    let _second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
    let _logging = tracing::subscriber::set_default(subscriber.finish());
    let _server = Server::builder().tls(Certificates::from_files(ca, cert, key)).bind(ANY_PORT).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    fs::read_to_string(log).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_certificate_gets_a_warning_only_after_a_missed_renewal() {
    assert_eq!(warnings(DAY * 13 / 2).await, "");
    let (late, expired) = (warnings(DAY * 8).await, warnings(DAY * 11).await);
    assert!(late.lines().count() == 1 && late.contains("will expire soon") && late.contains(" UTC"), "{late}");
    assert!(expired.contains("has expired") && expired.contains(" UTC"), "{expired}");
    for key in ["internal_rpc", "grpc", "cert_file", "ca_file"] {
        assert!(!late.contains(key) && !expired.contains(key), "{late}{expired}");
    }
}
