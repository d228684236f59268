//! A caller's verified identity, whose fields the selectors and bind names of binding rules use.
use std::{borrow::Cow, collections::BTreeMap};

use proconsul_bexpr::{EvalError, Evaluation, Filter, FilterError, Selectable, selectable};
use proconsul_types::internal::fold::fold;

use crate::interpolation::Scope;

/// Facts that an auth method has verified. As a [`Scope`] it gives their values in lower case.
#[derive(Clone, Debug)]
pub struct Identity {
    facts: Facts,
    variables: BTreeMap<String, String>,
}

#[derive(Clone, Debug)]
enum Facts {
    Jwt(Claims),
    Kubernetes(Workload),
    Aws(Entity),
}

/// Claims of a JWT, under their mapped names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    pub(crate) values: BTreeMap<String, String>,
    pub(crate) lists: BTreeMap<String, Vec<String>>,
}

#[derive(Clone, Debug)]
struct Workload {
    account: ServiceAccount,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ServiceAccount {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) uid: String,
}

/// Role or user of AWS.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entity {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) account: String,
    pub(crate) path: String,
    pub(crate) tags: BTreeMap<String, String>,
}

selectable! { impl Claims { "value" => values, "list" => lists } }
selectable! { impl Workload { "serviceaccount" => account } }
selectable! { impl ServiceAccount { "namespace" => namespace, "name" => name, "uid" => uid } }
selectable! {
    impl Entity {
        "entity_name" => name, "entity_id" => id, "account_id" => account, "entity_path" => path, "entity_tags" => tags,
    }
}

impl Identity {
    /// True if the facts satisfy a selector. One that cannot be evaluated is not satisfied.
    ///
    /// # Errors
    /// The selector's syntax is wrong, or it names a field that this type of auth method lacks.
    pub fn satisfies(&self, selector: &[u8]) -> Result<bool, FilterError> {
        fn test<T: Selectable>(facts: &T, selector: &[u8]) -> Result<bool, FilterError> {
            Ok(Filter::<T>::compile(selector)?.matches(facts).unwrap_or(false))
        }
        match &self.facts {
            Facts::Jwt(facts) => test(facts, selector),
            Facts::Kubernetes(facts) => test(facts, selector),
            Facts::Aws(facts) => test(facts, selector),
        }
    }

    /// Like [`satisfies`](Self::satisfies), for a stored selector. All selectors of one login share `evaluation`. An invalid
    /// selector is not satisfied, as in Consul.
    ///
    /// # Errors
    /// A limit that Consul lacks keeps the selector from being decided. The login must fail then: its rule may bind a `deny`.
    pub fn satisfies_stored(&self, selector: &[u8], evaluation: &mut Evaluation) -> Result<bool, String> {
        fn test<T: Selectable>(facts: &T, selector: &[u8], evaluation: &mut Evaluation) -> Result<bool, String> {
            match Filter::<T>::compile_stored(selector, evaluation).map(|filter| filter.matches_in(facts, evaluation)) {
                Err(error) if error.exceeds_limit() => Err(error.to_string()),
                Ok(Err(error @ EvalError::TooCostly { .. })) => Err(error.to_string()),
                outcome => Ok(outcome == Ok(Ok(true))),
            }
        }
        match &self.facts {
            Facts::Jwt(facts) => test(facts, selector, evaluation),
            Facts::Kubernetes(facts) => test(facts, selector, evaluation),
            Facts::Aws(facts) => test(facts, selector, evaluation),
        }
    }

    /// Returns the value of a JWT's claim by its mapped name, in its original letter case.
    pub fn claim(&self, name: &str) -> Option<&str> {
        let Facts::Jwt(claims) = &self.facts else { return None };
        claims.values.get(name).map(String::as_str)
    }

    /// Creates the identity of a JWT. Each of `mapped` is a variable, empty if the token lacks its claim.
    pub(crate) fn of_claims<'a>(claims: Claims, mapped: impl Iterator<Item = &'a String>) -> Self {
        let variables = mapped.map(|name| variable("value.", name, claims.values.get(name).map_or("", String::as_str)));
        Self { variables: variables.collect(), facts: Facts::Jwt(claims) }
    }

    pub(crate) fn of_account(account: ServiceAccount) -> Self {
        let variables = [("namespace", &account.namespace), ("name", &account.name), ("uid", &account.uid)];
        let variables = variables.map(|(name, value)| variable("serviceaccount.", name, value)).into();
        Self { variables, facts: Facts::Kubernetes(Workload { account }) }
    }

    pub(crate) fn of_entity(entity: Entity, has_path: bool) -> Self {
        let variables = [("entity_name", &entity.name), ("entity_id", &entity.id), ("account_id", &entity.account)]
            .into_iter()
            .chain(has_path.then_some(("entity_path", &entity.path)))
            .map(|(name, value)| variable("", name, value))
            .chain(entity.tags.iter().map(|(tag, value)| variable("entity_tags.", tag, value)));
        Self { variables: variables.collect(), facts: Facts::Aws(entity) }
    }

    pub(crate) fn with_every_variable(mut self, value: &str) -> Self {
        self.variables.values_mut().for_each(|variable| value.clone_into(variable));
        self
    }
}

impl Scope for Identity {
    fn variable(&self, name: &str) -> Option<Cow<'_, str>> {
        self.variables.variable(name)
    }
}

fn variable(prefix: &str, name: &str, value: &str) -> (String, String) {
    (format!("{prefix}{name}"), String::from_utf8_lossy(&fold(value.as_bytes())).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_selector_is_decided_or_fails_the_login() {
        let identity = Identity::of_account(ServiceAccount { name: "web".into(), ..ServiceAccount::default() });
        let decide =
            |selector: &str, steps| identity.satisfies_stored(selector.as_bytes(), &mut Evaluation::with_limit(steps));
        let large = "serviceaccount.name matches `(?:0123456789){1000}` or ".repeat(60) + "serviceaccount.name == web";
        assert!(identity.satisfies(large.as_bytes()).is_err());
        assert_eq!(decide(&large, u64::MAX), Ok(true));
        assert_eq!(decide("unknown == web", u64::MAX), Ok(false));
        assert!(decide("serviceaccount.name == web", 10).is_err());
        assert!(decide(&format!("{}serviceaccount.name == web", "not ".repeat(200)), u64::MAX).is_err());
    }
}
