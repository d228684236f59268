//! Logs and snapshots of newer Consul: nothing stops the store, and nothing is lost.

use proconsul_msgpack::{GoStr, Shape, Value, from_slice, to_vec};
use proconsul_proto::pbpeering;
use proconsul_structs::raft::{MessageType, Payload};
use prost::Message;

use crate::snapshot::tests::{restored, saved};
use crate::snapshot::{AnyItem, Item, Records, Restore};
use crate::{Entry, Outcome, Snapshot, Tables};

const ID: &str = "11111111-1111-1111-1111-111111111111";
const OTHER_ID: &str = "22222222-2222-2222-2222-222222222222";

/// Writes a map of values.
macro_rules! map {
    ($($key:literal: $value:expr),*) => { Value::Map(vec![$(($key.into(), Value::from($value))),*]) };
}

fn list(one: Value) -> Value {
    Value::List(vec![one])
}

fn entry(byte: u8, payload: &Value) -> Vec<u8> {
    [vec![byte], to_vec(payload).unwrap()].concat()
}

#[derive(Default)]
struct Log(Snapshot);

impl Log {
    fn apply(&mut self, bytes: &[u8]) -> (Outcome, bool) {
        let entry = Entry::decode(&Entry::decode(bytes).unwrap().encode().unwrap()).unwrap();
        self.0.index += 1;
        let applied = self.0.tables.advance(self.0.index, &entry);
        (applied.outcome, !applied.changes.is_empty())
    }

    /// The snapshot of a server that has restored this one's.
    fn saved_twice(&self) -> Vec<u8> {
        saved(&restored(&saved(&self.0)).unwrap())
    }
}

fn has(bytes: &[u8], part: impl AsRef<[u8]>) -> bool {
    bytes.windows(part.as_ref().len()).any(|window| window == part.as_ref())
}

/// Entries of each kind of record, with `mark` as the value of an unknown field.
fn entries_with(mark: &str) -> Vec<Vec<u8>> {
    let register = |key: &str, part: Value| Value::Map(vec![("Node".into(), "n".into()), (key.into(), part)]);
    let ports = list(map! {"Name": mark, "Port": Value::Int(80), "Default": Value::Bool(true)});
    let proxy = map! {"Upstreams": list(map! {"DestinationPort": mark})};
    let token = map! {"AccessorID": ID, "SecretID": OTHER_ID, "Name": mark};
    let entry_of = |kind: &str, content: Value| {
        let request = map! {"Op": "upsert", "Entry": content};
        entry(22, &Value::Str([to_vec(kind).unwrap(), to_vec(&request).unwrap()].concat().into()))
    };
    let step = map! {"KV": map! {"Verb": "set", "DirEnt": map! {"Key": "k", "New": mark}}};
    vec![
        entry(0, &register("New", mark.into())),
        entry(0, &register("Service", map! {"ID": "s", "Service": "s", "Ports": ports})),
        entry(0, &register("Service", map! {"ID": "s", "Service": "s", "Proxy": proxy})),
        entry(0, &register("Service", map! {"ID": "s", "Service": "s", "Connect": map! {"New": mark}})),
        entry(0, &register("Check", map! {"Node": "n", "CheckID": "c", "Definition": map! {"New": mark}})),
        entry(2, &map! {"Op": "set", "DirEnt": map! {"Key": "a key that is too long to be inline", "New": mark}}),
        entry(8, &map! {"Ops": list(step)}),
        entry(17, &map! {"Tokens": list(token)}),
        entry(27, &map! {"AuthMethods": list(map! {"Name": "m", "Type": "jwt", "TokenNameFormat": mark})}),
        entry_of("service-defaults", map! {"Name": "s", "MeshGateway": map! {"New": mark}}),
        entry_of("rate-limit", map! {"Kind": "rate-limit", "Name": "global", "Config": map! {"New": mark}}),
    ]
}

