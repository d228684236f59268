//! Config entries and intentions of Consul's snapshot.
use proconsul_structs::GoDuration;

use super::*;

/// Converts timeouts with units, as HTTP has them, to nanoseconds.
fn without_units(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(without_units),
        Value::Object(fields) => fields.iter_mut().for_each(|(key, value)| match value.as_str() {
            Some(text) if key.ends_with("Timeout") => *value = text.parse::<GoDuration>().expect("a duration").0.into(),
            _ => without_units(value),
        }),
        _ => {}
    }
}

#[tokio::test]
async fn entries_and_intentions_are_listed_as_consul_listed_them() {
    let mut theirs: Value = serde_json::from_slice(&fs::read(file("rich.json")).expect("it is there")).expect("JSON");
    let server = restored().await;
    let intentions = &call(&server, "Intention.List", "{}").await["Intentions"];
    assert_eq!(compare(intentions, &theirs["/v1/connect/intentions"]), Ok(()));
    let paths = theirs.as_object_mut().expect("an object").iter_mut();
    let kinds: Vec<_> =
        paths.filter_map(|(path, entries)| Some((path.strip_prefix("/v1/config/")?, entries))).collect();
    assert_eq!(kinds.len(), 13);
    for (kind, expected) in kinds {
        let mut ours = call(&server, "ConfigEntry.List", &json!({"Kind": kind}).to_string()).await["Entries"].take();
        if kind == "proxy-defaults" {
            // HTTP hides this derived field.
            assert_eq!(ours[0]["Protocol"].take(), expected[0]["Config"]["protocol"]);
        }
        if matches!(kind, "exported-services" | "mesh") {
            // HTTP adds this field.
            ours[0]["Kind"] = kind.into();
        }
        without_units(expected);
        assert_eq!(compare(&ours, expected), Ok(()), "{kind}");
    }
}
