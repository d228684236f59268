//! Warns about each `Option` that can hold a `Some` whose content serializes as null, such as `Some(None)`.
//!
//! Only the compact encoding (`proconsul-compact`) can represent such a value. A message that contains a type of `proconsul-msgpack` is
//! sent as MessagePack instead, so the value fails the call even between peers with this version of the library.
use super::{Schema, text::Type};

pub(super) fn warnings(schema: &Schema) -> Vec<String> {
    let mut warnings = Vec::new();
    for definition in schema.definitions.iter().filter(|_| schema.notes.has_dialect) {
        for member in &definition.members {
            let place = member.place_in(&definition.name);
            let has_json_value = schema.notes.types_at(&place).iter().any(|names| names.first() == Some(&"Value"));
            if loses_some(&member.json_type(), has_json_value) && !schema.unchecked.contains(&place) {
                warnings.push(format!(
                    "{place}: a `Some` whose content is null, such as `Some(None)` or `Some(())`, fails a call that \
                     also has a type of proconsul-msgpack; use an enum, or add `.allow_unchecked({place:?})`"
                ));
            }
        }
    }
    warnings
}

/// Returns true if `ty` contains an `Option` whose content can serialize as null.
///
/// `has_json_value` says that the schema type `any` stands for a `serde_json::Value` here, which can be null.
fn loses_some(ty: &Type, has_json_value: bool) -> bool {
    let can_be_null =
        |content: &Type| matches!((&*content.name, has_json_value), ("option" | "unit", _) | ("any", true));
    ty.name == "option" && ty.parts.iter().any(can_be_null)
        || ty.parts.iter().any(|part| loses_some(part, has_json_value))
}