#[test]
fn unknown_fields_of_a_log_are_in_every_later_snapshot() {
    for (number, (first, second)) in entries_with("first").iter().zip(entries_with("second")).enumerate() {
        let mut log = Log::default();
        log.apply(first);
        assert!(has(&log.saved_twice(), "first"), "entry {number}");
        assert!(log.apply(&second).1, "entry {number} changes only an unknown field, and wakes nobody");
        let snapshot = log.saved_twice();
        assert!(has(&snapshot, "second") && !has(&snapshot, "first"), "entry {number}");
    }
}

#[test]
fn a_repeated_registration_with_unknown_fields_changes_nothing() {
    for bytes in entries_with("same").iter().filter(|bytes| bytes[0] <= 2) {
        let mut log = Log::default();
        assert!(log.apply(bytes).1 && !log.apply(bytes).1);
    }
    let mut log = Log::default();
    log.apply(&entry(0, &map! {"Node": "n"}));
    assert!(!log.apply(&entry(0, &map! {"Node": "n", "Option": Value::Bool(false)})).1);
}

/// Adds an unknown field to every structure in a value. Its value is the name of the structure.
fn plant(value: &mut Value, shape: Shape, planted: &mut Vec<String>) {
    match (shape, value) {
        (Shape::Optional(content), value) => plant(value, content(), planted),
        (Shape::List(item), Value::List(items)) => items.iter_mut().for_each(|one| plant(one, item(), planted)),
        (Shape::Map(item), Value::Map(pairs)) => pairs.iter_mut().for_each(|(_, one)| plant(one, item(), planted)),
        (Shape::Struct(structure), Value::Map(fields)) => {
            let structure = structure();
            for (key, value) in fields.iter_mut() {
                structure.get(&key.to_str_lossy()).inspect(|field| plant(value, (field.shape)(), planted));
            }
            planted.push(format!("<{}>", structure.name));
            fields.push(("Tomorrow".into(), format!("<{}>", structure.name).as_str().into()));
        }
        _ => {}
    }
}

#[test]
fn unknown_fields_in_a_snapshot_of_consul_are_saved_again() {
    use MessageType::{ChunkingState, FreeVirtualIp, Index, ServiceVirtualIp, Tombstone};
    let (mut records, mut bytes, mut planted) = (Records::new(), vec![0x80], Vec::new());
    records.push(include_bytes!("../snapshot/tests/rich.bin"));
    while let Some(item) = records.next_item().unwrap() {
        let Item::Record { kind, value } = item else { continue };
        let mut value: Value = from_slice(value).unwrap();
        // The store computes these records itself.
        let is_computed = [ChunkingState, FreeVirtualIp, Index, ServiceVirtualIp, Tombstone].contains(&kind);
        if let Some(row) = kind.snapshot_payload().and_then(Payload::structure).filter(|_| !is_computed) {
            plant(&mut value, (row.shape)(), &mut planted);
        }
        bytes.extend(entry(kind.into(), &value));
    }
    let again = String::from_utf8_lossy(&saved(&restored(&bytes).unwrap())).into_owned();
    let count = |mark: &String| planted.iter().filter(|other| *other == mark).count();
    // That request only wraps a state.
    let marks: std::collections::BTreeSet<_> = planted.iter().filter(|it| *it != "<FederationStateRequest>").collect();
    assert!(marks.len() > 25, "{marks:?}");
    let lost: Vec<_> = marks.into_iter().filter(|mark| again.matches(*mark).count() != count(mark)).collect();
    assert_eq!(lost, [""; 0]);
}

fn newer_records(snapshot: &[u8]) -> Vec<(u8, Value)> {
    let (mut records, mut found) = (Records::new(), Vec::new());
    records.push(snapshot);
    while let Some(item) = records.next_any().unwrap() {
        if let AnyItem::Newer { byte, value, .. } = item {
            found.push((byte, from_slice(value).unwrap()));
        }
    }
    found
}

