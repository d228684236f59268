//! Separates the fields of a proto2 message that have one name in JSON, such as `line_1` and `line1`.
//!
//! protoc only warns about them. prost-reflect rejects them, both here and in the programs that read the generated descriptors.
use prost_reflect::prost_types::DescriptorProto;

use crate::codegen::names::claim;

/// Appends an underscore to each default JSON name that another field of the message has.
pub(super) fn separate(message: &mut DescriptorProto) {
    let mut taken = message.field.iter().filter_map(|field| field.json_name.clone()).collect();
    for field in message.field.iter_mut().filter(|field| field.json_name.is_none()) {
        field.json_name = Some(claim(default_name(field.name()), &mut taken));
    }
    message.nested_type.iter_mut().for_each(separate);
}

/// Drops each underscore, and capitalizes the letter after it.
fn default_name(field: &str) -> String {
    let mut words = field.split('_');
    let mut name = words.next().unwrap_or_default().to_owned();
    for (first, rest) in words.filter_map(|word| word.split_at_checked(1)) {
        name += &(first.to_ascii_uppercase() + rest);
    }
    name
}
