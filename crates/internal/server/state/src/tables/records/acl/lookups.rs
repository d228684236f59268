//! Secondary indexes of ACL records, which spare writes, filtered lists and the reaper a scan.

use std::sync::Arc;

use blake2::{Blake2b, Digest, digest::consts::U32};
use proconsul_acl::Template;
use proconsul_msgpack::GoStr;
use proconsul_structs::acl::{AclBindingRule, AclPolicy, AclRole, AclToken};

use crate::acl::expiry;
use crate::fold::fold;
use crate::radix::Radix;
use crate::tables::keys::compose;
use crate::tables::records::Record;

/// Secondary indexes of tokens, policies, roles and binding rules.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Lookups {
    /// By a digest of the secret, so that the time of a search tells nothing about stored secrets.
    by_secret: Radix<Arc<AclToken>>,
    /// By locality, time of expiry and accessor id.
    by_expiry: Radix<Arc<AclToken>>,
    /// By each [`TokenLink`], and accessor id.
    by_link: Radix<Arc<AclToken>>,
    /// By folded name.
    pub(super) policies: Radix<Arc<AclPolicy>>,
    /// By folded name.
    pub(super) roles: Radix<Arc<AclRole>>,
    /// By policy id and role id.
    pub(super) roles_by_policy: Radix<Arc<AclRole>>,
    /// By auth method and id.
    pub(super) rules_by_method: Radix<Arc<AclBindingRule>>,
}

/// Something that a token refers to, by which tokens can be listed. Ids and names match in any letter case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenLink<'a> {
    /// Id of a policy that the token links to directly.
    Policy(&'a [u8]),
    /// Id of a role.
    Role(&'a [u8]),
    /// Name of the auth method that created the token.
    AuthMethod(&'a [u8]),
    /// Name of a service whose identity the token has, as a service identity or as a templated policy.
    Service(&'a [u8]),
}

impl TokenLink<'_> {
    /// Prefix of the keys of all tokens with this link.
    fn prefix(self) -> Vec<u8> {
        let (kind, name) = match self {
            Self::Policy(id) => (b"p", id),
            Self::Role(id) => (b"r", id),
            Self::AuthMethod(name) => (b"m", name),
            Self::Service(name) => (b"s", name),
        };
        compose(&[kind, name]).to_vec()
    }
}

fn links_of(token: &AclToken) -> impl Iterator<Item = TokenLink<'_>> {
    let policies = token.policies.iter().flatten().map(|link| TokenLink::Policy(&link.id));
    let roles = token.roles.iter().flatten().map(|link| TokenLink::Role(&link.id));
    let method = (!token.auth_method.is_empty()).then(|| TokenLink::AuthMethod(&token.auth_method));
    policies.chain(roles).chain(method).chain(services_of(token).map(|name| TokenLink::Service(name)))
}

fn services_of(token: &AclToken) -> impl Iterator<Item = &GoStr> {
    let templated = token.templated_policies.iter().flatten().filter(|it| it.template_name == Template::SERVICE.name);
    let templated = templated.filter_map(|policy| Some(&policy.template_variables.as_ref()?.name));
    token.service_identities.iter().flatten().map(|identity| &identity.service_name).chain(templated)
}

impl Lookups {
    pub(super) fn with_secret(&self, secret: &[u8]) -> Option<&Arc<AclToken>> {
        self.by_secret.get(&digest(secret))
    }

    /// Local or global tokens that expire, the earliest first.
    pub(super) fn expiring(&self, local: bool) -> impl Iterator<Item = &Arc<AclToken>> {
        self.by_expiry.values_below(&[u8::from(local)])
    }

    pub(super) fn linked_to(&self, link: TokenLink<'_>) -> impl Iterator<Item = &Arc<AclToken>> + use<'_> {
        self.by_link.values_below(&link.prefix())
    }
}

/// Record with secondary indexes.
pub(crate) trait Indexed: Record {
    /// Visits the trees that hold the record, each with every key that the record has there.
    fn each_place(&self, lookups: &mut Lookups, visit: impl FnMut(&mut Radix<Arc<Self>>, &[u8]));

    fn enter(self: &Arc<Self>, lookups: &mut Lookups) {
        self.each_place(lookups, |tree, key| drop(tree.insert(key, Arc::clone(self))));
    }

    fn leave(&self, lookups: &mut Lookups) {
        self.each_place(lookups, |tree, key| drop(tree.remove(key)));
    }
}

impl Indexed for AclToken {
    fn each_place(&self, lookups: &mut Lookups, mut visit: impl FnMut(&mut Radix<Arc<Self>>, &[u8])) {
        visit(&mut lookups.by_secret, &digest(self.secret_id.reveal()));
        if let Some((secs, nanos)) = expiry(self).map(|time| time.unix()) {
            let key =
                [&[u8::from(self.local)][..], &secs.max(0).to_be_bytes(), &nanos.to_be_bytes(), &self.accessor_id];
            visit(&mut lookups.by_expiry, &key.concat());
        }
        let own_key = self.key().unwrap_or_default();
        for link in links_of(self) {
            visit(&mut lookups.by_link, &[&link.prefix()[..], &own_key].concat());
        }
    }
}

impl Indexed for AclPolicy {
    fn each_place(&self, lookups: &mut Lookups, mut visit: impl FnMut(&mut Radix<Arc<Self>>, &[u8])) {
        visit(&mut lookups.policies, &fold(&self.name));
    }
}

impl Indexed for AclRole {
    fn each_place(&self, lookups: &mut Lookups, mut visit: impl FnMut(&mut Radix<Arc<Self>>, &[u8])) {
        visit(&mut lookups.roles, &fold(&self.name));
        let own_key = self.key().unwrap_or_default();
        for link in self.policies.iter().flatten() {
            visit(&mut lookups.roles_by_policy, &[&compose(&[&link.id])[..], &own_key].concat());
        }
    }
}

impl Indexed for AclBindingRule {
    fn each_place(&self, lookups: &mut Lookups, mut visit: impl FnMut(&mut Radix<Arc<Self>>, &[u8])) {
        visit(
            &mut lookups.rules_by_method,
            &[compose(&[&self.auth_method]).to_vec(), self.key().unwrap_or_default()].concat(),
        );
    }
}

fn digest(secret: &[u8]) -> [u8; 32] {
    Blake2b::<U32>::digest(secret).into()
}
