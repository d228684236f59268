//! Certificates for the TLS of agents, with the fields that `consul tls` gives them. `proconsul-tls` checks the requests, and offers
//! this to users as its module `create`.
use std::ops::RangeInclusive;

pub use crate::signer::Issuer;
use crate::{
    Error, Names, PrivateKey,
    extension::{CLIENT_AUTH, Extension, Role, SERVER_AUTH},
    names::{Attribute, distinguished_name},
    public_key::key_id,
    signer::Subject,
};

/// Attributes that Consul puts before the common name of a CA.
const CA_ADDRESS: [(Attribute, &str); 6] = [
    (Attribute::Country, "US"),
    (Attribute::Province, "CA"),
    (Attribute::Locality, "San Francisco"),
    (Attribute::Street, "101 Second Street"),
    (Attribute::PostalCode, "94105"),
    (Attribute::Organization, "HashiCorp Inc."),
];

/// Holder of a leaf, which decides its extended key usage.
#[derive(Clone, Copy, Debug)]
pub enum Holder {
    /// Server and client authentication.
    Server,
    /// The same usages, in the other order.
    Client,
    /// No restriction.
    Cli,
}

/// Fields of a certificate that is not signed yet.
#[derive(Debug)]
pub struct Draft<'a> {
    /// Serial number.
    pub serial: u128,
    /// First and last second, in Unix time.
    pub validity: RangeInclusive<i64>,
    /// Common name of the subject.
    pub common_name: &'a str,
    /// Subject alternative names.
    pub names: Names,
    /// Key to certify.
    pub key: &'a PrivateKey,
}

impl Draft<'_> {
    /// Signs a CA with its own key, and returns it as PEM. Unless `permitted` is empty, the CA may sign for these domains only.
    pub fn self_signed_ca(self, permitted: &[String]) -> Result<String, Error> {
        let name = distinguished_name(&[&CA_ADDRESS[..], &[(Attribute::CommonName, self.common_name)]].concat());
        let constraints = (!permitted.is_empty()).then(|| Extension::permitted_names(permitted));
        let subject = self.subject(Role::Root, name, constraints)?;
        let issuer = Issuer { name: &subject.name, key_id: &key_id(&subject.key), key: self.key };
        issuer.sign(&subject, self.serial, self.validity)
    }

    /// Signs a leaf, and returns it as PEM.
    pub fn leaf(self, holder: Holder, issuer: Issuer<'_>) -> Result<String, Error> {
        let usages = match holder {
            Holder::Server => Some([SERVER_AUTH, CLIENT_AUTH]),
            Holder::Client => Some([CLIENT_AUTH, SERVER_AUTH]),
            Holder::Cli => None,
        };
        let name = distinguished_name(&[(Attribute::CommonName, self.common_name)]);
        let subject = self.subject(Role::Agent, name, usages.map(Extension::extended_key_usage))?;
        issuer.sign(&subject, self.serial, self.validity)
    }

    fn subject(&self, role: Role, name: Vec<u8>, restriction: Option<Extension>) -> Result<Subject, Error> {
        let key = self.key.public_info()?;
        let extensions = [
            Some(Extension::key_usage(role)),
            restriction,
            Some(Extension::basic_constraints(role)),
            Some(Extension::subject_key_id(&key_id(&key))),
            Extension::names(&self.names, &name),
        ];
        Ok(Subject { name, key, extensions: extensions.into_iter().flatten().collect() })
    }
}
