//! Secondary indexes of ACL records, which spare writes and the reaper a scan.

use std::sync::Arc;

use blake2::{Blake2b, Digest, digest::consts::U32};
use proconsul_structs::acl::{AclPolicy, AclRole, AclToken};

use crate::acl::expiry;
use crate::fold::fold;
use crate::radix::Radix;
use crate::tables::keys::compose;
use crate::tables::records::Record;

/// Secondary indexes of tokens, policies and roles.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Lookups {
    /// By a digest of the secret, so that the time of a search tells nothing about stored secrets.
    by_secret: Radix<Arc<AclToken>>,
    /// By locality, time of expiry and accessor id.
    by_expiry: Radix<Arc<AclToken>>,
    /// By auth method and accessor id.
    by_method: Radix<Arc<AclToken>>,
    /// By folded name.
    pub(super) policies: Radix<Arc<AclPolicy>>,
    /// By folded name.
    pub(super) roles: Radix<Arc<AclRole>>,
}

impl Lookups {
    pub(super) fn with_secret(&self, secret: &[u8]) -> Option<&Arc<AclToken>> {
        self.by_secret.get(&digest(secret))
    }

    /// Local or global tokens that expire, the earliest first.
    pub(super) fn expiring(&self, local: bool) -> impl Iterator<Item = &Arc<AclToken>> {
        self.by_expiry.values_below(&[u8::from(local)])
    }

    pub(super) fn of_method(&self, name: &[u8]) -> impl Iterator<Item = &Arc<AclToken>> {
        self.by_method.values_below(&compose(&[name]))
    }
}

/// Record with secondary indexes.
pub(crate) trait Indexed: Record {
    /// Trees that hold the record, each with its key there.
    fn places<'a>(&self, lookups: &'a mut Lookups) -> impl Iterator<Item = (&'a mut Radix<Arc<Self>>, Vec<u8>)>;

    fn enter(self: &Arc<Self>, lookups: &mut Lookups) {
        for (tree, key) in self.places(lookups) {
            tree.insert(&key, Arc::clone(self));
        }
    }

    fn leave(&self, lookups: &mut Lookups) {
        for (tree, key) in self.places(lookups) {
            tree.remove(&key);
        }
    }
}

impl Indexed for AclToken {
    fn places<'a>(&self, lookups: &'a mut Lookups) -> impl Iterator<Item = (&'a mut Radix<Arc<Self>>, Vec<u8>)> {
        let by_method = (!self.auth_method.is_empty()).then(|| compose(&[&self.auth_method, &self.accessor_id]));
        let by_expiry = expiry(self).map(|time| time.unix()).map(|(secs, nanos)| {
            [&[u8::from(self.local)][..], &secs.max(0).to_be_bytes(), &nanos.to_be_bytes(), &self.accessor_id].concat()
        });
        let places = [
            (&mut lookups.by_secret, Some(digest(self.secret_id.reveal()).to_vec())),
            (&mut lookups.by_expiry, by_expiry),
            (&mut lookups.by_method, by_method),
        ];
        places.into_iter().filter_map(|(tree, key)| Some((tree, key?)))
    }
}

impl Indexed for AclPolicy {
    fn places<'a>(&self, lookups: &'a mut Lookups) -> impl Iterator<Item = (&'a mut Radix<Arc<Self>>, Vec<u8>)> {
        std::iter::once((&mut lookups.policies, fold(&self.name).into_owned()))
    }
}

impl Indexed for AclRole {
    fn places<'a>(&self, lookups: &'a mut Lookups) -> impl Iterator<Item = (&'a mut Radix<Arc<Self>>, Vec<u8>)> {
        std::iter::once((&mut lookups.roles, fold(&self.name).into_owned()))
    }
}

fn digest(secret: &[u8]) -> [u8; 32] {
    Blake2b::<U32>::digest(secret).into()
}
