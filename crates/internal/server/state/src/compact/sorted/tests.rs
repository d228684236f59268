use std::collections::BTreeMap;

use proptest::{collection::vec, prelude::*};

use super::*;

/// A key and a version.
type Row = (u16, usize);

fn set(tree: &mut Sorted<Row>, key: u16, version: Option<usize>) {
    tree.set(&|row| row.0.cmp(&key), version.map(|version| Arc::new((key, version))).as_ref());
}

/// Checks the widths of all nodes and the depths of all leaves, and returns the height.
fn height(node: &Sorted<Row>) -> usize {
    assert!(node.width() <= WIDTH_MAX);
    let Branch(children) = node else { return 0 };
    assert!(children.len() > 1 && children.iter().all(|child| child.width() >= WIDTH_MIN));
    let heights: Vec<_> = children.iter().map(height).collect();
    assert!(heights.windows(2).all(|pair| pair[0] == pair[1]));
    heights[0] + 1
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Each step writes or removes a run of keys, so that trees grow to three levels and shrink again.
    #[test]
    fn a_tree_and_its_differences_match_a_map(steps in vec((0u16..1500, 1u16..900, 1usize..4, any::<bool>()), 1..10)) {
        let (mut tree, mut model) = (Sorted::default(), BTreeMap::new());
        for (version, (start, count, stride, writes)) in steps.into_iter().enumerate() {
            let (old_tree, old_model) = (tree.clone(), model.clone());
            for key in (start..start + count).step_by(stride) {
                set(&mut tree, key, writes.then_some(version));
                let _replaced = if writes { model.insert(key, version) } else { model.remove(&key) };
            }
            height(&tree);
            let pair = |(key, version): (&u16, &usize)| (*key, *version);
            prop_assert!(tree.rows().map(|row| **row).eq(model.iter().map(pair)));
            let from = tree.rows_from(&|row| (row.0 / 100).cmp(&(start / 100)));
            prop_assert!(from.map(|row| **row).eq(model.range(start / 100 * 100..).map(pair)));
            for key in (0..2400).step_by(7) {
                prop_assert_eq!(tree.find(&|row| row.0.cmp(&key)).map(|row| &row.1), model.get(&key));
            }
            let mut found = Vec::new();
            differences([Some(&old_tree), Some(&tree)], |one, other| one.0.cmp(&other.0), &mut found);
            let found = found.into_iter().map(|(old, new)| [old, new].map(|row| row.map(|row| **row)));
            let versions = (0..2400).map(|key| [&old_model, &model].map(|map| map.get_key_value(&key).map(pair)));
            prop_assert!(found.eq(versions.filter(|[old, new]| old != new)));
        }
    }
}

#[test]
fn a_tree_of_three_levels_shrinks_to_an_empty_leaf() {
    let mut tree = Sorted::default();
    (0..2000).for_each(|key| set(&mut tree, key, Some(0)));
    assert_eq!(height(&tree), 2);
    for step in 0..2000 {
        set(&mut tree, step * 7 % 2000, None);
        height(&tree);
    }
    assert!(tree.is_empty());
}
