//! Finds each `Option` whose `Some` can fail a call between peers of this version. Only the compact form carries `Some` of null, and a
//! message with a type of `proconsul-msgpack` is not in that form.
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

/// `has_json_value`: a part of the type `any` is a `serde_json::Value`, which can be null.
fn loses_some(ty: &Type, has_json_value: bool) -> bool {
    let can_be_null =
        |content: &Type| matches!((&*content.name, has_json_value), ("option" | "unit", _) | ("any", true));
    ty.name == "option" && ty.parts.iter().any(can_be_null)
        || ty.parts.iter().any(|part| loses_some(part, has_json_value))
}
