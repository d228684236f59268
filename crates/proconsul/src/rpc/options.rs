//! Flags that set common fields of requests, one field each.
use anyhow::{Context, Result, bail};
use proconsul_structs::Token;
use proconsul_types::MethodRow;
use serde_json::{Map, Value};

use super::{arguments::CallArguments, body::fields, method::honoured};
use crate::input::token_from_environment;

/// Flag, and the field of requests that it sets.
pub(super) struct RequestFlag {
    /// The flag.
    pub(super) name: &'static str,
    /// The field's key.
    pub(super) field: &'static str,
    /// Option that the method must honour; empty if the field alone is enough.
    option: &'static str,
}

const DC: RequestFlag = RequestFlag { name: "--dc", field: "Datacenter", option: "" };
const TOKEN: RequestFlag = RequestFlag { name: "--token", field: "Token", option: "" };
const STALE: RequestFlag = RequestFlag { name: "--stale", field: "AllowStale", option: "stale" };
const CONSISTENT: RequestFlag = RequestFlag { name: "--consistent", field: "RequireConsistent", option: "consistent" };
const INDEX: RequestFlag = RequestFlag { name: "--index", field: "MinQueryIndex", option: "blocking" };
const WAIT: RequestFlag = RequestFlag { name: "--wait", field: "MaxQueryTime", option: "blocking" };

/// Flags that set a field, in the order of `describe`.
pub(super) const REQUEST_FLAGS: [RequestFlag; 6] = [DC, TOKEN, STALE, CONSISTENT, INDEX, WAIT];

impl RequestFlag {
    /// Tells whether a method's request has the field, and the method honours it.
    pub(super) fn is_for(&self, row: &MethodRow) -> bool {
        fields(row.arg).is_some_and(|fields| fields.get(self.field).is_some())
            && (self.option.is_empty() || honoured(row).contains(&self.option))
    }
}

/// Sets the fields for the flags, which replace those in the request.
///
/// # Errors
/// A flag sets a field that the request does not have, or that the method does not honour. The error lists the flags that the
/// method has.
pub(super) fn fill(request: &mut Value, row: &MethodRow, arguments: &CallArguments) -> Result<()> {
    let Some(request) = request.as_object_mut() else {
        bail!("the request of {} is an object: {{…}} (`proconsul rpc describe {0}`)", row.name);
    };
    let mut set =
        |flag: RequestFlag, value: Option<Value>| value.map_or(Ok(()), |value| set(request, row, &flag, value));
    // In TLS, --dc also names the server's datacenter, so it is no error for a request without the field.
    let dc = arguments.tls.dc().filter(|_| arguments.tls.is_plain() || DC.is_for(row));
    set(DC, dc.map(Value::from))?;
    set(TOKEN, arguments.token.as_ref().map(revealed).transpose()?)?;
    set(STALE, arguments.stale.then_some(Value::Bool(true)))?;
    set(CONSISTENT, arguments.consistent.then_some(Value::Bool(true)))?;
    set(INDEX, arguments.index.map(Value::from))?;
    let wait = arguments.wait.map(|wait| i64::try_from(wait.as_nanos()).context("--wait is too long")).transpose()?;
    set(WAIT, wait.map(Value::from))?;
    if arguments.watch && !INDEX.is_for(row) {
        bail!("{} is not a blocking query, so there is nothing to --watch; {}", row.name, has(row));
    }
    if arguments.wait.is_some() && !arguments.watch && waits_after(request) == 0 {
        bail!("--wait is how long to wait for a change after an index: give --index, or --watch");
    }
    from_environment(request, row)
}

/// Index after which a request waits for changes; zero if it does not wait.
pub(super) fn waits_after(request: &Map<String, Value>) -> u64 {
    request.get("MinQueryIndex").and_then(Value::as_u64).unwrap_or(0)
}

fn set(request: &mut Map<String, Value>, row: &MethodRow, flag: &RequestFlag, value: Value) -> Result<()> {
    if !flag.is_for(row) {
        let why = match fields(row.arg).is_some_and(|fields| fields.get(flag.field).is_some()) {
            true => "does not honour it".to_owned(),
            false => format!("has no {}", flag.field),
        };
        bail!("{} does not apply to {}, which {why}; {}", flag.name, row.name, has(row));
    }
    request.insert(flag.field.to_owned(), value);
    Ok(())
}

/// Lists the flags that a method has.
fn has(row: &MethodRow) -> String {
    let flags: Vec<&str> = REQUEST_FLAGS.iter().filter(|flag| flag.is_for(row)).map(|flag| flag.name).collect();
    if flags.is_empty() { "it has no such option".to_owned() } else { format!("it has {}", flags.join(", ")) }
}

/// Sets the token from the environment, if the request has the field and it is empty.
fn from_environment(request: &mut Map<String, Value>, row: &MethodRow) -> Result<()> {
    let given = request.get(TOKEN.field).is_some_and(|token| token.as_str() != Some(""));
    if !given
        && TOKEN.is_for(row)
        && let Some(secret) = token_from_environment()?
    {
        request.insert(TOKEN.field.to_owned(), Value::String(secret));
    }
    Ok(())
}

fn revealed(token: &Token) -> Result<Value> {
    Ok(Value::from(token.reveal().to_str().context("--token is not UTF-8")?))
}
