//! Certificate signing requests. Source: RFC 2986.
use x509_parser::{
    certification_request::X509CertificationRequest, cri_attributes::ParsedCriAttribute, prelude::FromDer,
};
use yasna::{DERWriterSeq, Tag, models::ObjectIdentifier};

use crate::{
    Error, Names, PrivateKey,
    extension::{EMPTY_NAME, Extension, Role},
    public_key::{PublicKey, Signed},
    text,
};

const EXTENSION_REQUEST: &[u64] = &[1, 2, 840, 113_549, 1, 9, 14];

/// Request for a certificate. Of the extensions that it asks for, only the names count.
#[derive(Clone, Debug)]
pub struct Csr {
    /// Names that the certificate will have. The authority may change them.
    pub names: Names,
    pub(crate) subject: Vec<u8>,
    pub(crate) key: PublicKey,
    signed: Signed,
    der: Vec<u8>,
}

/// Request that is signed by its own key, which is of a supported kind.
#[derive(Clone, Debug)]
pub struct VerifiedCsr(pub(crate) Csr);

impl Csr {
    /// Reads the first PEM block.
    ///
    /// # Errors
    /// The block is no well-formed request.
    pub fn parse(pem: &[u8]) -> Result<Self, Error> {
        let der = text::decode(text::REQUEST, pem)?;
        let Ok(([], request)) = X509CertificationRequest::from_der(&der) else {
            return Err(Error::Malformed("certificate request"));
        };
        let info = &request.certification_request_info;
        let extensions = info.iter_attributes().flat_map(|attribute| match attribute.parsed_attribute() {
            ParsedCriAttribute::ExtensionRequest(requested) => requested.extensions.as_slice(),
            _ => &[],
        });
        Ok(Self {
            names: Names::read(extensions)?,
            subject: text::whole(info.subject.as_raw())?,
            key: PublicKey::new(&info.subject_pki)?,
            signed: Signed::new(info.raw, &request.signature_algorithm, &request.signature_value.data),
            der: der.clone(),
        })
    }

    /// Checks key and signature.
    ///
    /// # Errors
    /// Key or algorithm are not supported, or another key has signed.
    pub fn verify(self) -> Result<VerifiedCsr, Error> {
        self.key.verify(&self.signed).map(|()| VerifiedCsr(self))
    }
}

impl VerifiedCsr {
    /// Returns the names that the certificate is to have.
    pub fn names(&self) -> &Names {
        &self.0.names
    }

    /// Returns the request as PEM, for another authority. It has the names that its sender signed, whatever [`Csr::names`] is now.
    pub fn to_pem(&self) -> String {
        text::encode(text::REQUEST, self.0.der.clone())
    }
}

impl PrivateKey {
    /// Makes the request for a leaf, as PEM.
    ///
    /// # Errors
    /// [`Error::Crypto`].
    pub fn request(&self, names: &Names) -> Result<String, Error> {
        self.request_with(names, None)
    }

    /// Makes the request for an intermediate certificate, as PEM.
    ///
    /// # Errors
    /// [`Error::Crypto`].
    pub fn request_intermediate(&self, names: &Names) -> Result<String, Error> {
        self.request_with(names, Some(Extension::basic_constraints(Role::Intermediate)))
    }

    fn request_with(&self, names: &Names, constraints: Option<Extension>) -> Result<String, Error> {
        let (key, names) = (self.public_info()?, Extension::names(names, EMPTY_NAME));
        let attribute = |out: &mut DERWriterSeq<'_>| {
            out.next().write_oid(&ObjectIdentifier::from_slice(EXTENSION_REQUEST));
            out.next().write_set(|out| Extension::write_all(constraints.iter().chain(&names), out.next()));
        };
        self.seal(text::REQUEST, |out| {
            out.next().write_u8(0); // version 1
            out.next().write_der(EMPTY_NAME);
            out.next().write_der(&key);
            out.next().write_tagged(Tag::context(0), |out| out.write_sequence(attribute));
        })
    }
}
