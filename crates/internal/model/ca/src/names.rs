//! Names in a certificate: distinguished names and subject alternative names.
use std::net::IpAddr;

use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;
use yasna::{
    DERWriter, Tag,
    models::ObjectIdentifier,
    tags::{TAG_PRINTABLESTRING, TAG_UTF8STRING},
};

use crate::Error;

/// Tags of `GeneralName`: RFC 5280, section 4.2.1.6.
const EMAIL: u64 = 1;
pub(crate) const DNS: u64 = 2;
const URI: u64 = 6;
const IP: u64 = 7;

const MALFORMED: Error = Error::Malformed("subject alternative name");

/// Subject alternative names, in ASCII. Names of other kinds are dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// Host names.
    pub dns: Vec<String>,
    /// Mail addresses.
    pub emails: Vec<String>,
    /// Network addresses.
    pub ips: Vec<IpAddr>,
    /// URIs, such as SPIFFE IDs.
    pub uris: Vec<String>,
}

impl Names {
    /// Creates the names that consist of one URI.
    pub fn of_uri(uri: impl Into<String>) -> Self {
        Self { uris: vec![uri.into()], ..Self::default() }
    }

    pub(crate) fn read<'a>(extensions: impl IntoIterator<Item = &'a X509Extension<'a>>) -> Result<Self, Error> {
        let mut names = Self::default();
        for extension in extensions.into_iter().filter(|extension| extension.oid == OID_X509_EXT_SUBJECT_ALT_NAME) {
            let ParsedExtension::SubjectAlternativeName(list) = extension.parsed_extension() else {
                return Err(MALFORMED);
            };
            list.general_names.iter().try_for_each(|name| names.add(name)).ok_or(MALFORMED)?;
        }
        Ok(names)
    }

    /// Adds a name. `None`: it is malformed.
    fn add(&mut self, name: &GeneralName<'_>) -> Option<()> {
        let ascii = |text: &str| text.is_ascii().then(|| text.to_owned());
        match *name {
            GeneralName::DNSName(name) => self.dns.push(ascii(name)?),
            GeneralName::RFC822Name(name) => self.emails.push(ascii(name)?),
            GeneralName::URI(name) => self.uris.push(ascii(name)?),
            GeneralName::IPAddress(&[a, b, c, d]) => self.ips.push([a, b, c, d].into()),
            GeneralName::IPAddress(octets) => self.ips.push(<[u8; 16]>::try_from(octets).ok()?.into()),
            GeneralName::Invalid(..) => return None,
            _ => {}
        }
        Some(())
    }

    pub(crate) fn write(&self, out: DERWriter<'_>) {
        out.write_sequence(|out| {
            let mut write =
                |tag, name: &[u8]| out.next().write_tagged_implicit(Tag::context(tag), |out| out.write_bytes(name));
            self.dns.iter().for_each(|name| write(DNS, name.as_bytes()));
            self.emails.iter().for_each(|name| write(EMAIL, name.as_bytes()));
            for ip in &self.ips {
                match ip.to_canonical() {
                    IpAddr::V4(ip) => write(IP, &ip.octets()),
                    IpAddr::V6(ip) => write(IP, &ip.octets()),
                }
            }
            self.uris.iter().for_each(|name| write(URI, name.as_bytes()));
        });
    }
}

/// Attribute of a distinguished name, with the last arc of its identifier below 2.5.4.
#[derive(Clone, Copy)]
pub(crate) enum Attribute {
    CommonName = 3,
    Country = 6,
    Locality = 7,
    Province = 8,
    Street = 9,
    Organization = 10,
    PostalCode = 17,
}

/// Encodes a distinguished name as Go does: each value as a PrintableString if its characters allow that, else as a UTF8String.
pub(crate) fn distinguished_name(attributes: &[(Attribute, &str)]) -> Vec<u8> {
    let is_printable = |byte: u8| byte.is_ascii_alphanumeric() || b" '()+,-./:=?".contains(&byte);
    let write = |out: DERWriter<'_>, (attribute, value): (Attribute, &str)| {
        let tag = if value.bytes().all(is_printable) { TAG_PRINTABLESTRING } else { TAG_UTF8STRING };
        out.write_sequence(|out| {
            out.next().write_oid(&ObjectIdentifier::from_slice(&[2, 5, 4, attribute as u64]));
            out.next().write_tagged_implicit(tag, |out| out.write_bytes(value.as_bytes()));
        });
    };
    yasna::construct_der(|out| {
        out.write_sequence(|out| attributes.iter().for_each(|one| out.next().write_set(|out| write(out.next(), *one))));
    })
}
