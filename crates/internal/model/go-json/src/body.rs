//! Reads the body of a request.
use proconsul_msgpack::{Shape, Value, from_slice, to_vec};
use proconsul_types::internal::GoQuoted;

use crate::{
    assign::{assign, untyped},
    go_errors::kind_of,
    parse::{Json, first_value},
    plan::Plan,
    rules::UnknownFields,
};

/// Total length of the paths of all values in a loosely typed body, at most. Its decoder builds the path of every value for its errors,
/// so one long key above many values would otherwise cost the product of both.
const PATH_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Reason why a body is refused. `Display` gives Go's text, to which the route adds its prefix, such as `Request decode failed: `.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BodyError {
    /// The body has nothing but white space.
    #[error("EOF")]
    Empty,
    /// The body has a field of this name, and the structure has none.
    #[error("json: unknown field {}", GoQuoted(.0))]
    UnknownField(String),
    /// The body is not JSON, or not of the expected form.
    #[error("{0}")]
    Invalid(String),
}

impl BodyError {
    /// Adds to the error for an unknown `Namespace` that it is a feature of Consul Enterprise, as several routes do.
    #[must_use]
    pub fn naming_enterprise_fields(self) -> Self {
        match &self {
            Self::UnknownField(name) if name == "Namespace" => {
                Self::Invalid(format!("{self} - Namespaces are a Consul Enterprise feature"))
            }
            _ => self,
        }
    }
}

/// Parses a body of any form, with Go's texts for syntax errors. Of two members with one key, the last counts.
///
/// # Errors
/// See [`BodyError`].
pub fn parse(body: &[u8]) -> Result<serde_json::Value, BodyError> {
    fn convert(json: Json<'_>) -> Result<serde_json::Value, BodyError> {
        Ok(match json {
            Json::Null => serde_json::Value::Null,
            Json::Bool(truth) => truth.into(),
            Json::Number(literal) => literal.parse().map_err(|_| too_large(&format!("number {literal}")))?,
            Json::String(text) => text.into(),
            Json::Array(items) => items.into_iter().map(convert).collect::<Result<_, _>>()?,
            Json::Object(members) => members
                .into_iter()
                .map(|(key, json)| Ok((key.into_owned(), convert(json)?)))
                .collect::<Result<_, _>>()?,
        })
    }
    convert(first_value(body)?)
}

/// Converts a body to the msgpack of a shape. A field that the body does not set keeps its value from the msgpack `base`.
///
/// # Errors
/// See [`BodyError`].
pub fn to_wire(
    shape: fn() -> Shape,
    base: Option<&[u8]>,
    body: &[u8],
    unknown: UnknownFields,
) -> Result<Vec<u8>, BodyError> {
    let plan = Plan::of(shape);
    let json = first_value(body)?;
    let mut value = match (base, plan) {
        (Some(base), _) => from_slice(base).map_err(invalid)?,
        (None, Plan::Struct(_)) => Value::Map(Vec::new()),
        (None, _) => Value::Nil,
    };
    assign(plan, &json, &mut value, unknown)?;
    to_vec(&value).map_err(invalid)
}

/// Reads a body as Go decodes it into an `interface{}`.
///
/// # Errors
/// See [`BodyError`].
pub fn untyped_value(body: &[u8]) -> Result<Value, BodyError> {
    loose_value(&first_value(body)?)
}

/// Reads a body as Go decodes it into a `map[string]interface{}`.
///
/// # Errors
/// See [`BodyError`].
pub fn untyped_object(body: &[u8]) -> Result<Value, BodyError> {
    match first_value(body)? {
        Json::Null => Ok(Value::Map(Vec::new())),
        object @ Json::Object(_) => loose_value(&object),
        other => {
            let found = kind_of(&other);
            Err(invalid(format!("json: cannot unmarshal {found} into Go value of type map[string]interface {{}}")))
        }
    }
}

fn loose_value(json: &Json<'_>) -> Result<Value, BodyError> {
    if path_bytes(json, 0) > PATH_BYTES_MAX {
        return Err(invalid("the body has too many values below long keys"));
    }
    untyped(json).map_err(|number| too_large(&number))
}

/// Sums the lengths of the paths of a value and of all values in it.
fn path_bytes(json: &Json<'_>, own: usize) -> usize {
    const INDEX_BYTES: usize = 4;
    match json {
        Json::Array(items) => {
            items.iter().fold(own, |sum, item| sum.saturating_add(path_bytes(item, own + INDEX_BYTES)))
        }
        Json::Object(members) => {
            members.iter().fold(own, |sum, (key, value)| sum.saturating_add(path_bytes(value, own + key.len() + 1)))
        }
        _ => own,
    }
}

fn too_large(number: &str) -> BodyError {
    invalid(format!("json: cannot unmarshal {number} into Go value of type float64"))
}

fn invalid(cause: impl ToString) -> BodyError {
    BodyError::Invalid(cause.to_string())
}
