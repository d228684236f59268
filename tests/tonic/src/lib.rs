//! Generated services and certificates for the tests of `proconsul-rpc` beside tonic's transport.
use proconsul_tls::create::{self, CaRequest, CertRequest, CreateError, Kind, Pair};

/// A service with one method of each kind.
#[allow(missing_docs, unused_qualifications, clippy::all, reason = "generated")]
pub mod echo {
    include!("generated/echo.rs");

    impl From<&str> for Text {
        fn from(text: &str) -> Self {
            Self { text: text.to_owned() }
        }
    }
}

/// gRPC's interoperability service.
#[allow(missing_docs, unused_qualifications, clippy::all, reason = "generated")]
pub mod interop {
    include!("generated/grpc.testing.rs");
}

/// The descriptors of both services.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptor.bin");

/// A CA with two certificates, as PEM. Neither has the name `server.dc1.consul`.
pub struct Pki {
    /// The certificate of the CA.
    pub ca: String,
    /// For `echo.example`, `localhost` and `127.0.0.1`.
    pub server: Pair,
    /// For `caller.example`.
    pub client: Pair,
}

impl Pki {
    /// Creates new keys and certificates.
    ///
    /// # Errors
    /// The cryptographic provider fails.
    pub fn new() -> Result<Self, CreateError> {
        let ca = create::ca(&CaRequest::default())?;
        let issue = |kind, name: &str| {
            let request =
                CertRequest { kind, domain: "example".into(), dns_names: vec![name.into()], ..CertRequest::default() };
            create::cert(&request, &ca.cert_pem, &ca.key_pem)
        };
        Ok(Self {
            server: issue(Kind::Server { node: None }, "echo.example")?,
            client: issue(Kind::Client, "caller.example")?,
            ca: ca.cert_pem,
        })
    }
}
