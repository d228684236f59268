//! Types of resources by their names, and definitions of resources in HCL or JSON.
//!
//! A definition in HCL has the fields of the message `Resource` as blocks and attributes. Of the expressions of HCL 2, only the
//! function `gvk("GROUP.VERSION.KIND")` is known.
use anyhow::{Context, Result, bail, ensure};
use proconsul_hcl::{Object, Value as Hcl};
use proconsul_proto_public::pbresource::{Id, Resource, Type};
use proconsul_structs::json::same_name;
use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor, prost::Message};
use serde_json::{Map, Value, json};

use crate::decode::protobuf::{RESOURCE, pool, resource_json, with_field_names};

/// Groups and versions of the registered types, with the protobuf package in which each kind is a message.
const PACKAGES: [(&str, &str, &str); 4] = [
    ("demo", "v1", "hashicorp.consul.internal.demo.v1"),
    ("demo", "v2", "hashicorp.consul.internal.demo.v2"),
    ("internal", "v1", "hashicorp.consul.resource"),
    ("multicluster", "v2", "hashicorp.consul.multicluster.v2"),
];

const TYPE: &str = "hashicorp.consul.resource.Type";

/// Returns the type of an ID as `GROUP.VERSION.KIND`.
pub(super) fn full_name(id: &Id) -> String {
    let Type { group, group_version, kind } = id.r#type.clone().unwrap_or_default();
    format!("{group}.{group_version}.{kind}")
}

/// Parses `GROUP.VERSION.KIND`, or finds the only type of a kind.
pub(super) fn type_named(name: &str) -> Result<Type> {
    let of = |group: &str, version: &str, kind: &str| Type {
        group: group.into(),
        group_version: version.into(),
        kind: kind.into(),
    };
    match name.split('.').collect::<Vec<_>>()[..] {
        [group, version, kind] => return Ok(of(group, version, kind)),
        [_] => {}
        _ => {
            bail!("Must provide resource type argument with either in group.version.kind format or its shorthand name")
        }
    }
    let mut types = Vec::new();
    for message in pool().all_messages().filter(|message| message.name().eq_ignore_ascii_case(name)) {
        let package = PACKAGES.iter().find(|(.., package)| *package == message.package_name());
        types.extend(package.map(|(group, version, _)| of(group, version, message.name())));
    }
    ensure!(types.len() < 2, "The shorthand name has conflicts, please use the full name");
    types.pop().context("The shorthand name does not map to any existing resource type")
}

/// Converts a resource to protobuf's JSON mapping.
pub(super) fn json_of(resource: &Resource) -> Result<Value> {
    let message = DynamicMessage::decode(descriptor(RESOURCE)?, resource.encode_to_vec().as_slice())?;
    resource_json(&message).context("Failed to encode output data")
}

/// Parses a definition, which is JSON if it begins with a brace.
///
/// # Errors
/// The text is no definition of a resource of a registered type.
pub fn parse(text: &str) -> Result<Resource> {
    let shape = descriptor(RESOURCE)?;
    let (mut whole, block) = if text.trim_start().starts_with('{') {
        (with_field_names(serde_json::from_str(text)?, &shape), None)
    } else {
        let mut file = proconsul_hcl::parse(&without_gvk_calls(text))?;
        let data =
            file.entries.iter().position(|entry| same_name(&entry.key, "data")).map(|at| file.entries.remove(at));
        (message(&file, &shape)?, data)
    };
    let id: Id = DynamicMessage::deserialize(descriptor("hashicorp.consul.resource.ID")?, whole["id"].clone())
        .context("the definition needs an ID with a type and a name")?
        .transcode_to()?;
    ensure!(!id.name.is_empty(), "the ID of the definition has no name");
    let data_shape = data_descriptor(&id).with_context(|| format!("unknown resource type: {}", full_name(&id)))?;
    let data = match block.as_ref().map(|entry| objects(&entry.node.value)).as_deref() {
        Some([object]) => message(object, &data_shape)?,
        Some(_) => bail!("Data must be one block"),
        None => with_field_names(whole["data"].take(), &data_shape),
    };
    whole["data"] = match data {
        Value::Object(mut fields) => {
            fields.insert("@type".to_owned(), format!("type.googleapis.com/{}", data_shape.full_name()).into());
            fields.into()
        }
        other => other,
    };
    Ok(DynamicMessage::deserialize(shape, whole)?.transcode_to()?)
}

fn descriptor(name: &str) -> Result<MessageDescriptor> {
    pool().get_message_by_name(name).with_context(|| format!("the message {name} is unknown"))
}

fn data_descriptor(id: &Id) -> Option<MessageDescriptor> {
    let Type { group, group_version, kind } = id.r#type.as_ref()?;
    let (.., package) = PACKAGES.iter().find(|row| row.0 == group && row.1 == group_version)?;
    pool().get_message_by_name(&format!("{package}.{kind}"))
}

