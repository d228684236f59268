//! Cache of validators, which hold connections and fetched keys between logins.
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use proconsul_login::{Refusal, Validator};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::entry_rules::quoted;
use proconsul_structs::acl::AclAuthMethod;

/// Most validators that are kept. A full cache starts anew.
const VALIDATORS_MAX: usize = 1024;

/// Validators by the name of their auth method.
#[derive(Default)]
pub(crate) struct Validators(Mutex<HashMap<GoStr, Cached>>);

struct Cached {
    /// Record that the validator was made of. A change or a restored snapshot replaces the record.
    source: Weak<AclAuthMethod>,
    validator: Arc<Validator>,
}

impl Validators {
    /// Returns the validator of a stored auth method.
    pub(super) fn of(&self, method: &Arc<AclAuthMethod>) -> Result<Arc<Validator>, Fault> {
        let (mut cache, source) = (self.0.lock(), Arc::downgrade(method));
        if let Some(cached) = cache.get(&method.name).filter(|cached| cached.source.ptr_eq(&source)) {
            return Ok(Arc::clone(&cached.validator));
        }
        let validator = Arc::new(create(method).map_err(|refusal| {
            Fault::answer(format!(
                "auth method validator for {} could not be initialized: {refusal}",
                quoted(&method.name)
            ))
        })?);
        cache.retain(|_, cached| cached.source.strong_count() > 0);
        if cache.len() >= VALIDATORS_MAX {
            cache.clear();
        }
        cache.insert(method.name.clone(), Cached { source, validator: Arc::clone(&validator) });
        Ok(validator)
    }
}

pub(super) fn create(method: &AclAuthMethod) -> Result<Validator, Refusal> {
    Validator::new(&method.method_type.to_string(), method.config.reveal().as_ref().unwrap_or(&BTreeMap::new()))
}
