//! Validates certificate policies, which webpki does not support: `certificatePolicies`, `policyMappings`,
//! `policyConstraints` and `inhibitAnyPolicy`.
//!
//! This is the policy processing of RFC 5280, section 6.1. proconsul requires no particular policy, so a chain fails
//! only if one of its CAs requires an explicit policy and no policy is valid all the way to the leaf. To decide that,
//! it is enough to keep the deepest level of the RFC's `valid_policy_tree`, as the set of policies that the next
//! certificate may assert. Unlike Go, this module also enforces the constraints of the trust anchor.
use std::collections::BTreeSet;

use crate::der::{EXTENSIONS, INTEGER, OBJECT_ID, SEQUENCE, extensions, only, take, values};

const CERTIFICATE_POLICIES: &[u8] = &[0x55, 0x1d, 32];
const POLICY_MAPPINGS: &[u8] = &[0x55, 0x1d, 33];
const POLICY_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 36];
const INHIBIT_ANY_POLICY: &[u8] = &[0x55, 0x1d, 54];
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];

/// Tags of the two fields of `policyConstraints`.
const REQUIRE_EXPLICIT_POLICY: u8 = 0x80;
const INHIBIT_POLICY_MAPPING: u8 = 0x81;

/// Reason why the policies of a chain are invalid. Its message is worded to be appended to "the certificate is refused: ".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PolicyFault {
    #[error(
        "a CA of its chain requires an explicit certificate policy (policyConstraints), and no policy is valid for the whole chain; \
         have it issued with a policy that its CAs allow"
    )]
    NoValidPolicy,
    #[error("a CA of its chain maps a policy to or from anyPolicy, which RFC 5280 forbids; have that CA issued again")]
    MapsAnyPolicy,
    #[error("a policy extension in its chain is malformed or repeated; have that certificate issued again")]
    Malformed,
}

/// Returns true for the identifier of an extension that [`check`] enforces.
pub(crate) fn is_enforced(id: &[u8]) -> bool {
    [CERTIFICATE_POLICIES, POLICY_MAPPINGS, POLICY_CONSTRAINTS, INHIBIT_ANY_POLICY].contains(&id)
}

/// Checks the policies of a chain whose signatures are valid. `below` begins with the certificate that `anchor` signed, and ends with the
/// leaf.
pub(crate) fn check(anchor: &[u8], below: &[&[u8]]) -> Result<(), PolicyFault> {
    let mut anchor = Policies::read(anchor).ok_or(PolicyFault::Malformed)?;
    // The trust anchor's own policies restrict the chain only if it requires an explicit policy. Otherwise start with
    // `anyPolicy`, as the RFC does.
    if anchor.skips.explicit.is_none() || anchor.asserted.is_empty() {
        anchor.asserted = BTreeSet::from([ANY_POLICY]);
    }
    let mut expected = anchor.map(anchor.asserted.clone(), true)?;
    let mut skips = anchor.skips;
    for (at, certificate) in below.iter().enumerate() {
        let is_leaf = at + 1 == below.len();
        let own = Policies::read(certificate).ok_or(PolicyFault::Malformed)?;
        // RFC 5280, 6.1.3 (d): keep the asserted policies that the issuer expects. Unless it is inhibited, `anyPolicy`
        // stands for all expected policies.
        let is_expected = |id: &&[u8]| *id != ANY_POLICY && (expected.contains(id) || expected.contains(ANY_POLICY));
        let mut valid: BTreeSet<&[u8]> = own.asserted.iter().copied().filter(is_expected).collect();
        if own.asserted.contains(ANY_POLICY) && (skips.any_policy != Some(0) || (own.is_self_issued && !is_leaf)) {
            valid.extend(&expected);
        }
        if is_leaf {
            // An explicit policy is required once the `explicit_policy` counter is 0. RFC 5280, 6.1.5 decrements the counter once more for
            // the leaf, so a value of 1 requires a policy too.
            let is_required = matches!(skips.explicit, Some(0 | 1)) || own.skips.explicit == Some(0);
            return if is_required && valid.is_empty() { Err(PolicyFault::NoValidPolicy) } else { Ok(()) };
        }
        expected = own.map(valid, skips.mapping != Some(0))?;
        skips = skips.after(&own);
    }
    Ok(())
}

/// The counters `explicit_policy`, `policy_mapping` and `inhibit_anyPolicy` of RFC 5280. Each is the number of further
/// certificates after which its constraint applies. `None` means that it never applies.
#[derive(Clone, Copy, Default)]
struct Skips {
    explicit: Option<u32>,
    mapping: Option<u32>,
    any_policy: Option<u32>,
}

