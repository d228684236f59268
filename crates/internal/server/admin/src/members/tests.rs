use super::*;
use crate::test_source::TestSource;

fn member(name: &str, dc: &str, status: MemberStatus, why: &[&str]) -> MemberView {
    let tags = [("dc", dc), ("role", "consul"), ("id", "7")].map(|(name, value)| (name.into(), value.into()));
    let why = why.iter().map(|sentence| (*sentence).into()).collect();
    MemberView { name: name.into(), status, tags: tags.into(), why, ..MemberView::default() }
}

#[tokio::test]
async fn members_in_trouble_come_first_and_servers_of_here_once() {
    use MemberStatus::{Alive, Failed, Leaving, Left};
    let lan = vec![
        member("a", "dc1", Left, &["It left."]),
        member("b", "dc1", Alive, &[]),
        member("c", "dc1", Leaving, &[]),
        member("d", "dc1", Alive, &["A probe failed."]),
        member("e", "dc1", Failed, &[]),
    ];
    let wan = vec![member("b.dc1", "dc1", Alive, &[]), member("b.dc2", "dc2", Failed, &["No answer."])];
    for (wan, expected) in [(Some(wan), "e b.dc2 d b c a"), (None, "e d b c a")] {
        let shown = members(&TestSource { lan: Some(lan.clone()), wan, ..TestSource::default() }, &Caller::default())
            .await
            .expect("there is gossip");
        let names: Vec<&str> = shown.members.iter().map(|member| member.name.as_str()).collect();
        assert_eq!((names.join(" "), shown.members_total), (expected.to_owned(), names.len() as u64));
    }
}

#[tokio::test]
async fn without_gossip_there_are_none() {
    assert!(members(&TestSource::default(), &Caller::default()).await.is_none());
}

#[tokio::test]
async fn members_are_bounded_whatever_they_are_called() {
    let long = "ü\n".repeat(WHY_CHARS_MAX);
    let mut one = member(&long, &long, MemberStatus::Alive, &[long.as_str(); 3 * WHY_SHOWN_MAX]);
    one.tags.extend((0..20).map(|tag| (tag.to_string(), long.clone())));
    let source = TestSource { lan: Some(vec![one; 3 * MEMBERS_SHOWN_MAX]), ..TestSource::default() };
    let shown = members(&source, &Caller::default()).await.expect("gossip");
    assert_eq!((shown.members.len(), shown.members_total), (MEMBERS_SHOWN_MAX, 3 * MEMBERS_SHOWN_MAX as u64));
    for member in &shown.members {
        let longest = |texts: &mut dyn Iterator<Item = &String>| texts.map(|text| text.chars().count()).max();
        assert_eq!(longest(&mut member.tags.values().chain([&member.name])), Some(NAME_CHARS_MAX));
        assert!(member.tags.keys().all(|name| TAGS_SHOWN.contains(&name.as_str())));
        assert_eq!((member.why.len(), longest(&mut member.why.iter())), (WHY_SHOWN_MAX, Some(WHY_CHARS_MAX)));
    }
}
