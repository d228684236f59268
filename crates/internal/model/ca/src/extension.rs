//! X.509 extensions, for writing. Source: RFC 5280, section 4.2.1.
use x509_parser::extensions::X509Extension;
use yasna::{DERWriter, Tag, models::ObjectIdentifier};

use crate::{Names, names::DNS};

/// Last arcs of the identifiers below 2.5.29.
const SUBJECT_KEY_ID: u64 = 14;
const KEY_USAGE: u64 = 15;
const SUBJECT_ALT_NAME: u64 = 17;
const BASIC_CONSTRAINTS: u64 = 19;
const NAME_CONSTRAINTS: u64 = 30;
const POLICIES: u64 = 32;
const AUTHORITY_KEY_ID: u64 = 35;
const EXTENDED_KEY_USAGE: u64 = 37;

/// Extensions that describe the subject, whoever the issuer is.
const OF_SUBJECT: [u64; 7] =
    [SUBJECT_KEY_ID, KEY_USAGE, SUBJECT_ALT_NAME, BASIC_CONSTRAINTS, NAME_CONSTRAINTS, POLICIES, EXTENDED_KEY_USAGE];

pub(crate) const SERVER_AUTH: &[u64] = &[1, 3, 6, 1, 5, 5, 7, 3, 1];
pub(crate) const CLIENT_AUTH: &[u64] = &[1, 3, 6, 1, 5, 5, 7, 3, 2];

/// Key usage of a leaf: digital signature, key encipherment, data encipherment, key agreement.
const LEAF_USAGE: u8 = 0b1011_1000;
/// Key usage of an agent's certificate: digital signature, key encipherment.
const AGENT_USAGE: u8 = 0b1010_0000;
/// Key usage of a CA: digital signature, certificate signing, CRL signing.
const CA_USAGE: u8 = 0b1000_0110;

/// Distinguished name without attributes, as DER.
pub(crate) const EMPTY_NAME: &[u8] = &[0x30, 0];

/// Place of a certificate in a chain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Root,
    /// Signs leaves only.
    Intermediate,
    /// Leaf of the mesh.
    Leaf,
    /// Leaf for the TLS of an agent.
    Agent,
}

#[derive(Clone, Debug)]
pub(crate) struct Extension {
    arc: u64,
    critical: bool,
    value: Vec<u8>,
}

impl Extension {
    fn new(arc: u64, critical: bool, value: impl FnOnce(DERWriter<'_>)) -> Self {
        Self { arc, critical, value: yasna::construct_der(value) }
    }

    /// Copies an extension that stays true when another CA signs the certificate.
    pub(crate) fn of_subject(extension: &X509Extension<'_>) -> Option<Self> {
        let &[0x55, 29, arc] = extension.oid.as_bytes() else { return None };
        let arc = u64::from(arc);
        OF_SUBJECT.contains(&arc).then(|| Self { arc, critical: extension.critical, value: extension.value.to_vec() })
    }

    pub(crate) fn key_usage(role: Role) -> Self {
        let bits = match role {
            Role::Root | Role::Intermediate => CA_USAGE,
            Role::Leaf => LEAF_USAGE,
            Role::Agent => AGENT_USAGE,
        };
        Self::new(KEY_USAGE, true, |out| out.write_bitvec_bytes(&[bits], 8 - bits.trailing_zeros() as usize))
    }

    pub(crate) fn extended_key_usage(usages: [&[u64]; 2]) -> Self {
        let usages = usages.map(ObjectIdentifier::from_slice);
        Self::new(EXTENDED_KEY_USAGE, false, |out| {
            out.write_sequence(|out| usages.iter().for_each(|usage| out.next().write_oid(usage)));
        })
    }

    pub(crate) fn basic_constraints(role: Role) -> Self {
        Self::new(BASIC_CONSTRAINTS, true, |out| {
            out.write_sequence(|out| {
                if matches!(role, Role::Root | Role::Intermediate) {
                    out.next().write_bool(true);
                }
                if role == Role::Intermediate {
                    out.next().write_u8(0);
                }
            });
        })
    }

    /// Restricts a CA to these DNS names and their subdomains.
    pub(crate) fn permitted_names(domains: &[String]) -> Self {
        let subtree = |out: DERWriter<'_>, domain: &str| {
            out.write_sequence(|out| {
                out.next().write_tagged_implicit(Tag::context(DNS), |out| out.write_bytes(domain.as_bytes()));
            });
        };
        let subtrees = |out: DERWriter<'_>| {
            out.write_sequence(|out| domains.iter().for_each(|domain| subtree(out.next(), domain)))
        };
        Self::new(NAME_CONSTRAINTS, true, |out| {
            out.write_sequence(|out| out.next().write_tagged_implicit(Tag::context(0), subtrees));
        })
    }

    pub(crate) fn subject_key_id(id: &[u8]) -> Self {
        Self::new(SUBJECT_KEY_ID, false, |out| out.write_bytes(id))
    }

    pub(crate) fn authority_key_id(id: &[u8]) -> Self {
        Self::new(AUTHORITY_KEY_ID, false, |out| {
            out.write_sequence(|out| out.next().write_tagged_implicit(Tag::context(0), |out| out.write_bytes(id)));
        })
    }

    /// Lists the alternative names, if there are any. They are critical where the subject has no other name.
    pub(crate) fn names(names: &Names, subject: &[u8]) -> Option<Self> {
        (*names != Names::default()).then(|| Self::new(SUBJECT_ALT_NAME, subject == EMPTY_NAME, |out| names.write(out)))
    }

    pub(crate) fn write_all<'a>(all: impl IntoIterator<Item = &'a Self>, out: DERWriter<'_>) {
        out.write_sequence(|out| all.into_iter().for_each(|extension| extension.write(out.next())));
    }

    fn write(&self, out: DERWriter<'_>) {
        out.write_sequence(|out| {
            out.next().write_oid(&ObjectIdentifier::from_slice(&[2, 5, 29, self.arc]));
            if self.critical {
                out.next().write_bool(true);
            }
            out.next().write_bytes(&self.value);
        });
    }
}