#[test]
fn feature_gates_are_applied_and_saved_as_consul_does() {
    let (mut log, at) = (Log::default(), Value::Int);
    let update = |policy: Value, digest: &str, expected: [i64; 2]| {
        let status = map! {"RegistryDigest": digest};
        let [of_policy, of_status] = expected.map(at);
        let fields = map! {"Policy": policy, "Status": status, "ExpectedPolicyIndex": of_policy, "ExpectedStatusIndex": of_status};
        entry(128 | 45, &fields)
    };
    let settings = map! {"routing": map! {"Enabled": Value::Bool(true)}};
    assert!(matches!(log.apply(&update(Value::Nil, "no policy", [0, 0])).0, Outcome::Error(_)));
    assert_eq!(log.apply(&update(map! {"Settings": settings.clone()}, "first", [0, 0])).0, Outcome::Bool(true));
    assert_eq!(log.apply(&update(Value::Nil, "second", [2, 2])).0, Outcome::Bool(true));
    assert_eq!(log.apply(&update(Value::Nil, "stale", [2, 2])).0, Outcome::Bool(false));
    let policy = map! {"CreateIndex": at(2), "ModifyIndex": at(2), "Settings": settings};
    let status = map! {"CreateIndex": at(2), "ModifyIndex": at(3), "PolicyIndex": at(2), "RegistryDigest": "second"};
    assert_eq!(newer_records(&log.saved_twice()), [(45, map! {"Policy": policy, "Status": status})]);
}

#[test]
fn newer_records_are_kept_however_the_snapshot_is_cut() {
    let records = [(44, map! {"Census": "one"}), (44, map! {"Census": "two"}), (45, map! {"Policy": map! {}})];
    let mut bytes = saved(&Snapshot::default());
    bytes.extend(records.iter().flat_map(|(byte, value)| entry(*byte, value)));
    for piece in [1, 7, bytes.len()] {
        let (mut restore, mut known) = (Restore::new(), Records::new());
        for piece in bytes.chunks(piece) {
            restore.feed(piece).unwrap();
            known.push(piece);
            while known.next_item().unwrap().is_some() {}
        }
        known.end().unwrap();
        assert_eq!(newer_records(&saved(&restore.finish().unwrap())), records);
    }
    assert!(restored(&bytes[..bytes.len() - 1]).is_err());
}

#[test]
fn the_newest_census_entries_are_kept() {
    let mut log = Log::default();
    for number in 0..=1024 {
        assert_eq!(log.apply(&entry(44, &map! {"Census": format!("<{number}>").as_str()})), (Outcome::Nothing, false));
    }
    let snapshot = log.saved_twice();
    assert!(has(&snapshot, "<1>") && has(&snapshot, "<1024>") && !has(&snapshot, "<0>"));
}

#[test]
fn unknown_fields_of_a_peering_last_until_it_is_deleted() {
    let wrapped = |key: &[u8], content: &[u8]| [key, &[content.len() as u8], content].concat();
    // Field 99 of the peering, and field 99 of its `Remote`, which is field 17.
    let unknown = [wrapped(b"\x9a\x06", b"outer"), wrapped(b"\x8a\x01", &wrapped(b"\x9a\x06", b"inner"))].concat();
    let meta = [("empty".to_owned(), String::new())].into_iter().collect();
    let mut peering = pbpeering::Peering { id: ID.into(), name: "east".into(), meta, ..Default::default() };
    let write =
        |peering: &pbpeering::Peering, more: &[u8]| wrapped(b"\x23\x0a", &[&peering.encode_to_vec(), more].concat());
    let mut log = Log::default();
    for more in [&unknown[..], b""] {
        assert_eq!(log.apply(&write(&peering, more)).0, Outcome::Nothing);
        assert!(has(&log.saved_twice(), &unknown));
    }
    let stored = |tables: &Tables| tables.record::<pbpeering::Peering>(&[b"east"], &mut crate::WatchSet::off()).1;
    assert_eq!(stored(&restored(&log.saved_twice()).unwrap()).unwrap().meta, peering.meta);
    let fresh = write(&peering, b"");
    peering.set_state(pbpeering::PeeringState::Terminated);
    for bytes in [write(&peering, b""), wrapped(b"\x24\x0a", &GoStr::from("east")), fresh] {
        assert_eq!(log.apply(&bytes).0, Outcome::Nothing);
    }
    assert!(!has(&log.saved_twice(), "outer"));
}
