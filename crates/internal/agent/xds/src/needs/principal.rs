//! Chooses the token with which a shared query runs.
//!
//! On Kubernetes every pod logs in, so the proxies of a service have equal permissions and different tokens. Their queries run with the
//! token of any one of these proxies. That token may be deleted, or gain permissions, while a query waits. So it is resolved before the
//! query and again after the reply, and a reply counts only if the token still has the permissions for which it was chosen. A token that
//! has exceeded its rate becomes the last choice.
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use proconsul_agent::host::{Access, Rights};
use proconsul_structs::Token;
use tokio::time::Instant;

use super::{
    process::Process,
    reader::Visibility,
    registry::{Registry, shrink},
};

#[derive(Default)]
struct Loan {
    /// Number of the proxies that have the token.
    proxies: usize,
    /// Time at which the token's limit last refused a query.
    refused: Option<Instant>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Identity {
    /// The servers' management token.
    Server,
    /// Any token whose permissions have this version.
    Permissions(u64),
    /// One token. With other permissions it is another principal, because a blocking query does not return when only they change.
    Token(Token, Option<u64>),
}

/// The party on whose behalf a query runs.
pub(super) struct Principal {
    id: u64,
    identity: Identity,
    /// The tokens of the connected proxies that have these permissions.
    lent: Mutex<HashMap<Token, Loan>>,
    registry: Arc<Registry<Identity, Principal>>,
}

impl Principal {
    /// A number that no other principal of the process has had.
    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// Returns a token for the next query; `None`: there is none at present.
    pub(super) async fn token(&self, process: &dyn Process) -> Option<Token> {
        match &self.identity {
            // Until the first leader has made the token, it is empty, and would be taken for the anonymous token.
            Identity::Server => process.server_token().filter(|token| !token.is_anonymous()),
            Identity::Token(token, _) => Some(token.clone()),
            Identity::Permissions(_) => {
                let first = self.least_refused()?;
                if self.stands_for(&first, process).await {
                    return Some(first);
                }
                let mut all: Vec<_> =
                    self.lent.lock().iter().map(|(token, loan)| (token.clone(), loan.refused)).collect();
                all.sort_by_key(|(_, refused)| *refused);
                for (token, _) in all {
                    if self.stands_for(&token, process).await {
                        return Some(token);
                    }
                }
                None
            }
        }
    }

    /// Returns a token that was never refused, or else the token whose refusal is the oldest.
    fn least_refused(&self) -> Option<Token> {
        let lent = self.lent.lock();
        let never = lent.iter().find(|(_, loan)| loan.refused.is_none());
        never.or_else(|| lent.iter().min_by_key(|(_, loan)| loan.refused)).map(|(token, _)| token.clone())
    }

    /// Notes that a token has exceeded its rate.
    pub(super) fn note_refusal(&self, token: &Token) {
        if let Some(loan) = self.lent.lock().get_mut(token) {
            loan.refused = Some(Instant::now());
        }
    }

    /// Returns true if a reply to this token may be given to every proxy of the principal.
    pub(super) async fn stands_for(&self, token: &Token, process: &dyn Process) -> bool {
        let Identity::Permissions(version) = self.identity else { return true };
        process.rights(token).await.is_ok_and(|rights| rights.version() == Some(version))
    }
}

impl Drop for Principal {
    fn drop(&mut self) {
        self.registry.forget(&self.identity);
    }
}

/// A proxy's token in the pool of a principal.
pub(super) struct LentToken {
    principal: Arc<Principal>,
    token: Token,
}

impl Drop for LentToken {
    fn drop(&mut self) {
        let mut lent = self.principal.lent.lock();
        let Some(loan) = lent.get_mut(&self.token) else { return };
        loan.proxies -= 1;
        if loan.proxies == 0 {
            lent.remove(&self.token);
            shrink(&mut lent);
        }
    }
}

/// The principals for the queries of a group of proxies.
#[derive(Clone)]
pub(super) struct Credentials {
    public: Arc<Principal>,
    catalog: Arc<Principal>,
    permissions: Arc<Principal>,
    /// `None`: the proxies of the group have different tokens.
    token: Option<Arc<Principal>>,
}

impl Credentials {
    pub(super) fn principal_for(&self, visibility: Visibility) -> Option<&Arc<Principal>> {
        match visibility {
            Visibility::Public => Some(&self.public),
            Visibility::Catalog => Some(&self.catalog),
            Visibility::Permissions => Some(&self.permissions),
            Visibility::Token => self.token.as_ref(),
        }
    }

    /// Equal for credentials with which every query has the same reply.
    pub(super) fn id(&self) -> (u64, Option<u64>) {
        (self.permissions.id, self.token.as_ref().map(|token| token.id))
    }

    /// Lets the queries of these credentials run with a token, until the result is dropped.
    pub(super) fn lend(&self, token: &Token) -> LentToken {
        self.permissions.lent.lock().entry(token.clone()).or_default().proxies += 1;
        LentToken { principal: Arc::clone(&self.permissions), token: token.clone() }
    }
}

/// How far the queries of different tokens are shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    /// ACLs are off.
    Everything,
    /// The process resolves tokens from the same state store that answers its queries.
    EqualPermissions,
    /// The process knows permissions only from a cache, which cannot tell what a token may read at this moment.
    EqualTokens,
}

/// The principals in use.
pub(super) struct Principals {
    sharing: Sharing,
    registry: Arc<Registry<Identity, Principal>>,
    made: AtomicU64,
}

impl Principals {
    pub(super) fn new(sharing: Sharing) -> Self {
        Self { sharing, registry: Arc::default(), made: AtomicU64::new(0) }
    }

    /// Returns the principal that may read everything. Only a process with a copy of the catalog has it.
    pub(super) fn server(&self) -> Arc<Principal> {
        self.get(if self.sharing == Sharing::Everything {
            Identity::Token(Token::default(), None)
        } else {
            Identity::Server
        })
    }

    /// Returns the credentials of a proxy. With `own_token`, they are shared only with proxies that have the same token.
    pub(super) fn credentials(&self, token: &Token, rights: &Rights, own_token: bool) -> Credentials {
        let only = |one: Arc<Principal>| Credentials {
            public: Arc::clone(&one),
            catalog: Arc::clone(&one),
            permissions: Arc::clone(&one),
            token: Some(one),
        };
        let own = || self.get(Identity::Token(token.clone(), rights.version()));
        match (self.sharing, rights.version()) {
            (Sharing::Everything, _) => only(self.server()),
            (Sharing::EqualTokens, _) | (_, None) => only(own()),
            (Sharing::EqualPermissions, Some(version)) => {
                let (server, permissions) = (self.server(), self.get(Identity::Permissions(version)));
                let reads_catalog = rights.allows(Access::ServiceReadAll) && rights.allows(Access::NodeReadAll);
                let catalog = Arc::clone(if reads_catalog { &server } else { &permissions });
                Credentials { public: server, catalog, permissions, token: own_token.then(own) }
            }
        }
    }

    fn get(&self, identity: Identity) -> Arc<Principal> {
        self.registry.get_or_make(&identity, || {
            Arc::new(Principal {
                id: self.made.fetch_add(1, Relaxed),
                identity: identity.clone(),
                lent: Mutex::default(),
                registry: Arc::clone(&self.registry),
            })
        })
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.registry.len()
    }
}
