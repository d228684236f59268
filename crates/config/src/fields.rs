//! Setters that store a value without converting it. The key's row in the table of keys says which field gets the value.
use std::{path::PathBuf, time::Duration};

use super::{
    duration,
    settings::{Settings, int, named, text},
    tree::Value,
};

/// Accessor of the field that a row of the table sets.
type Field<T> = fn(&mut Settings) -> &mut T;

pub(super) fn switch(to: &mut Settings, value: &Value, field: Field<bool>) -> Result<(), String> {
    *field(to) = value.is_on();
    Ok(())
}

pub(super) fn string(to: &mut Settings, value: &Value, field: Field<String>) -> Result<(), String> {
    text(value).clone_into(field(to));
    Ok(())
}

/// Stores a text; an empty one means none.
pub(super) fn optional(to: &mut Settings, value: &Value, field: Field<Option<String>>) -> Result<(), String> {
    *field(to) = value.is_on().then(|| text(value).to_owned());
    Ok(())
}

/// Stores a path; an empty one means none.
pub(super) fn path(to: &mut Settings, value: &Value, field: Field<Option<PathBuf>>) -> Result<(), String> {
    *field(to) = value.is_on().then(|| text(value).into());
    Ok(())
}

/// Appends texts to the texts from earlier files.
pub(super) fn list(to: &mut Settings, value: &Value, field: Field<Vec<String>>) -> Result<(), String> {
    field(to).extend(texts(value).map(str::to_owned));
    Ok(())
}

/// Stores a number of things. A negative number means zero, as in Consul.
pub(super) fn count<N: TryFrom<i64>>(to: &mut Settings, value: &Value, field: Field<N>) -> Result<(), String> {
    let number = int(value)?.max(0);
    *field(to) = N::try_from(number).map_err(|_| format!("is {number}, which is too large"))?;
    Ok(())
}

pub(super) fn integer(to: &mut Settings, value: &Value, field: Field<i64>) -> Result<(), String> {
    *field(to) = int(value)?;
    Ok(())
}

/// Stores a duration. A negative one means zero, as in Consul.
pub(super) fn time(to: &mut Settings, value: &Value, field: Field<Duration>) -> Result<(), String> {
    *field(to) = named(text(value), duration::parse_or_zero(text(value)))?;
    Ok(())
}

/// Elements of a list of texts.
pub(super) fn texts(value: &Value) -> impl Iterator<Item = &str> {
    let items = if let Value::List(items) = value { items.as_slice() } else { &[] };
    items.iter().map(|item| text(&item.value))
}
