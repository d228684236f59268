//! One compiled policy.
use std::sync::Arc;

use crate::{
    Rule, RulesError,
    index::Index,
    language::{self, Origin},
};

/// Longest rules of a new policy, in bytes.
pub const RULES_BYTES_MAX: usize = 2 << 20;

/// Rules of one policy, compiled.
#[derive(Debug, Default)]
pub struct Policy(pub(crate) Index);

impl Policy {
    /// Reads the rules of a new policy: HCL 1, or JSON. Unknown keys and blocks, such as Consul Enterprise's `namespace`, have no effect.
    ///
    /// # Errors
    /// The text is too long or malformed, sets a key twice, names a level that its resource does not have, or has a denial that
    /// [would be ignored](RulesError::Ignored).
    pub fn parse(rules: &[u8]) -> Result<Self, RulesError> {
        if rules.len() > RULES_BYTES_MAX {
            let cause = format!("the rules are longer than {RULES_BYTES_MAX} bytes; use prefixes, or several policies");
            return Err(RulesError::Malformed(cause));
        }
        language::read(rules, Origin::New).map(Self::of)
    }

    /// Reads rules that a server has accepted before. They may have any length. As in Consul, unknown keys and blocks have no effect, and
    /// of a key that is set twice the last value counts. Unlike in Consul, a denial holds in any letter case.
    ///
    /// # Errors
    /// The text is malformed, or names a level that its resource does not have.
    pub fn parse_stored(rules: &[u8]) -> Result<Self, RulesError> {
        language::read(rules, Origin::Stored).map(Self::of)
    }

    /// Rules that count, by resource and name.
    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.0.rules().map(|rule| &**rule)
    }

    pub(crate) fn of(rules: Vec<Rule>) -> Self {
        Self(Index::new(rules.into_iter().map(Arc::new).collect()))
    }
}