impl Skips {
    /// Advances RFC 5280's three policy constraint counters past the certificate `ca`. They are decremented unless `ca` is self-issued, and
    /// then lowered to the constraints of `ca`.
    fn after(self, ca: &Policies<'_>) -> Self {
        let step = u32::from(!ca.is_self_issued);
        let next = |left: Option<u32>, own| left.map(|left| left.saturating_sub(step)).into_iter().chain(own).min();
        Self {
            explicit: next(self.explicit, ca.skips.explicit),
            mapping: next(self.mapping, ca.skips.mapping),
            any_policy: next(self.any_policy, ca.skips.any_policy),
        }
    }
}

/// The policy extensions of one certificate.
#[derive(Default)]
struct Policies<'a> {
    asserted: BTreeSet<&'a [u8]>,
    /// The X.509 `policyMappings` extension: pairs of certificate policy OIDs, the issuer's and its equivalent for the subject.
    mappings: Vec<(&'a [u8], &'a [u8])>,
    skips: Skips,
    is_self_issued: bool,
}

impl<'a> Policies<'a> {
    fn read(certificate: &'a [u8]) -> Option<Self> {
        let fields = values(take(SEQUENCE, take(SEQUENCE, certificate)?.0)?.0)?;
        // The sequences are the signature algorithm, the issuer, the validity, the subject and the key.
        let sequence = |at| fields.iter().filter(|field| field.tag == SEQUENCE).nth(at).map(|field| field.content);
        let mut policies = Self { is_self_issued: sequence(1)? == sequence(3)?, ..Self::default() };
        let mut seen = BTreeSet::new();
        for field in fields.iter().filter(|field| field.tag == EXTENSIONS) {
            for extension in extensions(field.content)?.into_iter().filter(|extension| is_enforced(extension.id)) {
                seen.insert(extension.id).then_some(())?;
                policies.add(extension.id, extension.content)?;
            }
        }
        Some(policies)
    }

    fn add(&mut self, id: &[u8], content: &'a [u8]) -> Option<()> {
        if id == INHIBIT_ANY_POLICY {
            self.skips.any_policy = Some(count(only(INTEGER, content)?)?);
            return Some(());
        }
        for element in values(only(SEQUENCE, content)?)? {
            match (id, element.tag) {
                (CERTIFICATE_POLICIES, SEQUENCE) => _ = self.asserted.insert(take(OBJECT_ID, element.content)?.0),
                (POLICY_MAPPINGS, SEQUENCE) => {
                    let (issuers, rest) = take(OBJECT_ID, element.content)?;
                    self.mappings.push((issuers, only(OBJECT_ID, rest)?));
                }
                (POLICY_CONSTRAINTS, REQUIRE_EXPLICIT_POLICY) => self.skips.explicit = Some(count(element.content)?),
                (POLICY_CONSTRAINTS, INHIBIT_POLICY_MAPPING) => self.skips.mapping = Some(count(element.content)?),
                _ => return None,
            }
        }
        Some(())
    }

    /// Applies this CA's policy mappings to its `valid` policies, and returns the policies that the next certificate
    /// may assert. If mapping is inhibited, a mapped policy is removed without a replacement.
    fn map(&self, valid: BTreeSet<&'a [u8]>, may_map: bool) -> Result<BTreeSet<&'a [u8]>, PolicyFault> {
        let mut expected = valid.clone();
        for (issuers, subjects) in &self.mappings {
            if [*issuers, *subjects].contains(&ANY_POLICY) {
                return Err(PolicyFault::MapsAnyPolicy);
            }
            expected.remove(issuers);
        }
        let mapped = self.mappings.iter().filter(|(issuers, _)| may_map && valid.contains(issuers));
        expected.extend(mapped.map(|(_, subjects)| *subjects));
        Ok(expected)
    }
}

/// Reads the content of an integer that must not be negative.
fn count(content: &[u8]) -> Option<u32> {
    let number = content.iter().fold(0u32, |number, byte| number.saturating_mul(256).saturating_add((*byte).into()));
    (*content.first()? < 0x80).then_some(number)
}

/// A fuzzing and property test entry point: runs the X.509 certificate policy validation on arbitrary bytes.
///
/// # Panics
/// If the validation gives another result for the copy of the certificate that webpki gets, in which the policy extensions are not marked
/// as critical.
pub fn check_certificate(der: &[u8]) {
    let certificate = der.into();
    let shown = crate::presented::Presented::intermediate(&certificate).der;
    assert_eq!(check(der, &[der, der]), check(&shown, &[&shown, &shown]));
}