/// Replaces each `gvk("…")` by its string, so that the parser of HCL 1 reads the text. Lines and columns stay as they are.
fn without_gvk_calls(text: &str) -> String {
    let mut parts = text.split("gvk(");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_string = |text: &str| text.starts_with('"') && text.ends_with('"') && text.matches('"').count() == 2;
        match part.split_once(')').filter(|(argument, _)| is_string(argument.trim())) {
            Some((argument, rest)) => plain.extend(["    ", argument, " ", rest]),
            None => plain.extend(["gvk(", part]),
        }
    }
    plain
}

/// Converts a block to the JSON of a message.
fn message(object: &Object, shape: &MessageDescriptor) -> Result<Value> {
    let mut fields = Map::new();
    for entry in &object.entries {
        let field = shape.fields().find(|field| same_name(field.json_name(), &entry.key));
        let field = field.with_context(|| format!("{}: {} has no field {:?}", entry.at, shape.name(), entry.key))?;
        fields.insert(field.json_name().to_owned(), field_value(&entry.node.value, &field)?);
    }
    Ok(fields.into())
}

fn field_value(value: &Hcl, field: &FieldDescriptor) -> Result<Value> {
    let kind = field.kind();
    Ok(match (value, kind.as_message()) {
        (Hcl::Text(name), Some(shape)) if shape.full_name() == TYPE => {
            let Type { group, group_version, kind } = type_named(name)?;
            json!({"group": group, "groupVersion": group_version, "kind": kind})
        }
        (Hcl::Bool(value), _) => (*value).into(),
        (Hcl::Int(number), _) => (*number).into(),
        (Hcl::Float(number), _) => (*number).into(),
        (Hcl::Text(text), _) => text.as_str().into(),
        (Hcl::List(items), _) => items.iter().map(|item| field_value(&item.value, field)).collect::<Result<_>>()?,
        (_, None) => bail!("{} is no block", field.json_name()),
        (_, Some(shape)) if field.is_map() => {
            let (entries, of) =
                (objects(value).into_iter().flat_map(|object| &object.entries), shape.map_entry_value_field());
            entries.map(|entry| Ok((entry.key.clone(), field_value(&entry.node.value, &of)?))).collect::<Result<_>>()?
        }
        (Hcl::Blocks(blocks), Some(shape)) if field.is_list() => {
            blocks.iter().map(|block| message(block, shape)).collect::<Result<_>>()?
        }
        (_, Some(shape)) => match objects(value)[..] {
            [object] => message(object, shape)?,
            _ => bail!("{} must be one block", field.json_name()),
        },
    })
}

fn objects(value: &Hcl) -> Vec<&Object> {
    match value {
        Hcl::Object(object) => vec![object],
        Hcl::Blocks(blocks) => blocks.iter().collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HCL: &str = r#"
ID {
  Type = gvk( "multicluster.v2.ExportedServices" )
  Name = "shop"
  Tenancy { Namespace = "default" }
}
Metadata = { "Note" = "gvk(\"a\")" }
Data {
  Services = ["web", "db"]
  Consumers { Peer = "east" }
  Consumers { Peer = "west" }
}"#;

    #[test]
    fn a_definition_in_hcl_equals_its_json() {
        let json = json!({
            "id": {"type": {"group": "multicluster", "groupVersion": "v2", "kind": "ExportedServices"}, "name": "shop",
                "tenancy": {"namespace": "default"}},
            "metadata": {"Note": "gvk(\"a\")"},
            "data": {"services": ["web", "db"], "consumers": [{"peer": "east"}, {"peer": "west"}]},
        });
        let resource = parse(HCL).unwrap();
        assert_eq!(resource, parse(&json.to_string()).unwrap());
        assert_eq!(json_of(&resource).unwrap()["data"]["consumers"], json["data"]["consumers"]);
    }

    #[test]
    fn a_wrong_definition_is_explained() {
        for (text, part) in [
            (String::new(), "needs an ID"),
            (HCL.replace("Services =", "Service ="), "9:3: ExportedServices has no field \"Service\""),
            (HCL.replace("v2", "v9"), "unknown resource type: multicluster.v9.ExportedServices"),
            (HCL.replace("shop", ""), "has no name"),
        ] {
            let error = format!("{:#}", parse(&text).unwrap_err());
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn a_kind_stands_for_its_only_type() {
        assert_eq!(type_named("festival").unwrap(), type_named("demo.v2.Festival").unwrap());
        for name in ["artist", "none", "demo.Artist"] {
            assert!(type_named(name).is_err(), "{name}");
        }
    }

    proptest! {
        #[test]
        fn a_damaged_definition_causes_no_panic(at in 0..HCL.len(), length in 0_usize..12, new in r#"[ -~\n]{0,6}|gvk\(|\[\]|\{\}"#) {
            let _ = parse(&[&HCL[..at], &new, &HCL[(at + length).min(HCL.len())..]].concat());
        }
    }
}
