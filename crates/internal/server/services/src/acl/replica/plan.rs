//! Differences between the datacenters, and the entries that remove them.
use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_state::{Entry, Tables, WatchSet};
use proconsul_structs::Shared;

use super::kinds::{Freshness, Replicated};

/// Size from which an entry takes no further record.
const ENTRY_BYTES_MAX: usize = 256 * 1024;

/// Work of one round.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Ids of the copies to delete.
    pub(super) obsolete: Vec<GoStr>,
    /// Ids of the originals to fetch and store after that.
    pub(super) wanted: Vec<GoStr>,
}

impl Plan {
    /// Compares by content, never by index: a primary datacenter that was restored to an earlier state is followed too.
    pub(super) fn between<R: Replicated>(at: &Tables, originals: &[Shared<R::Listed>]) -> Self {
        let (_, stored) = at.records::<R>(&mut WatchSet::off());
        let mut copies: BTreeMap<_, _> =
            stored.iter().filter(|it| it.is_copy()).map(|copy| (copy.id(), copy)).collect();
        let mut plan = Self::default();
        for (id, original) in originals.iter().map(|it| (R::listed_id(it), it)).filter(|(id, _)| !id.is_empty()) {
            let freshness = copies.remove(id).map_or(Freshness::Outdated, |copy| copy.freshness(original));
            plan.obsolete.extend((freshness == Freshness::Replaced).then(|| id.clone()));
            plan.wanted.extend((freshness != Freshness::Current).then(|| id.clone()));
        }
        plan.obsolete.extend(copies.into_keys().cloned());
        plan
    }
}

/// Entries that store these records, after they have freed their names.
pub(super) fn upserts<R: Replicated>(at: &Tables, records: Vec<Shared<R>>) -> Vec<Entry> {
    let displaced: Vec<Shared<R>> =
        records.iter().filter_map(|record| record.displaced(at)).map(Shared::from).collect();
    let (mut entries, mut batch, mut bytes) = (Vec::new(), Vec::new(), 0);
    for record in displaced.into_iter().chain(records) {
        bytes += proconsul_msgpack::to_vec(&record).map_or(ENTRY_BYTES_MAX, |encoded| encoded.len());
        batch.push(record);
        if bytes >= ENTRY_BYTES_MAX {
            entries.push(R::upsert(std::mem::take(&mut batch)));
            bytes = 0;
        }
    }
    entries.extend((!batch.is_empty()).then(|| R::upsert(batch)));
    entries
}

#[cfg(test)]
mod tests {
    use proconsul_state::{
        Outcome,
        acl::{policy_hash, token_hash},
    };
    use proconsul_structs::{
        Token,
        acl::{AclPolicy, AclPolicyListStub, AclToken, AclTokenListStub},
    };
    use proptest::prelude::*;

    use super::*;
    use crate::acl::token_writer::{Origin, upsert};

    fn id(number: usize) -> GoStr {
        format!("aaaaaaaa-0000-0000-0000-{number:012}").into()
    }

    fn apply(tables: &mut Tables, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries {
            assert_eq!(tables.advance(7, &entry).outcome, Outcome::Nothing);
        }
    }

    /// Up to six policies that share six names.
    fn policies() -> impl Strategy<Value = Vec<AclPolicy>> {
        let policy = |(number, name): (usize, &str)| {
            let policy = AclPolicy { id: id(number), name: name.into(), ..AclPolicy::default() };
            AclPolicy { hash: Some(policy_hash(&policy)), ..policy }
        };
        (Just(["a", "b", "c", "d", "e", "f"]).prop_shuffle(), 0..=6usize)
            .prop_map(move |(names, count)| names.into_iter().enumerate().take(count).map(policy).collect())
    }

    proptest! {
        #[test]
        fn one_round_reaches_any_state_from_any_other(states in [policies(), policies()], fetched in 1..7usize) {
            let mut tables = Tables::new();
            for originals in states {
                let listed: Vec<_> = originals.iter().map(|policy| AclPolicyListStub::from(policy).into()).collect();
                let plan = Plan::between::<AclPolicy>(&tables, &listed);
                apply(&mut tables, [AclPolicy::deletion(plan.obsolete)]);
                for ids in plan.wanted.chunks(fetched) {
                    let records = originals.iter().filter(|policy| ids.contains(&policy.id)).cloned();
                    let entries = upserts::<AclPolicy>(&tables, records.map(Shared::from).collect());
                    apply(&mut tables, entries);
                }
                let (_, copies) = tables.records::<AclPolicy>(&mut WatchSet::off());
                prop_assert!(copies.iter().map(|it| &it.name).eq(originals.iter().map(|it| &it.name)));
                prop_assert_eq!(Plan::between::<AclPolicy>(&tables, &listed), Plan::default());
            }
        }
    }

    #[test]
    fn local_tokens_stay_and_a_new_secret_replaces_the_old_one() {
        let token = |number, secret: &str, local| {
            let token =
                AclToken { accessor_id: id(number), secret_id: Token::new(secret), local, ..AclToken::default() };
            AclToken { hash: Some(token_hash(&token)), ..token }
        };
        let mut tables = Tables::new();
        let stored = [token(1, "own", true), token(2, "old", false), token(3, "same", false), token(4, "gone", false)];
        apply(&mut tables, stored.map(|token| upsert(token, Origin::Request)));
        let listed = [token(2, "new", false), token(3, "<hidden>", false)].map(|it| AclTokenListStub::from(&it).into());
        assert_eq!(
            Plan::between::<AclToken>(&tables, &listed),
            Plan { obsolete: vec![id(2), id(4)], wanted: vec![id(2)] }
        );
    }

    #[test]
    fn large_records_are_spread_over_entries() {
        let large = AclPolicy { rules: " ".repeat(ENTRY_BYTES_MAX / 2).into(), ..AclPolicy::default() };
        assert_eq!(upserts::<AclPolicy>(&Tables::new(), vec![large.into(); 5]).len(), 3);
    }
}
