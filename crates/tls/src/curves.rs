//! Restricts the TLS key exchange groups to those in the setting `tls_ecdh_curves`, and implements ECDH on P-521, which rustls's provider
//! lacks.
use std::sync::Arc;

use aws_lc_rs::{
    agreement::{ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey, agree_ephemeral},
    rand::SystemRandom,
};
use rustls::{
    Error, NamedGroup, PeerMisbehaved,
    crypto::{ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup, aws_lc_rs::kx_group},
};

use crate::MinVersion;

/// A key exchange of `tls_ecdh_curves`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Curve {
    /// `X25519MLKEM768`, the post-quantum hybrid. It needs TLS 1.3.
    X25519MlKem768,
    /// `X25519`.
    X25519,
    /// `P-256`.
    P256,
    /// `P-384`.
    P384,
    /// `P-521`.
    P521,
}

/// A name in `tls_ecdh_curves` that is no [`Curve`]. The error message is worded to be printed after the option's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown ECDH curve {0:?}, please specify some of [X25519MLKEM768, X25519, P-256, P-384, P-521]")]
pub struct UnknownCurve(String);

impl Curve {
    /// Parses a name, without regard to case. A NIST curve may be written `P-256`, `P256`, `CurveP256` or `secp256r1`.
    ///
    /// # Errors
    /// [`UnknownCurve`].
    pub fn parse(name: &str) -> Result<Self, UnknownCurve> {
        match name.trim().to_ascii_lowercase().as_str() {
            "x25519mlkem768" => Ok(Self::X25519MlKem768),
            "x25519" => Ok(Self::X25519),
            "p-256" | "p256" | "curvep256" | "secp256r1" => Ok(Self::P256),
            "p-384" | "p384" | "curvep384" | "secp384r1" => Ok(Self::P384),
            "p-521" | "p521" | "curvep521" | "secp521r1" => Ok(Self::P521),
            _ => Err(UnknownCurve(name.into())),
        }
    }

    fn group(self) -> &'static dyn SupportedKxGroup {
        match self {
            Self::X25519MlKem768 => kx_group::X25519MLKEM768,
            Self::X25519 => kx_group::X25519,
            Self::P256 => kx_group::SECP256R1,
            Self::P384 => kx_group::SECP384R1,
            Self::P521 => &P521,
        }
    }
}

/// `tls_ecdh_curves` of each listener, for [`Tls::set_ecdh_curves`](crate::Tls::set_ecdh_curves). An empty list allows every [`Curve`].
/// With [`MinVersion::Tls13`], [`Curve::X25519MlKem768`] is allowed whatever the list says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EcdhCurves {
    /// `tls.internal_rpc`: the server port and outgoing connections.
    pub internal_rpc: Vec<Curve>,
    /// The key exchange curves that the external gRPC port allows, from the `tls.grpc` configuration block.
    pub grpc: Vec<Curve>,
}

/// Returns `provider` with only the key exchanges of one list of [`EcdhCurves`].
pub(crate) fn restrict(provider: Arc<CryptoProvider>, curves: &[Curve], min: MinVersion) -> Arc<CryptoProvider> {
    if curves.is_empty() {
        return provider;
    }
    let mut kx_groups: Vec<&dyn SupportedKxGroup> = Vec::new();
    for curve in curves.iter().copied().chain((min == MinVersion::Tls13).then_some(Curve::X25519MlKem768)) {
        if kx_groups.iter().all(|group| group.name() != curve.group().name()) {
            kx_groups.push(curve.group());
        }
    }
    Arc::new(CryptoProvider { kx_groups, ..CryptoProvider::clone(&provider) })
}

/// ECDH on P-521. It is also needed to reach a TLS 1.2 server with a P-521 key, which rejects a client that does not
/// offer this curve.
#[derive(Debug)]
pub(crate) struct P521;

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let private = EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new());
        let private = private.map_err(|_| Error::FailedToGetRandomBytes)?;
        let public = private.compute_public_key().map_err(|_| Error::FailedToGetRandomBytes)?;
        Ok(Box::new(P521Exchange { private, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    private: EphemeralPrivateKey,
    public: PublicKey,
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        /// First byte of an uncompressed point, the only form that TLS allows.
        const UNCOMPRESSED: u8 = 4;
        let invalid = Error::from(PeerMisbehaved::InvalidKeyShare);
        if peer.first() != Some(&UNCOMPRESSED) {
            return Err(invalid);
        }
        agree_ephemeral(self.private, UnparsedPublicKey::new(&ECDH_P521, peer), invalid, |secret| Ok(secret.into()))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
