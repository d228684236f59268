//! Setters of the `peering` and `locality` blocks.
use super::{
    settings::{Settings, text},
    tree::Value,
};

pub(super) fn enabled(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.peering_disabled = !value.is_on();
    Ok(())
}

pub(super) fn region(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.locality.get_or_insert_default().region = text(value).into();
    Ok(())
}

pub(super) fn zone(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.locality.get_or_insert_default().zone = text(value).into();
    Ok(())
}
