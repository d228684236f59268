//! Differences between two states, applied to what the earlier one lists, give what the later one lists.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use proconsul_structs::config_entry::ConfigEntry;
use proconsul_structs::health::CheckServiceNode;
use proconsul_structs::service::ServiceKind;
use proptest::collection::vec;
use proptest::prelude::*;

use super::histories::any_step_with_gateways;
use super::model::PEER;
use super::*;

/// Checks that `changes` lead from one list to the other. `key` identifies an element.
fn assert_leads<T: Clone + Debug + PartialEq>(
    before: impl IntoIterator<Item = T>,
    changes: impl IntoIterator<Item = Difference<T>>,
    after: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> String,
) -> Result<(), TestCaseError> {
    let listed = |all: &mut dyn Iterator<Item = T>| all.map(|one| (key(&one), one)).collect::<BTreeMap<_, _>>();
    let (mut view, after) = (listed(&mut before.into_iter()), listed(&mut after.into_iter()));
    for change in changes {
        prop_assert!(change.before.is_some() || change.after.is_some());
        if let Some(old) = change.before {
            prop_assert_eq!(view.remove(&key(&old)), Some(old));
        }
        if let Some(new) = change.after {
            prop_assert_eq!(view.insert(key(&new), new), None, "added twice");
        }
    }
    prop_assert_eq!(view, after);
    Ok(())
}

fn id_of(one: &CheckServiceNode) -> String {
    let (node, service) = (one.node.as_ref().expect("it has a node"), one.service.as_ref().expect("and a service"));
    format!("{}/{}", node.node, service.id)
}

fn owned<'a, T: 'a>(changes: impl Iterator<Item = Difference<&'a Arc<T>>>) -> impl Iterator<Item = Difference<Arc<T>>> {
    changes.map(|change| Difference { before: change.before.cloned(), after: change.after.cloned() })
}

fn assert_catalog(compared: &Comparison<'_>, peer: Peer<'_>) -> Result<(), TestCaseError> {
    let off = &mut WatchSet::off();
    let (before, after) = (compared.before(), compared.after());
    for name in ["web", "DB", "ca", "none"].map(str::as_bytes) {
        let listed = [before, after].map(|tables| tables.check_service_nodes(peer, name, &mut WatchSet::off()).1);
        let [old, new] = listed;
        assert_leads(old, compared.instances(peer, name), new, id_of)?;
        let listed =
            [before, after].map(|tables| tables.check_connect_service_nodes(peer, name, &mut WatchSet::off()).1);
        let [old, new] = listed;
        assert_leads(old, compared.endpoints(peer, name), new, id_of)?;
        let [old, new] = [before, after].map(|tables| tables.node_checks(peer, name, &mut WatchSet::off()).1);
        let built = |check: &Arc<StoredCheck>| Arc::new(check.check());
        let changes = compared
            .stored_checks(peer, Some(name))
            .map(|it| Difference { before: it.before.map(built), after: it.after.map(built) });
        assert_leads(old.into_iter().map(|it| it.0), changes, new.into_iter().map(|it| it.0), |it| {
            it.check_id.to_string()
        })?;
    }
    let (old, new) = (before.nodes(peer, off).1, after.nodes(peer, off).1);
    let changes = owned(compared.nodes(peer, None));
    assert_leads(old.into_iter().map(|it| it.0), changes, new.into_iter().map(|it| it.0), |it| it.node.to_string())
}

fn assert_others(compared: &Comparison<'_>) -> Result<(), TestCaseError> {
    let off = &mut WatchSet::off();
    let (before, after) = (compared.before(), compared.after());
    for prefix in ["", "a", "b/"].map(GoStr::from) {
        let (old, new) = (before.kv_list(&prefix, off).1, after.kv_list(&prefix, off).1);
        assert_leads(old, owned(compared.keys(&prefix)), new, |it| it.key.to_string())?;
    }
    let (old, new) = (before.sessions(off).1, after.sessions(off).1);
    let changes = owned(compared.sessions(None));
    assert_leads(old.into_iter().map(|it| it.0), changes, new.into_iter().map(|it| it.0), |it| it.id.to_string())?;
    let (old, new) = (before.node_sessions(b"web", off).1, after.node_sessions(b"web", off).1);
    let changes = owned(compared.sessions(Some(b"web")));
    assert_leads(old.into_iter().map(|it| it.0), changes, new.into_iter().map(|it| it.0), |it| it.id.to_string())?;
    for kind in [ServiceKind::Typical, ServiceKind::ConnectEnabled] {
        let (old, new) = (before.names_of_kind(&kind, off).1, after.names_of_kind(&kind, off).1);
        assert_leads(old, owned(compared.names_of_kind(&kind)), new, |it| it.name.to_string())?;
    }
    let (old, new) = (before.records::<ConfigEntry>(off).1, after.records::<ConfigEntry>(off).1);
    assert_leads(old, owned(compared.records(&[])), new, |it| format!("{}/{}", it.kind(), it.name()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn differences_lead_from_any_state_to_any_later_one(
        first in vec(any_step_with_gateways(), 0..30), second in vec(any_step_with_gateways(), 1..8),
    ) {
        let mut world = World::default();
        for step in &first {
            world.apply(&step.entry(&world.clone()));
        }
        let before = world.tables.clone();
        for step in &second {
            world.apply(&step.entry(&world.clone()));
        }
        let compared = Comparison::new(&before, &world.tables);
        assert_catalog(&compared, Peer::LOCAL)?;
        assert_catalog(&compared, Peer::named(PEER.as_bytes()))?;
        assert_others(&compared)?;
    }
}

#[test]
fn one_check_among_thousands_of_instances_is_one_difference() {
    let mut world = World::default();
    for number in 0..2_000 {
        let registration = with_service(node(&format!("n{number}")), service("web"));
        world.done(&register(with_check(registration, "c", "web", "passing")));
    }
    let before = world.tables.clone();
    world.done(&register(with_check(node("n1234"), "c", "web", "critical")));
    let compared = Comparison::new(&before, &world.tables);
    let changed = compared.instances(Peer::LOCAL, b"web");
    assert_eq!(changed.iter().filter_map(|it| it.after.as_ref()).map(id_of).collect::<Vec<_>>(), ["n1234/web"]);
    assert!(compared.instances(Peer::LOCAL, b"db").is_empty() && compared.endpoints(Peer::LOCAL, b"web").is_empty());
    assert_eq!(compared.nodes(Peer::LOCAL, None).count(), 0);
}
